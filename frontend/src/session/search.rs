//! Which store node to try next, and how long to wait before. The task calls it.
//!
//! Owns the order of attempts and the pauses. Does not connect, sleep or make random numbers: the caller supplies one
//! for the jitter. Rules:
//!
//! - The configured nodes are tried in turn, each once a round, with a pause between rounds. So are the members that
//!   the store named last.
//! - If a node says where the leader is, that one is tried at once, a few times a round, unless it has just refused
//!   this frontend.
//! - If a connection breaks after it had served, a new round starts at once, with that node last.
//!
//! Invariant: without a working connection, the pauses between rounds grow to their limit. So nodes that wrongly name
//! each other as leader cannot make this loop run without a pause.

use std::time::Duration;

/// The first pause between rounds.
pub(super) const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The longest pause between rounds.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The longest pause while store nodes answer but none leads, since an election is soon over.
const PAUSE_MAX_ELECTING: Duration = Duration::from_millis(200);

/// At most this many attempts out of turn in one round: at a named leader, or once more at the same node.
const JUMPS_MAX: u32 = 4;

/// What to do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    /// Connect to this node.
    Try(String),
    /// Wait this long, then ask again.
    Pause(Duration),
}

/// The state of the search.
#[derive(Debug)]
pub(super) struct Search {
    /// The configured nodes, and then other members.
    stores: Vec<String>,
    configured: usize,
    /// Whether to try a leader's address that is not configured. Only an authenticated node may name one.
    trusting: bool,
    /// The next node in turn, as a position in `stores`.
    turn: usize,
    tried_this_round: usize,
    jumps_this_round: u32,
    jump: Option<String>,
    /// Some node answered in this round, even if it refused.
    answered: bool,
    /// A node did not know the session and was tried once more. No connection has served since.
    asked_again: bool,
    /// Leaders that refused this frontend in this round. Only an operator, or time, can change that.
    turned_away: Vec<String>,
    pause: Duration,
}

impl Search {
    /// Begins a search among these nodes. Without nodes, it only returns pauses.
    pub(super) fn new(stores: Vec<String>, trusting: bool) -> Self {
        Self {
            configured: stores.len(),
            stores,
            trusting,
            turn: 0,
            tried_this_round: 0,
            jumps_this_round: 0,
            jump: None,
            answered: false,
            asked_again: false,
            turned_away: Vec::new(),
            pause: PAUSE_MIN,
        }
    }

    /// What to do next. `random` is any number; it chooses between half and all of the pause.
    pub(super) fn step(&mut self, random: u32) -> Step {
        if let Some(jump) = self.jump.take() {
            return Step::Try(jump);
        }
        if let Some(store) = self.stores.get(self.turn).filter(|_| self.tried_this_round < self.stores.len())
        {
            self.tried_this_round += 1;
            self.turn = (self.turn + 1) % self.stores.len();
            return Step::Try(store.clone());
        }
        let is_electing = self.answered && self.turned_away.is_empty();
        let bound = if is_electing { PAUSE_MAX_ELECTING } else { PAUSE_MAX };
        let pause = self.pause.min(bound);
        self.pause = (self.pause * 2).min(PAUSE_MAX);
        self.begin_round();
        Step::Pause(pause / 2 + (pause / 2).mul_f64(f64::from(random) / f64::from(u32::MAX)))
    }

    /// An authenticated node has named the store's members. They may have changed since the configuration was read.
    pub(super) fn learn(&mut self, members: &[String]) {
        if !self.trusting || members.is_empty() {
            return;
        }
        self.stores.truncate(self.configured);
        for member in members {
            if !self.stores.contains(member) {
                self.stores.push(member.clone());
            }
        }
        self.turn %= self.stores.len();
    }

    /// The node tried last is not the leader, and may have named the leader.
    pub(super) fn not_leader(&mut self, leader_address: Option<&str>) {
        self.answered = true;
        let Some(address) = leader_address else { return };
        if self.trusting || self.stores.iter().any(|store| store == address) {
            self.jump_to(address.to_owned());
        }
    }

    /// The node tried last is the right one, but a new connection is needed.
    pub(super) fn again(&mut self, store: &str) {
        self.answered = true;
        self.jump_to(store.to_owned());
    }

    /// As [`Search::again`], but only once. If the node still refuses, it is not tried again for a while.
    pub(super) fn once_more(&mut self, store: &str) {
        if std::mem::replace(&mut self.asked_again, true) {
            self.turned_away(store);
        } else {
            self.again(store);
        }
    }

    /// The node leads, but refuses this frontend.
    pub(super) fn turned_away(&mut self, store: &str) {
        self.turned_away.push(store.to_owned());
    }

    /// A connection to this node served for a while and then broke.
    pub(super) fn broke_after_service(&mut self, store: &str) {
        if let Some(at) = self.stores.iter().position(|other| other == store) {
            self.turn = (at + 1) % self.stores.len();
        }
        self.begin_round();
        self.asked_again = false;
        self.pause = PAUSE_MIN;
    }

