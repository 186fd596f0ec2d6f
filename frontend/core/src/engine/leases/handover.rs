//! Hands this frontend's state from a lost cluster over to the restored one
//! (docs/design/safety.md#handover-from-running-frontends).
//!
//! A restored lease may have passed to another client since the backup, and a handed-over lease replaces the record on
//! which a renewal would be based. A client is therefore answered only once the store has all hosts, and its own leases.
//! The leases of a client that is waiting go ahead of the others.

use super::api::Notification;
use super::records::Records;
use super::snapshot::{Kept, Snapshot};
use leasehold_model::session::{Handover, Welcome};
use leasehold_proto::lease::LeaseUpdate;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::sharded_table::ShardedTable;
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{ClusterId, LinkId, Prefix};
use std::collections::{BTreeMap, BTreeSet};

/// Where a lease is in the snapshot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Position {
    part: usize,
    /// The index among the leases of the part.
    at: usize,
}

impl Position {
    fn start_of(part: usize) -> Self {
        Self { part, at: 0 }
    }
}

/// Whether a client can be answered during a handover.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum HandoverState {
    Ready,
    /// A [`Notification::MayAdmit`] will follow.
    Soon,
    Later,
}

/// Identifies a client on any link, because the restored cluster may number links differently.
pub(super) fn client_of(records: &Records, duid: &[u8]) -> u64 {
    records.client_hash(LinkId(0), duid)
}

/// The snapshot, if any, that the store has yet to receive.
#[derive(Debug, Default)]
pub(super) struct PendingHandover {
    pub(super) kept: Kept,
    pub(super) once_reserved: OnceReserved,
    transfer: Option<Transfer>,
}

/// The addresses that were reserved in a lost cluster. Its successor may lack a reservation whose fixed lease is still
/// valid, and no other record would show that the address is in use.
#[derive(Debug, Default)]
pub(super) struct OnceReserved {
    addresses: BTreeSet<u128>,
    /// When all their fixed leases have run out.
    until: LocalTime,
}

impl OnceReserved {
    fn add(&mut self, now: LocalTime, snapshot: &Snapshot) {
        let Some(header) = snapshot.parts.first().and_then(|part| part.header.as_ref()) else {
            return;
        };

        let reservations = snapshot.parts.iter().flat_map(|part| &part.reservations);
        for reservation in reservations.filter(|reservation| reservation.prefix.is_address()) {
            let valid = reservation.bounds.valid.as_duration();
            let end = now + valid + header.network.timing.margin(valid);
            self.until = self.until.max(end);
            self.addresses.insert(reservation.prefix.bits());
        }
    }

    pub(super) fn contains(&mut self, now: LocalTime, address: u128) -> bool {
        if now >= self.until {
            self.addresses.clear();
        }
        self.addresses.contains(&address)
    }
}

#[derive(Debug)]
struct Transfer {
    snapshot: Snapshot,
    /// The snapshot's leases, by [`client_of`].
    by_client: ShardedTable<(u64, Position)>,
    /// The first part after the hosts and reservations. It marks them as complete.
    after_hosts: usize,
    /// The restored cluster to which the snapshot was last sent.
    successor: Option<ClusterId>,
    /// The successor may have granted ranges on the strength of this snapshot, or extended its leases.
    is_spent: bool,
    /// The lost cluster's time when the current session was opened.
    time: ClusterTime,
    progress: Progress,
}

/// The part of a transfer that restarts with each session.
#[derive(Debug, Default)]
struct Progress {
    /// The numbers of messages sent and applied, including those with leases that were sent ahead of their part.
    sent: usize,
    applied: usize,
    /// For each part that has been sent, and each lease that went ahead, the number of its message.
    sent_parts: Vec<usize>,
    sent_ahead: BTreeMap<Position, usize>,
    /// The leases of waiting clients, which should be sent ahead of their part.
    urgent: BTreeSet<Position>,
    /// The key of each held message, with its client.
    waiting: BTreeMap<u64, u64>,
}

impl Progress {
    /// The number of the message that carried a lease, if it has been sent.
    fn message_of(&self, position: Position) -> Option<usize> {
        self.sent_ahead
            .get(&position)
            .or(self.sent_parts.get(position.part))
            .copied()
    }
}

