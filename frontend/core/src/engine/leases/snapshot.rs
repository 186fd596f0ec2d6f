//! R11: what a session knows at the moment when its cluster turns out to be lost, and how much of it is proof.

use super::fixed::Fixed;
use super::records::Record;
use super::session::Session;
use super::table::LeaseTable;
use leasehold_model::network::Network;
use leasehold_model::session::{Handover, HandoverHeader, RangeRecord, Span, Unseen, Welcome};
use leasehold_proto::lease::{Confirmation, LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::reconfigure::ReconfigureSecret;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::time::{ClusterTime, LocalTime};
use leasehold_proto::types::{LogIndex, RangeId};
use std::collections::BTreeMap;
use std::sync::Arc;

/// What a session keeps only for a handover.
#[derive(Debug, Default)]
pub(super) struct Kept {
    pub(super) secret: Option<ReconfigureSecret>,
    /// This and the following fields are as of the last batch response.
    pub(super) unseen: Unseen,
    pub(super) stamp: ClusterTime,
    pub(super) network_version: u64,
}

/// A session's state, divided into the messages of a handover.
#[derive(Debug)]
pub(super) struct Snapshot {
    pub(super) parts: Vec<Handover>,
    /// The session's earliest autonomy deadline.
    pub(super) autonomous_until: LocalTime,
    /// When the snapshot was taken, in the lost cluster's time and in local time.
    time: ClusterTime,
    taken_at: LocalTime,
}

impl Snapshot {
    /// Divides a session's state into parts of at most `room` items. Returns `None` if it has no configuration.
    pub(super) fn take(
        session: &Session,
        table: &LeaseTable,
        fixed: &Fixed,
        kept: &Kept,
        now: LocalTime,
        room: usize,
    ) -> Option<Self> {
        let network = table.network().network()?;
        let records = table.records();

        // After a suspected pause, only a lower bound is known.
        let time = session.cluster_time_at_most(now).unwrap_or_else(|| {
            (0..records.end())
                .filter_map(|at| records.get(at))
                .map(Record::contact)
                .fold(kept.stamp, Ord::max)
        });
        let source = Source {
            session,
            table,
            kept,
            network,
            now,
            time,
        };

        let empty = || Handover {
            cluster: session.cluster(),
            epoch: session.epoch(),
            // While hosts are loading, they are older than the stream.
            index: if fixed.knows_reservations() {
                session.events_read()
            } else {
                LogIndex(0)
            },
            network_version: network.version,
            ..Handover::default()
        };

        let reservations = fixed.reservations_to_hand_over(session, table, now, time);
        let leases = source.leases();
        let header = source.header(leases.values().flatten());

        let mut parts = vec![Handover {
            header: Some(header),
            ..empty()
        }];
        parts.extend(chunks(fixed.store_hosts(), room).map(|hosts| Handover { hosts, ..empty() }));
        parts.extend(chunks(reservations, room).map(|reservations| Handover {
            reservations,
            ..empty()
        }));

        for (confirmation, leases) in leases {
            parts.extend(chunks(leases, room).map(|leases| Handover {
                leases,
                confirmation,
                ..empty()
            }));
        }
        parts.extend(
            chunks(records.registered.all(), room).map(|registrations| Handover {
                registrations,
                ..empty()
            }),
        );

        let ranges = table.ranges().owned_by_others(session.epoch());
        let closed = source.closed(&ranges);
        parts.extend(chunks(ranges, room).map(|ranges| Handover { ranges, ..empty() }));
        parts.extend(chunks(closed, room).map(|closed| Handover { closed, ..empty() }));
        parts.extend(chunks(source.owned(), room).map(|owned| Handover { owned, ..empty() }));
        parts.push(Handover {
            is_last: true,
            ..empty()
        });

        let deadlines = table
            .network()
            .pools()
            .map(|pool| session.time().deadline(pool).unwrap_or(now));

        // Without a cluster ID the store ignores the header, and would take a partial state for a whole one.
        (session.is_loaded() || !session.cluster().is_none()).then(|| Self {
            parts,
            autonomous_until: deadlines.min().unwrap_or(now),
            time,
            taken_at: now,
        })
    }

    /// Whether a new session belongs to a later cluster.
    pub(super) fn predates(&self, welcome: &Welcome) -> bool {
        self.parts.first().is_some_and(|old| {
            old.epoch.incarnation() < welcome.epoch.incarnation()
                || !old.cluster.is_none()
                    && !welcome.cluster.is_none()
                    && old.cluster != welcome.cluster
        })
    }

    /// The time that the lost cluster would have now.
    pub(super) fn time_at(&self, now: LocalTime) -> ClusterTime {
        self.time + now.saturating_since(self.taken_at)
    }

    /// Reduces the snapshot to hints, because an earlier successor may have reassigned its addresses.
    pub(super) fn void_proof(&mut self) {
        for part in &mut self.parts {
            part.owned.clear();
            if let Some(header) = &mut part.header {
                header.is_whole = false;
            }
            for reservation in &mut part.reservations {
                reservation.confirmation = reservation.confirmation.max(Confirmation::HandedOver);
            }
            part.confirmation = part.confirmation.max(Confirmation::HandedOver);
        }
    }
}

fn chunks<T>(items: impl IntoIterator<Item = T>, len: usize) -> impl Iterator<Item = Vec<T>> {
    let mut items = items.into_iter();
    std::iter::from_fn(move || {
        Some(items.by_ref().take(len).collect::<Vec<_>>()).filter(|chunk| !chunk.is_empty())
    })
}

/// The state from which a snapshot is taken.
struct Source<'a> {
    session: &'a Session,
    table: &'a LeaseTable,
    kept: &'a Kept,
    network: &'a Arc<Network>,
    now: LocalTime,
    time: ClusterTime,
}

