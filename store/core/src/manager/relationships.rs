//! Derives each relationship's RFC 8156 §8 state from its partners' status, and emits an event on every change
//! (FO-706).
//!
//! The states are informational: they affect neither which partner answers nor address ownership. Leaving a state
//! never requires an operator (FO-914). They are not replicated; a new leader recomputes them.

use super::links::{LinkDown, LinkDownReason};
use leasehold_model::network::{Answering, BucketMode, Network, Relationship};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{FrontendId, LinkId, RelationshipId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;

/// A partner's status as seen by the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum PartnerStatus {
    /// Connected and answering clients.
    Serving,
    /// Connected, but still loading or not yet allowed to assign leases.
    Loading,
    /// No heartbeat. It may still be serving autonomously.
    Unreachable,
    /// Returning its ranges, or already drained.
    Draining,
    /// Shut down cleanly.
    Stopped,
    /// Declared down by an operator.
    DeclaredDown,
    /// Has never opened a session.
    NeverSeen,
    /// Refused because the store has lost data. It may still be serving autonomously.
    Refused,
}

impl PartnerStatus {
    /// Whether the partner is known not to be assigning new leases.
    fn is_down(self) -> bool {
        matches!(
            self,
            Self::Draining | Self::Stopped | Self::DeclaredDown | Self::NeverSeen
        )
    }

    fn description(self) -> &'static str {
        match self {
            Self::Serving => "is up",
            Self::Loading => "is starting or stopping",
            Self::Unreachable => "is down or disconnected (no heartbeat)",
            Self::Draining => "is drained",
            Self::Stopped => "stopped cleanly",
            Self::DeclaredDown => "was declared down",
            Self::NeverSeen => "has never connected",
            Self::Refused => "is waiting for `leasehold recover` (leave it running)",
        }
    }
}

/// The applicable RFC 8156 states. The others are specific to its partner-to-partner protocol.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum RelationshipState {
    /// Both partners are serving.
    Normal,
    /// A partner is unreachable but may still be serving autonomously.
    CommunicationsInterrupted,
    /// A partner is known not to be serving.
    PartnerDown,
    /// A partner has returned and is loading.
    Recover,
}

impl RelationshipState {
    pub const ALL: [Self; 4] = [
        Self::Normal,
        Self::CommunicationsInterrupted,
        Self::PartnerDown,
        Self::Recover,
    ];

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

    /// Whether entering this state raises an alarm (FO-706).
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

/// A relationship's state, with its start time and cause.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StateSince {
    pub state: RelationshipState,
    /// When the current leader saw the relationship enter this state.
    pub since: ClusterTime,
    /// Human-readable cause.
    pub reason: String,
}

/// An entry for the event log.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterEvent {
    pub at: ClusterTime,
    /// The name of a relationship, frontend, pool or store node.
    pub subject: String,
    /// The new state or the action taken.
    pub what: String,
    pub reason: String,
    pub is_alarm: bool,
}

impl ClusterEvent {
    #[must_use]
    pub fn new(at: ClusterTime, subject: &str, what: &str, reason: &str, is_alarm: bool) -> Self {
        Self {
            at,
            subject: subject.to_owned(),
            what: what.to_owned(),
            reason: reason.to_owned(),
            is_alarm,
        }
    }
}

/// The states of all relationships.
#[derive(Debug, Default)]
pub struct RelationshipStates {
    by_relationship: BTreeMap<RelationshipId, StateSince>,
    links_down: BTreeMap<(FrontendId, LinkId), LinkDownReason>,
}

