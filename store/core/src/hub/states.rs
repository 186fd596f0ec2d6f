//! The states of relationships, for operators: RFC 8156's names, and each change with its reason and its moment.
//!
//! Owns the state of each relationship, which follows from how its partners stand, and makes an event of each
//! change. Decides nothing: liveness decides who answers, and R1 to R9 decide who may have an address. Does
//! not know sessions and connections: the caller says how each partner stands. No state needs an operator to leave it
//! (FO-914). The states are in the memory of the present leader only; the next leader begins anew.
//! Source: RFC 8156 §8, FO-706.

use super::links::{LinkDown, LinkDownReason};
use leasehold_proto::network::{Network, Relationship};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::words::{FrontendId, LinkId, RelationshipId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// How a partner stands, as far as the leader knows.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartnerStatus {
    /// The store hears it, and it answers its clients.
    Serving,
    /// The store hears it, but it is loading or may promise nothing yet.
    Loading,
    /// The store does not hear it. It may still serve by itself.
    Unheard,
    /// It is being drained: it gives its ranges back, or has done so.
    Draining,
    /// It stopped cleanly.
    Stopped,
    /// An operator says that it is down.
    DeclaredDown,
    /// It never had a session.
    NeverSeen,
}

impl PartnerStatus {
    /// Whether the partner certainly promises nothing to new clients.
    fn is_down(self) -> bool {
        matches!(self, Self::Draining | Self::Stopped | Self::DeclaredDown | Self::NeverSeen)
    }

    fn words(self) -> &'static str {
        match self {
            Self::Serving => "is up",
            Self::Loading => "is starting or stopping",
            Self::Unheard => "is down or disconnected (no heartbeat)",
            Self::Draining => "is drained",
            Self::Stopped => "stopped cleanly",
            Self::DeclaredDown => "was declared down",
            Self::NeverSeen => "has never connected",
        }
    }
}

/// The states of RFC 8156 that occur here. The others belong to its protocol between two partners.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RelationshipState {
    /// Both partners serve.
    Normal,
    /// The store does not hear a partner, which may still serve by itself.
    CommunicationsInterrupted,
    /// A partner certainly does not serve.
    PartnerDown,
    /// A partner is back and loads what it missed.
    Recover,
}

impl RelationshipState {
    /// Every state.
    pub const ALL: [Self; 4] =
        [Self::Normal, Self::CommunicationsInterrupted, Self::PartnerDown, Self::Recover];

    /// The name of the state in RFC 8156.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Normal => "NORMAL",
            Self::CommunicationsInterrupted => "COMMUNICATIONS-INTERRUPTED",
            Self::PartnerDown => "PARTNER-DOWN",
            Self::Recover => "RECOVER",
        }
    }

    /// Whether an operator is to be alarmed when a relationship enters this state (FO-706).
    #[must_use]
    pub fn is_alarm(self) -> bool {
        matches!(self, Self::CommunicationsInterrupted | Self::PartnerDown)
    }
}

impl fmt::Display for RelationshipState {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// A relationship's state, since when, and why.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateSince {
    /// The state.
    pub state: RelationshipState,
    /// The cluster time at which the present leader saw the relationship enter this state.
    pub since: ClusterTime,
    /// The cause, as text for operators.
    pub reason: String,
}

/// One line of the journal.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JournalEvent {
    /// When it happened.
    pub at: ClusterTime,
    /// The name of a relationship, frontend, pool or store node.
    pub subject: String,
    /// The new state, or what was done.
    pub what: String,
    /// The cause.
    pub reason: String,
    /// Whether an operator is to be alarmed.
    pub is_alarm: bool,
}

impl JournalEvent {
    /// An event of these parts.
    #[must_use]
    pub fn new(at: ClusterTime, subject: &str, what: &str, reason: &str, is_alarm: bool) -> Self {
        Self { at, subject: subject.to_owned(), what: what.to_owned(), reason: reason.to_owned(), is_alarm }
    }
}

/// The states of all relationships.
#[derive(Debug, Default)]
pub struct RelationshipStates {
    by_relationship: BTreeMap<RelationshipId, StateSince>,
    links_down: BTreeMap<(FrontendId, LinkId), LinkDownReason>,
}

