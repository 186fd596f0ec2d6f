//! The verdict on one round: what its faults explain, and what they do not.

use std::collections::BTreeMap;
use std::time::Duration;

use anyhow::{Result, ensure};
use leasehold_proto::words::Prefix;

use super::fault::Fault;
use super::network::is_reservable;
use super::{FRONTENDS, STORES, WORK};
use crate::failures::judge::{Judge, TakenBack, Wait, Wanted};
use crate::failures::site::is_generated;
use crate::netns::Node;

/// The wait for a first lease while a frontend can give it. A Request is left to a silent partner for five seconds, and
/// its fourth copy comes after some seven.
const NEW_MAX: Duration = Duration::from_secs(10);
/// The wait for an extension while a frontend can give it: one Renew is lost, and sent again after some ten seconds.
const RENEWAL_MAX: Duration = Duration::from_secs(13);
/// When a frontend is silenced, its partner answers what was left to it in the last two seconds (docs/design/failover.md).
/// So the clients of this time may have two leases.
const UNNOTICED_SECS: u64 = 2;

/// What happened in a round, and when.
pub(super) struct Round<'a> {
    pub(super) faults: &'a [Fault],
    pub(super) began: Duration,
    /// From here on, everything worked again.
    pub(super) over: Duration,
}

impl Round<'_> {
    /// Compares the store's lists from the beginning and from `now` with what clients hold.
    pub(super) fn check_leases(
        &self,
        judge: &Judge,
        now: Duration,
        [before, after]: [&BTreeMap<Prefix, String>; 2],
    ) -> Result<()> {
        ensure!(judge.given_twice() == 0, "given twice: {:#?}", judge.examples());
        let is_for_a_host = |taken: &TakenBack| {
            is_reservable(taken.lease)
                || taken.lease.is_address() && taken.instead.iter().copied().any(is_reservable)
        };
        let taken: Vec<_> = judge.taken_back().iter().filter(|taken| !is_for_a_host(taken)).collect();
        ensure!(taken.is_empty(), "taken from their holders: {taken:?}");
        ensure!(judge.unreadable() == 0, "{} messages cannot be read", judge.unreadable());
        let mut held = judge.held(now);
        for promise in judge.new_promises_from(self.began) {
            held.remove(&promise.lease);
        }
        held.retain(|lease, duid| before.get(lease) == Some(duid));
        ensure!(held.len() >= usize::try_from(2 * WORK.regulars)?, "only {} leases were kept", held.len());
        held.retain(|lease, duid| after.get(lease) != Some(duid));
        ensure!(held.is_empty(), "committed leases were lost: {held:?}");
        Ok(())
    }

    /// How many clients got a second lease for an IA. Fails if the faults do not explain them.
    pub(super) fn second_leases(&self, judge: &Judge) -> Result<usize> {
        let second =
            judge.new_promises_from(self.began).filter(|new| new.is_second && is_generated(&new.duid));
        let second: Vec<String> = second
            .map(|new| {
                format!("{} by {} after {:.2?}", new.lease, new.from, new.at.saturating_sub(self.began))
            })
            .collect();
        let silencings = self.faults.iter().filter(|fault| self.may_silence_a_frontend(**fault)).count();
        // A frontend that is killed or paused may have told the store nothing of its last Reply.
        let is_halted = |fault: &&Fault| {
            matches!(fault, Fault::Killed(Node::Frontend(_)) | Fault::Paused(Node::Frontend(_)))
        };
        let halted = self.faults.iter().filter(is_halted).count();
        let clients = UNNOTICED_SECS * u64::from(WORK.newcomers_per_second);
        let explained = silencings * usize::try_from(clients)? + halted;
        ensure!(
            second.len() <= explained,
            "{} second leases, {explained} are explained: {second:#?}",
            second.len()
        );
        Ok(second.len())
    }

    /// The longest wait of a client. Fails if the faults do not explain one.
    pub(super) fn longest_wait(&self, judge: &Judge, now: Duration) -> Result<Duration> {
        let mut longest = Duration::ZERO;
        for wait in judge.waits_from(self.began).filter(|wait| is_generated(&wait.duid)) {
            let (waited, explained) =
                (wait.until.unwrap_or(now).saturating_sub(wait.since), self.explains(&wait));
            let since = wait.since.saturating_sub(self.began);
            ensure!(
                waited <= explained,
                "a client waited {waited:.1?} from {since:.1?} on, {explained:.1?} are explained: {wait:02x?}"
            );
            longest = longest.max(waited);
        }
        Ok(longest)
    }

    fn explains(&self, wait: &Wait) -> Duration {
        let (usual, can_serve) = match wait.wanted {
            Wanted::Renewal => (RENEWAL_MAX, true),
            // After a crash the reserve is small, so new clients may need the store.
            Wanted::New | Wanted::Offered => (NEW_MAX, self.store_faults() < 2),
        };
        if can_serve && self.spares_a_frontend() {
            return usual;
        }
        // A client doubles its pauses, so its first message after an outage may come as late again.
        usual + self.over.saturating_sub(wait.since).mul_f64(2.2)
    }

    fn spares_a_frontend(&self) -> bool {
        FRONTENDS.iter().any(|node| self.faults.iter().all(|fault| !fault.nodes().contains(node)))
    }

    /// With two of them, the store may be without a majority.
    fn store_faults(&self) -> usize {
        let real = self.faults.iter().filter(|fault| !matches!(fault, Fault::Stepped(..)));
        real.filter(|fault| STORES.iter().any(|node| fault.nodes().contains(node))).count()
    }

    /// Whether the store may not hear what a frontend promised, while the partner takes over.
    fn may_silence_a_frontend(&self, fault: Fault) -> bool {
        match fault {
            Fault::CutOff(Node::Frontend(_)) | Fault::Parted(Node::Frontend(_), _) | Fault::Loses(..) => true,
            // While the store has no leader, it hears nobody.
            _ => self.store_faults() > 0 && FRONTENDS.iter().any(|node| fault.nodes().contains(node)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_explains_a_wait_only_if_nobody_could_serve() {
        let explained = |faults: &[Fault], wanted| {
            let wait = Wait { duid: Vec::new(), wanted, since: Duration::ZERO, until: None };
            Round { faults, began: Duration::ZERO, over: Duration::from_secs(10) }.explains(&wait).as_secs()
        };
        let (frontends, stores) = (FRONTENDS.map(Fault::Killed), STORES.map(Fault::Killed));
        assert_eq!(explained(&[frontends[0], stores[0]], Wanted::New), 10);
        assert_eq!(explained(&stores, Wanted::Renewal), 13);
        assert_eq!(explained(&stores, Wanted::New), 32);
        assert_eq!(explained(&frontends, Wanted::Renewal), 35);
    }
}
