//! Faults drawn from a seed, on real processes under clients, and a verdict after each round.
//!
//! A *life* is one cluster in a lab of its own, with the clients of a [`Site`]. It goes through some rounds. In each,
//! one to three faults happen at once, last some seconds and are undone. Then the store must answer, and everything is
//! compared with what Replies promised. Which faults come is drawn from the seed. When each of them takes effect is
//! not: the processes are real.
//!
//! Does not judge how long clients wait in single failures (`tests/failures.rs` does), only that nobody waits much
//! longer than the faults last.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use leasehold::load::message::ClientDuid;
use leasehold_proto::words::Prefix;
use nix::sys::signal::Signal;
use rand::rngs::SmallRng;
use rand::seq::{IndexedRandom as _, SliceRandom as _};
use rand::{Rng as _, SeedableRng as _};

use super::judge::Judge;
use super::site::{Site, Work, now, setup};
use crate::interop::Deployment;
use crate::netns::{Lab, Node, Side, wait_until};

const FRONTENDS: [Node; 2] = [Node::Frontend(Side::A), Node::Frontend(Side::B)];
const STORES: [Node; 3] = [Node::Store(1), Node::Store(2), Node::Store(3)];
const ROUNDS_OF_A_LIFE: usize = 4;
/// How long the clients work after the faults are undone: what was lost last is sent again in this time.
const AFTER: Duration = Duration::from_secs(14);
const HEALING: Duration = Duration::from_secs(40);
/// How much longer than the faults a client may wait. A Renew is sent again after some 10 s, and after 20 s more.
const PATIENCE: Duration = Duration::from_secs(35);
/// Of a hundred clients that came in a round, this many may have two leases, if a frontend was cut off from the store.
const TWO_OF_HUNDRED: usize = 2;
/// When a frontend is silenced, its partner answers what was left to it in the last two seconds (docs/known-gaps.md).
/// So the clients of this time may have two leases as well.
const UNNOTICED_SECS: usize = 2;

/// Something that goes wrong.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// SIGKILL, and started again when the round is over.
    Killed(Node),
    /// SIGSTOP, and SIGCONT.
    Paused(Node),
    /// SIGTERM, and started again.
    Stopped(Node),
    /// Cut off from the store nodes, or from the other ones.
    CutOff(Node),
    /// Cut off from the clients. The interface keeps its carrier.
    Unheard(Node),
    /// Two store nodes do not hear each other.
    Parted(Node, Node),
    /// Packets are lost on all networks of a node.
    Loses(Node, u8),
    /// The data folder of a store node is lost, and the node begins again.
    Wiped(Node),
    /// An operator drains a frontend, and takes it back.
    Drained(Node),
}

impl Fault {
    fn draw(rng: &mut SmallRng) -> Self {
        let frontend = FRONTENDS[rng.random_range(0..2)];
        let store = STORES[rng.random_range(0..3)];
        let any = if rng.random_bool(0.5) { frontend } else { store };
        match rng.random_range(0..9) {
            0 => Self::Killed(any),
            1 => Self::Paused(any),
            2 => Self::Stopped(any),
            3 => Self::CutOff(any),
            4 => Self::Unheard(frontend),
            5 => Self::Parted(STORES[0], STORES[rng.random_range(1..3)]),
            6 => Self::Loses(any, *[5, 10, 20].choose(rng).unwrap_or(&5)),
            7 => Self::Wiped(store),
            _ => Self::Drained(frontend),
        }
    }

    fn nodes(self) -> BTreeSet<Node> {
        match self {
            Self::Parted(one, other) => BTreeSet::from([one, other]),
            Self::Killed(node)
            | Self::Paused(node)
            | Self::Stopped(node)
            | Self::CutOff(node)
            | Self::Unheard(node)
            | Self::Loses(node, _)
            | Self::Wiped(node)
            | Self::Drained(node) => BTreeSet::from([node]),
        }
    }

    /// Whether the store does not hear a frontend that may serve on.
    fn silences_a_frontend(self) -> bool {
        let (Self::Paused(node) | Self::CutOff(node) | Self::Loses(node, _)) = self else { return false };
        matches!(node, Node::Frontend(_))
    }

