//! Both machines of a pair take over, serve random traffic, meet, and are restored (docs/design/safety.md#takeover).
//!
//! The routers' own view is the truth: each knows its line, and until when its leases are valid.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{ClusterId, Prefix};
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, Response, network};
use leasehold_store_core::machine::{Command, OldRows, RestoreOptions};
use leasehold_store_core::recovery::Source;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::{BOTH, frontend, router, secs};

const LINES: u16 = 12;
/// Shorter than the MCLT, so that a router renews every lease in time.
const ROUND: Duration = secs(25);
/// Allows for one retransmission.
const PATIENCE: Duration = Duration::from_millis(1200);

struct Line {
    number: u16,
    router: Client,
    valid_until: BTreeMap<Prefix, LocalTime>,
}

impl Line {
    fn new(number: u16) -> Self {
        Self {
            number,
            router: router(number, &format!("p{number}")),
            valid_until: BTreeMap::new(),
        }
    }

    fn held(&self, now: LocalTime) -> BTreeSet<Prefix> {
        let valid = self.valid_until.iter().filter(|(_, until)| now < **until);
        valid.map(|(prefix, _)| *prefix).collect()
    }

    /// Every other router has the factory's DUID.
    fn replace_router(&mut self, rng: &mut SmallRng) {
        self.router = router(
            rng.random_range(100..u16::MAX),
            &format!("p{}", self.number),
        );
        if rng.random() {
            self.router.duid = Client::new(0).duid;
        }
        self.valid_until.clear();
    }

    fn renew(&mut self, pair: &mut Pair) {
        let held = self.held(pair.now());
        self.router.leases.retain(|lease| held.contains(&lease.1));
        if !held.is_empty() {
            let reply = self.router.exchange(pair, msg::RENEW, PATIENCE);
            self.accept(pair.now(), reply);
        }
    }

    fn solicit(&mut self, pair: &mut Pair) {
        self.router.forget();
        let reply = self.router.obtain(pair, PATIENCE);
        self.accept(pair.now(), reply);
    }

    fn accept(&mut self, now: LocalTime, reply: Option<Response>) {
        for (prefix, valid) in reply.into_iter().flat_map(|reply| reply.leases) {
            self.valid_until.insert(prefix, now + secs(valid.into()));
        }
    }
}

/// A store, its frontends, and the lines that reach them.
struct Side {
    pair: Pair,
    lines: Vec<Line>,
}

impl Side {
    /// The same seed gives the same state.
    fn before_split(seed: u64) -> Self {
        let mut network = network(0, 8);
        network.links[0].identify_by = "interface_id".into();
        let mut side = Self {
            pair: Pair::serving(network, &BOTH),
            lines: (0..LINES).map(Line::new).collect(),
        };
        side.pair.entries_per_check = 16;

        let mut rng = SmallRng::seed_from_u64(seed);
        for _ in 0..3 {
            side.reserve(&mut rng);
            side.round(&mut rng);
        }
        side
    }

    /// Continues with one frontend and half of the lines.
    fn take_over(&mut self, machine: u16, rounds: u32, rng: &mut SmallRng) {
        let lost = BOTH[usize::from(1 - machine)];
        self.lines.retain(|line| line.number % 2 == machine);
        self.pair.crash(lost);
        self.round(rng);

        self.pair.command(Command::DeclareDown {
            frontend: frontend(lost),
            newest: self.pair.machine.newest_epoch(),
        });
        self.reserve(rng);
        for _ in 0..rounds {
            self.round(rng);
        }
    }

    fn reserve(&mut self, rng: &mut SmallRng) {
        let name = format!("p{}", rng.random_range(0..LINES));
        let prefix = format!("2001:db8:e00:{}0::/60", rng.random_range(0..5));
        let host = v1::Host {
            interface_id: name.clone().into(),
            name,
            link: "lan".into(),
            fixed: vec![prefix.parse::<Prefix>().expect("a prefix").into()],
            ..Default::default()
        };
        self.pair.command(Command::PutHosts {
            hosts: vec![host],
            replace: false,
        });
    }

