//! The safety oracle: two clients must never hold unexpired leases on the same address or on overlapping prefixes
//! (docs/design/safety.md#guarantees-and-assumptions).
//!
//! It sees no frontend or store state, only the leases that clients accept, give up or list as in use, and the
//! process that assigned each. A lease runs on its client's clock from the arrival of the Reply. Assignments start
//! only when a Reply is accepted, so checking then is sufficient.

use super::clock::Nanos;
use leasehold_proto::types::{IaKind, Prefix};
use std::collections::BTreeMap;

/// An IA of a client.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Owner {
    pub(super) client: usize,
    pub(super) kind: IaKind,
    pub(super) iaid: u32,
}

/// The process that promised a lease: its slot, and the number of the process in that slot.
pub(super) type Promiser = (usize, u64);

/// A lease from its client's point of view.
#[derive(Debug, Clone, Copy)]
struct Assignment {
    owner: Owner,
    prefix: Prefix,
    /// The true time at which the lease expires by the client's own clock.
    until: Nanos,
    by: Promiser,
}

/// The leases that an in-flight message from their own client may end.
#[derive(Debug, Clone)]
pub(super) enum Exemption {
    /// The message lists only these leases of the IA, so the others may end.
    AllExcept(Vec<Prefix>),
    /// The message releases or declines these leases.
    Only(Vec<Prefix>),
}

impl Exemption {
    fn covers(&self, prefix: Prefix) -> bool {
        match self {
            Self::AllExcept(used) => !used.contains(&prefix),
            Self::Only(released) => released.contains(&prefix),
        }
    }
}

/// Two clients with one address.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Conflict {
    pub(super) violation: String,
    /// The processes that promised the lease.
    pub(super) by: [Promiser; 2],
}

#[derive(Debug, Default)]
pub(super) struct Oracle {
    assignments: Vec<Assignment>,
    /// The line of each router in an access network. Those on one line may share a lease.
    lines: BTreeMap<usize, usize>,
    /// For each such in-flight message: its latest arrival time, its IA and the leases it may end.
    exemptions: Vec<(Nanos, Owner, Exemption)>,
}

impl Oracle {
    pub(super) fn connect(&mut self, router: usize, line: usize) {
        self.lines.insert(router, line);
    }

    /// An unplugged router uses no lease. On another line, it holds only what it is promised there.
    pub(super) fn disconnect(&mut self, router: usize) {
        self.lines.remove(&router);
        self.assignments.retain(|h| h.owner.client != router);
    }

    fn is_one_subscriber(&self, one: usize, other: usize) -> bool {
        one == other
            || self
                .lines
                .get(&one)
                .is_some_and(|line| self.lines.get(&other) == Some(line))
    }

    /// Records a lease that a client has accepted. Fails if another client holds an overlapping one.
    pub(super) fn record_promise(
        &mut self,
        now: Nanos,
        owner: Owner,
        prefix: Prefix,
        until: Nanos,
        by: Promiser,
    ) -> Result<(), Conflict> {
        self.assignments.retain(|h| h.until > now);
        self.exemptions.retain(|d| d.0 > now);
        let conflict = self.assignments.iter().find(|h| {
            h.prefix.overlaps(prefix) && !self.is_one_subscriber(h.owner.client, owner.client)
        });
        if let Some(other) = conflict {
            let violation = format!(
                "{prefix} was promised to client {} until {:.3} s while client {} holds {} until {:.3} s",
                owner.client,
                seconds(until),
                other.owner.client,
                other.prefix,
                seconds(other.until),
            );
            return Err(Conflict {
                violation,
                by: [by, other.by],
            });
        }
        if self
            .exemptions
            .iter()
            .any(|d| d.1 == owner && d.2.covers(prefix))
        {
            // A message from the same client may end the lease at any time, so do not track it.
            return Ok(());
        }
        match self
            .assignments
            .iter_mut()
            .find(|h| h.owner == owner && h.prefix == prefix)
        {
            // A shorter promise does not cancel a longer one.
            Some(known) => {
                known.until = known.until.max(until);
                known.by = by;
            }
            None => self.assignments.push(Assignment {
                owner,
                prefix,
                until,
                by,
            }),
        }
        Ok(())
    }

