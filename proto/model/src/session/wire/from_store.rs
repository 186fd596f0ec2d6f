//! The messages from the store to a frontend.

use super::inquiry::inquiry_as_lookup_answer;
use crate::host::HostEvent;
use crate::session::handover::network;
use crate::session::{
    FromStore, Liveness, LoadChunk, RangeRecord, RefusalReason, Refused, StoreEvent, StreamEntry,
    Welcome,
};
use leasehold_proto::convert::{ConvertError, address, convert_enum, required};
use leasehold_proto::lease::Lease;
use leasehold_proto::lease::direct::{decode_each, encode_each};
use leasehold_proto::registration::Registration;
use leasehold_proto::trace::TraceFilter;
use leasehold_proto::types::{ClusterId, Duid, Epoch, FrontendId, LinkId, LogIndex, UpdateSeq};
use leasehold_proto::v1::{self, store_message};
use std::sync::Arc;

convert_enum!(RefusalReason: NotLeader, Superseded, UnknownSession, Protocol, Forbidden);

impl From<&FromStore> for v1::StoreMessage {
    fn from(message: &FromStore) -> Self {
        let body = match message {
            FromStore::Welcome(w) => store_message::Body::Welcome(w.into()),
            FromStore::Refused(r) => store_message::Body::Refused(v1::Refused {
                reason: v1::RefusalReason::from(r.reason).into(),
                detail: r.detail.clone(),
                leader_address: r.leader_address.clone().unwrap_or_default(),
            }),
            FromStore::QueryResults(results) => {
                store_message::Body::QueryResults(v1::QueryResults {
                    results: results.clone(),
                })
            }
            FromStore::JournalRequest(sequence) => store_message::Body::JournalRequest(sequence.0),
            FromStore::Load(c) => store_message::Body::Load(c.into()),
            FromStore::Entry(e) => store_message::Body::Entry(v1::StreamEntry {
                index: e.index.0,
                events: e.events.iter().map(Into::into).collect(),
            }),
            FromStore::HeartbeatAck {
                log_index,
                successor_ended,
            } => store_message::Body::Heartbeat(v1::HeartbeatAnswer {
                log_index: log_index.0,
                successor_ended: *successor_ended,
            }),
            FromStore::Liveness(l) => store_message::Body::Liveness(l.into()),
            FromStore::ClientLeases {
                link,
                duid,
                leases,
                index,
            } => store_message::Body::Lookup(v1::LookupAnswer {
                link: link.0,
                duid: duid.as_bytes().to_vec(),
                leases: leases.iter().map(|l| l.as_ref().into()).collect(),
                index: index.0,
                inquiry: None,
            }),
            FromStore::Inquire(inquiry) => {
                store_message::Body::Lookup(inquiry_as_lookup_answer(inquiry, false))
            }
            FromStore::Referral(referral) => store_message::Body::Lookup(v1::LookupAnswer {
                inquiry: Some(referral.into()),
                ..inquiry_as_lookup_answer(&referral.inquiry, false)
            }),
            FromStore::Denied(inquiry) => {
                store_message::Body::Lookup(inquiry_as_lookup_answer(inquiry, true))
            }
            FromStore::UnservedSearch(search) => {
                store_message::Body::UnservedSearch(search.clone())
            }
            FromStore::Traces(traces) => store_message::Body::Traces(v1::Traces {
                traces: traces.iter().map(Into::into).collect(),
            }),
        };
        Self {
            body: Some(body),
            store_addresses: Vec::new(),
        }
    }
}

impl TryFrom<&v1::StoreMessage> for FromStore {
    type Error = ConvertError;

    fn try_from(raw: &v1::StoreMessage) -> Result<Self, ConvertError> {
        Ok(match required(raw.body.as_ref(), "store message")? {
            store_message::Body::Welcome(w) => Self::Welcome(w.try_into()?),
            store_message::Body::Refused(r) => Self::Refused(Refused {
                reason: r.reason.try_into()?,
                detail: r.detail.clone(),
                leader_address: (!r.leader_address.is_empty()).then(|| r.leader_address.clone()),
            }),
            store_message::Body::QueryResults(batch) => Self::QueryResults(batch.results.clone()),
            store_message::Body::JournalRequest(sequence) => {
                Self::JournalRequest(UpdateSeq(*sequence))
            }
            store_message::Body::Load(c) => Self::Load(c.try_into()?),
            store_message::Body::Entry(e) => Self::Entry(StreamEntry {
                index: LogIndex(e.index),
                events: e
                    .events
                    .iter()
                    .map(StoreEvent::try_from)
                    .collect::<Result<_, _>>()?,
            }),
            store_message::Body::Heartbeat(h) => Self::HeartbeatAck {
                log_index: LogIndex(h.log_index),
                successor_ended: h.successor_ended,
            },
            store_message::Body::Liveness(l) => Self::Liveness(l.try_into()?),
            store_message::Body::Lookup(l) => match &l.inquiry {
                None => Self::ClientLeases {
                    link: LinkId(l.link),
                    duid: Duid::new(&l.duid)?,
                    leases: leases_from_wire(&l.leases)?,
                    index: LogIndex(l.index),
                },
                Some(inquiry) if inquiry.referral.is_some() => Self::Referral(inquiry.try_into()?),
                Some(inquiry) if inquiry.denied => Self::Denied(inquiry.try_into()?),
                Some(inquiry) => Self::Inquire(inquiry.try_into()?),
            },
            store_message::Body::UnservedSearch(search) => Self::UnservedSearch(search.clone()),
            store_message::Body::Traces(t) => Self::Traces(
                t.traces
                    .iter()
                    .map(TraceFilter::try_from)
                    .collect::<Result<_, _>>()?,
            ),
        })
    }
}

