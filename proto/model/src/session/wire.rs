//! Conversions of the session's messages, in both directions.

use crate::host::{HostEvent, HostKey};
use crate::session::handover::network;
use crate::session::{
    BatchOutcome, FromStore, Handover, Heartbeat, Hello, HostProof, Inquiry, LinkReport, Liveness,
    LoadChunk, PROTOCOL_VERSION, Predecessor, PreviousSession, RangeRecord, RangeRequest, Referral,
    RefusalReason, Refused, SessionBatch, StoreEvent, StreamEntry, ToStore, UpdateOutcome,
    UpdateRefusal, Welcome,
};
use leasehold_proto::convert::{ConvertError, address, convert_enum, prefix, required};
use leasehold_proto::frontend_level::FrontendLevel;
use leasehold_proto::lease::direct::{decode_each, encode_each};
use leasehold_proto::lease::{Lease, LeaseExtra, LeaseUpdate, RelayData};
use leasehold_proto::registration::{Registration, RegistrationUpdate};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::trace::TraceFilter;
use leasehold_proto::types::{
    ClusterId, Duid, Epoch, FrontendId, LinkId, LogIndex, PoolId, RangeId, UpdateSeq,
};
use leasehold_proto::v1;
use leasehold_proto::v1::{frontend_message, store_event, store_message};
use std::sync::Arc;

convert_enum!(
    UpdateRefusal: NotGranted, OtherClient, ChangedSince, UnknownLease, UnknownPool, Fenced, NotAdopted
);
convert_enum!(RefusalReason: NotLeader, Superseded, UnknownSession, Protocol, Forbidden);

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