    /// Like [`Oracle::record_promise`], but replaces conflicting leases. For conflicts caused by an operator
    /// override.
    pub(super) fn record_override(
        &mut self,
        now: Nanos,
        owner: Owner,
        prefix: Prefix,
        until: Nanos,
        by: Promiser,
    ) {
        self.assignments
            .retain(|h| h.owner.client == owner.client || !h.prefix.overlaps(prefix));
        let result = self.record_promise(now, owner, prefix, until, by);
        assert_eq!(result, Ok(()), "nobody else holds it any more");
    }

    /// Records that a lease was released, declined or withdrawn.
    pub(super) fn record_release(&mut self, client: usize, prefix: Prefix) {
        self.assignments
            .retain(|h| h.owner.client != client || h.prefix != prefix);
    }

    /// Drops the IA's leases that its Renew or Rebind does not list.
    pub(super) fn retain_used(&mut self, owner: Owner, used: &[Prefix]) {
        self.assignments
            .retain(|h| h.owner != owner || used.contains(&h.prefix));
    }

    /// Exempts leases from checking while a message that ends them may still arrive.
    pub(super) fn exempt(&mut self, until: Nanos, owner: Owner, exemption: Exemption) {
        self.assignments
            .retain(|h| h.owner != owner || !exemption.covers(h.prefix));
        self.exemptions.push((until, owner, exemption));
    }

    /// The client that holds an address now, and the process that promised it.
    pub(super) fn owner_of(&self, now: Nanos, prefix: Prefix) -> Option<(usize, Promiser)> {
        let assignment = self
            .assignments
            .iter()
            .find(|h| h.prefix == prefix && h.until > now)?;
        Some((assignment.owner.client, assignment.by))
    }

    /// The process that promised this lease, if the IA still holds it.
    pub(super) fn promiser(&self, now: Nanos, owner: Owner, prefix: Prefix) -> Option<Promiser> {
        let held = |h: &&Assignment| h.owner == owner && h.prefix == prefix && h.until > now;
        self.assignments.iter().find(held).map(|h| h.by)
    }
}

fn seconds(at: Nanos) -> f64 {
    std::time::Duration::from_nanos(at).as_secs_f64()
}

#[cfg(test)]
mod tests {
    use super::*;

    const BY: Promiser = (0, 1);

    fn owner(client: usize) -> Owner {
        Owner {
            client,
            kind: IaKind::Pd,
            iaid: 1,
        }
    }

    #[test]
    fn overlapping_prefixes_of_two_clients_are_caught_until_they_expire() {
        let mut oracle = Oracle::default();
        let wide: Prefix = "2001:db8::/56".parse().unwrap();
        let narrow: Prefix = "2001:db8:0:10::/60".parse().unwrap();
        oracle.record_promise(10, owner(1), wide, 100, BY).unwrap();
        let conflict = oracle
            .record_promise(99, owner(2), narrow, 200, (2, 1))
            .unwrap_err();
        assert_eq!(conflict.by, [(2, 1), BY]);
        assert!(
            oracle
                .record_promise(100, owner(2), narrow, 200, BY)
                .is_ok()
        );
    }

    #[test]
    fn release_ends_a_lease_but_a_shorter_promise_does_not() {
        let mut oracle = Oracle::default();
        let address = Prefix::address(7);
        oracle
            .record_promise(0, owner(1), address, 100, BY)
            .unwrap();
        oracle.record_promise(1, owner(1), address, 50, BY).unwrap();
        assert!(
            oracle
                .record_promise(60, owner(2), address, 90, BY)
                .is_err()
        );
        oracle.retain_used(owner(1), &[address]);
        assert_eq!(oracle.promiser(60, owner(1), address), Some(BY));
        oracle.record_release(1, address);
        assert!(oracle.record_promise(60, owner(2), address, 90, BY).is_ok());
    }

    #[test]
    fn exempt_leases_are_not_checked_until_the_exemption_ends() {
        let mut oracle = Oracle::default();
        let kept = Prefix::address(7);
        let other = Prefix::address(8);
        oracle.exempt(50, owner(1), Exemption::AllExcept(vec![kept]));
        oracle.record_promise(10, owner(1), other, 100, BY).unwrap();
        oracle.record_promise(10, owner(1), kept, 100, BY).unwrap();
        assert!(oracle.record_promise(20, owner(2), other, 30, BY).is_ok());
        assert!(oracle.record_promise(20, owner(2), kept, 30, BY).is_err());
        oracle.record_promise(50, owner(1), other, 100, BY).unwrap();
        assert!(oracle.record_promise(60, owner(2), other, 90, BY).is_err());
    }
}