impl RelationshipStates {
    /// Re-evaluates every relationship and returns the new events.
    pub fn evaluate<'r>(
        &mut self,
        at: ClusterTime,
        relationships: impl Iterator<Item = &'r Relationship>,
        status_of: impl Fn(&FrontendId) -> PartnerStatus,
    ) -> Vec<ClusterEvent> {
        let mut old = std::mem::take(&mut self.by_relationship);
        let mut events = Vec::new();
        for relationship in relationships {
            let (state, reason) = evaluate(relationship, &status_of);
            let known = old.remove(&relationship.id);
            let since = match &known {
                Some(known) if known.state == state => known.since,
                _ => at,
            };

            if known.is_none_or(|known| known.state != state || known.reason != reason) {
                events.push(ClusterEvent::new(
                    at,
                    &relationship.name,
                    state.name(),
                    &reason,
                    state.is_alarm(),
                ));
            }

            self.by_relationship.insert(
                relationship.id,
                StateSince {
                    state,
                    since,
                    reason,
                },
            );
        }
        events
    }

    /// Updates the set of down links (RFC 7031 §4.7) and returns the new events. `serving_partners` yields a
    /// frontend's serving partners on a link.
    pub fn evaluate_links(
        &mut self,
        at: ClusterTime,
        network: &Network,
        down: impl Iterator<Item = LinkDown>,
        serving_partners: impl Fn(&FrontendId, LinkId) -> BTreeSet<FrontendId>,
    ) -> Vec<ClusterEvent> {
        let now = down.map(|d| ((d.frontend, d.link), d.reason)).collect();
        let before = std::mem::replace(&mut self.links_down, now);
        let now = self.links_down.clone();
        let subject = |frontend: &FrontendId, link: LinkId| match network.link(link) {
            Some(link) => format!("{frontend} on {}", link.name),
            None => format!("{frontend} on link {}", link.0),
        };

        let mut events = Vec::new();
        for ((frontend, link), reason) in now.iter().filter(|(key, _)| !before.contains_key(*key)) {
            let mut partners = serving_partners(frontend, *link).into_iter();
            let is_served = partners.any(|partner| !now.contains_key(&(partner, *link)));
            let effect = if is_served {
                "its partner has taken over"
            } else {
                "no partner can take over"
            };
            let reason = format!("{reason}: {effect}");
            events.push(ClusterEvent::new(
                at,
                &subject(frontend, *link),
                "LINK-DOWN",
                &reason,
                true,
            ));
        }

        for (frontend, link) in before.keys().filter(|key| !now.contains_key(*key)) {
            let reason = "the link has recovered or was removed from the configuration";
            events.push(ClusterEvent::new(
                at,
                &subject(frontend, *link),
                "LINK-UP",
                reason,
                false,
            ));
        }
        events
    }

    /// The state of a relationship, or `None` if this node is not the leader.
    #[must_use]
    pub fn get(&self, relationship: RelationshipId) -> Option<&StateSince> {
        self.by_relationship.get(&relationship)
    }
}