impl RelationshipStates {
    /// Judges every relationship again. Returns the new events.
    pub fn judge<'r>(
        &mut self,
        at: ClusterTime,
        relationships: impl Iterator<Item = &'r Relationship>,
        status_of: impl Fn(&FrontendId) -> PartnerStatus,
    ) -> Vec<JournalEvent> {
        let mut old = std::mem::take(&mut self.by_relationship);
        let mut news = Vec::new();
        for relationship in relationships {
            let (state, reason) = judge(relationship, &status_of);
            let known = old.remove(&relationship.id);
            let since = match &known {
                Some(known) if known.state == state => known.since,
                _ => at,
            };
            if known.is_none_or(|known| known.state != state || known.reason != reason) {
                news.push(JournalEvent::new(at, &relationship.name, state.name(), &reason, state.is_alarm()));
            }
            self.by_relationship.insert(relationship.id, StateSince { state, since, reason });
        }
        news
    }

    /// Takes the links that frontends do not serve now (RFC 7031 §4.7). Returns the new events.
    /// `serving_partners`: the partners of a frontend on a link that serve.
    pub fn judge_links(
        &mut self,
        at: ClusterTime,
        network: &Network,
        down: impl Iterator<Item = LinkDown>,
        serving_partners: impl Fn(&FrontendId, LinkId) -> BTreeSet<FrontendId>,
    ) -> Vec<JournalEvent> {
        let now = down.map(|d| ((d.frontend, d.link), d.reason)).collect();
        let before = std::mem::replace(&mut self.links_down, now);
        let now = self.links_down.clone();
        let subject = |frontend: &FrontendId, link: LinkId| match network.link(link) {
            Some(link) => format!("{frontend} on {}", link.name),
            None => format!("{frontend} on link {}", link.0),
        };
        let mut news = Vec::new();
        for ((frontend, link), reason) in now.iter().filter(|(place, _)| !before.contains_key(*place)) {
            let mut partners = serving_partners(frontend, *link).into_iter();
            let is_served = partners.any(|partner| !now.contains_key(&(partner, *link)));
            let then = if is_served { "its partner has taken over" } else { "no partner can take over" };
            let reason = format!("{reason}: {then}");
            news.push(JournalEvent::new(at, &subject(frontend, *link), "LINK-DOWN", &reason, true));
        }
        for (frontend, link) in before.keys().filter(|place| !now.contains_key(*place)) {
            let reason = "the link has recovered or was removed from the configuration";
            news.push(JournalEvent::new(at, &subject(frontend, *link), "LINK-UP", reason, false));
        }
        news
    }

    /// The state of a relationship. None on a node that does not lead.
    #[must_use]
    pub fn of(&self, relationship: RelationshipId) -> Option<&StateSince> {
        self.by_relationship.get(&relationship)
    }
}

