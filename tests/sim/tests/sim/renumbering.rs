//! A provider's subscribers move between BNGs while their pool is emptied and the store fails. Afterwards the lease
//! history is compared with what the routers really had.

use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Prefix;
use leasehold_proto::{convert, v1};
use leasehold_sim::pair::{Client, Pair, Relay, Response, network};
use leasehold_store_formats::assignments::Assignments;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

const TIMEOUT: Duration = Duration::from_secs(30);
const BNGS: u16 = 4;
/// A frontend dates a late report in whole seconds, and the store a prompt one when it commits it.
const TOLERANCE_MS: u64 = 2000;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Event {
    SetDate,
    StoreUp(bool),
    CheckEmpty,
    Connect(u16),
    Renew(u16),
    Move(u16),
}

struct Subscriber {
    router: Client,
    prefix: Option<Prefix>,
    renews_at: LocalTime,
}

/// A Reply that a router has accepted.
struct Accepted {
    unix_ms: u64,
    number: u16,
    prefix: Prefix,
    bng: u16,
    is_store_up: bool,
}

struct Provider {
    pair: Pair,
    network: v1::Network,
    /// The length of a day in seconds. Leases are valid for two.
    day: u64,
    rng: SmallRng,
    subscribers: Vec<Subscriber>,
    events: BTreeSet<(LocalTime, Event)>,
    is_store_up: bool,
    accepted: Vec<Accepted>,
    /// When each subscriber got its new prefix.
    renumbered: BTreeMap<u16, LocalTime>,
    moves: usize,
}

fn old_pool() -> Prefix {
    "2001:db8:8000::/36".parse().expect("a prefix")
}

fn segment(bng: u16) -> Prefix {
    format!("2001:db8:{bng}::/64").parse().expect("a prefix")
}

/// An address pool for each BNG, the old prefix pool and the new one.
fn bng_network(day: u64) -> v1::Network {
    let mut wire = network(4096, 4096);
    let link = &mut wire.links[0];
    link.identify_by = "remote_id".into();
    link.prefix_per_relay = true;
    link.prefixes = (1..=BNGS).map(|bng| segment(bng).into()).collect();

    let moved = |pool: &v1::Pool, name: String, byte: usize, value: u8| {
        let mut pool = v1::Pool {
            name,
            ..pool.clone()
        };
        pool.first[byte] = value;
        pool.last[byte] = value;
        pool
    };
    for bng in 2..=u8::try_from(BNGS).expect("few BNGs") {
        wire.pools
            .push(moved(&wire.pools[0], format!("na-{bng}"), 5, bng));
    }
    wire.pools
        .push(moved(&wire.pools[1], "new".into(), 4, 0x90));

    let day = u32::try_from(day).expect("a short day");
    for pool in &mut wire.pools {
        pool.preferred_lifetime_secs = day;
        pool.valid_lifetime_secs = 2 * day;
        pool.mclt_secs = day / 24;
        pool.autonomy_ms = u64::from(day) * 1000 / 6;
    }
    wire.relationships[0].pools = wire.pools.iter().map(|pool| pool.name.clone()).collect();
    wire
}

impl Provider {
    fn new(count: u16, day: u64) -> Self {
        let network = bng_network(day);
        let mut pair = Pair::serving(network.clone(), &["fe-a", "fe-b"]);
        pair.entries_per_check = u64::from(count) * 10;
        pair.history = Some(Vec::new());

        let subscriber = |number| {
            let mut router = Client::with_both(number);
            router.relays.push(Relay {
                segment: 1 + number % BNGS,
                remote_id: format!("line-{number}"),
                ..Relay::new(1, "")
            });
            Subscriber {
                router,
                prefix: None,
                renews_at: LocalTime::ZERO,
            }
        };

        Self {
            pair,
            network,
            day,
            rng: SmallRng::seed_from_u64(1),
            subscribers: (0..count).map(subscriber).collect(),
            events: BTreeSet::new(),
            is_store_up: true,
            accepted: Vec::new(),
            renumbered: BTreeMap::new(),
            moves: 0,
        }
    }

    fn schedule(&mut self, secs: u64, event: Event) -> LocalTime {
        let at = self.pair.now() + Duration::from_secs(secs);
        self.events.insert((at, event));
        at
    }

