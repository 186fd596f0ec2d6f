//! Checks that the faults of a round account for everything observed in it.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use leasehold_proto::types::Prefix;

use super::fault::Fault;
use super::network::is_reservable;
use super::{FRONTENDS, STORES, WORKLOAD};
use crate::failures::checker::{TrafficChecker, Wait, WaitKind, Withdrawal};
use crate::failures::site::is_generated;
use crate::netns::Node;

/// Maximum wait for a first lease while a frontend is available. A Request is deferred to an unresponsive partner for
/// five seconds, and its fourth transmission comes after about seven.
const NEW_MAX: Duration = Duration::from_secs(10);
/// Maximum wait for an extension while a frontend is available: one lost Renew, retransmitted after about ten
/// seconds.
const RENEWAL_MAX: Duration = Duration::from_secs(13);
/// When a frontend loses contact, its partner answers the messages deferred in the last two seconds
/// (docs/design/failover.md). Clients in that window may get two leases.
const TAKEOVER_WINDOW_SECS: u64 = 2;

pub(super) fn check_unique(checker: &TrafficChecker) -> Result<()> {
    ensure!(
        checker.duplicates() == 0,
        "assigned twice: {:#?}",
        checker.examples()
    );
    Ok(())
}

/// The faults and timing of a round.
pub(super) struct Round<'a> {
    pub(super) faults: &'a [Fault],
    pub(super) has_disaster: bool,
    pub(super) started: Duration,
    /// When service was fully restored.
    pub(super) ended: Duration,
}

impl Round<'_> {
    /// Compares the store's leases at the start of the round and at `now` with those that clients hold.
    pub(super) fn check_leases(
        &self,
        checker: &TrafficChecker,
        now: Duration,
        [before, after]: [&BTreeMap<Prefix, String>; 2],
    ) -> Result<()> {
        check_unique(checker)?;
        let is_due_to_reservation = |withdrawn: &Withdrawal| {
            is_reservable(withdrawn.lease)
                || withdrawn.lease.is_address()
                    && withdrawn.remaining.iter().copied().any(is_reservable)
        };
        let withdrawn: Vec<_> = checker
            .withdrawals()
            .iter()
            .filter(|withdrawn| !is_due_to_reservation(withdrawn))
            .collect();
        ensure!(withdrawn.is_empty(), "leases were withdrawn: {withdrawn:?}");
        ensure!(
            checker.unreadable() == 0,
            "{} messages cannot be read",
            checker.unreadable()
        );
        let mut held = checker.held(now);
        for promise in checker.new_promises_since(self.started) {
            held.remove(&promise.lease);
        }
        held.retain(|lease, duid| before.get(lease) == Some(duid));
        ensure!(
            held.len() >= usize::try_from(2 * WORKLOAD.renewing_clients)?,
            "only {} leases were kept",
            held.len()
        );
        held.retain(|lease, duid| after.get(lease) != Some(duid));
        ensure!(held.is_empty(), "committed leases were lost: {held:?}");
        Ok(())
    }

    /// How many clients got a second lease for an IA. Fails if the faults do not explain them.
    pub(super) fn second_leases(&self, checker: &TrafficChecker) -> Result<usize> {
        let second = checker
            .new_promises_since(self.started)
            .filter(|new| new.is_second && is_generated(&new.duid));
        let second: Vec<String> = second
            .map(|new| {
                format!(
                    "{} by {} after {:.2?}",
                    new.lease,
                    new.from,
                    new.at.saturating_sub(self.started)
                )
            })
            .collect();
        let isolations = self
            .faults
            .iter()
            .filter(|fault| self.may_isolate_frontend(**fault))
            .count();
        // The frontends reach a restored cluster at different times.
        let isolations = isolations + usize::from(self.has_disaster);
        // A killed or paused frontend may not have reported its last Reply.
        let is_halted = |fault: &&Fault| {
            matches!(
                fault,
                Fault::Killed(Node::Frontend(_)) | Fault::Paused(Node::Frontend(_))
            )
        };
        let halted = self.faults.iter().filter(is_halted).count();
        let clients = TAKEOVER_WINDOW_SECS * u64::from(WORKLOAD.new_clients_per_second);
        let explained = isolations * usize::try_from(clients)? + halted;
        ensure!(
            second.len() <= explained,
            "{} second leases, {explained} are explained: {second:#?}",
            second.len()
        );
        Ok(second.len())
    }

    /// The longest wait of a client. Fails if the faults do not explain one.
    pub(super) fn longest_wait(&self, checker: &TrafficChecker, now: Duration) -> Result<Duration> {
        let mut longest = Duration::ZERO;
        for wait in checker
            .waits_since(self.started)
            .filter(|wait| is_generated(&wait.duid))
        {
            let waited = wait.until.unwrap_or(now).saturating_sub(wait.since);
            let explained = self.allowed_wait(&wait);
            let since = wait.since.saturating_sub(self.started);
            ensure!(
                waited <= explained,
                "a client waited {waited:.1?} from {since:.1?} on, {explained:.1?} are explained: {wait:02x?}"
            );
            longest = longest.max(waited);
        }
        Ok(longest)
    }

    fn allowed_wait(&self, wait: &Wait) -> Duration {
        let (usual, can_serve) = match wait.kind {
            // A frontend answers no clients during its handover.
            WaitKind::Renewal => (RENEWAL_MAX, !self.has_disaster),
            // After a crash the reserve is small, so new clients may need the store.
            WaitKind::New | WaitKind::Offered => (NEW_MAX, self.store_faults() < 2),
        };
        if can_serve && Fault::spare_a_frontend(self.faults) {
            return usual;
        }
        // With exponential backoff, the first message after an outage can come as long after it as the outage lasted.
        usual + self.ended.saturating_sub(wait.since).mul_f64(2.2)
    }

    /// The number of faults on store nodes. Two can break the quorum.
    fn store_faults(&self) -> usize {
        if self.has_disaster {
            return STORES.len();
        }
        let real = self
            .faults
            .iter()
            .filter(|fault| !matches!(fault, Fault::ClockStepped(..)));
        real.filter(|fault| STORES.iter().any(|node| fault.nodes().contains(node)))
            .count()
    }

    /// Whether the fault can keep a frontend's updates from the store while the partner takes over.
    fn may_isolate_frontend(&self, fault: Fault) -> bool {
        match fault {
            Fault::Disconnected(Node::Frontend(_))
            | Fault::Partitioned(Node::Frontend(_), _)
            | Fault::PacketLoss(..) => true,
            // A store without a leader accepts no updates.
            _ => {
                self.store_faults() > 0 && FRONTENDS.iter().any(|node| fault.nodes().contains(node))
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn outage_extends_allowed_wait_only_if_no_frontend_can_serve() {
        let explained = |faults: &[Fault], kind| {
            let wait = Wait {
                duid: Vec::new(),
                kind,
                since: Duration::ZERO,
                until: None,
            };
            Round {
                faults,
                has_disaster: false,
                started: Duration::ZERO,
                ended: Duration::from_secs(10),
            }
            .allowed_wait(&wait)
            .as_secs()
        };
        let frontends = FRONTENDS.map(Fault::Killed);
        let stores = STORES.map(Fault::Killed);
        assert_eq!(explained(&[frontends[0], stores[0]], WaitKind::New), 10);
        assert_eq!(explained(&stores, WaitKind::Renewal), 13);
        assert_eq!(explained(&stores, WaitKind::New), 32);
        assert_eq!(explained(&frontends, WaitKind::Renewal), 35);
    }
}
