//! What subscribers and their provider do: replace routers, move house, and order, swap and cancel prefixes.

use std::net::Ipv6Addr;
use std::time::Duration;

use leasehold_proto::types::{IaKind, Prefix};
use leasehold_proto::v1;
use leasehold_store_core::machine::Command;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::plan::LINK;
use super::wiring::{FACTORY_DUID, Line};
use crate::sim::clock::secs;
use crate::sim::plan::Step;
use crate::sim::world::{Event, World, trace};

#[derive(Debug, Clone, Copy)]
pub(in crate::sim) enum AccessChange {
    Random {
        seed: u64,
    },
    /// From now on the inventory is imported regularly, which repairs the imports that were lost.
    Import,
    /// A router that kept running beside its replacement is switched off.
    Retire {
        router: usize,
        releases: bool,
    },
}

/// A prefix that the provider has sold, and how Leasehold learns of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Order {
    pub(super) prefix: Prefix,
    pub(super) source: Source,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Source {
    Lookup,
    /// A reservation for the line.
    Line,
    /// A reservation for this router's DUID.
    Router(usize),
}

impl World {
    pub(in crate::sim) fn change_access(&mut self, change: AccessChange) {
        match change {
            AccessChange::Random { seed } => self.draw_change(&mut SmallRng::seed_from_u64(seed)),
            AccessChange::Import => {
                self.sync_inventory();
                self.after(secs(120), Event::Script(Step::Access(change)));
            }
            AccessChange::Retire { router, releases } => {
                if releases
                    && self.subscribers.plugged.contains_key(&router)
                    && self.prefix_of(router).is_some()
                {
                    self.client_leave(router);
                }
                self.unplug(router);
            }
        }
    }

    /// Half of the ports have an order from the start.
    pub(in crate::sim) fn take_first_orders(&mut self) {
        let access = self.plan.access;
        let source = match (access.has_lookups, access.has_reservations) {
            (true, _) => Source::Lookup,
            (false, true) => Source::Line,
            (false, false) => return,
        };

        for line in self.lines().step_by(4) {
            self.place(
                line,
                Order {
                    prefix: outside_pools(line.0),
                    source,
                },
            );
        }
        self.sync_inventory();
    }

    fn draw_change(&mut self, rng: &mut SmallRng) {
        let line = Line(rng.random_range(0..self.plan.access.lines));
        let other = Line(rng.random_range(0..self.plan.access.lines));
        match rng.random_range(0..12) {
            0..5 => return self.replace_router(line, rng),
            5..7 => self.move_house(line, other, rng),
            7..10 => self.draw_order(line, other, rng),
            10 => {
                let orders = [self.cancel(line), self.cancel(other)];
                for (to, order) in [other, line].into_iter().zip(orders) {
                    if let Some(order) = order {
                        self.place(to, order);
                    }
                }
            }
            _ => self.end_contract(line, other),
        }
        self.sync_inventory();
    }

    fn replace_router(&mut self, line: Line, rng: &mut SmallRng) {
        let old_routers = self.routers_on(line);
        let inheritance = self.inheritance_on(line);
        let Some(new) =
            self.plug_new_router(line, Duration::from_millis(rng.random_range(0..5000)))
        else {
            return;
        };
        self.counts.routers_replaced += 1;

        for router in old_routers {
            if rng.random_bool(0.5) {
                self.subscribers.observed.side_by_side.extend([router, new]);
                let retire = AccessChange::Retire {
                    router,
                    releases: rng.random_bool(0.7),
                };
                self.after(
                    rng.random_range(0..secs(120)),
                    Event::Script(Step::Access(retire)),
                );
            } else {
                self.unplug(router);
                self.subscribers
                    .observed
                    .inheritances
                    .extend(inheritance.map(|kept| (new, kept)));
            }
        }
    }

    /// A subscriber takes her router and her order to another line, and a new tenant follows her.
    fn move_house(&mut self, from: Line, to: Line, rng: &mut SmallRng) {
        let Some(&router) = self.routers_on(from).last() else {
            return;
        };
        // On a port with the same name, she would look like a failover between redundant relays. The guarantee excludes
        // that (docs/design/safety.md#guarantees-and-assumptions).
        let was_there = |line| {
            line != to
                && self.look_alike(line, to)
                && self.subscribers.visited.contains(&(router, line))
        };
        // So does a router that moves to a line without an identifier, or away from one.
        if from == to || self.lines().any(was_there) || [from, to].contains(&Line::ANONYMOUS) {
            return;
        }
        self.counts.routers_moved += 1;

        self.vacate(to);
        self.unplug(router);
        if rng.random_bool(0.5) {
            for ia in &mut self.clients[router].associations {
                ia.leases.clear();
            }
        }
        self.plug(router, to, Duration::from_secs(rng.random_range(15..40)));
        self.plug_new_router(from, Duration::from_secs(rng.random_range(0..60)));
        if let routers @ [_, _, ..] = &self.routers_on(from)[..] {
            self.subscribers.observed.side_by_side.extend(routers);
        }

        // A router that lists the leases of its old line may be served by another relationship.
        self.subscribers.past_orders.insert((to, None));
        if let Some(order) = self.cancel(from) {
            self.place(to, order);
        }
    }

    fn vacate(&mut self, line: Line) {
        for router in self.routers_on(line) {
            self.unplug(router);
        }
    }