    /// Its kind, for the table.
    #[must_use]
    pub fn kind(self) -> &'static str {
        match self {
            Self::Killed(_) => "killed",
            Self::Paused(_) => "paused",
            Self::Stopped(_) => "stopped cleanly",
            Self::CutOff(_) => "cut off from the store",
            Self::Unheard(_) => "cut off from clients",
            Self::Parted(..) => "two store nodes parted",
            Self::Loses(..) => "packets lost",
            Self::Wiped(_) => "data folder lost",
            Self::Drained(_) => "drained",
        }
    }

    fn begin(self, site: &mut Site<'_>) -> Result<()> {
        let lab = site.lab;
        match self {
            Self::Killed(node) => site.cluster.kill_node(node),
            Self::Paused(node) => site.cluster.signal(node, Signal::SIGSTOP),
            Self::Stopped(node) => site.cluster.stop_node(node).map(drop),
            Self::CutOff(node) => lab.cut(node, "eth1"),
            Self::Unheard(node) => lab.cut(node, "eth0"),
            Self::Parted(one, other) => {
                let other = lab.store_address(other)?;
                let rules = format!(
                    "add rule inet lab in ip6 saddr {other} drop\nadd rule inet lab out ip6 daddr {other} drop\n"
                );
                lab.firewall(one, &rules)
            }
            Self::Loses(node, percent) => {
                lab.lose(node, "eth1", percent)?;
                if matches!(node, Node::Frontend(_)) { lab.lose(node, "eth0", percent) } else { Ok(()) }
            }
            Self::Wiped(node) => {
                site.cluster.kill_node(node)?;
                std::fs::remove_dir_all(Deployment::data_folder(lab, node)?)
                    .context("cannot wipe a data folder")
            }
            // The store may have no leader now. Then nobody is drained.
            Self::Drained(node) => {
                let _refused = site.cluster.admin(&["frontend", "drain", name(node)]);
                Ok(())
            }
        }
    }

    fn end(self, site: &mut Site<'_>) -> Result<()> {
        match self {
            Self::Killed(node) | Self::Stopped(node) | Self::Wiped(node) => site.cluster.run(node),
            Self::Paused(node) => site.cluster.signal(node, Signal::SIGCONT),
            Self::CutOff(node) | Self::Unheard(node) | Self::Loses(node, _) | Self::Parted(node, _) => {
                site.lab.heal(node)
            }
            Self::Drained(node) => wait_until("a frontend to be taken back", HEALING, || {
                Ok(site.cluster.admin(&["frontend", "undrain", name(node)]).ok().map(drop))
            }),
        }
    }
}

const fn name(node: Node) -> &'static str {
    match node {
        Node::Frontend(Side::A) => "fe-a",
        _ => "fe-b",
    }
}

/// What came of all rounds.
#[derive(Debug, Default)]
pub struct Tally {
    /// Rounds that were judged.
    pub rounds: u64,
    /// Faults by kind.
    pub faults: BTreeMap<&'static str, u64>,
    /// New clients that ended with two leases for an IA.
    pub two_leases: usize,
    /// The longest that a client waited beyond the end of the faults.
    pub longest_after: Duration,
}

impl fmt::Display for Tally {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let faults: Vec<String> = self.faults.iter().map(|(kind, count)| format!("{kind} {count}")).collect();
        write!(
            out,
            "{} rounds; {}; {} clients with two leases; longest wait after the faults {:.1} s",
            self.rounds,
            faults.join(", "),
            self.two_leases,
            self.longest_after.as_secs_f64()
        )
    }
}

/// One life from a seed. Adds what it saw to `tally`.
///
/// # Errors
/// When an address was given twice, a committed lease was lost, or a client was left waiting; when the cluster does not
/// come back.
pub fn live(lab: &Lab, seed: u64, tally: &mut Tally) -> Result<()> {
    let mut rng = SmallRng::seed_from_u64(seed);
    let work = Work { regulars: 100, newcomers_per_second: 15, longest: Duration::from_secs(600) };
    let mut site = Site::start(lab, setup(), work)?;
    site.calm()?;
    for round in 0..ROUNDS_OF_A_LIFE {
        let mut faults: Vec<Fault> = Vec::new();
        for _ in 0..rng.random_range(1..=3) {
            let fault = Fault::draw(&mut rng);
            if faults.iter().all(|other| other.nodes().is_disjoint(&fault.nodes())) {
                faults.push(fault);
            }
        }
        let lasting = Duration::from_millis(rng.random_range(500..9000));
        println!("seed {seed}, round {round}: {faults:?} for {lasting:?}");
        for fault in &faults {
            *tally.faults.entry(fault.kind()).or_default() += 1;
        }
        one_round(&mut site, &mut faults, lasting, &mut rng, tally)
            .with_context(|| format!("seed {seed}, round {round}: {faults:?} for {lasting:?}"))?;
        tally.rounds += 1;
    }
    for outcome in site.end_loads()? {
        ensure!(outcome.report.passed, "wrong answers: {}", outcome.report);
    }
    ensure!(site.end_capture()? == 0, "frames were not read: nothing can be concluded");
    Ok(())
}

