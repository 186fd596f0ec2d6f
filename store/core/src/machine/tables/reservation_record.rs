//! The store's record of a reservation, and its row.

use super::cluster::Cluster;
use leasehold_model::host::{Access, FixedBounds, Holder, Reservation};
use leasehold_model::line::has_pseudo_duid;
use leasehold_proto::convert::ConvertError;
use leasehold_proto::lease::Confirmation;
use leasehold_proto::sorted_table::Keyed;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{Duid, LinkId, LogIndex, Prefix};
use leasehold_proto::v1;
use std::sync::Arc;

/// No link has this id.
pub(crate) const ANY_LINK: LinkId = LinkId(0);

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct ReservationRecord {
    /// The part sent to frontends.
    pub(crate) shared: Reservation,
    /// The link of its host, or of its last host if the reservation is ending. [`ANY_LINK`] for a roaming host.
    pub(crate) link: LinkId,
    /// Its host is identified by its line, so any client that matches may take it over.
    pub(crate) is_by_line: bool,
    /// The log index from which sessions may have assigned it to a client.
    pub(crate) assigned_since: Option<LogIndex>,
    /// Set while the reservation is waiting to start, change clients or end.
    pub(crate) wait: Option<Box<Wait>>,
    /// A client that claimed the reservation while it was leased, unless the lease has been renewed since. It is shown
    /// to operators, and does not restrict the current client.
    pub(crate) contender: Option<Box<Duid>>,
}

/// Whose promises a reservation waits for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Wait {
    /// The log index at which the address was withdrawn from the pools. `None` once no pool lease can exist there.
    pub(crate) taken_from_pools: Option<LogIndex>,
    pub(crate) former: Option<FormerLeases>,
    /// The client on the host's port that gets the reservation next.
    pub(crate) claimed_by: Option<Duid>,
    /// The same for a reservation that belongs to a line.
    pub(crate) next_line: Option<Arc<Holder>>,
}

/// Fixed leases that sessions may have assigned to a client that is losing the reservation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct FormerLeases {
    /// The earliest reservation `since` under which they may have been assigned.
    pub(crate) since: LogIndex,
    /// When sessions were instructed to stop assigning it.
    pub(crate) stopped_at: ClusterTime,
    /// The link on which they were assigned, or `None` if there were several.
    pub(crate) link: Option<LinkId>,
    /// An operator has overridden the wait for terminated sessions.
    pub(crate) is_overridden: bool,
    /// Any router on one line may have them.
    pub(crate) is_by_line: bool,
}

impl Keyed for ReservationRecord {
    type Key = Prefix;

    fn key(&self) -> &Prefix {
        &self.shared.prefix
    }
}

impl ReservationRecord {
    /// A record without a host, withdrawn from the pools at log index `since`.
    pub(crate) fn new(prefix: Prefix, link: LinkId, since: LogIndex) -> Self {
        let shared = Reservation {
            prefix,
            host: None,
            access: Access::Nobody,
            confirmation: Confirmation::Confirmed,
            since,
            bounds: FixedBounds::ZERO,
            lease: None,
            holder: None,
        };
        let wait = Wait {
            taken_from_pools: Some(since),
            ..Wait::default()
        };
        Self {
            shared,
            link,
            is_by_line: false,
            assigned_since: None,
            wait: Some(Box::new(wait)),
            contender: None,
        }
    }

    /// Sets which clients may get the reserved address, from log index `at` on.
    pub(crate) fn allow(&mut self, access: Access, at: LogIndex) {
        let is_assignable = match access {
            Access::Only(_) => true,
            Access::Open => !self.is_port(),
            Access::Nobody | Access::Paused(_) => false,
        };
        self.assigned_since = self.assigned_since.or(is_assignable.then_some(at));
        self.shared.access = access;
    }

    /// Closes the reservation to all clients and starts waiting for outstanding promises.
    pub(crate) fn stop(&mut self, cluster: &Cluster) -> &mut Wait {
        let is_by_line = cluster.format.keeps_subscribers_apart() && self.is_leased_by_line();
        self.stop_at(cluster.applied, cluster.time, is_by_line)
    }

    pub(super) fn stop_at(
        &mut self,
        at: LogIndex,
        now: ClusterTime,
        is_by_line: bool,
    ) -> &mut Wait {
        self.allow(Access::Nobody, at);
        self.contender = None;
        let before = std::mem::replace(&mut self.shared.since, at);

        // If an earlier wait is still running, the new one must cover its leases too.
        let wait = self.wait.get_or_insert_default();
        let link = Some(self.link)
            .filter(|link| wait.former.is_none_or(|former| former.link == Some(*link)));
        let since = wait.former.map_or(before, |former| former.since);
        wait.former = self.assigned_since.map(|_| FormerLeases {
            since,
            stopped_at: now,
            is_by_line,
            link,
            is_overridden: false,
        });

        wait.claimed_by = None;
        wait.next_line = None;
        wait
    }

