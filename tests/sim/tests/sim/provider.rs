//! A provider's subscribers through reconnects, router swaps, drains, crashes and a store outage.
//!
//! The property: a line keeps its prefix, unless that had ended and nobody who could return it was reachable. No two
//! lines ever have one prefix.

use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{FrontendId, Prefix};
use leasehold_sim::disk::Disk;
use leasehold_sim::pair::{Client, Pair, Relay, Response, network};
use leasehold_store_core::machine::Command;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const FRONTENDS: [&str; 2] = ["fe-a", "fe-b"];
const TIMEOUT: Duration = Duration::from_secs(30);
const HOUR: u64 = 3600;
const DAY: u64 = 24 * HOUR;
const LINES_PER_RELAY: u16 = 500;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Fault {
    Drain(&'static str),
    /// The process restarts with its journal when the fault ends.
    Crash(&'static str),
    /// The frontend loses the store, but not the clients.
    Cut(&'static str),
    Outage,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    Start(Fault),
    End(Fault),
    /// The line's session ends.
    Drop(u16),
    Connect(u16),
    Renew(u16),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Reason {
    /// The lease had ended in the store before a frontend lost it, and no reachable frontend could return it alone.
    StoreUnreachable,
    /// The prefix was free, in a range of a frontend that was down.
    OwnerDown,
    RouterSwapped,
    Unexplained,
}

struct Line {
    router: Client,
    prefix: Option<Prefix>,
    is_swapped: bool,
    renews_at: Option<LocalTime>,
}

#[derive(Debug, Default)]
struct Report {
    reconnects: u64,
    swaps: u64,
    renumbered: BTreeMap<(Reason, Option<Fault>), u64>,
    renumbered_lines: BTreeSet<u16>,
}

struct Provider {
    pair: Pair,
    rng: SmallRng,
    lines: Vec<Line>,
    events: BTreeSet<(LocalTime, Event)>,
    fault: Option<Fault>,
    /// The line that has each prefix, and until when.
    holders: BTreeMap<Prefix, (u16, LocalTime)>,
    /// The mean time between a line's reconnects, in seconds.
    session_secs: u64,
    report: Report,
}

impl Provider {
    fn new(seed: u64, subscribers: u16, session_secs: u64) -> Self {
        let mut network = network(0, u32::from(subscribers).next_power_of_two() * 2);
        network.links[0].identify_by = "interface_id".into();
        let pool = &mut network.pools[0];
        pool.preferred_lifetime_secs = 0;
        pool.valid_lifetime_secs = 0;
        pool.mclt_secs = 0;
        pool.autonomy_ms = 0;

        let mut pair = Pair::new(network);
        pair.entries_per_check = u64::from(subscribers) * 10;
        for (machine, name) in (1..).zip(FRONTENDS) {
            pair.disks.insert(name.to_owned(), Disk::new(machine));
            pair.start(name);
        }
        pair.advance(Duration::from_secs(4));

        let line = |number| {
            let mut router = Client::with_prefix(number);
            router.relays.push(Relay::new(
                1 + number / LINES_PER_RELAY,
                &format!("port-{}", number % LINES_PER_RELAY),
            ));
            Line {
                router,
                prefix: None,
                is_swapped: false,
                renews_at: None,
            }
        };
        let lines = (0..subscribers).map(line).collect();
        let rng = SmallRng::seed_from_u64(seed);
        let mut provider = Self {
            pair,
            rng,
            lines,
            events: BTreeSet::new(),
            fault: None,
            holders: BTreeMap::new(),
            session_secs,
            report: Report::default(),
        };

        for number in 0..subscribers {
            let secs = provider.rng.random_range(0..session_secs / 4);
            provider.schedule(secs, Event::Connect(number));
        }
        provider
    }

    fn schedule(&mut self, secs: u64, event: Event) -> LocalTime {
        let at = self.pair.now() + Duration::from_secs(secs);
        self.events.insert((at, event));
        at
    }

    fn add_fault(&mut self, after_secs: u64, secs: u64, fault: Fault) {
        self.schedule(after_secs, Event::Start(fault));
        self.schedule(after_secs + secs, Event::End(fault));
    }

    fn run(mut self, secs: u64) -> Report {
        let end = self.pair.now() + Duration::from_secs(secs);
        while let Some((at, event)) = self.events.pop_first().filter(|(at, _)| *at < end) {
            self.pair.idle(at.saturating_since(self.pair.now()));
            match event {
                Event::Start(fault) => self.set_fault(fault, true),
                Event::End(fault) => self.set_fault(fault, false),
                Event::Drop(number) => self.drop_session(number),
                Event::Connect(number) => self.connect(number),
                Event::Renew(number) if self.lines[usize::from(number)].renews_at == Some(at) => {
                    let reply = self.lines[usize::from(number)].router.exchange(
                        &mut self.pair,
                        msg::RENEW,
                        TIMEOUT,
                    );
                    self.accept(
                        number,
                        &reply.expect("a Renew is answered"),
                        Reason::Unexplained,
                    );
                }
                Event::Renew(_) => {}
            }
        }
        self.report
    }

    fn set_fault(&mut self, fault: Fault, on: bool) {
        match fault {
            Fault::Drain(name) => drop(self.pair.command(Command::Drain {
                frontend: FrontendId::new(name).expect("a name"),
                on,
            })),
            Fault::Crash(name) if on => self.pair.crash(name),
            Fault::Crash(name) => self.pair.start(name),
            Fault::Cut(name) if on => self.pair.cut(name),
            Fault::Cut(name) => self.pair.heal(name),
            Fault::Outage => self.pair.set_store_up(!on),
        }
        self.pair.advance(Duration::from_secs(1));
        self.fault = on.then_some(fault);
    }

    /// Four in five routers send a Release. One in twenty stays off for a while, and one in a hundred is replaced.
    fn drop_session(&mut self, number: u16) {
        let line = &mut self.lines[usize::from(number)];
        if self.rng.random_bool(0.8) {
            line.router
                .exchange(&mut self.pair, msg::RELEASE, TIMEOUT)
                .expect("a Release is answered");
        }
        line.router.forget();
        line.renews_at = None;
        line.is_swapped = self.rng.random_bool(0.01);
        if line.is_swapped {
            line.router.duid = [&[0, 4], &self.rng.random::<[u8; 16]>()[..]].concat();
            line.router.iaid = self.rng.random();
        }
        self.report.swaps += u64::from(line.is_swapped);
        self.report.reconnects += 1;
        let longest = if line.is_swapped || self.rng.random_bool(0.05) {
            self.session_secs / 3
        } else {
            60
        };
        let secs = self.rng.random_range(0..=longest);
        self.schedule(secs, Event::Connect(number));
    }

    fn connect(&mut self, number: u16) {
        let excuse = self.excuse(&self.lines[usize::from(number)]);
        let reply = self.lines[usize::from(number)]
            .router
            .obtain(&mut self.pair, TIMEOUT);
        self.accept(number, &reply.expect("the pool has room"), excuse);
        let secs = self.rng.random_range(1..2 * self.session_secs);
        self.schedule(secs, Event::Drop(number));
    }

    /// Why a line that connects now would be renumbered.
    fn excuse(&self, line: &Line) -> Reason {
        let Some(lease) = line.prefix.and_then(|prefix| self.pair.lease(prefix)) else {
            return Reason::Unexplained;
        };
        let range = self
            .pair
            .machine
            .pool(lease.pool)
            .and_then(|pool| pool.range_of(lease.prefix));
        let owner = self
            .pair
            .machine
            .ranges()
            .find(|found| Some(found.range) == range)
            .and_then(|found| found.owner);
        let is_free = lease.state == LeaseState::Free;
        let is_owned_by = |name: &str| {
            owner
                .as_ref()
                .is_some_and(|(_, owner)| owner.as_str() == name)
        };
        match self.fault {
            Some(Fault::Crash(name)) if is_free && is_owned_by(name) => Reason::OwnerDown,
            Some(Fault::Outage | Fault::Cut(_))
                if lease.state != LeaseState::Active && !(is_free && owner.is_some()) =>
            {
                Reason::StoreUnreachable
            }
            _ if line.is_swapped => Reason::RouterSwapped,
            _ => Reason::Unexplained,
        }
    }

    fn accept(&mut self, number: u16, reply: &Response, excuse: Reason) {
        let (prefix, valid_secs) = reply.leases[0];
        let now = self.pair.now();
        let before = self.holders.insert(
            prefix,
            (number, now + Duration::from_secs(valid_secs.into())),
        );
        if let Some((other, until)) = before.filter(|(other, _)| *other != number) {
            let is_in_use =
                now < until && self.lines[usize::from(other)].router.lease() == Some(prefix);
            assert!(!is_in_use, "lines {number} and {other} both have {prefix}");
        }
        let renews_at = self.schedule(reply.times.1.into(), Event::Renew(number));
        let line = &mut self.lines[usize::from(number)];
        line.renews_at = Some(renews_at);
        if line.prefix.replace(prefix).is_some_and(|old| old != prefix) {
            *self
                .report
                .renumbered
                .entry((excuse, self.fault))
                .or_default() += 1;
            self.report.renumbered_lines.insert(number);
        }
    }
}

impl Report {
    fn assert_explained(&self, what: &str) {
        let Self {
            reconnects,
            swaps,
            renumbered,
            renumbered_lines,
        } = self;
        let lines = renumbered_lines.len();
        println!(
            "{what}: {reconnects} reconnects, {swaps} router swaps, {lines} lines renumbered: {renumbered:#?}"
        );
        let is_explained = |reason| matches!(reason, Reason::StoreUnreachable | Reason::OwnerDown);
        assert!(
            *reconnects > 0 && renumbered.keys().all(|(reason, _)| is_explained(*reason)),
            "{what}: {renumbered:?}"
        );
    }
}

#[test]
#[ignore = "suite: simulation"]
fn a_line_keeps_its_prefix_while_anyone_can_return_it() {
    for seed in 0..8 {
        let mut provider = Provider::new(seed, 100, 300);
        for period in 1..12 {
            let name = FRONTENDS[provider.rng.random_range(0..2)];
            let faults = [
                Fault::Drain(name),
                Fault::Crash(name),
                Fault::Cut(name),
                Fault::Outage,
            ];
            let fault = faults[provider.rng.random_range(0..4)];
            let secs = provider.rng.random_range(2..200);
            provider.add_fault(period * 300, secs, fault);
        }
        provider.run(HOUR).assert_explained(&format!("seed {seed}"));
    }
}

#[test]
#[ignore = "suite: simulation"]
fn ten_thousand_subscribers_for_a_week() {
    let mut provider = Provider::new(1, 10_000, DAY);
    for (day, secs, fault) in [
        (1, HOUR / 2, Fault::Drain("fe-a")),
        (2, HOUR / 2, Fault::Drain("fe-b")),
        (3, 5, Fault::Crash("fe-a")),
        (4, 5, Fault::Crash("fe-b")),
        (5, HOUR / 2, Fault::Crash("fe-a")),
        (6, HOUR, Fault::Outage),
    ] {
        provider.add_fault(day * DAY, secs, fault);
    }
    provider.run(7 * DAY).assert_explained("one week");
}
