//! Log lines about store nodes that do not answer the leader, and about a missing leader.
//!
//! Owns: when a line is logged: once when a node stops answering, once a minute while it is away, and once when it is
//! back. Does not know: clocks and calls. Inputs: the leader's metrics; whether a follower hears a leader. Outputs: log
//! lines.

use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use super::channels::NodeChannels;
use super::clock;
use super::config::NodeAddress;
use super::metrics::NodeMetrics;

/// A node that has not answered for this long is away.
const AWAY_AFTER: Duration = Duration::from_secs(2);
/// The time between two lines about a node that stays away.
const AGAIN_AFTER: Duration = Duration::from_secs(60);

/// What is known of the other nodes, and what was logged about them.
#[derive(Debug, Default)]
pub(crate) struct Reach {
    since: Option<Instant>,
    away: BTreeMap<String, Away>,
}

#[derive(Debug)]
struct Away {
    since: Instant,
    said: Instant,
}

/// What there is to log about a node.
#[derive(Debug, PartialEq, Eq)]
pub(crate) enum NodeNews {
    /// It has stopped answering.
    Went,
    /// It has not answered for this long.
    StaysAway(Duration),
    /// It answers again, after this long.
    Back(Duration),
}

impl Reach {
    /// Looks at all members and logs what is new.
    pub(crate) fn look(&mut self, at: Instant, now: &NodeMetrics, channels: &NodeChannels) {
        let words = self.judge(at, now);
        if words.is_empty() {
            return;
        }
        let failures = channels.failures();
        let why = |node: &NodeAddress| failures.get(&node.name).map_or("no response", String::as_str);
        let (answering, all) = now.answering();
        let needed = all / 2 + 1;
        for (node, word) in words {
            let (name, address) = (&node.name, channels.place(&node).address);
            match word {
                NodeNews::Went => tracing::warn!(
                    event = "node_silent",
                    "{name} at {address} is unreachable: {}; {answering} of {all} store nodes are \
                     reachable, quorum is {needed}",
                    why(&node)
                ),
                // Log reference: The leader has had no response from a store node for two seconds. The
                // message repeats every minute until the node is reachable. Start the node, fix its network
                // connectivity, or replace it (see docs/guides/maintenance.md).
                NodeNews::StaysAway(span) => tracing::warn!(
                    event = "node_silent",
                    "{name} at {address} has been unreachable for {} s: {}; {answering} of {all} store \
                     nodes are reachable, quorum is {needed}",
                    span.as_secs(),
                    why(&node)
                ),
                NodeNews::Back(span) => {
                    tracing::info!(
                        event = "node_answers",
                        "{name} at {address} is reachable again after {} s",
                        span.as_secs()
                    );
                }
            }
        }
    }

    fn judge(&mut self, at: Instant, now: &NodeMetrics) -> Vec<(NodeAddress, NodeNews)> {
        let since = *self.since.get_or_insert(at);
        // Where disks are slow, heartbeats come more seldom.
        let away_after = clock::real(AWAY_AFTER);
        let mut words = Vec::new();
        // If a name has several incarnations, the one that was heard last counts, whatever its address. An earlier one
        // is gone for good.
        let mut heard: BTreeMap<&str, (&NodeAddress, Option<Duration>)> = BTreeMap::new();
        for member in now.members.iter().filter(|member| member.raft_id != now.raft_id) {
            let found = (&member.node, member.heard_ago);
            let known = heard.entry(&member.node.name).or_insert(found);
            if found.1.is_some_and(|ago| known.1.is_none_or(|other| ago < other)) {
                *known = found;
            }
        }
        self.away.retain(|name, _| heard.contains_key(name.as_str()));
        for (name, (node, ago)) in heard {
            // A new leader has heard nobody yet.
            let silent = ago.unwrap_or_else(|| at.saturating_duration_since(since));
            match self.away.get_mut(name) {
                None if silent > away_after => {
                    let went = at.checked_sub(silent).unwrap_or(at);
                    self.away.insert(name.to_owned(), Away { since: went, said: at });
                    words.push((node.clone(), NodeNews::Went));
                }
                Some(away) if silent <= away_after => {
                    let span = at.saturating_duration_since(away.since);
                    self.away.remove(name);
                    words.push((node.clone(), NodeNews::Back(span)));
                }
                Some(away) if at.saturating_duration_since(away.said) >= AGAIN_AFTER => {
                    away.said = at;
                    words.push((node.clone(), NodeNews::StaysAway(at.saturating_duration_since(away.since))));
                }
                _ => {}
            }
        }
        words
    }
}

/// Whether a node that does not lead hears a leader.
#[derive(Debug, Default)]
pub(crate) struct Following {
    heard: Option<Instant>,
    said: Option<Instant>,
}

impl Following {
    /// Logs after a while, and then once a minute, that there is no leader. Logs once when there is one again.
    pub(crate) fn look(&mut self, at: Instant, hears: bool, channels: &NodeChannels) {
        match self.judge(at, hears) {
            None => {}
            Some(NodeNews::Back(span)) => {
                tracing::info!(
                    event = "leader_back",
                    "the store has a leader again after {} s",
                    span.as_secs()
                );
            }
            Some(NodeNews::Went | NodeNews::StaysAway(_)) => {
                let silent = at.saturating_duration_since(self.heard.unwrap_or(at)).as_secs();
                let why: Vec<String> =
                    channels.failures().iter().map(|(name, why)| format!("{name}: {why}")).collect();
                let why =
                    if why.is_empty() { "all other nodes are reachable".to_owned() } else { why.join("; ") };
                // Log reference: This node has no contact with a leader; the message repeats every minute and
                // lists the unreachable nodes. Restore quorum as described in docs/guides/recovery.md. If all
                // nodes are reachable, check disk latency and the Raft timing settings.
                tracing::warn!(event = "no_leader", "no store leader for {silent} s: {why}");
            }
        }
    }