impl Transfer {
    fn leases_of(&self, client: u64) -> impl Iterator<Item = Position> {
        self.by_client
            .candidates(client)
            .filter(move |entry| entry.0 == client)
            .map(|entry| entry.1)
    }

    fn lease(&self, position: Position) -> &LeaseUpdate {
        &self.snapshot.parts[position.part].leases[position.at]
    }

    fn is_applied(&self, message: Option<usize>) -> bool {
        message.is_some_and(|message| message < self.progress.applied)
    }

    /// Whether the store has the network, hosts and reservations.
    fn has_sent_hosts(&self) -> bool {
        self.is_applied(self.progress.sent_parts.get(self.after_hosts).copied())
    }

    /// Whether the store has all hosts and this client's leases.
    fn has_arrived(&self, client: u64) -> bool {
        self.has_sent_hosts()
            && self
                .leases_of(client)
                .all(|position| self.is_applied(self.progress.message_of(position)))
    }

    /// R11: whether an earlier successor may have reassigned addresses that the snapshot describes.
    fn has_lost_proof(&self, now: LocalTime) -> bool {
        (self.is_spent || now >= self.snapshot.autonomous_until)
            && !is_off(Mechanism::HandoverProof)
    }

    /// A part with urgent leases, if one is due. They alternate with the others, which would otherwise starve.
    fn urgent_part(&mut self) -> Option<Handover> {
        let progress = &mut self.progress;
        if progress.sent_parts.len() <= self.after_hosts
            || progress.sent_parts.last() != Some(&(progress.sent - 1))
        {
            return None;
        }

        // Leases whose parts have been sent in the meantime need not go ahead.
        let first_unsent = Position::start_of(progress.sent_parts.len());
        progress.urgent = progress.urgent.split_off(&first_unsent);

        // All leases of a message have the same confirmation. The others stay for a later one.
        let first = &self.snapshot.parts[progress.urgent.first()?.part];
        let mut leases = Vec::new();
        progress.urgent.retain(|&position| {
            let source = &self.snapshot.parts[position.part];
            let fits =
                source.confirmation == first.confirmation && leases.len() < first.leases.len();
            if fits {
                leases.push(source.leases[position.at].clone());
                progress.sent_ahead.insert(position, progress.sent);
            }
            !fits
        });

        let Handover {
            cluster,
            epoch,
            index,
            network_version,
            confirmation,
            ..
        } = *first;
        Some(Handover {
            cluster,
            epoch,
            index,
            network_version,
            confirmation,
            leases,
            ..Handover::default()
        })
    }

    /// The next part of the snapshot, without the leases that went ahead.
    fn regular_part(&mut self) -> Handover {
        let progress = &mut self.progress;
        let number = progress.sent_parts.len();
        let mut part = self.snapshot.parts[number].clone();

        // Removing from the end keeps the remaining indexes valid.
        let positions = Position::start_of(number)..Position::start_of(number + 1);
        for (position, _) in progress.sent_ahead.range(positions).rev() {
            part.leases.remove(position.at);
        }

        progress.sent_parts.push(progress.sent);
        self.is_spent |= part.is_last || !part.owned.is_empty();
        part
    }
}

impl PendingHandover {
    /// Keeps the snapshot of a session that the store does not recognise, in case the cluster was restored.
    pub(super) fn save(&mut self, snapshot: Snapshot, records: &Records) {
        let parts = &snapshot.parts;
        let mut by_client =
            ShardedTable::with_capacity(parts.iter().map(|part| part.leases.len()).sum());
        for (number, part) in parts.iter().enumerate() {
            for (at, lease) in part.leases.iter().enumerate() {
                let client = client_of(records, lease.binding.duid.as_bytes());
                let position = Position { part: number, at };
                by_client.insert_unique(client, (client, position), |entry| entry.0);
            }
        }

        let has_hosts = |part: &&Handover| {
            part.header.is_some() || !part.hosts.is_empty() || !part.reservations.is_empty()
        };
        self.transfer = Some(Transfer {
            after_hosts: parts.iter().take_while(has_hosts).count(),
            snapshot,
            by_client,
            successor: None,
            is_spent: false,
            time: ClusterTime::ZERO,
            progress: Progress::default(),
        });
    }