impl Source<'_> {
    fn is_current(&self) -> bool {
        self.session.is_loaded() && !self.session.is_superseded()
    }

    /// Whether the snapshot covers every promise that the lost cluster may have made.
    fn is_whole(&self) -> bool {
        let sees_all = self.kept.network_version == self.network.version
            && self.kept.unseen.old_promises_until <= self.time;
        (self.is_current() && sees_all) || is_off(Mechanism::HandoverProof)
    }

    fn header<'l>(&self, leases: impl Iterator<Item = &'l LeaseUpdate>) -> HandoverHeader {
        let Unseen {
            old_promises_until,
            lead,
            ..
        } = self.kept.unseen;
        let mclt = self
            .network
            .pools
            .iter()
            .map(|pool| pool.mclt.as_duration())
            .max()
            .unwrap_or_default();
        let ends = leases.map(|lease| lease.valid_until.max(lease.ack_until + mclt));

        HandoverHeader {
            network: Arc::clone(self.network),
            secret: self.kept.secret.clone(),
            is_draining: self.session.is_draining(),
            is_whole: self.is_whole(),
            lead,
            promises_until: ends
                .filter(|end| *end < ClusterTime::NEVER)
                .fold(old_promises_until.max(self.time + mclt), Ord::max),
        }
    }

    /// The leases that are not free, grouped by how well this session can prove them.
    fn leases(&self) -> BTreeMap<Confirmation, Vec<LeaseUpdate>> {
        let records = self.table.records();
        let mut leases = BTreeMap::<_, Vec<_>>::new();
        for at in 0..records.end() {
            let Some((record, binding)) = records.get(at).zip(records.binding_of(at)) else {
                continue;
            };
            let kind = match record.state() {
                LeaseState::Free => continue,
                LeaseState::Active => UpdateKind::Promise,
                LeaseState::Abandoned => UpdateKind::Decline,
                _ => UpdateKind::Release,
            };

            let has_moved = self
                .network
                .pools_at(record.prefix())
                .any(|pool| pool.link != binding.link);
            // Until the session reads the end of a lease, its address can pass to nobody else (R2).
            let may_be_freed = kind == UpdateKind::Release && !record.is_release_unreported();
            let confirmation = if may_be_freed || has_moved {
                Confirmation::Outdated
            } else {
                self.confirmation(at, record)
            };

            let update = LeaseUpdate {
                ack_until: record.acked_until(),
                ..record.update(kind, true)
            };
            leases.entry(confirmation).or_default().push(update);
        }
        leases
    }

    /// R2: a lease is proven if the store would still have waited for this session before reassigning its address.
    fn confirmation(&self, at: u32, record: &Record) -> Confirmation {
        if is_off(Mechanism::HandoverProof) {
            return Confirmation::Confirmed;
        }

        let session = self.session;
        let own = self.table.network();
        let is_foreign = own.pool_of(record.prefix()).is_none()
            && self.network.pools_at(record.prefix()).next().is_some();
        // The store sends no events about leases of other relationships, or about those that the load omitted.
        let is_stale = is_foreign && record.is_synced()
            || session.is_loaded() && self.table.records().is_unconfirmed(at);
        let is_unexpired = self.time < record.valid_until().max(record.acked_until());

        if is_stale || !session.blocks_reuse(record.created()) {
            Confirmation::Outdated
        } else if !record.confirmation().is_confirmed() {
            record.confirmation().max(Confirmation::Restored)
        } else if session.is_autonomous(own, self.now, record.pool()) {
            Confirmation::Confirmed
        } else if !is_unexpired {
            Confirmation::Outdated
        } else if session.cluster_time_at_most(self.now).is_some()
            && own.pool(record.pool()).is_some()
        {
            Confirmation::Confirmed
        } else {
            Confirmation::HandedOver
        }
    }

    fn span_of(&self, range: RangeId) -> Option<Span> {
        let geometry = &self.table.network().pool(range.pool)?.geometry;
        let (first, last) = geometry.slots_of(range.index)?;
        Some((
            geometry.prefix_at(first).bits(),
            geometry.prefix_at(last).last_bits(),
        ))
    }

    /// The addresses of former pools, and of ranges whose owners will not hand over.
    fn closed(&self, others: &[RangeRecord]) -> Vec<Span> {
        let listed = self.network.listed_frontends();
        let lost = others.iter().filter(|r| {
            r.closed
                || !r
                    .frontend
                    .as_ref()
                    .is_some_and(|name| listed.contains(name))
        });
        lost.flat_map(|record| record.ranges.iter())
            .filter_map(|range| self.span_of(range))
            .chain(self.kept.unseen.former_pools)
            .collect()
    }

    /// R1: whether no other session can have been granted one of this session's ranges.
    fn is_exclusive(&self, range: RangeId) -> bool {
        let is_proven = self.is_current()
            && self
                .session
                .is_autonomous(self.table.network(), self.now, range.pool);
        is_proven || is_off(Mechanism::HandoverProof)
    }

    /// The addresses of the ranges that are provably this session's.
    fn owned(&self) -> impl Iterator<Item = Span> {
        self.table
            .ranges()
            .owned_by(self.session.epoch())
            .filter(|range| self.is_exclusive(*range))
            .filter_map(|range| self.span_of(range))
    }
}