    /// Whether the last known leader is not heard any more.
    pub(crate) fn is_lost(&self, at: Instant) -> bool {
        self.heard.is_some_and(|heard| at.saturating_duration_since(heard) > clock::real(AWAY_AFTER))
    }

    fn judge(&mut self, at: Instant, hears: bool) -> Option<NodeNews> {
        let heard = *self.heard.get_or_insert(at);
        let silent = at.saturating_duration_since(heard);
        if hears {
            self.heard = Some(at);
            return self.said.take().map(|_| NodeNews::Back(silent));
        }
        let due = match self.said {
            None => silent > clock::real(AWAY_AFTER * 2),
            Some(said) => at.saturating_duration_since(said) >= AGAIN_AFTER,
        };
        due.then(|| {
            let first = self.said.replace(at).is_none();
            if first { NodeNews::Went } else { NodeNews::StaysAway(silent) }
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::raft::MemberMetrics;

    fn metrics(b: Option<u64>) -> NodeMetrics {
        let member = |raft_id, name: &str, heard: Option<u64>| MemberMetrics {
            raft_id,
            node: NodeAddress { name: name.into(), address: format!("{name}:7547") },
            voter: true,
            matched: None,
            lag_entries: None,
            heard_ago: heard.map(Duration::from_millis),
        };
        let members = vec![member(1, "a", None), member(2, "b", b), member(3, "c", Some(50))];
        NodeMetrics { raft_id: 1, members, ..NodeMetrics::default() }
    }

    #[test]
    fn a_node_that_goes_is_told_once_then_each_minute_and_once_when_it_is_back() {
        let begin = Instant::now();
        let mut reach = Reach::default();
        let mut words = Vec::new();
        // Looked at ten times a second for 150 s; `b` answers until second 10, and from second 140 on.
        for tenth in 0..1500_u64 {
            let silent = match tenth {
                0..100 | 1400.. => 20,
                _ => (tenth - 100) * 100,
            };
            for (node, word) in
                reach.judge(begin + Duration::from_millis(tenth * 100), &metrics(Some(silent)))
            {
                assert_eq!(node.name, "b");
                words.push((tenth / 10, word));
            }
        }
        let [
            (12, NodeNews::Went),
            (72, NodeNews::StaysAway(_)),
            (132, NodeNews::StaysAway(_)),
            (140, NodeNews::Back(span)),
        ] = &words[..]
        else {
            panic!("{words:?}");
        };
        assert_eq!(span.as_secs(), 130);
    }

    #[test]
    fn a_node_that_was_replaced_at_another_address_is_not_away() {
        let begin = Instant::now();
        let mut reach = Reach::default();
        // The old `b` stays a member until the new one, at another address, has caught up.
        let mut now = metrics(Some(90_000));
        let mut newcomer = now.members[1].clone();
        newcomer.node.address = "elsewhere:7547".into();
        newcomer.voter = false;
        now.members.push(newcomer);
        let mut words = Vec::new();
        for tenth in 0..100 {
            // Heard from second 3 on.
            now.members[3].heard_ago = (tenth >= 30).then_some(Duration::from_millis(20));
            words.extend(reach.judge(begin + Duration::from_millis(tenth * 100), &now));
        }
        let [(_, NodeNews::Went), (back, NodeNews::Back(_))] = &words[..] else { panic!("{words:?}") };
        assert_eq!(back.address, "elsewhere:7547");
        assert_eq!(now.answering(), (2, 3), "it does not vote yet");
    }

    #[test]
    fn a_new_leader_gives_the_others_time_to_answer() {
        let begin = Instant::now();
        let mut reach = Reach::default();
        assert!(reach.judge(begin, &metrics(None)).is_empty());
        assert!(reach.judge(begin + AWAY_AFTER / 2, &metrics(None)).is_empty());
        let words = reach.judge(begin + AWAY_AFTER * 2, &metrics(None));
        assert!(matches!(&words[..], [(_, NodeNews::Went)]), "{words:?}");
    }

    #[test]
    fn that_nobody_leads_is_told_once_then_each_minute_and_once_when_somebody_does() {
        let begin = Instant::now();
        let mut following = Following::default();
        let mut words = Vec::new();
        for second in 0..200_u64 {
            let word = following.judge(begin + Duration::from_secs(second), !(20..150).contains(&second));
            words.extend(word.map(|word| (second, word)));
        }
        assert!(!following.is_lost(begin + Duration::from_secs(200)));
        assert!(following.is_lost(begin + Duration::from_secs(203)));
        let [
            (24, NodeNews::Went),
            (84, NodeNews::StaysAway(_)),
            (144, NodeNews::StaysAway(_)),
            (150, NodeNews::Back(span)),
        ] = &words[..]
        else {
            panic!("{words:?}");
        };
        assert_eq!(span.as_secs(), 131);
    }
}
