//! The events in the store's stream to a session.

use crate::host::HostEvent;
use crate::network::difference::WrongBase;
use crate::range_block::RangeBlock;
use crate::session::handover::network;
use crate::session::{BatchOutcome, RangeRecord, StoreEvent, UpdateOutcome, UpdateRefusal};
use leasehold_proto::convert::{ConvertError, convert_enum, prefix, required};
use leasehold_proto::lease::Lease;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Epoch, FrontendId, LogIndex, PoolId, RangeId, UpdateSeq};
use leasehold_proto::v1::{self, store_event};
use std::sync::Arc;

convert_enum!(
    UpdateRefusal: NotGranted, OtherClient, ChangedSince, UnknownLease, UnknownPool, Fenced, NotAdopted
);

impl From<&StoreEvent> for v1::StoreEvent {
    fn from(event: &StoreEvent) -> Self {
        let body = match event {
            StoreEvent::Batch(b) => store_event::Body::Batch(b.into()),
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
            store_event::Body::Batch(b) => Self::Batch(b.try_into()?),
            store_event::Body::Lease(l) if raw.forgotten => {
                Self::Forgotten(Arc::new(Lease::decode(l)?))
            }
            store_event::Body::Lease(l) => Self::Lease(Arc::new(Lease::decode(l)?)),
            store_event::Body::Range(r) => Self::Range(r.try_into()?),
            store_event::Body::PoolDry(p) => Self::PoolExhausted {
                pool: PoolId(p.pool),
                exhausted: p.dry,
            },
            store_event::Body::Network(n) => {
                Self::Network(network(*n.clone(), raw.unexpanded.as_deref())?)
            }
            // A `StreamDecoder` that has the base does not get here.
            store_event::Body::NetworkDifference(change) => {
                return Err(ConvertError::Network(
                    WrongBase(change.base_version).to_string(),
                ));
            }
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

impl From<&BatchOutcome> for v1::BatchOutcome {
    fn from(b: &BatchOutcome) -> Self {
        Self {
            decides_lines: true,
            unseen: Some(Box::new(b.unseen.into())),
            sequence: b.sequence.0,
            stamp_ms: b.stamp.as_millis(),
            unix_ms: b.unix_ms,
            extended: b.extended,
            refused: b
                .refused
                .iter()
                .map(|o| v1::UpdateOutcome {
                    prefix: Some(o.prefix.into()),
                    refusal: v1::UpdateRefusal::from(o.refusal).into(),
                })
                .collect(),
        }
    }
}

impl TryFrom<&v1::BatchOutcome> for BatchOutcome {
    type Error = ConvertError;

    fn try_from(b: &v1::BatchOutcome) -> Result<Self, ConvertError> {
        // Nothing in a Welcome shows the store's release. A session cannot serve before its first outcome.
        if !b.decides_lines {
            return Err(ConvertError::OldStore);
        }

        let refused = b.refused.iter().map(|o| {
            Ok::<_, ConvertError>(UpdateOutcome {
                prefix: prefix(required(o.prefix.as_ref(), "refused.prefix")?)?,
                refusal: o.refusal.try_into()?,
            })
        });

        Ok(Self {
            unseen: b
                .unseen
                .as_deref()
                .map(TryInto::try_into)
                .transpose()?
                .unwrap_or_default(),
            sequence: UpdateSeq(b.sequence),
            stamp: ClusterTime::from_millis(b.stamp_ms),
            unix_ms: b.unix_ms,
            extended: b.extended,
            refused: refused.collect::<Result<_, _>>()?,
        })
    }
}

impl From<&RangeRecord> for v1::RangeRecord {
    fn from(r: &RangeRecord) -> Self {
        Self {
            range: Some(r.ranges.first().into()),
            block_mask: if r.ranges.count() > 1 {
                r.ranges.mask()
            } else {
                0
            },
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
        let first = RangeBlock::from(RangeId::from(required(raw.range.as_ref(), "range")?));
        Ok(Self {
            ranges: first.with_mask(raw.block_mask).unwrap_or(first),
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
