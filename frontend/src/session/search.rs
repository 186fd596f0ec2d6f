//! Leader search: the order of connection attempts and the backoff between them. Performs no I/O.
//!
//! - Each round tries every configured node and every member last advertised by the store, then backs off.
//! - A redirect to the leader is followed immediately, a few times per round, unless that node has just refused this
//!   frontend.
//! - When an established connection breaks, a new round starts immediately, with that node last.
//!
//! Without a working connection the backoff grows to its limit, so a redirect cycle cannot cause a busy loop.

use std::time::Duration;

/// The first pause between rounds.
pub(super) const PAUSE_MIN: Duration = Duration::from_millis(50);

/// The longest pause between rounds.
pub(super) const PAUSE_MAX: Duration = Duration::from_secs(2);

/// The longest pause while nodes respond but there is no leader, since elections are brief.
const PAUSE_MAX_ELECTING: Duration = Duration::from_millis(200);

/// Maximum number of redirects and immediate retries per round.
const REDIRECTS_MAX: u32 = 4;

/// What to do next.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Step {
    /// Connect to this node.
    Try(String),
    /// Wait, then call `step` again.
    Pause(Duration),
}

#[derive(Debug)]
pub(super) struct LeaderSearch {
    /// The configured nodes, and then other members.
    stores: Vec<String>,
    configured: usize,
    /// Whether to try unconfigured addresses advertised by nodes. Requires authenticated connections.
    trust_peers: bool,
    /// Index in `stores` of the next node to try.
    cursor: usize,
    tried_this_round: usize,
    redirects_this_round: u32,
    redirect: Option<String>,
    /// Some node answered in this round, even if it refused.
    answered: bool,
    /// An unknown-session refusal has been retried since the last working connection.
    retried: bool,
    /// Leaders that refused this frontend in this round. Retrying immediately would not help.
    refused_by: Vec<String>,
    pause: Duration,
}

impl LeaderSearch {
    /// With no nodes, the search only returns pauses.
    pub(super) fn new(stores: Vec<String>, trust_peers: bool) -> Self {
        Self {
            configured: stores.len(),
            stores,
            trust_peers,
            cursor: 0,
            tried_this_round: 0,
            redirects_this_round: 0,
            redirect: None,
            answered: false,
            retried: false,
            refused_by: Vec::new(),
            pause: PAUSE_MIN,
        }
    }

    /// Returns the next step. `random` scales a pause to between 50% and 100%.
    pub(super) fn step(&mut self, random: u32) -> Step {
        if let Some(redirect) = self.redirect.take() {
            return Step::Try(redirect);
        }

        if self.tried_this_round < self.stores.len()
            && let Some(store) = self.stores.get(self.cursor)
        {
            self.tried_this_round += 1;
            self.cursor = (self.cursor + 1) % self.stores.len();
            return Step::Try(store.clone());
        }

        // Every node has been tried, so the round ends with a pause.
        let is_electing = self.answered && self.refused_by.is_empty();
        let bound = if is_electing {
            PAUSE_MAX_ELECTING
        } else {
            PAUSE_MAX
        };
        let pause = self.pause.min(bound);
        self.pause = (self.pause * 2).min(PAUSE_MAX);

        self.start_round();
        Step::Pause(pause / 2 + (pause / 2).mul_f64(f64::from(random) / f64::from(u32::MAX)))
    }

    /// Records the current members, as advertised by an authenticated node.
    pub(super) fn set_members(&mut self, members: &[String]) {
        if !self.trust_peers || members.is_empty() {
            return;
        }

        self.stores.truncate(self.configured);
        for member in members {
            if !self.stores.contains(member) {
                self.stores.push(member.clone());
            }
        }
        self.cursor %= self.stores.len();
    }

    /// Records that the last node tried is not the leader, and follows its redirect, if any.
    pub(super) fn not_leader(&mut self, leader_address: Option<&str>) {
        self.answered = true;
        let Some(address) = leader_address else {
            return;
        };
        if self.trust_peers || self.stores.iter().any(|store| store == address) {
            self.redirect_to(address.to_owned());
        }
    }

    /// Reconnects to the same node immediately.
    pub(super) fn retry(&mut self, store: &str) {
        self.answered = true;
        self.redirect_to(store.to_owned());
    }

    /// Like [`LeaderSearch::retry`] the first time. After that, treats the node as having refused.
    pub(super) fn retry_once(&mut self, store: &str) {
        if std::mem::replace(&mut self.retried, true) {
            self.refused_by(store);
        } else {
            self.retry(store);
        }
    }

    /// Records that the leader refused this frontend.
    pub(super) fn refused_by(&mut self, store: &str) {
        self.refused_by.push(store.to_owned());
    }