    /// Restarts the handover for a new session. Drops the snapshot unless the cluster was replaced.
    pub(super) fn start(&mut self, now: LocalTime, welcome: &Welcome) {
        self.kept = Kept::default();
        let Some(transfer) = &mut self.transfer else {
            return;
        };
        if !transfer.snapshot.predates(welcome) {
            self.transfer = None;
            return;
        }

        self.once_reserved.add(now, &transfer.snapshot);

        let has_new_successor = transfer
            .successor
            .replace(welcome.cluster)
            .is_some_and(|first| first != welcome.cluster);
        if has_new_successor && transfer.has_lost_proof(now) {
            transfer.snapshot.void_proof();
        }

        transfer.time = transfer.snapshot.time_at(now);
        transfer.progress = Progress::default();
    }

    #[inline]
    pub(super) fn is_pending(&self) -> bool {
        self.transfer.is_some()
    }

    /// Whether the store has the network, hosts and reservations, or there is no handover.
    pub(super) fn has_sent_hosts(&self) -> bool {
        self.transfer.as_ref().is_none_or(Transfer::has_sent_hosts)
    }

    /// The number of messages that wait for their client's leases.
    pub(super) fn waiting(&self) -> usize {
        self.transfer
            .as_ref()
            .map_or(0, |transfer| transfer.progress.waiting.len())
    }

    /// Decides about a client's message. A listed lease that was not this client's must wait for the end, because a
    /// later part may show that it is another's.
    pub(super) fn admit(
        &mut self,
        client: u64,
        mut listed: impl Iterator<Item = Prefix>,
        message: Option<u64>,
    ) -> HandoverState {
        let Some(transfer) = &mut self.transfer else {
            return HandoverState::Ready;
        };

        let lists_only_own = listed.all(|prefix| {
            transfer
                .leases_of(client)
                .any(|own| transfer.lease(own).prefix == prefix)
        });
        if !lists_only_own {
            return HandoverState::Later;
        }

        if transfer.has_arrived(client) {
            transfer.is_spent = true;
            return HandoverState::Ready;
        }

        let Some(message) = message else {
            return HandoverState::Later;
        };
        let unsent: Vec<Position> = transfer
            .leases_of(client)
            .filter(|own| transfer.progress.message_of(*own).is_none())
            .collect();
        transfer.progress.urgent.extend(unsent);
        transfer.progress.waiting.insert(message, client);
        HandoverState::Soon
    }

    /// Whether a part can be sent now. The first one travels alone, because it holds the network.
    pub(super) fn has_more(&self) -> bool {
        let Some(transfer) = &self.transfer else {
            return false;
        };

        let progress = &transfer.progress;
        let awaits_first = progress.sent == 1 && progress.applied == 0;
        progress.sent_parts.len() < transfer.snapshot.parts.len() && !awaits_first
    }

    pub(super) fn next_part(&mut self) -> Option<Box<Handover>> {
        if !self.has_more() {
            return None;
        }

        let transfer = self.transfer.as_mut()?;
        let part = transfer
            .urgent_part()
            .unwrap_or_else(|| transfer.regular_part());
        transfer.progress.sent += 1;

        Some(Box::new(Handover {
            time: transfer.time,
            ..part
        }))
    }

    pub(super) fn on_part_applied(&mut self, notifications: &mut Vec<Notification>) {
        let Some(transfer) = &mut self.transfer else {
            return;
        };

        transfer.progress.applied += 1;
        for (message, client) in std::mem::take(&mut transfer.progress.waiting) {
            if transfer.has_arrived(client) {
                notifications.push(Notification::MayAdmit { message });
            } else {
                transfer.progress.waiting.insert(message, client);
            }
        }
    }

    /// Ends the handover if the store has all parts. Call it only once the session is loaded, because the load brings
    /// the leases back from the store.
    pub(super) fn finish(&mut self) {
        if let Some(Transfer {
            snapshot, progress, ..
        }) = &self.transfer
            && progress.sent_parts.len() == snapshot.parts.len()
            && progress.applied == progress.sent
        {
            self.transfer = None;
        }
    }
}