    /// The store is down for an hour of the first day, while subscribers connect. After that day, the pool gets five
    /// days to empty.
    fn run_week(&mut self) {
        let day = self.day;
        let start = self.pair.now();
        for number in 0..u16::try_from(self.subscribers.len()).expect("few subscribers") {
            let secs = self.rng.random_range(0..day / 2);
            self.schedule(secs, Event::Connect(number));
        }
        self.schedule(day / 4, Event::StoreUp(false));
        self.schedule(day / 4 + day / 24, Event::StoreUp(true));
        self.schedule(day, Event::SetDate);
        self.schedule(6 * day + 10, Event::CheckEmpty);

        let end = start + Duration::from_secs(7 * day);
        while let Some((at, event)) = self.events.pop_first().filter(|(at, _)| *at < end) {
            self.pair.idle(at.saturating_since(self.pair.now()));
            self.handle(at, event);
        }
        self.pair.advance(Duration::from_secs(1));

        // The moves must be over a valid lifetime before the date, and so have three days.
        let mut per_day = [0; 7];
        for at in self.renumbered.values() {
            per_day[usize::try_from(at.saturating_since(start).as_secs() / day).expect("a day")] +=
                1;
        }
        println!(
            "{} moves between BNGs; renumbered on each day: {per_day:?}",
            self.moves
        );
        assert_eq!(self.renumbered.len(), self.subscribers.len());

        let even = self.subscribers.len() / 3;
        let is_even = |count: &usize| count.abs_diff(even) < even / 3;
        assert!(
            per_day[0] == 0 && per_day[1..4].iter().all(is_even),
            "{per_day:?}"
        );
    }

    fn handle(&mut self, at: LocalTime, event: Event) {
        match event {
            Event::SetDate => {
                self.network.pools[1].empty_by_unix_ms = self.pair.unix_ms() + 5 * self.day * 1000;
                self.pair.configure(self.network.clone());
            }
            Event::StoreUp(is_up) => {
                self.pair.set_store_up(is_up);
                self.pair.advance(Duration::from_secs(2));
                self.is_store_up = is_up;
            }
            Event::CheckEmpty => {
                let mut old = self
                    .accepted
                    .iter()
                    .filter(|it| old_pool().contains(it.prefix));
                assert!(old.all(|it| self.pair.state(it.prefix) != Some(LeaseState::Active)));
            }
            Event::Connect(number) => {
                self.exchange(number, msg::SOLICIT);
                self.schedule_move(number);
            }
            Event::Renew(number) if self.subscribers[usize::from(number)].renews_at == at => {
                self.exchange(number, msg::RENEW);
            }
            Event::Renew(_) => {}
            Event::Move(number) => {
                let relay = &mut self.subscribers[usize::from(number)].router.relays[0];
                relay.segment = 1 + (relay.segment + self.rng.random_range(0..BNGS - 1)) % BNGS;
                self.moves += 1;

                let reboots = self.rng.random_bool(0.5);
                self.exchange(number, if reboots { msg::SOLICIT } else { msg::REBIND });
                self.schedule_move(number);
            }
        }
    }

    fn schedule_move(&mut self, number: u16) {
        let secs = self.rng.random_range(self.day / 24..4 * self.day);
        self.schedule(secs, Event::Move(number));
    }

    fn exchange(&mut self, number: u16, kind: u8) {
        let router = &mut self.subscribers[usize::from(number)].router;
        let reply = if kind == msg::SOLICIT {
            router.forget();
            router.obtain(&mut self.pair, TIMEOUT)
        } else {
            router.exchange(&mut self.pair, kind, TIMEOUT)
        };
        self.accept(number, &reply.expect("a Reply"));
    }

    fn accept(&mut self, number: u16, reply: &Response) {
        let renews_at = self.schedule(reply.times.1.into(), Event::Renew(number));
        let subscriber = &mut self.subscribers[usize::from(number)];
        subscriber.renews_at = renews_at;
        let bng = subscriber.router.relays[0].segment;

        let valid = reply
            .leases
            .iter()
            .filter(|(_, valid_secs)| *valid_secs > 0);
        let (addresses, prefixes): (Vec<Prefix>, Vec<Prefix>) = valid
            .map(|(prefix, _)| *prefix)
            .partition(|prefix| prefix.is_address());
        assert!(
            matches!(addresses[..], [address] if segment(bng).contains(address)),
            "{reply:?}"
        );

        // The new pool follows the old one.
        let newest = *prefixes.iter().max().expect("a prefix");
        if let Some(before) = subscriber
            .prefix
            .replace(newest)
            .filter(|before| *before != newest)
        {
            assert!(
                old_pool().contains(before) && !old_pool().contains(newest),
                "{number}: {before} became {newest}"
            );
            self.renumbered.insert(number, self.pair.now());
        }

        self.accepted
            .extend(prefixes.into_iter().map(|prefix| Accepted {
                unix_ms: self.pair.unix_ms(),
                number,
                prefix,
                bng,
                is_store_up: self.is_store_up,
            }));
    }

