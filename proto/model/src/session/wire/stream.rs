//! The two ends of the store's stream to one frontend. Each remembers the last network, so that the next is sent as a
//! difference.

use crate::network::{Network, difference};
use crate::session::handover::network;
use crate::session::{FRONTEND_LEVEL, FromStore, RangeRecord, StoreEvent, StreamEntry};
use leasehold_proto::convert::ConvertError;
use leasehold_proto::types::LogIndex;
use leasehold_proto::v1::{self, store_event, store_message};
use std::sync::Arc;

/// Converts the messages of one connection, in order, to what its frontend understands.
#[derive(Debug, Default)]
pub struct StreamEncoder {
    network: Option<Arc<Network>>,
}

impl StreamEncoder {
    /// `level` is that of the frontend's Hello.
    pub fn encode(&mut self, message: &FromStore, level: u32) -> v1::StoreMessage {
        if level < FRONTEND_LEVEL {
            return (&with_single_ranges(message)).into();
        }

        match message {
            FromStore::Entry(entry) => {
                let events = entry.events.iter().map(|event| self.encode_event(event));
                let entry = v1::StreamEntry {
                    index: entry.index.0,
                    events: events.collect(),
                };
                v1::StoreMessage {
                    body: Some(store_message::Body::Entry(entry)),
                    ..Default::default()
                }
            }
            FromStore::Welcome(welcome) => {
                self.network.clone_from(&welcome.network);
                message.into()
            }
            _ => message.into(),
        }
    }

    fn encode_event(&mut self, event: &StoreEvent) -> v1::StoreEvent {
        let StoreEvent::Network(new) = event else {
            return event.into();
        };
        let Some(base) = self.network.replace(Arc::clone(new)) else {
            return event.into();
        };

        let difference = difference::between(base.to_wire(), new.to_wire());
        v1::StoreEvent {
            body: Some(store_event::Body::NetworkDifference(Box::new(difference))),
            unexpanded: new.unexpanded.clone().map(Box::new),
            forgotten: false,
        }
    }
}

/// The previous release would apply only the first range of a record.
fn with_single_ranges(message: &FromStore) -> FromStore {
    let mut message = message.clone();
    match &mut message {
        FromStore::Load(chunk) => {
            chunk.ranges = chunk.ranges.iter().flat_map(RangeRecord::split).collect();
        }
        FromStore::Entry(entry) => {
            for event in std::mem::take(&mut entry.events) {
                match event {
                    StoreEvent::Range(record) => {
                        entry.events.extend(record.split().map(StoreEvent::Range))
                    }
                    event => entry.events.push(event),
                }
            }
        }
        _ => {}
    }
    message
}

/// Converts what a [`StreamEncoder`] has sent, in the same order.
#[derive(Debug, Default)]
pub struct StreamDecoder {
    network: Option<Arc<Network>>,
}

impl StreamDecoder {
    /// # Errors
    /// The message is invalid.
    pub fn decode(&mut self, raw: &v1::StoreMessage) -> Result<FromStore, ConvertError> {
        if let Some(store_message::Body::Entry(entry)) = &raw.body {
            let events = entry.events.iter().map(|event| self.decode_event(event));
            return Ok(FromStore::Entry(StreamEntry {
                index: LogIndex(entry.index),
                events: events.collect::<Result<_, _>>()?,
            }));
        }

        let message = FromStore::try_from(raw)?;
        if let FromStore::Welcome(welcome) = &message {
            self.network.clone_from(&welcome.network);
        }
        Ok(message)
    }

    fn decode_event(&mut self, raw: &v1::StoreEvent) -> Result<StoreEvent, ConvertError> {
        let event = match (&raw.body, &self.network) {
            (Some(store_event::Body::NetworkDifference(change)), Some(base))
                if change.base_version == base.version =>
            {
                let wire = difference::apply(base.to_wire(), change)
                    .map_err(|error| ConvertError::Network(error.to_string()))?;
                StoreEvent::Network(network(wire, raw.unexpanded.as_deref())?)
            }
            _ => raw.try_into()?,
        };

        if let StoreEvent::Network(network) = &event {
            self.network = Some(Arc::clone(network));
        }
        Ok(event)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::network::fill_defaults;
    use crate::range_block::RangeBlock;
    use crate::session::{FRONTEND_LEVEL_PREVIOUS_RELEASE, LoadChunk};
    use leasehold_proto::types::{Epoch, PoolId, RangeId};
    use prost::Message;

    fn entry(event: StoreEvent) -> FromStore {
        FromStore::Entry(StreamEntry {
            index: LogIndex(1),
            events: vec![event],
        })
    }

    /// The entry that activates a network with this many links.
    fn network_entry(links: u64) -> FromStore {
        let link = |number| v1::Link {
            name: format!("link-{number}"),
            ..Default::default()
        };
        let mut wire = v1::Network {
            version: links,
            links: (0..links).map(link).collect(),
            ..Default::default()
        };
        fill_defaults(&mut wire);
        entry(StoreEvent::Network(Arc::new(
            Network::from_wire(&wire).unwrap(),
        )))
    }

    #[test]
    fn later_networks_are_sent_as_differences() {
        let mut encoder = StreamEncoder::default();
        let mut decoder = StreamDecoder::default();

        for (links, is_small) in [(1000, false), (1001, true), (999, true)] {
            let message = network_entry(links);
            let raw = encoder.encode(&message, FRONTEND_LEVEL);

            assert_eq!(raw.encoded_len() < 200, is_small);
            assert_eq!(StreamDecoder::default().decode(&raw).is_err(), is_small);
            assert_eq!(decoder.decode(&raw), Ok(message));
        }
    }

    #[test]
    fn the_previous_release_gets_whole_networks_and_single_ranges() {
        let mut encoder = StreamEncoder::default();
        let mut sent = |message| {
            FromStore::try_from(&encoder.encode(&message, FRONTEND_LEVEL_PREVIOUS_RELEASE)).unwrap()
        };
        for links in [1, 2] {
            assert_eq!(sent(network_entry(links)), network_entry(links));
        }

        let range = |index| RangeId {
            pool: PoolId(1),
            index,
        };
        let record = |ranges| RangeRecord {
            ranges,
            owner: Epoch(1),
            frontend: None,
            closed: true,
            fresh: false,
            replaced: false,
        };
        let load = |ranges| {
            FromStore::Load(LoadChunk {
                ranges,
                ..Default::default()
            })
        };
        let both = record(RangeBlock::starting_at(range(62)));
        let single = [62, 63].map(|index| record(range(index).into()));

        assert_eq!(sent(load(vec![both.clone()])), load(single.to_vec()));
        let FromStore::Entry(split) = sent(entry(StoreEvent::Range(both))) else {
            panic!("not an entry");
        };
        assert_eq!(split.events, single.map(StoreEvent::Range));
    }
}
