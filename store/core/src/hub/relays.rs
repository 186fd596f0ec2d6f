//! Which relays each frontend hears, by its last heartbeat, and when its partners are told
//! (docs/design/failover.md#which-partner-answers).
//!
//! Owns one bounded list for each frontend. Does not know who is told.
//!
//! Why a new relay is not announced at once: both partners hear it at the same moment, but their heartbeats report it
//! up to 200 ms apart. If the frontends were told in between, both would answer what the relay forwards. So the store
//! waits from the first report on, and then announces at one moment all frontends that hear the relay. That a frontend
//! no longer hears a relay is announced at once.

use leasehold_proto::time::LocalTime;
use leasehold_proto::words::FrontendId;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// The most relays that are kept for one frontend. If it reports more, its list is unknown, and it is presumed to hear
/// every relay.
const RELAYS_MAX: usize = 1024;
/// How long a new relay waits before it is announced: two heartbeats and a little.
const SETTLES_IN: Duration = Duration::from_millis(450);

#[derive(Debug, Default)]
pub(super) struct Relays {
    heard: BTreeMap<FrontendId, Heard>,
    /// For each relay that some frontend hears: the moment from which it is announced.
    tell_at: BTreeMap<u128, LocalTime>,
    /// The next moment in `tell_at` that has to be waited for.
    due: Option<LocalTime>,
    changed: bool,
}

/// The relays that a frontend hears. None: unknown.
type List = Option<BTreeSet<u128>>;

#[derive(Debug, Default)]
struct Heard {
    reported: List,
    told: List,
}

impl Relays {
    /// Forgets all lists: it is unknown which frontend hears which relay.
    pub(super) fn clear(&mut self) {
        *self = Self { changed: true, ..Self::default() };
    }

    /// Forgets frontends that the configuration does not name any more.
    pub(super) fn retain(&mut self, frontends: &BTreeSet<FrontendId>) {
        self.heard.retain(|frontend, _| frontends.contains(frontend));
    }

    /// Takes the list of relays that a frontend hears.
    pub(super) fn report(&mut self, frontend: &FrontendId, relays: &[u128], now: LocalTime) {
        let list: List = (relays.len() <= RELAYS_MAX).then(|| relays.iter().copied().collect());
        let heard = self.heard.entry(frontend.clone()).or_default();
        if heard.reported == list {
            return;
        }
        for relay in list.iter().flatten() {
            self.tell_at.entry(*relay).or_insert(now + SETTLES_IN);
        }
        match (&mut heard.told, &list) {
            (Some(told), Some(reported)) => {
                let before = told.len();
                told.retain(|relay| reported.contains(relay));
                self.changed |= told.len() != before;
            }
            // If the list was unknown until now, or becomes unknown, this is announced at once.
            (told, reported) => {
                told.clone_from(reported);
                self.changed = true;
            }
        }
        heard.reported = list;
        let reported: Vec<&BTreeSet<u128>> =
            self.heard.values().filter_map(|h| h.reported.as_ref()).collect();
        self.tell_at.retain(|relay, _| reported.iter().any(|list| list.contains(relay)));
        self.tell_settled(now);
    }

    /// Announces the relays that have waited long enough.
    pub(super) fn turn(&mut self, now: LocalTime) {
        if self.due.is_some_and(|due| due <= now) {
            self.tell_settled(now);
        }
    }

    fn tell_settled(&mut self, now: LocalTime) {
        self.due = None;
        for Heard { reported, told } in self.heard.values_mut() {
            let (Some(reported), Some(told)) = (reported, told) else { continue };
            for relay in reported.iter() {
                // Each reported relay has its moment in `tell_at`.
                let at = self.tell_at.get(relay).copied().unwrap_or(now);
                if at <= now {
                    self.changed |= told.insert(*relay);
                } else if !told.contains(relay) {
                    self.due = Some(self.due.map_or(at, |due| due.min(at)));
                }
            }
        }
    }