    /// Whenever a router accepted a prefix, the history must name its line and no other.
    fn check_history(&mut self) {
        let always = v1::TimeSpan {
            from_unix_ms: 0,
            until_unix_ms: u64::MAX,
        };
        let mut folds = BTreeMap::new();
        for change in self.pair.history.take().expect("a history") {
            let prefix = change
                .holder
                .as_ref()
                .and_then(|holder| holder.prefix.as_ref());
            let prefix = convert::prefix(prefix.expect("a prefix")).expect("a valid prefix");
            folds
                .entry(prefix)
                .or_insert_with(|| Assignments::new(always))
                .push(change);
        }
        let finish =
            |(prefix, fold): (Prefix, Assignments)| (prefix, fold.finish(self.pair.unix_ms()).0);
        let history: BTreeMap<_, _> = folds.into_iter().map(finish).collect();

        for accepted in &self.accepted {
            let Accepted {
                unix_ms,
                number,
                prefix,
                bng,
                ..
            } = *accepted;
            let covers = |it: &&v1::Holding| {
                it.from_unix_ms <= unix_ms + TOLERANCE_MS && unix_ms <= it.until_unix_ms
            };
            let holders = history[&prefix]
                .iter()
                .filter(covers)
                .flat_map(|it| &it.holder);
            let paths = Vec::from_iter(holders.flat_map(|holder| &holder.path));

            let line = format!("line-{number}");
            let is_own = |path: &&v1::RelayPath| path.remote_id[4..] == *line.as_bytes();
            assert!(
                !paths.is_empty() && paths.iter().all(is_own),
                "{line} at {unix_ms}: {:?}",
                history[&prefix]
            );

            // A deprecated prefix is not extended, and a move during an outage is dated by its last contact.
            let is_current = self.subscribers[usize::from(number)].prefix == Some(prefix);
            let is_at_bng = |path: &&v1::RelayPath| u16::from(path.link_address[5]) == bng;
            assert!(
                !is_current || !accepted.is_store_up || paths.iter().any(is_at_bng),
                "{line} at {unix_ms}"
            );
        }

        let in_outage = self.accepted.iter().filter(|it| !it.is_store_up).count();
        println!(
            "{} Replies agree with the history, {in_outage} of them in the outage",
            self.accepted.len()
        );
        assert!(in_outage > 0);
    }
}

#[test]
fn a_pool_empties_while_subscribers_move_and_the_history_is_right() {
    let mut provider = Provider::new(120, 240);
    provider.run_week();
    provider.check_history();
}

#[test]
#[ignore = "suite: simulation"]
fn a_providers_week_with_moves_and_a_renumbering() {
    let mut provider = Provider::new(3000, 24 * 3600);
    provider.run_week();
    provider.check_history();
}

#[test]
fn a_lease_that_is_renewed_during_an_outage_keeps_its_start() {
    let mut provider = Provider::new(1, 24 * 3600);
    provider.handle(LocalTime::ZERO, Event::StoreUp(false));
    for kind in [msg::SOLICIT, msg::RENEW] {
        provider.exchange(0, kind);
        provider.pair.advance(Duration::from_secs(20));
    }

    provider.handle(LocalTime::ZERO, Event::StoreUp(true));
    provider.check_history();
}

#[test]
fn a_router_is_told_to_drop_the_leases_of_a_link_that_was_merged_into_another() {
    let mut provider = Provider::new(1, 24 * 3600);
    provider.exchange(0, msg::SOLICIT);
    provider.pair.advance(Duration::from_secs(1));

    provider.network.links[0].name = "merged".into();
    for pool in &mut provider.network.pools {
        pool.link = "merged".into();
    }
    provider.pair.configure(provider.network.clone());
    provider.pair.advance(Duration::from_secs(5));

    let router = &mut provider.subscribers[0].router;
    let old = router.leases.clone();
    router
        .exchange(&mut provider.pair, msg::RENEW, TIMEOUT)
        .expect("a Reply");
    assert_eq!(router.leases.len(), 2, "{:?}", router.leases);
    assert!(old.iter().all(|lease| !router.leases.contains(lease)));
}
