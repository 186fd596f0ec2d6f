//! Tracks the relays that each frontend receives traffic from, and when to announce them
//! (docs/design/failover.md#which-partner-answers).
//!
//! Both partners see a new relay simultaneously, but their heartbeats report it up to 200 ms apart. An announcement
//! in between would make both answer its messages. A new relay is therefore announced for all frontends together, a
//! fixed delay after the first report. The loss of a relay is announced immediately.

use leasehold_proto::time::LocalTime;
use leasehold_proto::types::FrontendId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Maximum relays tracked per frontend. Beyond this, its list is unknown and every relay is presumed to reach it.
const RELAYS_MAX: usize = 1024;
/// Delay before a new relay is announced: just over two heartbeats.
const ANNOUNCE_DELAY: Duration = Duration::from_millis(450);

#[derive(Debug, Default)]
pub(super) struct Relays {
    lists: BTreeMap<FrontendId, RelayLists>,
    /// When each reported relay may be announced.
    announce_at: BTreeMap<u128, LocalTime>,
    /// The earliest pending time in `announce_at`.
    due: Option<LocalTime>,
    changed: bool,
}

/// The relays seen by a frontend, or `None` if unknown.
type List = Option<BTreeSet<u128>>;

#[derive(Debug, Default)]
struct RelayLists {
    reported: List,
    announced: List,
    /// The addresses in pools that belong to its machine or its relays, and that its partners must not assign.
    own: Vec<u128>,
}

impl Relays {
    /// Resets all lists to unknown.
    pub(super) fn clear(&mut self) {
        *self = Self {
            changed: true,
            ..Self::default()
        };
    }

    /// Drops frontends that are no longer configured.
    pub(super) fn retain(&mut self, frontends: &BTreeSet<FrontendId>) {
        self.lists
            .retain(|frontend, _| frontends.contains(frontend));
    }

    /// Records the relays listed in a frontend's heartbeat.
    pub(super) fn report(&mut self, frontend: &FrontendId, relays: &[u128], now: LocalTime) {
        let list: List = (relays.len() <= RELAYS_MAX).then(|| relays.iter().copied().collect());
        let lists = self.lists.entry(frontend.clone()).or_default();
        if lists.reported == list {
            return;
        }

        for relay in list.iter().flatten() {
            self.announce_at
                .entry(*relay)
                .or_insert(now + ANNOUNCE_DELAY);
        }

        match (&mut lists.announced, &list) {
            (Some(announced), Some(reported)) => {
                let before = announced.len();
                announced.retain(|relay| reported.contains(relay));
                self.changed |= announced.len() != before;
            }
            // Transitions to or from unknown are announced immediately.
            (announced, reported) => {
                announced.clone_from(reported);
                self.changed = true;
            }
        }
        lists.reported = list;

        let reported: Vec<&BTreeSet<u128>> = self
            .lists
            .values()
            .filter_map(|h| h.reported.as_ref())
            .collect();
        self.announce_at
            .retain(|relay, _| reported.iter().any(|list| list.contains(relay)));

        self.announce_due(now);
    }

    pub(super) fn report_own_addresses(&mut self, frontend: &FrontendId, addresses: &[u128]) {
        if self.own_addresses_of(frontend) != addresses {
            self.lists.entry(frontend.clone()).or_default().own = addresses.to_vec();
            self.changed = true;
        }
    }

    pub(super) fn all_own_addresses(&self) -> impl Iterator<Item = u128> {
        self.lists.values().flat_map(|lists| &lists.own).copied()
    }

    pub(super) fn own_addresses_of(&self, frontend: &FrontendId) -> &[u128] {
        self.lists.get(frontend).map_or(&[], |lists| &lists.own)
    }

    /// Announces the relays that have waited long enough.
    pub(super) fn tick(&mut self, now: LocalTime) {
        if self.due.is_some_and(|due| due <= now) {
            self.announce_due(now);
        }
    }

    fn announce_due(&mut self, now: LocalTime) {
        self.due = None;
        for RelayLists {
            reported,
            announced,
            ..
        } in self.lists.values_mut()
        {
            let (Some(reported), Some(announced)) = (reported, announced) else {
                continue;
            };
            for relay in reported.iter() {
                // Every reported relay has an entry in `announce_at`.
                let at = self.announce_at.get(relay).copied().unwrap_or(now);
                if at <= now {
                    self.changed |= announced.insert(*relay);
                } else if !announced.contains(relay) {
                    self.due = Some(self.due.map_or(at, |due| due.min(at)));
                }
            }
        }
    }

