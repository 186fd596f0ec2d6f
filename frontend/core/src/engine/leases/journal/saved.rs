//! The session's position and the network configuration, which a later process uses until it has a session. Neither
//! allows it to promise a lease.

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

/// The position that an earlier process has left, and the one that this process has saved. An older position detects
/// less, but is never wrong.
#[derive(Debug, Default)]
pub(in crate::engine::leases) struct PositionFile {
    position: SavedPosition,
    /// When the position's time was current.
    as_of: LocalTime,
    /// Identifies the run of `init` or `join` that set up this frontend. Empty for a hand-written node file.
    installation: String,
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
        let record = decode::<v1::SavedPosition>(Tag::Position, file)
            .filter(|record| record.frontend == frontend.as_str());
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

        self.position = SavedPosition {
            cluster: session.cluster(),
            epoch: session.epoch(),
            index: session.events_read(),
            answered: session.last_answered(),
            time: session.cluster_time_at_most(now)?,
            network_version,
            spans: previous::spans(table),
            leases: table.records().len() as u64,
        };
        self.as_of = now;

        let record = v1::SavedPosition {
            frontend: session.frontend().to_string(),
            installation: self.installation.clone(),
            ..(&self.position).into()
        };
        Some(encode(Tag::Position, &record))
    }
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