fn leases_from_wire(raw: &[v1::Lease]) -> Result<Vec<Arc<Lease>>, ConvertError> {
    raw.iter()
        .map(|l| Lease::try_from(l).map(Arc::new))
        .collect()
}

impl From<&Welcome> for v1::Welcome {
    fn from(w: &Welcome) -> Self {
        Self {
            cluster_id: w.cluster.0,
            epoch: w.epoch.0,
            index: w.index.0,
            resumed: w.resumed,
            applied_sequence: w.applied_sequence.0,
            applied_nonce: w.applied_nonce,
            network: w.network.as_ref().map(|n| n.to_wire().clone()),
            unexpanded: w.network.as_ref().and_then(|n| n.unexpanded.clone()),
            supersedes: w.supersedes.0,
            draining: w.draining,
            hosts_follow: w.hosts_follow,
            reconfigure_secret: w.reconfigure_secret.as_ref().map(Into::into),
            reconfigure_orders: w.reconfigure_commands,
        }
    }
}

impl TryFrom<&v1::Welcome> for Welcome {
    type Error = ConvertError;

    fn try_from(w: &v1::Welcome) -> Result<Self, ConvertError> {
        Ok(Self {
            cluster: ClusterId(w.cluster_id),
            epoch: Epoch(w.epoch),
            index: LogIndex(w.index),
            resumed: w.resumed,
            applied_sequence: UpdateSeq(w.applied_sequence),
            applied_nonce: w.applied_nonce,
            network: w
                .network
                .as_ref()
                .map(|n| network(n.clone(), w.unexpanded.as_ref()))
                .transpose()?,
            supersedes: Epoch(w.supersedes),
            draining: w.draining,
            hosts_follow: w.hosts_follow,
            reconfigure_secret: w
                .reconfigure_secret
                .as_ref()
                .map(TryInto::try_into)
                .transpose()?,
            reconfigure_commands: w.reconfigure_orders,
        })
    }
}

impl From<&LoadChunk> for v1::LoadChunk {
    fn from(c: &LoadChunk) -> Self {
        Self {
            leases: encode_each(&c.leases, |lease, bytes| lease.encode(bytes)),
            ranges: c.ranges.iter().map(Into::into).collect(),
            registrations: c.registrations.iter().map(|r| r.as_ref().into()).collect(),
            hosts: encode_each(&c.hosts, HostEvent::encode),
            hosts_done: c.hosts_done,
            host_shapes: c.host_shapes.clone(),
            host_request: c.host_request,
            done: c.done.is_some(),
            index: c.done.unwrap_or_default().0,
        }
    }
}

impl TryFrom<&v1::LoadChunk> for LoadChunk {
    type Error = ConvertError;

    fn try_from(c: &v1::LoadChunk) -> Result<Self, ConvertError> {
        Ok(Self {
            leases: decode_each(&c.leases, |bytes| Lease::decode(bytes).map(Arc::new))?,
            ranges: c
                .ranges
                .iter()
                .map(RangeRecord::try_from)
                .collect::<Result<_, _>>()?,
            registrations: c
                .registrations
                .iter()
                .map(|r| Registration::try_from(r).map(Arc::new))
                .collect::<Result<_, _>>()?,
            hosts: decode_each(&c.hosts, HostEvent::decode)?,
            hosts_done: c.hosts_done,
            host_shapes: c.host_shapes.clone(),
            host_request: c.host_request,
            done: c.done.then_some(LogIndex(c.index)),
        })
    }
}

impl From<&Liveness> for v1::PartnerLiveness {
    fn from(l: &Liveness) -> Self {
        Self {
            frontend: l.frontend.as_str().to_owned(),
            live: l.live,
            links_down: l.links_down.iter().map(|link| link.0).collect(),
            relays_heard: l
                .relays_seen
                .iter()
                .flatten()
                .map(|relay| relay.to_be_bytes().to_vec())
                .collect(),
            relays_known: l.relays_seen.is_some(),
            addresses: Vec::from_iter(l.addresses.iter().map(|own| own.to_be_bytes().to_vec())),
        }
    }
}

impl TryFrom<&v1::PartnerLiveness> for Liveness {
    type Error = ConvertError;

    fn try_from(l: &v1::PartnerLiveness) -> Result<Self, ConvertError> {
        let relays = l
            .relays_heard
            .iter()
            .map(|r| address(r, "relay"))
            .collect::<Result<_, _>>()?;

        Ok(Self {
            frontend: FrontendId::new(&l.frontend)?,
            live: l.live,
            links_down: l.links_down.iter().map(|link| LinkId(*link)).collect(),
            relays_seen: l.relays_known.then_some(relays),
            addresses: l
                .addresses
                .iter()
                .map(|own| address(own, "address"))
                .collect::<Result<_, _>>()?,
        })
    }
}
