//! The messages from a frontend to the store.

use super::inquiry::inquiry_as_lookup;
use crate::host::HostKey;
use crate::session::ADDRESSES_MAX;
use crate::session::{
    FRONTEND_LEVEL, HOST_KEYS_MAX, Handover, Heartbeat, Hello, HostProof, LinkReport,
    PROTOCOL_VERSION, Predecessor, PreviousSession, RangeRequest, SessionBatch, ToStore,
};
use leasehold_proto::convert::{ConvertError, address, required};
use leasehold_proto::lease::LeaseUpdate;
use leasehold_proto::lease::direct::{decode_each, encode_each};
use leasehold_proto::registration::RegistrationUpdate;
use leasehold_proto::types::{
    Duid, Epoch, FrontendId, LinkId, LogIndex, PoolId, RangeId, UpdateSeq,
};
use leasehold_proto::v1::{self, frontend_message};
use std::sync::Arc;

impl From<&ToStore> for v1::FrontendMessage {
    fn from(message: &ToStore) -> Self {
        let body = match message {
            ToStore::Hello(h) => frontend_message::Body::Hello(h.into()),
            ToStore::Batch(b) => frontend_message::Body::Batch(b.as_ref().into()),
            ToStore::JournalBatch(b) => frontend_message::Body::JournalBatch(b.as_ref().into()),
            ToStore::Heartbeat(h) => frontend_message::Body::Heartbeat(h.into()),
            ToStore::FetchClient { link, duid } => frontend_message::Body::Lookup(v1::Lookup {
                link: link.0,
                duid: duid.as_bytes().to_vec(),
                inquiry: None,
            }),
            ToStore::HostRequest { tag, keys } => {
                frontend_message::Body::HostRequest(v1::HostRequest {
                    tag: Some(*tag),
                    keys: keys.iter().map(|key| key.as_bytes().to_vec()).collect(),
                })
            }
            ToStore::HostQueries(queries) => frontend_message::Body::HostQueries(v1::HostQueries {
                queries: queries.clone(),
            }),
            ToStore::Unserved(report) => frontend_message::Body::Unserved(report.clone()),
            ToStore::Trace(report) => frontend_message::Body::Trace(report.clone()),
            ToStore::Inquire(inquiry) => {
                frontend_message::Body::Lookup(inquiry_as_lookup(inquiry, false))
            }
            ToStore::Referral(referral) => frontend_message::Body::Lookup(v1::Lookup {
                inquiry: Some(referral.into()),
                ..inquiry_as_lookup(&referral.inquiry, false)
            }),
            ToStore::Denied(inquiry) => {
                frontend_message::Body::Lookup(inquiry_as_lookup(inquiry, true))
            }
        };
        Self { body: Some(body) }
    }
}

impl TryFrom<&v1::FrontendMessage> for ToStore {
    type Error = ConvertError;

    fn try_from(raw: &v1::FrontendMessage) -> Result<Self, ConvertError> {
        Ok(match required(raw.body.as_ref(), "frontend message")? {
            frontend_message::Body::HostRequest(request) => Self::HostRequest {
                tag: request.tag.unwrap_or_default(),
                keys: request
                    .keys
                    .iter()
                    .take(HOST_KEYS_MAX)
                    .filter_map(|key| HostKey::from_bytes(key))
                    .collect(),
            },
            frontend_message::Body::HostQueries(batch) => Self::HostQueries(batch.queries.clone()),
            frontend_message::Body::Hello(h) => Self::Hello(h.try_into()?),
            frontend_message::Body::Batch(b) => Self::Batch(Arc::new(b.try_into()?)),
            frontend_message::Body::JournalBatch(b) => Self::JournalBatch(Arc::new(b.try_into()?)),
            frontend_message::Body::Heartbeat(h) => Self::Heartbeat(h.try_into()?),
            frontend_message::Body::Lookup(l) => match &l.inquiry {
                None => Self::FetchClient {
                    link: LinkId(l.link),
                    duid: Duid::new(&l.duid)?,
                },
                Some(inquiry) if inquiry.referral.is_some() => Self::Referral(inquiry.try_into()?),
                Some(inquiry) if inquiry.denied => Self::Denied(inquiry.try_into()?),
                Some(inquiry) => Self::Inquire(inquiry.try_into()?),
            },
            frontend_message::Body::Unserved(report) => Self::Unserved(report.clone()),
            frontend_message::Body::Trace(report) => Self::Trace(report.clone()),
        })
    }
}

impl From<&Hello> for v1::Hello {
    fn from(h: &Hello) -> Self {
        Self {
            protocol_version: PROTOCOL_VERSION,
            frontend: h.frontend.as_str().to_owned(),
            resume_epoch: h.resume_epoch.0,
            resume_index: h.resume_index.0,
            loaded: h.loaded,
            knows_hosts: true,
            level: FRONTEND_LEVEL,
            host: h.host.as_ref().map(Into::into),
            previous: h.previous.as_deref().map(Into::into),
            saved: h
                .predecessor
                .position
                .as_deref()
                .map(|saved| Box::new(saved.into())),
            journal: h
                .predecessor
                .journal
                .as_deref()
                .map(|journal| Box::new(journal.into())),
            working_set: h
                .predecessor
                .working_set
                .as_deref()
                .map(|set| Box::new(set.into())),
        }
    }
}

impl TryFrom<&v1::Hello> for Hello {
    type Error = ConvertError;

