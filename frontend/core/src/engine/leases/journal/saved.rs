//! The session's position and the network configuration, which a later process uses until it has a session. Neither
//! allows it to promise a lease.
//!
//! The position file starts with a whole position. Its last block repeats the fields that change with every entry, so
//! that an update overwrites only that block. If such a write is torn, the older position before it applies.

use super::format::{self, Tag, Tail, push_message};
use crate::engine::leases::previous;
use crate::engine::leases::session::Session;
use crate::engine::leases::table::LeaseTable;
use leasehold_model::network::Network;
use leasehold_model::session::SavedPosition;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;
use prost::Message;
use std::time::Duration;

/// The shortest time between two writes of one session's position.
const INTERVAL: Duration = Duration::from_secs(2);
/// The length and alignment of the position file's last block.
pub const POSITION_BLOCK_LEN: usize = 4096;

/// The position that an earlier process has left, and the one that this process has saved. An older position detects
/// less, but is never wrong.
#[derive(Debug, Default)]
pub(in crate::engine::leases) struct PositionFile {
    position: SavedPosition,
    /// When the position's time was current.
    as_of: LocalTime,
    /// Identifies the run of `init` or `join` that set up this frontend. Empty for a hand-written node file.
    installation: String,
    /// The saved file without its last block.
    head: Vec<u8>,
}

impl PositionFile {
    /// Reads a file that was written `age` ago.
    pub(in crate::engine::leases) fn open(
        &mut self,
        now: LocalTime,
        file: &[u8],
        age: Option<Duration>,
        frontend: &FrontendId,
        installation: &str,
    ) {
        installation.clone_into(&mut self.installation);

        // Another frontend's position would look like a session that the store has lost.
        let record = decode_position(file).filter(|record| record.frontend == frontend.as_str());
        let Some(mut record) = record else { return };

        // The machine has been set up again, so the addresses that it served say nothing about its new site.
        if record.installation != installation {
            record.network_version = 0;
            record.spans.clear();
            record.leases = 0;
        }
        let Ok(position) = SavedPosition::try_from(&record) else {
            return;
        };

        self.position = position;
        self.position.time = age.map_or(ClusterTime::ZERO, |age| advance(self.position.time, age));
        self.as_of = now;
    }

    /// What a Hello reports until this process has a session.
    pub(in crate::engine::leases) fn report(&self, now: LocalTime) -> Option<SavedPosition> {
        let time = advance(self.position.time, now.saturating_since(self.as_of));
        (!self.position.cluster.is_none()).then(|| SavedPosition {
            time,
            ..self.position.clone()
        })
    }

    pub(in crate::engine::leases) fn next_write(
        &mut self,
        now: LocalTime,
        session: &Session,
        table: &LeaseTable,
        is_last: bool,
    ) -> Option<Vec<u8>> {
        let network_version = table.network().version();
        let is_new = session.epoch() != self.position.epoch
            || session.cluster() != self.position.cluster
            || network_version != self.position.network_version;
        let is_due = session.events_read() != self.position.index
            && (is_last || now >= self.as_of + INTERVAL);
        if session.cluster().is_none() || !(is_new || is_due) {
            return None;
        }

        let position = SavedPosition {
            cluster: session.cluster(),
            epoch: session.epoch(),
            index: session.events_read(),
            answered: session.last_answered(),
            time: session.cluster_time_at_most(now)?,
            network_version,
            spans: previous::spans(table),
            leases: table.records().len() as u64,
        };
        let record = v1::SavedPosition {
            frontend: session.frontend().to_string(),
            installation: self.installation.clone(),
            ..(&position).into()
        };
        if is_new || self.head.is_empty() || position.spans != self.position.spans {
            self.head = encode_head(&record);
        }
        self.position = position;
        self.as_of = now;

        Some([self.head.as_slice(), &encode_progress(&record)].concat())
    }
}

fn encode_blocks(record: &v1::SavedPosition) -> Vec<u8> {
    let mut blocks = encode(Tag::Position, record);
    blocks.resize(blocks.len().next_multiple_of(POSITION_BLOCK_LEN), 0);
    blocks
}

/// The head has no time, because the file's age is that of its last block.
fn encode_head(record: &v1::SavedPosition) -> Vec<u8> {
    encode_blocks(&v1::SavedPosition {
        cluster_time_ms: 0,
        ..record.clone()
    })
}

fn encode_progress(record: &v1::SavedPosition) -> Vec<u8> {
    encode_blocks(&v1::SavedPosition {
        log_index: record.log_index,
        answered_batch: record.answered_batch,
        cluster_time_ms: record.cluster_time_ms,
        leases: record.leases,
        ..Default::default()
    })
}

fn decode_position(file: &[u8]) -> Option<v1::SavedPosition> {
    let head: v1::SavedPosition = decode(Tag::Position, file)?;
    let last_block = file.get(encode_blocks(&head).len()..).unwrap_or_default();
    let Some(progress) = decode::<v1::SavedPosition>(Tag::Position, last_block) else {
        return Some(head);
    };

    Some(v1::SavedPosition {
        log_index: progress.log_index,
        answered_batch: progress.answered_batch,
        cluster_time_ms: progress.cluster_time_ms,
        leases: progress.leases,
        ..head
    })
}

/// An unknown time stays unknown.
fn advance(time: ClusterTime, elapsed: Duration) -> ClusterTime {
    if time == ClusterTime::ZERO {
        time
    } else {
        time + elapsed
    }
}

/// The file for [`decode_network`]. A large network takes too long for the packet thread.
#[must_use]
pub fn encode_network(network: &Network) -> Vec<u8> {
    encode(Tag::Network, network.to_wire())
}

/// Returns `None` if the file is damaged.
#[must_use]
pub fn decode_network(file: &[u8]) -> Option<Network> {
    Network::from_wire(&decode(Tag::Network, file)?).ok()
}

fn encode(tag: Tag, record: &impl Message) -> Vec<u8> {
    let mut file = Vec::new();
    push_message(&mut file, tag, record);
    Tail::default().finish(&mut file, false);
    file
}

fn decode<M: Message + Default>(tag: Tag, file: &[u8]) -> Option<M> {
    match format::parse(file)?.records[..] {
        [(found, body)] if found == tag => M::decode(body).ok(),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn position(index: u64) -> v1::SavedPosition {
        v1::SavedPosition {
            frontend: "fe-a".into(),
            log_index: index,
            answered_batch: index + 1,
            cluster_time_ms: index + 2,
            leases: index + 3,
            ..Default::default()
        }
    }

    #[test]
    fn the_last_block_updates_the_position_unless_it_is_torn() {
        let mut file = [encode_head(&position(10)), encode_progress(&position(20))].concat();
        assert_eq!(decode_position(&file), Some(position(20)));

        file[POSITION_BLOCK_LEN + 6] ^= 1;
        let older = v1::SavedPosition {
            cluster_time_ms: 0,
            ..position(10)
        };
        assert_eq!(decode_position(&file), Some(older));
    }

    #[test]
    fn a_file_may_have_only_its_head() {
        let file = encode(Tag::Position, &position(10));
        assert_eq!(decode_position(&file), Some(position(10)));
    }
}