    /// Follows a change of `identify_by`. The current client keeps the reservation.
    pub(crate) fn set_by_line(&mut self, is_by_line: bool, at: LogIndex) {
        let was_by_line = std::mem::replace(&mut self.is_by_line, is_by_line);
        if was_by_line == is_by_line || self.wait.is_some() {
            return;
        }

        self.contender = None;
        self.shared.holder = None;
        match &self.shared.lease {
            Some(lease) if !is_by_line => self.allow(Access::Only(lease.binding.duid.clone()), at),
            _ => self.allow(Access::Open, at),
        }
    }

    /// Whether its host stands for a line, as the answer to a line's lookup does too.
    pub(crate) fn has_line_as_host(&self) -> bool {
        self.is_by_line || self.shared.host.as_ref().is_some_and(has_pseudo_duid)
    }

    /// Whether the leases that may exist belong to a line rather than to a DUID. They may stem from a former host.
    pub(crate) fn is_leased_by_line(&self) -> bool {
        match &self.wait {
            _ if self.shared.holder.is_some() => true,
            Some(wait) => wait.former.is_some_and(|former| former.is_by_line),
            None => self.has_line_as_host(),
        }
    }

    /// Promises that are based on an earlier `since` have run out during an earlier wait.
    pub(crate) fn oldest_since(&self) -> LogIndex {
        let former = self.wait.as_ref().and_then(|wait| wait.former);
        former.map_or(self.shared.since, |former| former.since)
    }

    pub(crate) fn is_waiting(&self) -> bool {
        self.wait.is_some() || self.contender.is_some()
    }

    /// Whether a client must claim it first.
    pub(crate) fn is_port(&self) -> bool {
        !self.is_by_line && self.shared.host.as_ref().is_some_and(|key| key.is_port())
    }

    pub(crate) fn to_row(&self) -> v1::ReservationRow {
        v1::ReservationRow {
            reservation: self.shared.encode_to_vec().into(),
            link: self.link.0,
            by_line: self.is_by_line,
            given_since: self.assigned_since.map(|index| index.0),
            wait: self.wait.as_deref().map(Wait::to_row),
            contender: self.contender.as_ref().map(|duid| duid.as_bytes().to_vec()),
        }
    }

    pub(crate) fn from_row(row: &v1::ReservationRow) -> Result<Self, ConvertError> {
        let wait = row.wait.as_ref().map(Wait::from_row);
        Ok(Self {
            shared: Reservation::decode(&row.reservation)?,
            link: LinkId(row.link),
            is_by_line: row.by_line,
            assigned_since: row.given_since.map(LogIndex),
            wait: wait.transpose()?.map(Box::new),
            contender: row
                .contender
                .as_deref()
                .map(Duid::new)
                .transpose()?
                .map(Box::new),
        })
    }
}

impl Wait {
    fn to_row(&self) -> v1::ReservationWait {
        let former = self.former;
        v1::ReservationWait {
            taken_from_pools: self.taken_from_pools.map(|index| index.0),
            stopped_at_ms: former.map(|former| former.stopped_at.as_millis()),
            former_since: former.map_or(0, |former| former.since.0),
            former_link: former.and_then(|former| former.link).map(|link| link.0),
            former_by_line: former.is_some_and(|former| former.is_by_line),
            next_line: self.next_line.as_deref().map(Into::into),
            overridden: former.is_some_and(|former| former.is_overridden),
            claimed_by: self
                .claimed_by
                .as_ref()
                .map(|duid| duid.as_bytes().to_vec()),
        }
    }

    fn from_row(row: &v1::ReservationWait) -> Result<Self, ConvertError> {
        let former = row.stopped_at_ms.map(|ms| FormerLeases {
            since: LogIndex(row.former_since),
            stopped_at: ClusterTime::from_millis(ms),
            link: row.former_link.map(LinkId),
            is_overridden: row.overridden,
            is_by_line: row.former_by_line,
        });
        let next_line = row.next_line.as_ref().map(Holder::try_from).transpose()?;

        Ok(Self {
            taken_from_pools: row.taken_from_pools.map(LogIndex),
            former,
            next_line: next_line.map(Arc::new),
            claimed_by: row.claimed_by.as_deref().map(Duid::new).transpose()?,
        })
    }
}