impl From<&ToStore> for v1::FrontendMessage {
    fn from(message: &ToStore) -> Self {
        let body = match message {
            ToStore::Hello(h) => frontend_message::Body::Hello(v1::Hello {
                protocol_version: PROTOCOL_VERSION,
                frontend: h.frontend.as_str().to_owned(),
                resume_epoch: h.resume_epoch.0,
                resume_index: h.resume_index.0,
                loaded: h.loaded,
                knows_hosts: h.level >= FrontendLevel::SECOND,
                level: h.level.0,
                host: h.host.as_ref().map(Into::into),
                previous: h.previous.as_deref().map(Into::into),
                saved: h
                    .predecessor
                    .position
                    .as_ref()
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
            }),
            ToStore::Batch(b) => frontend_message::Body::Batch(b.as_ref().into()),
            ToStore::JournalBatch(b) => frontend_message::Body::JournalBatch(b.as_ref().into()),
            ToStore::Heartbeat(h) => frontend_message::Body::Heartbeat(v1::Heartbeat {
                epoch: h.epoch.0,
                network_version: h.network_version,
                dirty_leases: h.dirty_leases,
                interfaces: h.interfaces.clone(),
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
            }),
            ToStore::Lookup { link, duid } => {
                let (link, duid) = (link.0, duid.as_bytes().to_vec());
                frontend_message::Body::Lookup(v1::Lookup {
                    link,
                    duid,
                    inquiry: None,
                })
            }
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

fn inquiry_as_lookup(inquiry: &Inquiry, denied: bool) -> v1::Lookup {
    let (link, duid) = (
        inquiry.binding.link.0,
        inquiry.binding.duid.as_bytes().to_vec(),
    );
    v1::Lookup {
        link,
        duid,
        inquiry: Some(inquiry_to_wire(inquiry, denied)),
    }
}

fn inquiry_as_lookup_answer(inquiry: &Inquiry, denied: bool) -> v1::LookupAnswer {
    let (link, duid) = (
        inquiry.binding.link.0,
        inquiry.binding.duid.as_bytes().to_vec(),
    );
    let inquiry = Some(inquiry_to_wire(inquiry, denied));
    v1::LookupAnswer {
        link,
        duid,
        leases: Vec::new(),
        index: 0,
        inquiry,
    }
}

fn inquiry_to_wire(inquiry: &Inquiry, denied: bool) -> v1::Inquiry {
    v1::Inquiry {
        binding: Some((&inquiry.binding).into()),
        prefix: Some(inquiry.prefix.into()),
        pool: inquiry.pool.0,
        may_give: inquiry.may_assign,
        returning: inquiry.is_returning,
        relay: inquiry
            .extra
            .as_ref()
            .and_then(LeaseExtra::relay)
            .map(Into::into),
        server_interface: LeaseExtra::server_interface(inquiry.extra.as_ref()).to_owned(),
        asker: inquiry.requester.0,
        denied,
        referral: None,
    }
}

impl TryFrom<&v1::Inquiry> for Inquiry {
    type Error = ConvertError;

    fn try_from(raw: &v1::Inquiry) -> Result<Self, ConvertError> {
        let relay = raw.relay.as_ref().map(RelayData::try_from).transpose()?;
        let extra = relay.map(|relay| LeaseExtra::new(Some(relay), false, None));
        Ok(Self {
            binding: required(raw.binding.as_ref(), "inquiry.binding")?.try_into()?,
            prefix: prefix(required(raw.prefix.as_ref(), "inquiry.prefix")?)?,
            pool: PoolId(raw.pool),
            may_assign: raw.may_give,
            is_returning: raw.returning,
            extra: LeaseExtra::with_server_interface(extra, &raw.server_interface),
            requester: Epoch(raw.asker),
        })
    }
}

impl From<&Referral> for v1::Inquiry {
    fn from(referral: &Referral) -> Self {
        Self {
            referral: Some(Box::new(v1::Referral {
                hint: referral.is_hint,
            })),
            ..inquiry_to_wire(&referral.inquiry, referral.is_complete)
        }
    }
}

impl TryFrom<&v1::Inquiry> for Referral {
    type Error = ConvertError;

    fn try_from(raw: &v1::Inquiry) -> Result<Self, ConvertError> {
        let referral = required(raw.referral.as_deref(), "inquiry.referral")?;

        Ok(Self {
            inquiry: raw.try_into()?,
            is_hint: referral.hint,
            is_complete: raw.denied,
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

impl TryFrom<&v1::FrontendMessage> for ToStore {
    type Error = ConvertError;

    fn try_from(raw: &v1::FrontendMessage) -> Result<Self, ConvertError> {
        Ok(match required(raw.body.as_ref(), "frontend message")? {
            frontend_message::Body::HostRequest(request) => Self::HostRequest {
                tag: request.tag.unwrap_or_default(),
                keys: request
                    .keys
                    .iter()
                    .take(super::HOST_KEYS_MAX)
                    .filter_map(|key| HostKey::from_bytes(key))
                    .collect(),
            },
            frontend_message::Body::HostQueries(batch) => Self::HostQueries(batch.queries.clone()),
            frontend_message::Body::Hello(h) => {
                if h.protocol_version != PROTOCOL_VERSION {
                    return Err(ConvertError::Unknown(
                        "protocol_version",
                        i64::from(h.protocol_version),
                    ));
                }
                Self::Hello(Hello {
                    frontend: FrontendId::new(&h.frontend)?,
                    resume_epoch: Epoch(h.resume_epoch),
                    resume_index: LogIndex(h.resume_index),
                    loaded: h.loaded,
                    level: FrontendLevel(h.level.max(h.knows_hosts.into())),
                    host: h.host.as_ref().map(HostProof::try_from).transpose()?,
                    previous: h
                        .previous
                        .as_ref()
                        .map(PreviousSession::try_from)
                        .transpose()?
                        .map(Box::new),
                    predecessor: Predecessor {
                        position: h.saved.as_deref().map(Into::into),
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
            frontend_message::Body::Batch(b) => Self::Batch(Arc::new(b.try_into()?)),
            frontend_message::Body::JournalBatch(b) => Self::JournalBatch(Arc::new(b.try_into()?)),
            frontend_message::Body::Heartbeat(h) => Self::Heartbeat(Heartbeat {
                epoch: Epoch(h.epoch),
                network_version: h.network_version,
                dirty_leases: h.dirty_leases,
                interfaces: h.interfaces.clone(),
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
            }),
            frontend_message::Body::Lookup(l) => match &l.inquiry {
                None => Self::Lookup {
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

impl From<&RangeRecord> for v1::RangeRecord {
    fn from(r: &RangeRecord) -> Self {
        Self {
            range: Some(r.range.into()),
            owner: r.owner.0,
            frontend: r
                .frontend
                .as_ref()
                .map(|f| f.as_str().to_owned())
                .unwrap_or_default(),
            closed: r.closed,
            fresh: r.fresh,
            replaced: r.replaced,
        }
    }
}

impl TryFrom<&v1::RangeRecord> for RangeRecord {
    type Error = ConvertError;

    fn try_from(raw: &v1::RangeRecord) -> Result<Self, ConvertError> {
        Ok(Self {
            range: required(raw.range.as_ref(), "range")?.into(),
            owner: Epoch(raw.owner),
            frontend: if raw.frontend.is_empty() {
                None
            } else {
                Some(FrontendId::new(&raw.frontend)?)
            },
            closed: raw.closed,
            fresh: raw.fresh,
            replaced: raw.replaced,
        })
    }
}

impl From<&StoreEvent> for v1::StoreEvent {
    fn from(event: &StoreEvent) -> Self {
        let body = match event {
            StoreEvent::Batch(b) => store_event::Body::Batch(v1::BatchOutcome {
                decides_lines: b.decides_lines,
                unseen: Some(Box::new(b.unseen.into())),
                sequence: b.sequence.0,
                stamp_ms: b.stamp.as_millis(),
                extended: b.extended,
                refused: b
                    .refused
                    .iter()
                    .map(|o| v1::UpdateOutcome {
                        prefix: Some(o.prefix.into()),
                        refusal: v1::UpdateRefusal::from(o.refusal).into(),
                    })
                    .collect(),
            }),
            StoreEvent::Lease(l) | StoreEvent::Forgotten(l) => {
                store_event::Body::Lease(l.encode_to_vec().into())
            }
            StoreEvent::Range(r) => store_event::Body::Range(r.into()),
            StoreEvent::PoolExhausted { pool, exhausted } => {
                store_event::Body::PoolDry(v1::PoolDry {
                    pool: pool.0,
                    dry: *exhausted,
                })
            }
            StoreEvent::Network(n) => store_event::Body::Network(Box::new(n.to_wire().clone())),
            StoreEvent::Superseded { by, at } => {
                store_event::Body::Superseded(v1::Superseded { by: by.0, at: at.0 })
            }
            StoreEvent::ReturnRanges { pool, ranges } => {
                store_event::Body::GiveBack(v1::GiveBack {
                    pool: pool.0,
                    ranges: *ranges,
                })
            }
            StoreEvent::Draining { on } => store_event::Body::Draining(v1::Draining { on: *on }),
            StoreEvent::ReconfigureSecret(s) => store_event::Body::ReconfigureSecret(s.into()),
            StoreEvent::Reconfigure(command) => {
                store_event::Body::Reconfigure(command.as_ref().into())
            }
            StoreEvent::Host(event) => store_event::Body::Host(event.encode_to_vec().into()),
            StoreEvent::Registration(r) => {
                store_event::Body::Registration(Box::new(r.as_ref().into()))
            }
        };
        let unexpanded = match event {
            StoreEvent::Network(network) => network.unexpanded.clone().map(Box::new),
            _ => None,
        };
        Self {
            body: Some(body),
            unexpanded,
            forgotten: matches!(event, StoreEvent::Forgotten(_)),
        }
    }
}

impl TryFrom<&v1::StoreEvent> for StoreEvent {
    type Error = ConvertError;

    fn try_from(raw: &v1::StoreEvent) -> Result<Self, ConvertError> {
        Ok(match required(raw.body.as_ref(), "store event")? {
            store_event::Body::Batch(b) => {
                let refused = b.refused.iter().map(|o| {
                    Ok::<_, ConvertError>(UpdateOutcome {
                        prefix: prefix(required(o.prefix.as_ref(), "refused.prefix")?)?,
                        refusal: o.refusal.try_into()?,
                    })
                });
                Self::Batch(BatchOutcome {
                    decides_lines: b.decides_lines,
                    unseen: b
                        .unseen
                        .as_deref()
                        .map(TryInto::try_into)
                        .transpose()?
                        .unwrap_or_default(),
                    sequence: UpdateSeq(b.sequence),
                    stamp: ClusterTime::from_millis(b.stamp_ms),
                    extended: b.extended,
                    refused: refused.collect::<Result<_, _>>()?,
                })
            }
            store_event::Body::Lease(l) if raw.forgotten => {
                Self::Forgotten(Arc::new(Lease::decode(l)?))
            }
            store_event::Body::Lease(l) => Self::Lease(Arc::new(Lease::decode(l)?)),
            store_event::Body::Range(r) => Self::Range(r.try_into()?),
            store_event::Body::PoolDry(p) => Self::PoolExhausted {
                pool: PoolId(p.pool),
                exhausted: p.dry,
            },
            store_event::Body::Network(n) => Self::Network(network(n, raw.unexpanded.as_deref())?),
            store_event::Body::Superseded(s) => Self::Superseded {
                by: Epoch(s.by),
                at: LogIndex(s.at),
            },
            store_event::Body::GiveBack(g) => Self::ReturnRanges {
                pool: PoolId(g.pool),
                ranges: g.ranges,
            },
            store_event::Body::Draining(d) => Self::Draining { on: d.on },
            store_event::Body::ReconfigureSecret(s) => Self::ReconfigureSecret(s.try_into()?),
            store_event::Body::Reconfigure(command) => {
                Self::Reconfigure(Arc::new(command.try_into()?))
            }
            store_event::Body::Host(event) => Self::Host(HostEvent::decode(event)?),
            store_event::Body::Registration(r) => {
                Self::Registration(Arc::new(r.as_ref().try_into()?))
            }
        })
    }
}

fn leases_from_wire(raw: &[v1::Lease]) -> Result<Vec<Arc<Lease>>, ConvertError> {
    raw.iter()
        .map(|l| Lease::try_from(l).map(Arc::new))
        .collect()
}

impl From<&FromStore> for v1::StoreMessage {
    fn from(message: &FromStore) -> Self {
        let body = match message {
            FromStore::Welcome(w) => store_message::Body::Welcome(v1::Welcome {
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
            }),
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
            FromStore::Load(c) => store_message::Body::Load(v1::LoadChunk {
                leases: encode_each(&c.leases, |lease, bytes| lease.encode(bytes)),
                ranges: c.ranges.iter().map(Into::into).collect(),
                registrations: c.registrations.iter().map(|r| r.as_ref().into()).collect(),
                hosts: encode_each(&c.hosts, HostEvent::encode),
                hosts_done: c.hosts_done,
                host_shapes: c.host_shapes.clone(),
                host_request: c.host_request,
                done: c.done.is_some(),
                index: c.done.unwrap_or_default().0,
            }),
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
            FromStore::Liveness(l) => store_message::Body::Liveness(v1::PartnerLiveness {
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
            }),
            FromStore::Lookup {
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
            store_message::Body::Welcome(w) => Self::Welcome(Welcome {
                cluster: ClusterId(w.cluster_id),
                epoch: Epoch(w.epoch),
                index: LogIndex(w.index),
                resumed: w.resumed,
                applied_sequence: UpdateSeq(w.applied_sequence),
                applied_nonce: w.applied_nonce,
                network: w
                    .network
                    .as_ref()
                    .map(|n| network(n, w.unexpanded.as_ref()))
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
            }),
            store_message::Body::Refused(r) => Self::Refused(Refused {
                reason: r.reason.try_into()?,
                detail: r.detail.clone(),
                leader_address: (!r.leader_address.is_empty()).then(|| r.leader_address.clone()),
            }),
            store_message::Body::QueryResults(batch) => Self::QueryResults(batch.results.clone()),
            store_message::Body::JournalRequest(sequence) => {
                Self::JournalRequest(UpdateSeq(*sequence))
            }
            store_message::Body::Load(c) => Self::Load(LoadChunk {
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
            }),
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
            store_message::Body::Liveness(l) => {
                let relays = l
                    .relays_heard
                    .iter()
                    .map(|r| address(r, "relay"))
                    .collect::<Result<_, _>>()?;
                Self::Liveness(Liveness {
                    frontend: FrontendId::new(&l.frontend)?,
                    live: l.live,
                    links_down: l.links_down.iter().map(|link| LinkId(*link)).collect(),
                    relays_seen: l.relays_known.then_some(relays),
                })
            }
            store_message::Body::Lookup(l) => match &l.inquiry {
                None => Self::Lookup {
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

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_proto::types::BindingKey;
    use prost::Message;

    fn hello(protocol_version: u32) -> v1::FrontendMessage {
        let hello = v1::Hello {
            protocol_version,
            frontend: "fe-a".into(),
            ..Default::default()
        };
        v1::FrontendMessage {
            body: Some(frontend_message::Body::Hello(hello)),
        }
    }

    /// A newer peer's extra fields are ignored, but unknown values are refused rather than misinterpreted.
    #[test]
    fn fo_110_unknown_fields_are_skipped_and_unknown_kinds_and_versions_refused() {
        let mut bytes = hello(PROTOCOL_VERSION).encode_to_vec();
        // Field 1000, a varint.
        bytes.extend([0xc0, 0x3e, 0x07]);
        let decoded = v1::FrontendMessage::decode(&bytes[..]).unwrap();
        assert!(matches!(ToStore::try_from(&decoded), Ok(ToStore::Hello(_))));
        // A message type from a newer release.
        let unknown = v1::FrontendMessage::decode(&[0xc2, 0x3e, 0x00][..]).unwrap();
        assert!(matches!(
            ToStore::try_from(&unknown),
            Err(ConvertError::Missing(_))
        ));
        let newer = ToStore::try_from(&hello(PROTOCOL_VERSION + 1)).unwrap_err();
        assert_eq!(
            newer,
            ConvertError::Unknown("protocol_version", i64::from(PROTOCOL_VERSION + 1))
        );
        // An unknown update kind must not be read as a promise.
        let update = v1::LeaseUpdate {
            kind: 99,
            ..Default::default()
        };
        assert!(LeaseUpdate::try_from(&update).is_err());
    }

    /// Older releases decode an inquiry as a client lookup or an empty lookup response.
    #[test]
    fn fo_110_inquiry_encoding_is_backward_compatible() {
        let binding = BindingKey {
            link: LinkId(3),
            duid: Duid::new(&[0, 3, 0, 1, 9]).unwrap(),
            kind: leasehold_proto::types::IaKind::Pd,
            iaid: leasehold_proto::types::Iaid(7),
        };
        let prefix = "2001:db8:8000::/56".parse().unwrap();
        let inquiry = Inquiry {
            binding,
            prefix,
            pool: PoolId(2),
            may_assign: true,
            is_returning: true,
            extra: Some(LeaseExtra::new(Some(RelayData::NONE), false, None)),
            requester: Epoch(9),
        };
        for message in [
            ToStore::Inquire(inquiry.clone()),
            ToStore::Denied(inquiry.clone()),
        ] {
            let raw = v1::FrontendMessage::from(&message);
            assert_eq!(ToStore::try_from(&raw), Ok(message));
            let Some(frontend_message::Body::Lookup(l)) = raw.body else {
                panic!("expected a lookup")
            };
            assert_eq!((l.link, &l.duid[..]), (3, &[0, 3, 0, 1, 9][..]));
        }
        for message in [
            FromStore::Inquire(inquiry.clone()),
            FromStore::Denied(inquiry),
        ] {
            let raw = v1::StoreMessage::from(&message);
            assert_eq!(FromStore::try_from(&raw), Ok(message));
            let Some(store_message::Body::Lookup(l)) = raw.body else {
                panic!("expected a lookup response")
            };
            assert_eq!((l.link, l.leases.len()), (3, 0));
        }
    }
}
