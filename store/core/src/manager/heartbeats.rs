//! Feeds heartbeats into `liveness`, `links` and `relays`, and sends the results to the frontends.
//!
//! Each session receives the status of its partners and of its own frontend, so both partners choose the responder
//! from the same data (FO-910). A status is sent exactly when it differs from the last one sent.

use super::connection::{Connection, ConnectionId, LastHeartbeat};
use super::state::{ManagerOutput, SessionManager};
use crate::machine::{Machine, SessionView};
use leasehold_model::network::Relationship;
use leasehold_model::session::{FromStore, Heartbeat, InterfaceHealth, Liveness};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{FrontendId, LinkId};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

/// Minimum connection age before a session that reports no clients can be suspected of a link failure.
const REPORT_GRACE: Duration = Duration::from_secs(2);
/// How long a frontend that stops serving has to commit its last leases. On takeover its partner reprocesses the last
/// two seconds of messages, and would assign those clients second leases. 300 ms covers a commit on slow disks and is
/// shorter than any client's retransmission timeout.
const FLUSH_GRACE: Duration = Duration::from_millis(300);

impl SessionManager {
    /// Handles a heartbeat. Heartbeats from superseded or closed sessions do not affect the frontend's status.
    pub(super) fn handle_heartbeat(
        &mut self,
        now: LocalTime,
        id: ConnectionId,
        frontend: &FrontendId,
        heartbeat: Heartbeat,
        machine: &Machine,
    ) {
        self.liveness.record_heartbeat(now);

        if let Some(session) = machine
            .session(heartbeat.epoch)
            .filter(|s| s.current && !s.closed)
        {
            if heartbeat.serving {
                self.liveness.mark_live(frontend, now);
            } else if !self.is_reloading(now, id) {
                if heartbeat.dirty_leases > 0 {
                    self.liveness.shorten_deadline(frontend, now + FLUSH_GRACE);
                } else {
                    self.liveness.mark_down(frontend);
                }
            }

            self.check_interfaces(now, frontend, &heartbeat.interfaces);
            self.check_link_reports(now, frontend, &heartbeat);
            self.check_draining(now, id, &session, &heartbeat);
            self.relays.report(frontend, &heartbeat.relays_seen, now);
            self.relays
                .report_own_addresses(frontend, &heartbeat.addresses);
        }

        if let Some(stream) = self.stream_mut(id) {
            stream.heartbeat = Some(LastHeartbeat {
                arrived_at: now,
                message: heartbeat,
            });
        }
    }

    fn is_reloading(&self, now: LocalTime, id: ConnectionId) -> bool {
        self.stream(id)
            .and_then(|stream| stream.reloads_until)
            .is_some_and(|until| now < until)
    }

    /// A link is up while any of its interfaces is usable. A frontend with no usable interface at all serves no link,
    /// even through relays. Otherwise, links without a local interface are not evaluated here.
    fn check_interfaces(
        &mut self,
        now: LocalTime,
        frontend: &FrontendId,
        interfaces: &[InterfaceHealth],
    ) {
        if interfaces.is_empty() {
            return;
        }
        let Some(network) = self.network.clone() else {
            return;
        };

        let is_usable = |i: &InterfaceHealth| i.present && i.carrier;
        let disconnected = !interfaces.iter().any(is_usable);
        let mut usable: BTreeMap<LinkId, bool> = BTreeMap::new();
        if disconnected {
            usable.extend(network.links.iter().map(|link| (link.id, false)));
        }
        for interface in interfaces {
            if let Some(link) = network.link_named(&interface.link) {
                *usable.entry(link.id).or_default() |= is_usable(interface);
            }
        }

        for (link, usable) in usable {
            self.links.record_carrier(frontend, link, usable, now);
        }
    }

    /// Received messages count in the frontend's favour, and unanswered clients against its partner on that link.
    /// With several partners on a link the clients cannot be attributed, so only partners that receive no traffic
    /// there are suspected.
    fn check_link_reports(&mut self, now: LocalTime, frontend: &FrontendId, heartbeat: &Heartbeat) {
        let network = self.network.clone();
        let is_known = |link: LinkId| network.as_ref().is_some_and(|n| n.link(link).is_some());
        for report in heartbeat.links.iter().filter(|r| is_known(r.link)) {
            if report.received > 0 {
                self.links
                    .record_received(frontend, report.link, report.received, now);
            }

            let partners = self.partners_on(frontend, report.link);
            for partner in &partners {
                if report.received > 0 {
                    self.links.record_partner_traffic(partner, report.link, now);
                }
                let is_attributable =
                    partners.len() == 1 || self.links.is_deaf(partner, report.link, now);
                if report.unanswered > 0 && is_attributable && self.has_reported(partner, now) {
                    self.links
                        .record_unanswered(partner, report.link, report.unanswered, now);
                }
            }
        }
    }