    /// When [`Relays::turn`] has something to do.
    pub(super) fn next_deadline(&self) -> Option<LocalTime> {
        self.due
    }

    /// Whether the announced lists changed since the last call.
    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// The relays that a frontend hears, sorted, as announced to the frontends.
    pub(super) fn told_of(&self, frontend: &FrontendId) -> Option<Vec<u128>> {
        self.heard.get(frontend)?.told.as_ref().map(|told| told.iter().copied().collect())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(ms: u64) -> LocalTime {
        LocalTime::from_millis(ms)
    }

    #[test]
    fn news_of_a_relay_settles_and_its_silence_is_told_at_once() {
        let fe = FrontendId::new("fe-a").unwrap();
        let mut relays = Relays::default();
        assert_eq!(relays.told_of(&fe), None, "unknown before the first word");
        relays.report(&fe, &[], at(0));
        assert_eq!(relays.told_of(&fe), Some(vec![]));
        assert!(relays.take_changed());
        relays.report(&fe, &[9, 3], at(10));
        relays.report(&fe, &[9, 3, 5], at(210));
        relays.turn(at(459));
        assert!(!relays.take_changed() && relays.next_deadline() == Some(at(460)));
        relays.turn(at(460));
        assert_eq!(relays.told_of(&fe), Some(vec![3, 9]));
        assert!(relays.take_changed() && relays.next_deadline() == Some(at(660)));
        relays.turn(at(660));
        assert_eq!(relays.told_of(&fe), Some(vec![3, 5, 9]));
        assert!(relays.take_changed());
        relays.report(&fe, &[9, 5], at(700));
        assert_eq!(relays.told_of(&fe), Some(vec![5, 9]));
        assert!(relays.take_changed() && relays.next_deadline().is_none());
    }

    /// If they were told one after the other, each would believe for a while that only it hears the relay. Both would
    /// answer.
    #[test]
    fn fo_910_a_relay_that_begins_to_speak_is_told_of_both_partners_at_the_same_moment() {
        let [a, b, late] = ["fe-a", "fe-b", "fe-c"].map(|name| FrontendId::new(name).unwrap());
        let mut relays = Relays::default();
        for frontend in [&a, &b, &late] {
            relays.report(frontend, &[1], at(0));
        }
        relays.take_changed();
        relays.report(&a, &[1, 7], at(1000));
        relays.report(&b, &[1, 7], at(1190));
        for ms in 1190..1450 {
            relays.turn(at(ms));
            assert!(!relays.take_changed(), "{ms}");
        }
        relays.turn(at(1450));
        assert_eq!((relays.told_of(&a), relays.told_of(&b)), (Some(vec![1, 7]), Some(vec![1, 7])));
        assert_eq!(relays.told_of(&late), Some(vec![1]), "it does not hear it");
        assert!(relays.take_changed() && relays.next_deadline().is_none());
        relays.report(&late, &[1, 7], at(2000));
        assert!(
            relays.take_changed() && relays.told_of(&late) == Some(vec![1, 7]),
            "others are told already"
        );
        // After nobody has heard the relay for a while, it counts as new again.
        for frontend in [&a, &b, &late] {
            relays.report(frontend, &[1], at(3000));
        }
        relays.report(&a, &[1, 7], at(9000));
        assert_eq!(relays.told_of(&a), Some(vec![1]));
        assert_eq!(relays.next_deadline(), Some(at(9450)));
    }

    #[test]
    fn more_relays_than_can_be_listed_are_unknown() {
        let fe = FrontendId::new("fe-a").unwrap();
        let mut relays = Relays::default();
        let many: Vec<u128> = (0..1025).collect();
        relays.report(&fe, &many[..1024], at(0));
        assert_eq!(relays.told_of(&fe).map(|l| l.len()), Some(1024));
        relays.report(&fe, &many, at(10));
        assert_eq!(relays.told_of(&fe), None);
    }
}