/// Derives a relationship's state and reason from its partners' status.
fn evaluate(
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
        return (
            state,
            format!(
                "{} {}; there is no partner",
                relationship.primary,
                first.description()
            ),
        );
    };

    let second = status_of(secondary);
    let state = match (first, second) {
        (Serving, Serving) => RelationshipState::Normal,
        (Loading, _) | (_, Loading) => RelationshipState::Recover,
        (Serving, other) | (other, Serving) if other.is_down() => RelationshipState::PartnerDown,
        _ => RelationshipState::CommunicationsInterrupted,
    };

    let (first, second) = match (state, relationship.answering, relationship.buckets) {
        (RelationshipState::Normal, Answering::Buckets, BucketMode::HotStandby) => {
            ("is active", "is on standby")
        }
        _ => (first.description(), second.description()),
    };
    (
        state,
        format!("{} {first}; {secondary} {second}", relationship.primary),
    )
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_proto::types::Duid;

    fn relationship(secondary: bool) -> Relationship {
        Relationship {
            id: RelationshipId(1),
            name: "ab".to_owned(),
            server_duid: Duid::new(&[0, 4, 1]).unwrap(),
            former_server_duids: Vec::new(),
            primary: FrontendId::new("a").unwrap(),
            secondary: secondary.then(|| FrontendId::new("b").unwrap()),
            pools: Vec::new(),
            buckets: BucketMode::HotStandby,
            answering: Answering::Buckets,
            takeover_after_ms: 500,
            preference: 0,
        }
    }

    #[test]
    fn only_a_hot_standby_is_described_as_standby() {
        let reason = |buckets| {
            evaluate(
                &Relationship {
                    buckets,
                    ..relationship(true)
                },
                &|_: &FrontendId| PartnerStatus::Serving,
            )
            .1
        };
        assert_eq!(
            reason(BucketMode::HotStandby),
            "a is active; b is on standby"
        );
        assert_eq!(reason(BucketMode::LoadBalancing), "a is up; b is up");
    }

    /// Covers every pair of statuses.
    // Covers FO-706.
    #[test]
    fn state_is_derived_from_both_partners_status() {
        use PartnerStatus::{
            DeclaredDown, Draining, Loading, NeverSeen, Serving, Stopped, Unreachable,
        };
        use RelationshipState::{CommunicationsInterrupted, Normal, PartnerDown, Recover};
        let all = [
            Serving,
            Loading,
            Unreachable,
            Draining,
            Stopped,
            DeclaredDown,
            NeverSeen,
        ];
        let pair = relationship(true);
        for first in all {
            for second in all {
                let expected = match (first, second) {
                    (Serving, Serving) => Normal,
                    (Loading, _) | (_, Loading) => Recover,
                    (Serving, Unreachable) | (Unreachable, Serving) => CommunicationsInterrupted,
                    (Serving, _) | (_, Serving) => PartnerDown,
                    _ => CommunicationsInterrupted,
                };
                let status = |f: &FrontendId| if f.as_str() == "a" { first } else { second };
                let (state, reason) = evaluate(&pair, &status);
                assert_eq!(state, expected, "{first:?} {second:?}: {reason}");
                let describes_both =
                    reason.contains(first.description()) && reason.contains(second.description());
                assert!(describes_both || state == Normal);
            }
        }
    }

    // Covers FO-204.
    #[test]
    fn a_standalone_relationship_is_normal_while_it_serves() {
        let alone = relationship(false);
        let state_for = |status| evaluate(&alone, &|_: &FrontendId| status).0;
        assert_eq!(state_for(PartnerStatus::Serving), RelationshipState::Normal);
        assert_eq!(
            state_for(PartnerStatus::Loading),
            RelationshipState::Recover
        );
        assert_eq!(
            state_for(PartnerStatus::Unreachable),
            RelationshipState::CommunicationsInterrupted
        );
        assert_eq!(
            state_for(PartnerStatus::Stopped),
            RelationshipState::PartnerDown
        );
    }

    // Covers FO-706.
    #[test]
    fn transitions_are_automatic_and_reported_once() {
        let mut states = RelationshipStates::default();
        let pair = [relationship(true)];
        let at = ClusterTime::from_millis;
        let mut observe = |ms, status| {
            let of = |f: &FrontendId| {
                if f.as_str() == "a" {
                    PartnerStatus::Serving
                } else {
                    status
                }
            };
            let events = states.evaluate(at(ms), pair.iter(), of);
            events
                .into_iter()
                .map(|e| (e.what, e.is_alarm))
                .collect::<Vec<_>>()
        };
        assert_eq!(
            observe(1, PartnerStatus::Serving),
            [("NORMAL".to_owned(), false)]
        );
        assert_eq!(observe(2, PartnerStatus::Serving), []);
        assert_eq!(
            observe(3, PartnerStatus::Unreachable),
            [("COMMUNICATIONS-INTERRUPTED".to_owned(), true)]
        );
        assert_eq!(
            observe(4, PartnerStatus::DeclaredDown),
            [("PARTNER-DOWN".to_owned(), true)]
        );
        assert_eq!(
            observe(5, PartnerStatus::Loading),
            [("RECOVER".to_owned(), false)]
        );
        assert_eq!(
            observe(6, PartnerStatus::Serving),
            [("NORMAL".to_owned(), false)]
        );
        let now = states.get(RelationshipId(1)).unwrap();
        assert_eq!((now.state, now.since), (RelationshipState::Normal, at(6)));
    }

    // Covers FO-206.
    #[test]
    fn link_down_and_link_up_are_each_reported_once() {
        let mut wire = leasehold_proto::v1::Network {
            links: vec![leasehold_proto::v1::Link {
                name: "lan".into(),
                id: 1,
                ..Default::default()
            }],
            ..Default::default()
        };
        leasehold_model::network::fill_defaults(&mut wire);
        let network = Network::from_wire(&wire).unwrap();
        let mut states = RelationshipStates::default();
        let mut observe = |down: &[&str]| {
            let marks = down.iter().map(|frontend| LinkDown {
                frontend: FrontendId::new(frontend).unwrap(),
                link: LinkId(1),
                since: leasehold_proto::time::LocalTime::ZERO,
                reason: LinkDownReason::Deaf,
            });
            let events =
                states.evaluate_links(ClusterTime::ZERO, &network, marks, |frontend, _| {
                    let both = ["fe-a", "fe-b"].map(|name| FrontendId::new(name).unwrap());
                    both.into_iter().filter(|other| other != frontend).collect()
                });
            events
                .into_iter()
                .map(|e| (e.subject, e.what, e.reason))
                .collect::<Vec<_>>()
        };
        let [(subject, what, reason)] = &observe(&["fe-a"])[..] else {
            panic!("one event")
        };
        assert_eq!(
            (subject.as_str(), what.as_str()),
            ("fe-a on lan", "LINK-DOWN")
        );
        assert!(reason.ends_with("its partner has taken over"), "{reason}");
        assert_eq!(observe(&["fe-a"]), []);
        let [(_, _, reason)] = &observe(&["fe-a", "fe-b"])[..] else {
            panic!("one event")
        };
        assert!(reason.ends_with("no partner can take over"), "{reason}");
        assert_eq!(
            observe(&[])
                .iter()
                .filter(|(_, what, _)| what == "LINK-UP")
                .count(),
            2
        );
        assert_eq!(observe(&[]), []);
    }
}