    /// FO-708: marks all links down if a live frontend is not reporting its leases. Does not apply while a proposal
    /// is in flight, because the delay is then the store's.
    fn check_draining(
        &mut self,
        now: LocalTime,
        id: ConnectionId,
        session: &SessionView,
        heartbeat: &Heartbeat,
    ) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let awaits_commit = connection.in_flight > 0;
        let Some(progress) = connection.stream.as_mut().map(|s| &mut s.draining) else {
            return;
        };

        let drains = progress.applied != session.applied_sequence || heartbeat.dirty_leases == 0;
        if drains || awaits_commit || !heartbeat.serving {
            progress.applied = session.applied_sequence;
            progress.at = now;
        } else if now.saturating_since(progress.at) >= self.settings.links.undrained_after {
            let links: Vec<LinkId> = self
                .network
                .iter()
                .flat_map(|n| n.links.iter())
                .map(|l| l.id)
                .collect();
            self.links.mark_not_draining(&session.frontend, &links, now);
        }
    }

    /// The addresses in pools that frontends know to be their own or their relays'.
    pub fn taken_addresses(&self) -> impl Iterator<Item = u128> {
        self.relays.all_own_addresses()
    }

    /// The relationships that serve a link.
    pub fn relationships_on(&self, link: LinkId) -> impl Iterator<Item = &Relationship> {
        let network = self
            .network
            .as_ref()
            .filter(|network| network.link(link).is_some());
        network.into_iter().flat_map(move |network| {
            let ids = BTreeSet::from_iter(network.relationships_on(link));
            ids.into_iter().filter_map(|id| network.relationship(id))
        })
    }

    /// A frontend's partners in the relationships that serve `link`.
    #[must_use]
    pub fn partners_on(&self, frontend: &FrontendId, link: LinkId) -> BTreeSet<FrontendId> {
        self.relationships_on(link)
            .filter_map(|r| r.partner_of(frontend))
            .cloned()
            .collect()
    }

    /// Whether a frontend is live and has been connected long enough to have reported its traffic.
    fn has_reported(&self, frontend: &FrontendId, now: LocalTime) -> bool {
        let mut connections = self
            .by_epoch
            .values()
            .filter_map(|id| self.connections.get(id));
        let is_known = |c: &Connection| {
            let since = c.stream.as_ref().map(|s| s.welcomed_at);
            c.frontend == *frontend
                && since.is_some_and(|at| now.saturating_since(at) >= REPORT_GRACE)
        };
        self.liveness.is_live(frontend) && connections.any(is_known)
    }

    /// Runs the failure detectors' timers and broadcasts any changes.
    pub(super) fn tick_detectors(&mut self, now: LocalTime) {
        self.liveness.tick(now);
        self.links.tick(now);
        self.relays.tick(now);
        self.broadcast_liveness();
    }

    /// Sends every session the status changes of its partners and its own frontend.
    pub(super) fn broadcast_liveness(&mut self) {
        let changed = [
            self.liveness.take_changed(),
            self.links.take_changed(),
            self.relays.take_changed(),
        ];
        if !changed.contains(&true) {
            return;
        }

        self.status_changes += 1;
        let ids: Vec<ConnectionId> = self.by_epoch.values().copied().collect();
        for id in ids {
            self.send_liveness(id);
        }
    }

    /// Sends one session any status changes of its partners, then of its own frontend. In the opposite order, the
    /// session could learn that it serves a new relay before learning that its partner does too, and would answer
    /// messages that it had deferred.
    pub(super) fn send_liveness(&mut self, id: ConnectionId) {
        let Some(connection) = self.connections.get_mut(&id) else {
            return;
        };
        let Some(stream) = connection.stream.as_mut() else {
            return;
        };

        let relationships = self.network.iter().flat_map(|n| n.relationships.iter());
        let partners = relationships.filter_map(|r| r.partner_of(&connection.frontend));
        let partners: BTreeSet<&FrontendId> = partners.collect();

        for frontend in partners.into_iter().chain([&connection.frontend]) {
            let status = Liveness {
                frontend: frontend.clone(),
                live: self.liveness.is_live(frontend),
                links_down: self.links.down_links(frontend),
                relays_seen: self.relays.announced_for(frontend),
                addresses: self.relays.own_addresses_of(frontend).to_vec(),
            };
            if stream.sent_liveness.get(frontend) != Some(&status) {
                stream
                    .sent_liveness
                    .insert(frontend.clone(), status.clone());
                self.out
                    .push(ManagerOutput::Send(id, FromStore::Liveness(status)));
            }
        }
    }
}