    fn round(&mut self, rng: &mut SmallRng) {
        let pair = &mut self.pair;
        let end = pair.now() + ROUND;
        for line in &mut self.lines {
            let is_bound = !line.held(pair.now()).is_empty();
            if rng.random_bool(if is_bound { 0.05 } else { 0.2 }) {
                line.replace_router(rng);
                line.solicit(pair);
            } else if is_bound && rng.random_bool(0.05) {
                line.valid_until.clear();
                line.router.exchange(pair, msg::RELEASE, PATIENCE);
            } else {
                line.renew(pair);
            }
        }
        pair.idle(end.saturating_since(pair.now()));
    }

    fn duplicates(&self) -> BTreeSet<Prefix> {
        let mut seen = BTreeSet::new();
        let held = self
            .lines
            .iter()
            .flat_map(|line| line.held(self.pair.now()));
        held.filter(|prefix| !seen.insert(*prefix)).collect()
    }

    fn source(&self) -> Source {
        let header = v1::ExportHeader::default();
        Source::new(String::new(), false, header, None, self.pair.backup().0)
            .expect("a machine wrote these rows")
    }

    /// Restores the cluster as `recover` does. Returns the prefixes that its plan lists.
    fn meet(&mut self, mut other: Self) -> BTreeSet<Prefix> {
        let merged = self
            .source()
            .merge_fork(other.source())
            .expect("a machine wrote these rows");
        self.lines.append(&mut other.lines);
        self.pair.take_frontends_of(other.pair);

        let options = RestoreOptions {
            // No session is proof.
            predecessors: vec![ClusterId(u64::MAX)],
            age: Some(secs(1)),
            ..RestoreOptions::default()
        };
        self.pair.restore(OldRows(merged.rows), options);
        merged.clashes.into_iter().collect()
    }
}

/// Returns the number of prefixes that were in use on both sides.
fn run(seed: u64) -> usize {
    let mut rng = SmallRng::seed_from_u64(!seed);
    let rounds = rng.random_range(1..60);
    let [mut site, other] = [0, 1].map(|machine| {
        let mut side = Side::before_split(seed);
        side.take_over(machine, rounds, &mut rng);
        side
    });

    let listed = site.meet(other);
    let duplicates = site.duplicates();
    assert!(
        duplicates.is_subset(&listed),
        "seed {seed}: {duplicates:?} are in use twice, but the plan lists {listed:?}"
    );

    for name in BOTH {
        if rng.random_bool(0.3) {
            site.pair.crash(name);
            site.pair.start(name);
        }
    }
    site.pair.advance(secs(4));

    for line in &mut site.lines {
        let before = line.valid_until.clone();
        let kept = &line.held(site.pair.now()) - &listed;
        line.renew(&mut site.pair);
        assert!(
            kept.is_empty()
                || kept
                    .iter()
                    .any(|prefix| line.valid_until[prefix] > before[prefix]),
            "seed {seed}: line {} cannot renew {kept:?}",
            line.number
        );
    }

    // This outlasts the wait, after which every prefix can be assigned again.
    let mut remaining = duplicates.clone();
    for round in 0..80 {
        site.round(&mut rng);
        let current = site.duplicates();
        assert!(
            current.is_subset(&remaining) && (current.is_empty() || ROUND * round < secs(600)),
            "seed {seed}: {current:?} are in use twice in round {round}"
        );
        remaining = current;
    }
    duplicates.len()
}

#[test]
#[ignore = "suite: simulation"]
fn a_restore_lists_the_duplicates_and_ends_them() {
    assert!((0..8).map(run).sum::<usize>() > 0);
}

#[test]
#[ignore = "suite: simulation"]
fn a_restore_ends_the_duplicates_with_many_seeds() {
    assert!((8..400).map(run).sum::<usize>() > 40);
}