    /// The line is disconnected, and its prefix is sold again.
    fn end_contract(&mut self, line: Line, next: Line) {
        let Some(order) = self.cancel(line) else {
            return;
        };
        let is_quiet = self.clients.iter().all(|client| client.exchange.is_none());
        self.vacate(line);

        // Only without faults can the operator be sure that nobody uses the prefix.
        if self.plan.access.is_calm
            && is_quiet
            && self.oracle.owner_of(self.now, order.prefix).is_none()
        {
            self.counts.leases_ended +=
                u64::from(self.commit_now(vec![Command::FreeLease(order.prefix)]));
        }
        if next != line {
            self.place(next, order);
        }
    }

    /// Orders the line's current prefix, that of another line, or one outside the pools.
    fn draw_order(&mut self, line: Line, other: Line, rng: &mut SmallRng) {
        let access = self.plan.access;
        let router = self.routers_on(line).pop();
        let source = match router {
            _ if access.has_lookups && (!access.has_reservations || rng.random_bool(0.6)) => {
                Source::Lookup
            }
            _ if !access.has_reservations => return,
            Some(router) if self.may_reserve_for_duid(router) && rng.random_bool(0.2) => {
                Source::Router(router)
            }
            _ => Source::Line,
        };

        let user = match rng.random_range(0..4) {
            0 | 1 => router,
            2 => self.routers_on(other).pop(),
            _ => None,
        };
        let prefix = user
            .and_then(|router| self.prefix_of(router))
            .unwrap_or_else(|| outside_pools(other.0));
        self.place(line, Order { prefix, source });
    }

    /// Disconnected partners can choose different routers for a shared DUID (docs/design/safety.md#r10-reservations).
    fn may_reserve_for_duid(&self, router: usize) -> bool {
        self.plan.access.is_calm || self.clients[router].duid != FACTORY_DUID
    }

    pub(super) fn prefix_of(&self, router: usize) -> Option<Prefix> {
        let ia = self.clients[router]
            .associations
            .iter()
            .find(|ia| ia.kind == IaKind::Pd)?;
        Some(ia.leases.first()?.0)
    }

    /// Adds an order in place of those that it conflicts with.
    fn place(&mut self, line: Line, order: Order) {
        for (other_line, other) in self.subscribers.orders.clone() {
            let has_same_key = match order.source {
                Source::Lookup => false,
                Source::Line => {
                    other.source == Source::Line && self.match_one_host(line, other_line)
                }
                Source::Router(router) => self.is_for_duid_of(other.source, router),
            };
            if has_same_key || other_line == line || other.prefix == order.prefix {
                self.cancel(other_line);
            }
        }

        trace!(
            self,
            "{line:?} orders {} by {:?}", order.prefix, order.source
        );
        self.counts.prefixes_ordered += 1;
        self.subscribers.orders.insert(line, order);
        self.subscribers
            .past_orders
            .insert((line, Some(order.prefix)));
        if let Source::Router(router) = order.source {
            // The reservation applies wherever its DUID appears.
            let is_shared = self.clients[router].duid == FACTORY_DUID;
            for affected in self.lines().filter(|other| is_shared || *other == line) {
                self.subscribers.past_orders.insert((affected, None));
            }
        }
    }

    pub(super) fn is_for_duid_of(&self, source: Source, router: usize) -> bool {
        let Source::Router(named) = source else {
            return false;
        };
        self.clients[named].duid == self.clients[router].duid
    }

    fn cancel(&mut self, line: Line) -> Option<Order> {
        let order = self.subscribers.orders.remove(&line)?;
        self.subscribers.past_orders.insert((line, None));
        Some(order)
    }

    /// Makes the store's reservations match the orders, as an import of an inventory does. The commands can be lost.
    fn sync_inventory(&mut self) {
        let orders = self.subscribers.orders.iter();
        let mut hosts: Vec<v1::Host> = orders
            .filter_map(|(line, order)| self.host_for(*line, *order))
            .collect();
        let mut removed = Vec::new();
        for stored in self
            .store
            .reference
            .hosts_after("")
            .filter(|host| host.answer().is_none())
        {
            let stored = v1::Host::from(&**stored);
            if hosts.contains(&stored) {
                hosts.retain(|host| *host != stored);
            } else {
                removed.push(stored.name);
            }
        }

        let is_atomic = self.plan.seed.is_multiple_of(3);
        if is_atomic && !removed.is_empty() {
            removed.retain(|name| hosts.iter().all(|host| host.name != *name));
            return self.submit(Command::ReplaceHosts(v1::ReplaceHosts {
                put: hosts,
                remove: removed,
            }));
        }

        if !removed.is_empty() {
            self.submit(Command::RemoveHosts(removed));
        }
        if !hosts.is_empty() {
            self.submit(Command::PutHosts {
                hosts,
                replace: true,
            });
        }
    }

    fn host_for(&self, line: Line, order: Order) -> Option<v1::Host> {
        let mut host = v1::Host {
            name: format!("order-{}", line.0),
            link: LINK.into(),
            fixed: vec![order.prefix.into()],
            inventory: "orders".into(),
            ..Default::default()
        };
        match order.source {
            Source::Lookup => return None,
            Source::Line if self.plan.access.has_subscriber_ids => {
                host.subscriber_id = line.subscriber_id()
            }
            Source::Line => {
                host.interface_id = line.port();
                if self.names_relays() {
                    host.relay = line.relay(0).octets().to_vec();
                }
            }
            Source::Router(router) => host.duid.clone_from(&self.clients[router].duid),
        }
        Some(host)
    }
}

fn outside_pools(number: usize) -> Prefix {
    let first = Ipv6Addr::new(0x2001, 0xdba, 2, 0, 0, 0, 0, 0).to_bits();
    Prefix::new(first + ((number as u128) << 68), 60).expect("the host bits are zero")
}