/// The state of one relationship, which follows from how its partners stand.
fn judge(
    relationship: &Relationship,
    status_of: &impl Fn(&FrontendId) -> PartnerStatus,
) -> (RelationshipState, String) {
    use PartnerStatus::{Loading, Serving};
    let first = status_of(&relationship.primary);
    let Some(secondary) = &relationship.secondary else {
        let state = match first {
            Serving => RelationshipState::Normal,
            Loading => RelationshipState::Recover,
            down if down.is_down() => RelationshipState::PartnerDown,
            _ => RelationshipState::CommunicationsInterrupted,
        };
        return (state, format!("{} {}; there is no partner", relationship.primary, first.words()));
    };
    let second = status_of(secondary);
    let state = match (first, second) {
        (Serving, Serving) => RelationshipState::Normal,
        (Loading, _) | (_, Loading) => RelationshipState::Recover,
        (Serving, other) | (other, Serving) if other.is_down() => RelationshipState::PartnerDown,
        _ => RelationshipState::CommunicationsInterrupted,
    };
    let reason = format!("{} {}; {} {}", relationship.primary, first.words(), secondary, second.words());
    (state, reason)
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_proto::network::{Answering, BucketMode};
    use leasehold_proto::words::Duid;

    fn relationship(secondary: bool) -> Relationship {
        Relationship {
            id: RelationshipId(1),
            name: "ab".to_owned(),
            server_duid: Duid::new(&[0, 4, 1]).unwrap(),
            primary: FrontendId::new("a").unwrap(),
            secondary: secondary.then(|| FrontendId::new("b").unwrap()),
            pools: Vec::new(),
            buckets: BucketMode::HotStandby,
            answering: Answering::Buckets,
            takeover_after_ms: 500,
            preference: 0,
        }
    }

    /// Every pair of statuses.
    #[test]
    fn fo_706_the_state_follows_from_how_both_partners_stand() {
        use PartnerStatus::{DeclaredDown, Draining, Loading, NeverSeen, Serving, Stopped, Unheard};
        use RelationshipState::{CommunicationsInterrupted, Normal, PartnerDown, Recover};
        let all = [Serving, Loading, Unheard, Draining, Stopped, DeclaredDown, NeverSeen];
        let pair = relationship(true);
        for first in all {
            for second in all {
                let expected = match (first, second) {
                    (Serving, Serving) => Normal,
                    (Loading, _) | (_, Loading) => Recover,
                    (Serving, Unheard) | (Unheard, Serving) => CommunicationsInterrupted,
                    (Serving, _) | (_, Serving) => PartnerDown,
                    _ => CommunicationsInterrupted,
                };
                let status = |f: &FrontendId| if f.as_str() == "a" { first } else { second };
                let (state, reason) = judge(&pair, &status);
                assert_eq!(state, expected, "{first:?} {second:?}: {reason}");
                assert!(reason.contains(first.words()) && reason.contains(second.words()));
            }
        }
    }

    #[test]
    fn fo_204_a_standalone_relationship_is_normal_while_it_serves() {
        let alone = relationship(false);
        let judged = |status| judge(&alone, &|_: &FrontendId| status).0;
        assert_eq!(judged(PartnerStatus::Serving), RelationshipState::Normal);
        assert_eq!(judged(PartnerStatus::Loading), RelationshipState::Recover);
        assert_eq!(judged(PartnerStatus::Unheard), RelationshipState::CommunicationsInterrupted);
        assert_eq!(judged(PartnerStatus::Stopped), RelationshipState::PartnerDown);
    }

    #[test]
    fn fo_706_each_transition_is_told_once_with_reason_and_time_and_none_needs_a_person() {
        let mut states = RelationshipStates::default();
        let pair = [relationship(true)];
        let at = ClusterTime::from_millis;
        let mut look = |ms, status| {
            let of = |f: &FrontendId| if f.as_str() == "a" { PartnerStatus::Serving } else { status };
            let news = states.judge(at(ms), pair.iter(), of);
            news.into_iter().map(|e| (e.what, e.is_alarm)).collect::<Vec<_>>()
        };
        assert_eq!(look(1, PartnerStatus::Serving), [("NORMAL".to_owned(), false)]);
        assert_eq!(look(2, PartnerStatus::Serving), []);
        assert_eq!(look(3, PartnerStatus::Unheard), [("COMMUNICATIONS-INTERRUPTED".to_owned(), true)]);
        assert_eq!(look(4, PartnerStatus::DeclaredDown), [("PARTNER-DOWN".to_owned(), true)]);
        assert_eq!(look(5, PartnerStatus::Loading), [("RECOVER".to_owned(), false)]);
        assert_eq!(look(6, PartnerStatus::Serving), [("NORMAL".to_owned(), false)]);
        let now = states.of(RelationshipId(1)).unwrap();
        assert_eq!((now.state, now.since), (RelationshipState::Normal, at(6)));
    }

    #[test]
    fn fo_206_each_mark_of_a_link_is_told_once_and_so_is_its_end() {
        let mut wire = leasehold_proto::v1::Network {
            links: vec![leasehold_proto::v1::Link { name: "lan".into(), id: 1, ..Default::default() }],
            ..Default::default()
        };
        leasehold_proto::network::fill_defaults(&mut wire);
        let network = Network::from_wire(&wire).unwrap();
        let mut states = RelationshipStates::default();
        let mut look = |down: &[&str]| {
            let marks = down.iter().map(|frontend| LinkDown {
                frontend: FrontendId::new(frontend).unwrap(),
                link: LinkId(1),
                since: leasehold_proto::time::LocalTime::ZERO,
                reason: LinkDownReason::Deaf,
            });
            let news = states.judge_links(ClusterTime::ZERO, &network, marks, |frontend, _| {
                let both = ["fe-a", "fe-b"].map(|name| FrontendId::new(name).unwrap());
                both.into_iter().filter(|other| other != frontend).collect()
            });
            news.into_iter().map(|e| (e.subject, e.what, e.reason)).collect::<Vec<_>>()
        };
        let [(subject, what, reason)] = &look(&["fe-a"])[..] else { panic!("one event") };
        assert_eq!((subject.as_str(), what.as_str()), ("fe-a on lan", "LINK-DOWN"));
        assert!(reason.ends_with("its partner has taken over"), "{reason}");
        assert_eq!(look(&["fe-a"]), []);
        let [(_, _, reason)] = &look(&["fe-a", "fe-b"])[..] else { panic!("one event") };
        assert!(reason.ends_with("no partner can take over"), "{reason}");
        assert_eq!(look(&[]).iter().filter(|(_, what, _)| what == "LINK-UP").count(), 2);
        assert_eq!(look(&[]), []);
    }
}