    /// Restarts the search after an established connection to `store` broke.
    pub(super) fn connection_lost(&mut self, store: &str) {
        if let Some(at) = self.stores.iter().position(|other| other == store) {
            self.cursor = (at + 1) % self.stores.len();
        }
        self.start_round();
        self.retried = false;
        self.pause = PAUSE_MIN;
    }

    fn start_round(&mut self) {
        self.tried_this_round = 0;
        self.redirects_this_round = 0;
        self.answered = false;
        self.refused_by.clear();
        self.redirect = None;
    }

    fn redirect_to(&mut self, store: String) {
        if self.redirects_this_round < REDIRECTS_MAX && !self.refused_by.contains(&store) {
            self.redirects_this_round += 1;
            self.redirect = Some(store);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn search(trust_peers: bool) -> LeaderSearch {
        LeaderSearch::new(["a:1", "b:1", "c:1"].map(String::from).into(), trust_peers)
    }

    fn next_node(search: &mut LeaderSearch) -> Option<String> {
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
            let round: Vec<_> = (0..3).map(|_| next_node(&mut search).unwrap()).collect();
            assert_eq!(round, ["a:1", "b:1", "c:1"]);
            let Step::Pause(pause) = search.step(u32::MAX) else {
                panic!("a round of four")
            };
            pauses.push(pause);
        }
        assert_eq!(pauses[0], PAUSE_MIN);
        assert!(pauses.is_sorted() && pauses[9] == PAUSE_MAX, "{pauses:?}");
    }

    #[test]
    fn jitter_shortens_a_pause_by_half_at_most() {
        let mut search = search(true);
        (0..3).for_each(|_| assert!(next_node(&mut search).is_some()));
        assert_eq!(search.step(0), Step::Pause(PAUSE_MIN / 2));
    }

    #[test]
    fn redirects_are_followed_up_to_a_limit() {
        let mut search = search(true);
        assert_eq!(next_node(&mut search).unwrap(), "a:1");
        let mut tries = 1;
        for _ in 0..100 {
            search.not_leader(Some("elsewhere:1"));
            if next_node(&mut search).is_none() {
                break;
            }
            tries += 1;
        }
        assert_eq!(
            tries,
            3 + REDIRECTS_MAX,
            "every node plus the redirect limit"
        );
    }

    // Covers FO-304.
    #[test]
    fn redirect_to_unknown_node_requires_authentication() {
        let mut plain = search(false);
        assert_eq!(next_node(&mut plain).unwrap(), "a:1");
        plain.not_leader(Some("evil:1"));
        assert_eq!(next_node(&mut plain).unwrap(), "b:1");
        plain.not_leader(Some("a:1"));
        assert_eq!(
            next_node(&mut plain).unwrap(),
            "a:1",
            "a configured node may be named by anybody"
        );
    }

    #[test]
    fn lost_leader_is_tried_last_without_backoff() {
        let mut search = search(true);
        assert_eq!(next_node(&mut search).unwrap(), "a:1");
        search.connection_lost("a:1");
        let round: Vec<_> = (0..3).map(|_| next_node(&mut search).unwrap()).collect();
        assert_eq!(round, ["b:1", "c:1", "a:1"]);
    }

    #[test]
    fn refusing_leader_is_tried_once_per_round_with_backoff() {
        let mut search = search(true);
        let mut longest = Duration::ZERO;
        for _ in 0..10 {
            let mut attempts = Vec::new();
            while let Some(node) = next_node(&mut search) {
                match node.as_str() {
                    "a:1" => search.refused_by("a:1"),
                    _ => search.not_leader(Some("a:1")),
                }
                attempts.push(node);
            }
            assert_eq!(attempts, ["a:1", "b:1", "c:1"]);
            longest = longest.max(search.pause);
        }
        assert_eq!(longest, PAUSE_MAX);
    }

    #[test]
    fn unknown_session_is_retried_once_then_backs_off() {
        let mut search = search(true);
        let mut rounds = Vec::new();
        for _ in 0..8 {
            let mut attempts = 0;
            while let Some(node) = next_node(&mut search) {
                attempts += 1;
                match node.as_str() {
                    "a:1" => search.retry_once("a:1"),
                    _ => search.not_leader(Some("a:1")),
                }
            }
            rounds.push(attempts);
        }
        assert_eq!((rounds[0], rounds[7], search.pause), (4, 3, PAUSE_MAX));
    }

    #[test]
    fn while_an_election_runs_pauses_stay_short() {
        let mut search = search(true);
        for _ in 0..10 {
            (0..3).for_each(|_| {
                assert!(next_node(&mut search).is_some());
                search.not_leader(None);
            });
            let Step::Pause(pause) = search.step(u32::MAX) else {
                panic!("a round of four")
            };
            assert!(pause <= PAUSE_MAX_ELECTING);
        }
    }
}