fn one_round(
    site: &mut Site<'_>,
    faults: &mut [Fault],
    lasting: Duration,
    rng: &mut SmallRng,
    tally: &mut Tally,
) -> Result<()> {
    let before = wait_until("the store's list of leases", HEALING, || Ok(site.committed().ok()))?;
    let began = now()?;
    for fault in &*faults {
        fault.begin(site)?;
        site.go_on(Duration::from_millis(rng.random_range(0..700)));
    }
    site.go_on(lasting);
    faults.shuffle(rng);
    // Without a majority of the store, no frontend can be taken back.
    faults.sort_by_key(|fault| matches!(fault, Fault::Drained(_)));
    for fault in &*faults {
        fault.end(site)?;
    }
    site.cluster.wait_serving(&[Side::A, Side::B])?;
    let over = now()?;
    site.go_on(AFTER);
    let after = wait_until("the store's list of leases", HEALING, || Ok(site.committed().ok()))?;

    let (given_twice, examples) = site.look(|judge| (judge.given_twice(), judge.examples().to_vec()));
    ensure!(given_twice == 0, "given twice: {examples:#?}");
    let twice_before = with_two(&before);
    let is_settled = |duid: &String| !twice_before.contains(duid);
    let lost: Vec<_> =
        before.iter().filter(|(lease, duid)| is_settled(duid) && after.get(*lease) != Some(duid)).collect();
    ensure!(lost.is_empty(), "committed leases were lost: {lost:?}");
    let two = with_two(&after).difference(&twice_before).count();
    tally.two_leases += two;
    let came = after.len().saturating_sub(before.len());
    let silenced = faults.iter().filter(|fault| fault.silences_a_frontend()).count();
    let secs = usize::try_from(now()?.saturating_sub(began).as_secs())?.max(1);
    let at_loss = came * silenced * UNNOTICED_SECS / secs;
    ensure!(
        two * 100 <= came * TWO_OF_HUNDRED + 100 + at_loss * 100,
        "{two} of {came} new clients have two leases, {at_loss} may; {:#?}",
        site.look(|judge| whose_two(judge, began, &after))
    );
    let unanswered = site.look(|judge| {
        let open = judge.waits_from(began).filter(|wait| is_generated(&wait.duid));
        let late =
            open.map(|wait| wait.until.map_or(AFTER, |until| until.saturating_sub(over.max(wait.since))));
        late.max().unwrap_or_default()
    });
    tally.longest_after = tally.longest_after.max(unanswered);
    ensure!(unanswered < PATIENCE, "a client waited {unanswered:?} after the faults were over");
    Ok(())
}

/// When and by whom some clients that have two leases were given them.
fn whose_two(judge: &Judge, since: Duration, leases: &BTreeMap<Prefix, String>) -> Vec<String> {
    let twice = with_two(leases);
    let some: BTreeSet<&String> = twice.iter().take(4).collect();
    let promises = judge.new_promises_from(since).filter_map(|promise| {
        let client = leases.get(&promise.lease).filter(|client| some.contains(client))?;
        let after = promise.at.saturating_sub(since);
        Some(format!("{client}: {} by {} after {after:?}", promise.lease, promise.from))
    });
    let mut promises: Vec<String> = promises.collect();
    promises.sort();
    promises
}

/// The clients that have two addresses, or two prefixes.
fn with_two(leases: &BTreeMap<Prefix, String>) -> BTreeSet<String> {
    let mut seen = BTreeSet::new();
    let again = leases.iter().filter(|(lease, duid)| !seen.insert((lease.is_address(), (*duid).clone())));
    again.map(|(_, duid)| duid.clone()).collect()
}

fn is_generated(duid: &[u8]) -> bool {
    [1, 2].into_iter().any(|run| ClientDuid::client_of(run, duid).is_some())
}