    fn begin_round(&mut self) {
        self.tried_this_round = 0;
        self.jumps_this_round = 0;
        self.answered = false;
        self.turned_away.clear();
        self.jump = None;
    }

    fn jump_to(&mut self, store: String) {
        if self.jumps_this_round < JUMPS_MAX && !self.turned_away.contains(&store) {
            self.jumps_this_round += 1;
            self.jump = Some(store);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(trusting: bool) -> Search {
        Search::new(["a:1", "b:1", "c:1"].map(String::from).into(), trusting)
    }

    fn tried(search: &mut Search) -> Option<String> {
        match search.step(u32::MAX) {
            Step::Try(store) => Some(store),
            Step::Pause(_) => None,
        }
    }

    #[test]
    fn a_round_tries_each_node_once_and_pauses_grow_to_their_bound() {
        let mut search = search(true);
        let mut pauses = Vec::new();
        for _ in 0..10 {
            let round: Vec<_> = (0..3).map(|_| tried(&mut search).unwrap()).collect();
            assert_eq!(round, ["a:1", "b:1", "c:1"]);
            let Step::Pause(pause) = search.step(u32::MAX) else { panic!("a round of four") };
            pauses.push(pause);
        }
        assert_eq!(pauses[0], PAUSE_MIN);
        assert!(pauses.is_sorted() && pauses[9] == PAUSE_MAX, "{pauses:?}");
    }

    #[test]
    fn jitter_shortens_a_pause_by_half_at_most() {
        let mut search = search(true);
        (0..3).for_each(|_| assert!(tried(&mut search).is_some()));
        assert_eq!(search.step(0), Step::Pause(PAUSE_MIN / 2));
    }

    #[test]
    fn a_leader_that_is_named_comes_next_and_two_that_name_each_other_end_the_round() {
        let mut search = search(true);
        assert_eq!(tried(&mut search).unwrap(), "a:1");
        let mut tries = 1;
        for _ in 0..100 {
            search.not_leader(Some("elsewhere:1"));
            if tried(&mut search).is_none() {
                break;
            }
            tries += 1;
        }
        assert_eq!(tries, 3 + JUMPS_MAX, "the nodes of a round and the jumps of a round");
    }

    #[test]
    fn fo_304_a_stranger_is_followed_only_on_an_authenticated_word() {
        let mut plain = search(false);
        assert_eq!(tried(&mut plain).unwrap(), "a:1");
        plain.not_leader(Some("evil:1"));
        assert_eq!(tried(&mut plain).unwrap(), "b:1");
        plain.not_leader(Some("a:1"));
        assert_eq!(tried(&mut plain).unwrap(), "a:1", "a configured node may be named by anybody");
    }

    #[test]
    fn a_lost_leader_is_tried_last_and_at_once() {
        let mut search = search(true);
        assert_eq!(tried(&mut search).unwrap(), "a:1");
        search.broke_after_service("a:1");
        let round: Vec<_> = (0..3).map(|_| tried(&mut search).unwrap()).collect();
        assert_eq!(round, ["b:1", "c:1", "a:1"]);
    }

    #[test]
    fn a_leader_that_turns_us_away_is_asked_once_a_round_and_pauses_grow() {
        let mut search = search(true);
        let mut longest = Duration::ZERO;
        for _ in 0..10 {
            let mut asked = Vec::new();
            while let Some(node) = tried(&mut search) {
                match node.as_str() {
                    "a:1" => search.turned_away("a:1"),
                    _ => search.not_leader(Some("a:1")),
                }
                asked.push(node);
            }
            assert_eq!(asked, ["a:1", "b:1", "c:1"]);
            longest = longest.max(search.pause);
        }
        assert_eq!(longest, PAUSE_MAX);
    }

    #[test]
    fn a_session_that_stays_unknown_is_asked_for_once_more_and_then_seldom() {
        let mut search = search(true);
        let mut rounds = Vec::new();
        for _ in 0..8 {
            let mut asked = 0;
            while let Some(node) = tried(&mut search) {
                asked += 1;
                match node.as_str() {
                    "a:1" => search.once_more("a:1"),
                    _ => search.not_leader(Some("a:1")),
                }
            }
            rounds.push(asked);
        }
        assert_eq!((rounds[0], rounds[7], search.pause), (4, 3, PAUSE_MAX));
    }

    #[test]
    fn while_an_election_runs_pauses_stay_short() {
        let mut search = search(true);
        for _ in 0..10 {
            (0..3).for_each(|_| {
                assert!(tried(&mut search).is_some());
                search.not_leader(None);
            });
            let Step::Pause(pause) = search.step(u32::MAX) else { panic!("a round of four") };
            assert!(pause <= PAUSE_MAX_ELECTING);
        }
    }
}