    fn try_from(h: &v1::Hello) -> Result<Self, ConvertError> {
        if h.protocol_version != PROTOCOL_VERSION {
            return Err(ConvertError::Unknown(
                "protocol_version",
                i64::from(h.protocol_version),
            ));
        }

        // R11: without it, the store could not tell that it has lost what it acknowledged to this session.
        if h.resume_epoch != 0 && h.previous.is_none() {
            return Err(ConvertError::Missing("previous"));
        }

        Ok(Self {
            frontend: FrontendId::new(&h.frontend)?,
            resume_epoch: Epoch(h.resume_epoch),
            resume_index: LogIndex(h.resume_index),
            loaded: h.loaded,
            host: h.host.as_ref().map(HostProof::try_from).transpose()?,
            previous: h
                .previous
                .as_ref()
                .map(PreviousSession::try_from)
                .transpose()?
                .map(Box::new),
            predecessor: Predecessor {
                position: h
                    .saved
                    .as_deref()
                    .map(TryInto::try_into)
                    .transpose()?
                    .map(Box::new),
                journal: h
                    .journal
                    .as_deref()
                    .map(TryInto::try_into)
                    .transpose()?
                    .map(Box::new),
                working_set: h
                    .working_set
                    .as_deref()
                    .map(TryInto::try_into)
                    .transpose()?
                    .map(Box::new),
            },
        })
    }
}

impl From<&HostProof> for v1::HostProof {
    fn from(proof: &HostProof) -> Self {
        Self {
            boot_id: proof.boot_id.to_vec(),
            lock_id: proof.lock_id.to_vec(),
            holding: proof.generation,
        }
    }
}

impl TryFrom<&v1::HostProof> for HostProof {
    type Error = ConvertError;

    fn try_from(raw: &v1::HostProof) -> Result<Self, ConvertError> {
        Ok(Self {
            boot_id: address(&raw.boot_id, "boot_id")?.to_be_bytes(),
            lock_id: address(&raw.lock_id, "lock_id")?.to_be_bytes(),
            generation: raw.holding,
        })
    }
}

impl From<&SessionBatch> for v1::SessionBatch {
    fn from(b: &SessionBatch) -> Self {
        Self {
            epoch: b.epoch.0,
            sequence: b.sequence.0,
            updates: encode_each(&b.updates, LeaseUpdate::encode),
            requests: b
                .requests
                .iter()
                .map(|r| v1::RangeRequest {
                    pool: r.pool.0,
                    ranges: r.ranges,
                    slice: r.index,
                    spare: r.is_spare,
                })
                .collect(),
            returned: b.returned.iter().map(|r| (*r).into()).collect(),
            acked_index: b.acked_index.0,
            closing: b.closing,
            fixed: b.fixed.iter().map(Into::into).collect(),
            registrations: b.registrations.iter().map(Into::into).collect(),
            handover: b.handover.as_deref().map(|part| Box::new(part.into())),
            nonce: b.nonce,
            working_set_version: b.working_set_version,
        }
    }
}

impl TryFrom<&v1::SessionBatch> for SessionBatch {
    type Error = ConvertError;

    fn try_from(raw: &v1::SessionBatch) -> Result<Self, ConvertError> {
        let requests = raw.requests.iter().map(|r| RangeRequest {
            pool: PoolId(r.pool),
            ranges: r.ranges,
            index: r.slice,
            is_spare: r.spare,
        });

        Ok(Self {
            epoch: Epoch(raw.epoch),
            sequence: UpdateSeq(raw.sequence),
            updates: decode_each(&raw.updates, LeaseUpdate::decode)?,
            requests: requests.collect(),
            returned: raw.returned.iter().map(RangeId::from).collect(),
            acked_index: LogIndex(raw.acked_index),
            closing: raw.closing,
            fixed: raw
                .fixed
                .iter()
                .map(LeaseUpdate::try_from)
                .collect::<Result<_, _>>()?,
            registrations: raw
                .registrations
                .iter()
                .map(RegistrationUpdate::try_from)
                .collect::<Result<_, _>>()?,
            handover: raw
                .handover
                .as_deref()
                .map(Handover::try_from)
                .transpose()?
                .map(Box::new),
            nonce: raw.nonce,
            working_set_version: raw.working_set_version,
        })
    }
}

impl From<&Heartbeat> for v1::Heartbeat {
    fn from(h: &Heartbeat) -> Self {
        Self {
            epoch: h.epoch.0,
            network_version: h.network_version,
            dirty_leases: h.dirty_leases,
            interfaces: h.interfaces.clone(),
            addresses: Vec::from_iter(h.addresses.iter().map(|own| own.to_be_bytes().to_vec())),
            relays_heard: h
                .relays_seen
                .iter()
                .map(|r| r.to_be_bytes().to_vec())
                .collect(),
            serving: h.serving,
            links: h
                .links
                .iter()
                .map(|l| v1::LinkReport {
                    link: l.link.0,
                    heard: l.received,
                    unanswered: l.unanswered,
                })
                .collect(),
            process: None,
        }
    }
}

impl TryFrom<&v1::Heartbeat> for Heartbeat {
    type Error = ConvertError;

    fn try_from(h: &v1::Heartbeat) -> Result<Self, ConvertError> {
        Ok(Self {
            epoch: Epoch(h.epoch),
            network_version: h.network_version,
            dirty_leases: h.dirty_leases,
            interfaces: h.interfaces.clone(),
            addresses: h
                .addresses
                .iter()
                .take(ADDRESSES_MAX)
                .map(|own| address(own, "address"))
                .collect::<Result<_, _>>()?,
            relays_seen: h
                .relays_heard
                .iter()
                .map(|r| address(r, "relay"))
                .collect::<Result<_, _>>()?,
            serving: h.serving,
            links: h
                .links
                .iter()
                .map(|l| LinkReport {
                    link: LinkId(l.link),
                    received: l.heard,
                    unanswered: l.unanswered,
                })
                .collect(),
        })
    }
}
