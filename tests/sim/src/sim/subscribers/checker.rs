//! What a provider expects beyond unique prefixes: a line keeps its prefix, the route follows its newest router, and a
//! refused router gets nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leasehold_model::host::KeyField;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::Prefix;
use leasehold_store_core::machine::Applied;

use super::changes::Source;
use super::wiring::Line;
use crate::sim::clock::Nanos;
use crate::sim::report::Kind;
use crate::sim::world::World;

/// A prefix that a router's predecessor was using, and when its lease ends.
#[derive(Clone, Copy)]
pub(super) struct Inheritance {
    prefix: Prefix,
    until: Nanos,
    /// If a second router has released `prefix`, another lease that the line still has. An active lease comes first.
    instead: Option<Prefix>,
}

/// A lease that a router has accepted.
pub(super) struct Accepted {
    pub(super) prefix: Prefix,
    pub(super) router: usize,
    pub(super) line: Line,
    /// The time of the last committed entry.
    pub(super) at: ClusterTime,
    /// The cluster time that is known to have passed since then.
    pub(super) idle: Duration,
}

#[derive(Default)]
pub(super) struct Observed {
    /// Routers that have run beside another on their line.
    pub(super) side_by_side: BTreeSet<usize>,
    pub(super) inheritances: BTreeMap<usize, Inheritance>,
    /// By prefix and DUID, the bounds on the cluster time of the first and the last Reply.
    replies: BTreeMap<(Prefix, Vec<u8>), (ClusterTime, ClusterTime)>,

    pub(super) accepted: Vec<Accepted>,
}

impl World {
    pub(super) fn inheritance_on(&self, line: Line) -> Option<Inheritance> {
        let [router] = self.routers_on(line)[..] else {
            return None;
        };
        if line == Line::ANONYMOUS {
            return None;
        }
        let prefix = self.prefix_of(router)?;
        let client = &self.clients[router];
        let (_, until) = client
            .associations
            .iter()
            .flat_map(|ia| &ia.leases)
            .find(|lease| lease.0 == prefix)?;
        Some(Inheritance {
            prefix,
            until: client.clock.when(*until),
            instead: self.lease_instead_of(line, prefix),
        })
    }

    fn lease_instead_of(&self, line: Line, released: Prefix) -> Option<Prefix> {
        let machine = &self.store.reference;
        if machine.lease(released)?.state != LeaseState::Released {
            return None;
        }

        let mut last_lines = BTreeMap::new();
        for accepted in &self.subscribers.observed.accepted {
            last_lines.insert(accepted.prefix, accepted.line);
        }
        for (prefix, last_line) in last_lines {
            let is_active = machine
                .lease(prefix)
                .is_some_and(|lease| lease.state == LeaseState::Active);
            if last_line == line && is_active && !prefix.is_address() {
                return Some(prefix);
            }
        }
        None
    }

    /// Checks a lease that a router has accepted.
    pub(in crate::sim) fn check_router_lease(&mut self, router: usize, prefix: Prefix) {
        let Some(&line) = self.subscribers.plugged.get(&router) else {
            return;
        };

        // An idle store commits nothing for seconds, while its leader's clock runs on.
        let at = self.store.reference.time();
        let idle = self.leader_time().unwrap_or(at).saturating_since(at);
        self.subscribers.observed.accepted.push(Accepted {
            prefix,
            router,
            line,
            at,
            idle,
        });

        let access = self.plan.access;
        if !access.is_calm || prefix.is_address() {
            return;
        }
        if self.names_relays() && !self.was_ordered_for(prefix, line) {
            self.fail(format!(
                "{line:?} has {prefix}, which was ordered for another line"
            ));
        }
        if self.is_barred(&self.clients[router].duid) && !access.has_reservations {
            self.fail(format!(
                "client {router} is served, although the system refuses it"
            ));
        }
    }

    /// False if a prefix outside the pools was only ever ordered for other lines, and not for a router.
    fn was_ordered_for(&self, prefix: Prefix, line: Line) -> bool {
        let orders = &self.subscribers.past_orders;
        let network = self.store.reference.network();
        network.is_some_and(|network| network.pools_at(prefix).next().is_some())
            || orders.contains(&(line, Some(prefix)))
            || orders.contains(&(line, None))
    }

    /// Checks a new router's prefixes after a whole Reply. If its line had two (R9), it gets both.
    pub(in crate::sim) fn check_inheritance(&mut self, router: usize) {
        let Some(&line) = self.subscribers.plugged.get(&router) else {
            return;
        };
        let Some(prefix) = self.prefix_of(router) else {
            return;
        };

        if self.plan.access.is_calm
            && let Some(kept) = self.subscribers.observed.inheritances.remove(&router)
            && self.now < kept.until
            && !self.orders_may_renumber(line, kept.prefix)
        {
            self.counts.prefixes_inherited += 1;
            let mut held = self.clients[router]
                .associations
                .iter()
                .flat_map(|ia| &ia.leases);
            if !held.any(|lease| lease.0 == kept.prefix || Some(lease.0) == kept.instead) {
                self.fail_as(
                    Kind::Stability,
                    format!(
                        "{line:?} is renumbered from {} to {prefix} by its new router",
                        kept.prefix
                    ),
                );
            }
        }
    }

    /// Whether the provider has done anything to a line or a prefix, other than ordering the one for the other.
    fn orders_may_renumber(&self, line: Line, prefix: Prefix) -> bool {
        self.subscribers
            .past_orders
            .iter()
            .any(|&(other, ordered)| {
                (other, ordered) != (line, Some(prefix))
                    && (self.look_alike(line, other) || ordered == Some(prefix))
            })
    }

