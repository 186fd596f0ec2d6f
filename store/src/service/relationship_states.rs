//! Keeps the states of relationships and pools up to date while this node leads, and notes their changes.
//!
//! Owns how each partner stands, which it derives from machine and hub. `hub::RelationshipStates`
//! judges the states. It is called when liveness has changed, and once a second, since a state may also follow from
//! time and from sessions. Its cost grows with the number of relationships and pools.

use super::clock;
use super::replica::Replica;
use leasehold_proto::words::FrontendId;
use leasehold_store_core::hub::{PartnerStatus, RelationshipStates};
use std::collections::BTreeMap;

impl Replica {
    /// Judges the states of all relationships again, or forgets them if this node does not lead.
    pub(super) fn look_at_states(&mut self) {
        if !self.hub.is_leading() {
            self.states = RelationshipStates::default();
            return;
        }
        let Some(network) = self.machine.network().cloned() else { return };
        let statuses = self.partner_statuses();
        let status_of = |f: &FrontendId| statuses.get(f).copied().unwrap_or(PartnerStatus::NeverSeen);
        let at = self.time();
        let mut news = self.states.judge(at, network.relationships.iter(), status_of);
        let serving_partners = |f: &FrontendId, link| {
            let mut partners = self.hub.partners_on(f, link);
            partners.retain(|partner| status_of(partner) == PartnerStatus::Serving);
            partners
        };
        news.extend(self.states.judge_links(at, &network, self.hub.links(), serving_partners));
        self.full_pools.count(&self.machine);
        let fills: Vec<_> = self.full_pools.fills(&self.machine).collect();
        news.extend(self.full_pools.judge(at, fills.into_iter()));
        news.into_iter().for_each(|event| self.note(event));
    }

    /// The status of each frontend that ever had a session.
    pub(super) fn partner_statuses(&self) -> BTreeMap<FrontendId, PartnerStatus> {
        let now = clock::now();
        let live: BTreeMap<FrontendId, bool> = self.hub.liveness().collect();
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
            } else if self.hub.hears(now, s.epoch) {
                PartnerStatus::Loading
            } else {
                PartnerStatus::Unheard
            };
            (s.frontend, status)
        });
        status.collect()
    }
}