    /// When the next announcement is due.
    pub(super) fn next_deadline(&self) -> Option<LocalTime> {
        self.due
    }

    /// Whether the announced lists changed since the last call.
    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// The announced relays of a frontend, sorted.
    pub(super) fn announced_for(&self, frontend: &FrontendId) -> Option<Vec<u128>> {
        self.lists
            .get(frontend)?
            .announced
            .as_ref()
            .map(|announced| announced.iter().copied().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> LocalTime {
        LocalTime::from_millis(ms)
    }

    #[test]
    fn new_relay_is_announced_after_delay_and_lost_relay_immediately() {
        let fe = FrontendId::new("fe-a").unwrap();
        let mut relays = Relays::default();
        assert_eq!(
            relays.announced_for(&fe),
            None,
            "unknown before the first report"
        );
        relays.report(&fe, &[], at(0));
        assert_eq!(relays.announced_for(&fe), Some(vec![]));
        assert!(relays.take_changed());
        relays.report(&fe, &[9, 3], at(10));
        relays.report(&fe, &[9, 3, 5], at(210));
        relays.tick(at(459));
        assert!(!relays.take_changed() && relays.next_deadline() == Some(at(460)));
        relays.tick(at(460));
        assert_eq!(relays.announced_for(&fe), Some(vec![3, 9]));
        assert!(relays.take_changed() && relays.next_deadline() == Some(at(660)));
        relays.tick(at(660));
        assert_eq!(relays.announced_for(&fe), Some(vec![3, 5, 9]));
        assert!(relays.take_changed());
        relays.report(&fe, &[9, 5], at(700));
        assert_eq!(relays.announced_for(&fe), Some(vec![5, 9]));
        assert!(relays.take_changed() && relays.next_deadline().is_none());
    }

    /// With separate announcements, each partner would briefly assume that the relay reaches only itself, and both
    /// would answer.
    // Covers FO-910.
    #[test]
    fn new_relay_is_announced_for_both_partners_together() {
        let [a, b, late] = ["fe-a", "fe-b", "fe-c"].map(|name| FrontendId::new(name).unwrap());
        let mut relays = Relays::default();
        for frontend in [&a, &b, &late] {
            relays.report(frontend, &[1], at(0));
        }
        relays.take_changed();
        relays.report(&a, &[1, 7], at(1000));
        relays.report(&b, &[1, 7], at(1190));
        for ms in 1190..1450 {
            relays.tick(at(ms));
            assert!(!relays.take_changed(), "{ms}");
        }
        relays.tick(at(1450));
        assert_eq!(
            (relays.announced_for(&a), relays.announced_for(&b)),
            (Some(vec![1, 7]), Some(vec![1, 7]))
        );
        assert_eq!(
            relays.announced_for(&late),
            Some(vec![1]),
            "fe-c has not seen the relay"
        );
        assert!(relays.take_changed() && relays.next_deadline().is_none());
        relays.report(&late, &[1, 7], at(2000));
        assert!(
            relays.take_changed() && relays.announced_for(&late) == Some(vec![1, 7]),
            "already announced for the others"
        );
        // A relay that no frontend reports any more counts as new when it returns.
        for frontend in [&a, &b, &late] {
            relays.report(frontend, &[1], at(3000));
        }
        relays.report(&a, &[1, 7], at(9000));
        assert_eq!(relays.announced_for(&a), Some(vec![1]));
        assert_eq!(relays.next_deadline(), Some(at(9450)));
    }

    #[test]
    fn more_relays_than_can_be_listed_are_unknown() {
        let fe = FrontendId::new("fe-a").unwrap();
        let mut relays = Relays::default();
        let many: Vec<u128> = (0..1025).collect();
        relays.report(&fe, &many[..1024], at(0));
        assert_eq!(relays.announced_for(&fe).map(|l| l.len()), Some(1024));
        relays.report(&fe, &many, at(10));
        assert_eq!(relays.announced_for(&fe), None);
    }
}