    /// Whether something that happened on a router's line justifies withdrawing its lease.
    pub(in crate::sim) fn line_explains(&self, router: usize, prefix: Prefix) -> bool {
        let Some(&line) = self.subscribers.plugged.get(&router) else {
            return false;
        };

        // A line's lease belongs to the router that was heard last (docs/guides/providers.md#two-routers-on-one-line).
        if self.subscribers.observed.side_by_side.contains(&router) {
            return true;
        }

        // A new router is recognised by its Interface-Id only through the recorded relay, whose copy may be lost.
        let access = self.plan.access;
        let is_first_router = router == line.0;
        if access.has_redundant_relays
            && !access.has_subscriber_ids
            && !access.is_calm
            && !is_first_router
        {
            return true;
        }

        let is_declined = self.clients.iter().any(|other| {
            other.declined.contains(&prefix)
                && self.subscribers.visited.contains(&(other.number, line))
        });

        // A frontend that has not yet received a reservation may withdraw its fixed lease (R10).
        let may_be_unread = !self.plan.access.is_calm
            && self.subscribers.past_orders.contains(&(line, Some(prefix)));
        is_declined
            || may_be_unread
            || !prefix.is_address() && self.orders_may_renumber(line, prefix)
    }

    /// Whether a client is expected to have leases.
    pub(in crate::sim) fn is_customer(&self, client: usize) -> bool {
        !self.plan.has_lines()
            || self.subscribers.plugged.contains_key(&client)
                && !self.is_barred(&self.clients[client].duid)
    }

    /// Records a promise, with the frontend's upper bound on cluster time.
    pub(in crate::sim) fn record_reply_time(&mut self, slot: usize, prefix: Prefix, duid: &[u8]) {
        let front = &self.fronts[slot];
        let bound = front
            .engine
            .cluster_time_at_most(front.clock.local(self.now));
        let at_most = bound.max(front.bound_before).unwrap_or(ClusterTime::NEVER);

        let times = self
            .subscribers
            .observed
            .replies
            .entry((prefix, duid.to_vec()));
        let (_, last) = times.or_insert((self.store.reference.time(), at_most));
        *last = at_most.max(*last);
    }

    /// A lease, and so its route, must not return to a router that was last served before its successor appeared.
    pub(in crate::sim) fn check_routes(&mut self, applied: &Applied) {
        // Times of different clusters cannot be compared.
        if self.store.history > 0 {
            return;
        }

        for change in &applied.held {
            if let (Some(old), Some(new)) = (&change.old, &change.new)
                && old.state == LeaseState::Active
                && old.pool == new.pool
                && old.binding.duid != new.binding.duid
                && let Some((first_of_old, _)) = self.reply_times(old)
                && let Some((_, last_of_new)) = self.reply_times(new)
                // With `commit_wait`, a router is served before its Reply is sent.
                && last_of_new < first_of_old.min(old.client_last_contact)
                // An adoption is committed before its Reply.
                && new.client_last_contact <= last_of_new
            {
                self.fail(format!(
                    "{} is routed to a replaced router again",
                    new.prefix
                ));
            }
        }
    }

    fn reply_times(&self, lease: &Lease) -> Option<(ClusterTime, ClusterTime)> {
        self.subscribers
            .observed
            .replies
            .get(&(lease.prefix, lease.binding.duid.as_bytes().to_vec()))
            .copied()
    }

    /// Returns the orders that are not fulfilled, long after the faults have ended.
    pub(in crate::sim) fn unfulfilled_orders(&mut self) -> Vec<String> {
        let mut problems = Vec::new();
        for (&line, order) in &self.subscribers.orders {
            let routers = self.routers_on(line);
            let is_wanted = routers.iter().any(|router| {
                self.is_customer(*router)
                    && self.is_entitled(*router, line, order.prefix, order.source)
            });
            if !is_wanted || !self.is_long_settled(order.prefix) {
                continue;
            }

            let owner = self.oracle.owner_of(self.now, order.prefix);
            let is_fulfilled = owner.is_some_and(|(router, _)| {
                let holder = self.subscribers.plugged[&router];
                holder == line
                    || order.source == Source::Line && self.match_one_host(holder, line)
                    || self.is_for_duid_of(order.source, router)
            });
            if is_fulfilled {
                self.counts.fixed_held_at_end += 1;
            } else {
                problems.push(format!("{line:?} does not have {}", order.prefix));
            }
        }
        problems
    }

    /// Whether the operator's hosts, some of whose changes may have been lost, lead this router to its order.
    fn is_entitled(&self, router: usize, line: Line, prefix: Prefix, source: Source) -> bool {
        let machine = &self.store.reference;
        // A reservation on a link without a pool has the default autonomy, so the wait after a restore outlasts the run.
        if machine.old_promises_until() > machine.time() + Duration::from_secs(3 * 3600) {
            return false;
        }

        let mut is_reserved = false;
        for host in machine
            .hosts_after("")
            .filter(|host| host.answer().is_none())
        {
            let fields = host.key.fields();
            let matches = fields[KeyField::Duid as usize] == self.clients[router].duid
                || fields[KeyField::InterfaceId as usize] == line.port()
                    && [&[][..], &line.relay(0).octets()].contains(&host.key.relay())
                || fields[KeyField::SubscriberId as usize] == line.subscriber_id();
            if matches != host.fixed.contains(&prefix) {
                return false;
            }
            is_reserved |= matches;
        }
        is_reserved != (source == Source::Lookup)
    }
}
