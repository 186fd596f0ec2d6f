//! The leader's latest liveness report for each frontend.
//!
//! The report on this frontend is kept too, because both partners must choose the responder from the same facts
//! (FO-910). A frontend without a report counts as serving. While disconnected from the store, this frontend assumes
//! that it is serving.

use crate::engine::leases::api::Notification;
use leasehold_model::session::Liveness;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{FrontendId, LinkId};
use std::collections::BTreeMap;
use std::time::Duration;

/// Long enough for a new leader to report a silent frontend as down.
const RECENT: Duration = Duration::from_secs(3);
/// Within this time, a frontend that joins a relationship has either reconnected and learned of it, or is marked down.
const JOIN_TIME: Duration = Duration::from_secs(2);

/// A frontend's ability to serve a particular message, according to the leader.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct ServiceStatus {
    /// The frontend is sending heartbeats and serving.
    pub is_live: bool,
    /// It serves the message's link (RFC 7031 §4.7).
    pub is_link_up: bool,
    /// It receives traffic from the message's relay. True for direct messages, and if unknown.
    pub sees_relay: bool,
}

impl ServiceStatus {
    /// No known problem.
    pub(crate) const HEALTHY: Self = Self {
        is_live: true,
        is_link_up: true,
        sees_relay: true,
    };
}

#[derive(Debug, Default)]
pub(super) struct Partners {
    reports: BTreeMap<FrontendId, Liveness>,
    /// When each frontend that is down was marked so.
    down_since: BTreeMap<FrontendId, LocalTime>,
    /// When this frontend lost its connection to the store.
    pub(super) disconnected_since: Option<LocalTime>,
    /// When it last got that connection back.
    reconnected_at: Option<LocalTime>,
    /// When each frontend last replaced a partner of this one.
    joined_at: BTreeMap<FrontendId, LocalTime>,
}

impl Partners {
    /// Applies the leader's liveness report for a frontend and appends a notification for each change.
    pub(super) fn apply(
        &mut self,
        now: LocalTime,
        mut report: Liveness,
        notifications: &mut Vec<Notification>,
    ) {
        if report.live {
            self.down_since.remove(&report.frontend);
        } else {
            self.down_since
                .entry(report.frontend.clone())
                .or_insert(now);
        }

        // The store should send these sorted, but sorting again is cheap.
        report.links_down.sort_unstable();
        if let Some(relays) = &mut report.relays_seen {
            relays.sort_unstable();
        }

        let frontend = report.frontend.clone();
        let live = report.live;
        let links = report.links_down.clone();
        let previous = self.reports.insert(frontend.clone(), report);
        let latest = self.reports.get(&frontend);

        if previous.as_ref().map(|previous| previous.live) != Some(live) {
            notifications.push(Notification::Liveness {
                frontend: frontend.clone(),
                live,
            });
        }

        let links_before = previous
            .as_ref()
            .map_or(&[][..], |previous| &previous.links_down);
        let down: Vec<LinkId> = links
            .iter()
            .filter(|l| !links_before.contains(l))
            .copied()
            .collect();
        let up: Vec<LinkId> = links_before
            .iter()
            .filter(|l| !links.contains(l))
            .copied()
            .collect();
        if !down.is_empty() || !up.is_empty() {
            notifications.push(Notification::Links {
                frontend: frontend.clone(),
                down,
                up,
            });
        }

        if previous.and_then(|previous| previous.relays_seen).as_ref()
            != latest.and_then(|report| report.relays_seen.as_ref())
        {
            notifications.push(Notification::Relays { frontend });
        }
    }

    pub(super) fn set_connected(&mut self, now: LocalTime, is_connected: bool) {
        if !is_connected {
            self.disconnected_since.get_or_insert(now);
        } else if self.disconnected_since.take().is_some() {
            self.reconnected_at = Some(now);
        }
    }

    /// Whether this frontend has just lost its leader. A partner that is now reported down may be serving with that
    /// leader on the other side of a partition.
    pub(super) fn was_recently_disconnected(&self, now: LocalTime) -> bool {
        self.disconnected_since.is_some() || self.reconnected_at.is_some_and(|at| now < at + RECENT)
    }

