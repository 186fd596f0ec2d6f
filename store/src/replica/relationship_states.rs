//! Keeps the states of relationships and pools current on the leader, and records changes as events.
//!
//! Partner statuses are derived here and evaluated by `RelationshipStates`. This runs on every liveness change and
//! once a second, since states also depend on time and sessions. Thousands of pools take several runs.

use std::collections::BTreeMap;

use leasehold_proto::types::FrontendId;
use leasehold_store_core::manager::{PartnerStatus, RelationshipStates};

use super::{Replica, STATES_INTERVAL};
use crate::clock;

impl Replica {
    /// Re-evaluates all relationship states, or clears them if this node is not the leader.
    pub(crate) fn refresh_states(&mut self) {
        self.full_pools
            .update_skipped(&self.machine, self.manager.taken_addresses());
        if !self.manager.is_leading() {
            self.states = RelationshipStates::default();
            // A follower shows pool usage too, with `--stale` and in its metrics.
            self.full_pools.count(&self.machine);
            return;
        }

        self.check_wall_clock();
        let Some(network) = self.machine.network().cloned() else {
            return;
        };

        let statuses = self.partner_statuses();
        let status_of =
            |f: &FrontendId| statuses.get(f).copied().unwrap_or(PartnerStatus::NeverSeen);
        let at = self.time();
        let mut events = self
            .states
            .evaluate(at, network.relationships.iter(), status_of);

        let serving_partners = |f: &FrontendId, link| {
            let mut partners = self.manager.partners_on(f, link);
            partners.retain(|partner| status_of(partner) == PartnerStatus::Serving);
            partners
        };
        events.extend(self.states.evaluate_links(
            at,
            &network,
            self.manager.links(),
            serving_partners,
        ));

        if self.full_pools.count(&self.machine) {
            let fills: Vec<_> = self.full_pools.fills(&self.machine).collect();
            events.extend(self.full_pools.evaluate(at, fills.into_iter()));
        }

        for event in events {
            self.push_event(event);
        }
    }

    /// The status of each frontend that ever had a session.
    pub(crate) fn partner_statuses(&self) -> BTreeMap<FrontendId, PartnerStatus> {
        let now = clock::now();
        let live: BTreeMap<FrontendId, bool> = self.manager.liveness().collect();
        let sessions = self.machine.sessions().filter(|s| s.current);
        let status = sessions.map(|s| {
            let status = if self.machine.is_draining(&s.frontend) {
                PartnerStatus::Draining
            } else if live.get(&s.frontend).copied().unwrap_or(false) {
                PartnerStatus::Serving
            } else if s.closed {
                PartnerStatus::Stopped
            } else if s.declared_down.is_some() {
                PartnerStatus::DeclaredDown
            } else if self.manager.has_recent_heartbeat(now, s.epoch) {
                PartnerStatus::Loading
            } else {
                PartnerStatus::Unreachable
            };
            (s.frontend, status)
        });

        let refused = self
            .machine
            .data_loss()
            .iter()
            .filter(|loss| !self.manager.is_connected(&loss.frontend));
        status
            .chain(refused.map(|loss| (loss.frontend.clone(), PartnerStatus::Refused)))
            .collect()
    }

    /// Refreshes the relationship states if liveness has changed or the interval has elapsed.
    pub(crate) fn refresh_states_if_due(&mut self) {
        let now = clock::now();
        if self.manager.status_changes() != self.liveness_seen
            || now >= self.refreshed_at + STATES_INTERVAL
        {
            self.liveness_seen = self.manager.status_changes();
            self.refreshed_at = now;
            self.refresh_states();
        }
    }
}