    pub(super) fn record_join(&mut self, now: LocalTime, partner: &FrontendId) {
        self.joined_at.insert(partner.clone(), now);
    }

    /// Whether a partner may not yet know that it is one.
    pub(super) fn is_joining(&self, now: LocalTime, partner: &FrontendId) -> bool {
        self.joined_at
            .get(partner)
            .is_some_and(|at| now < *at + JOIN_TIME)
    }

    pub(super) fn service(
        &self,
        frontend: &FrontendId,
        link: LinkId,
        relay: Option<u128>,
    ) -> ServiceStatus {
        let Some(report) = self.reports.get(frontend) else {
            return ServiceStatus::HEALTHY;
        };

        let sees = |relay: u128| match &report.relays_seen {
            Some(relays) => relays.binary_search(&relay).is_ok(),
            None => true,
        };
        ServiceStatus {
            is_live: report.live,
            is_link_up: report.links_down.binary_search(&link).is_err(),
            sees_relay: relay.is_none_or(sees),
        }
    }

    #[inline]
    pub(super) fn interrupted_since(
        &self,
        partner: Option<&FrontendId>,
        stalled: Option<LocalTime>,
    ) -> Option<LocalTime> {
        if self.down_since.is_empty() && self.disconnected_since.or(stalled).is_none() {
            return None;
        }

        let partner = partner?;
        let down = self.down_since.get(partner).copied();
        down.into_iter()
            .chain(self.disconnected_since)
            .chain(stalled)
            .min()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn report(live: bool, links_down: &[u32], relays: Option<&[u128]>) -> Liveness {
        Liveness {
            addresses: Vec::new(),
            frontend: FrontendId::new("fe-b").unwrap(),
            live,
            links_down: links_down.iter().map(|l| LinkId(*l)).collect(),
            relays_seen: relays.map(<[u128]>::to_vec),
        }
    }

    #[test]
    fn changes_notify_once_and_unknown_frontends_count_as_serving() {
        let mut partners = Partners::default();
        let fe = FrontendId::new("fe-b").unwrap();
        assert_eq!(
            partners.service(&fe, LinkId(1), Some(7)),
            ServiceStatus::HEALTHY
        );
        let mut notifications = Vec::new();
        partners.apply(
            LocalTime::ZERO,
            report(true, &[2, 1], Some(&[9, 7])),
            &mut notifications,
        );
        assert_eq!(notifications.len(), 3, "{notifications:?}");
        let service = partners.service(&fe, LinkId(1), Some(7));
        assert_eq!(
            service,
            ServiceStatus {
                is_link_up: false,
                ..ServiceStatus::HEALTHY
            }
        );
        assert!(!partners.service(&fe, LinkId(3), Some(8)).sees_relay);
        assert!(
            partners.service(&fe, LinkId(3), None).sees_relay,
            "a direct message"
        );
        notifications.clear();
        partners.apply(
            LocalTime::ZERO,
            report(true, &[1, 2], Some(&[7, 9])),
            &mut notifications,
        );
        assert_eq!(notifications, [], "the same in another order");
        partners.apply(
            LocalTime::ZERO,
            report(true, &[1, 3], Some(&[7, 9])),
            &mut notifications,
        );
        let changed = Notification::Links {
            frontend: fe.clone(),
            down: vec![LinkId(3)],
            up: vec![LinkId(2)],
        };
        assert_eq!(notifications, [changed]);
        notifications.clear();
        partners.apply(
            LocalTime::ZERO,
            report(false, &[1, 3], None),
            &mut notifications,
        );
        assert_eq!(
            notifications,
            [
                Notification::Liveness {
                    frontend: fe.clone(),
                    live: false
                },
                Notification::Relays {
                    frontend: fe.clone()
                }
            ]
        );
        assert!(
            partners.service(&fe, LinkId(2), Some(8)).sees_relay,
            "unknown again"
        );
    }
}
