//! Faults drawn from a seed, on real processes under clients, and a verdict after each round.
//!
//! A *life* is one cluster in a lab of its own, with the clients of a [`Site`] and with `visitors`. It goes through some
//! rounds. In each, one to three faults happen at once, last some seconds and are undone. Then the store must answer,
//! and everything is compared with what Replies promised. Which faults come is drawn from the seed. When each of them
//! takes effect is not: the processes are real.

mod fault;
mod network;
mod verdict;
mod visitors;
mod wall_clock;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom as _;
use rand::{Rng as _, SeedableRng as _};

use super::site::{Site, Work, is_generated, now, setup};
use crate::disks::Disks;
use crate::interop::{Deployment, Setup};
use crate::netns::{Lab, Node, Side, wait_until};
use fault::Fault;
use network::DrawnNetwork;
use verdict::Round;
use visitors::Visitors;

/// The most rounds that one cluster goes through.
pub const ROUNDS_OF_A_LIFE: u64 = 10;

const FRONTENDS: [Node; 2] = [Node::Frontend(Side::A), Node::Frontend(Side::B)];
const STORES: [Node; 3] = [Node::Store(1), Node::Store(2), Node::Store(3)];
const WORK: Work = Work { regulars: 40, newcomers_per_second: 10, longest: Duration::from_secs(900) };
/// How long the clients work after the faults are undone. A link is given back to its frontend in this time.
const AFTER: Duration = Duration::from_secs(8);
const HEALING: Duration = Duration::from_secs(60);

/// What came of all rounds.
#[derive(Debug, Default)]
pub struct Tally {
    /// Rounds that were begun.
    pub rounds: u64,
    time: Duration,
    faults: BTreeMap<&'static str, u64>,
    new_leases: usize,
    /// Leases that another client had before.
    reused: usize,
    /// Leases of addresses that are in no pool.
    fixed: usize,
    second_leases: usize,
    longest_wait: Duration,
}

impl fmt::Display for Tally {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { rounds, time, new_leases, reused, fixed, second_leases, longest_wait, .. } = self;
        let faults: Vec<String> = self.faults.iter().map(|(kind, count)| format!("{kind} {count}")).collect();
        write!(
            out,
            "{rounds} rounds in {time:.0?}; {}; {new_leases} new leases, {reused} of them another client's before, \
             {fixed} fixed outside pools, {second_leases} a client's second; longest wait {longest_wait:.1?}",
            faults.join(", ")
        )
    }
}

/// A cluster, and what faults can change of it.
struct Life<'lab> {
    /// Dropped before the site: a process that writes to a frozen disk cannot be killed.
    disks: Disks,
    site: Site<'lab>,
    network: DrawnNetwork,
    /// The network's version when the round began.
    version: u64,
}

/// One life from a seed. Adds what it saw to `tally`.
///
/// # Errors
/// When an address was given twice, a lease was lost, or the faults do not explain a wait or a second lease; when the
/// cluster does not come back.
pub fn live(lab: &Lab, seed: u64, rounds: u64, tally: &mut Tally) -> Result<()> {
    let mut rng = SmallRng::seed_from_u64(seed);
    let mut life = Life::start(lab, DrawnNetwork::draw(&mut rng))?;
    let visitors = Visitors::start(lab, seed)?;
    for round in 0..rounds {
        let faults =
            if seed % 4 == 3 { Fault::draw_for_both_frontends(&mut rng) } else { Fault::draw_some(&mut rng) };
        let lasting = Duration::from_millis(rng.random_range(500..9000));
        let what = format!("seed {seed}, round {round}: {faults:?} for {lasting:?}");
        println!("{what}");
        tally.rounds += 1;
        // A process that ends may take promises with it, of which nobody can speak afterwards (R7).
        let loses_promises = faults.iter().any(|fault| {
            matches!(fault, Fault::Killed(Node::Frontend(_)) | Fault::Stopped(Node::Frontend(_)))
        });
        life.round(faults, lasting, &mut rng, tally).with_context(|| what.clone())?;
        let passed_over = visitors.take_passed_over();
        ensure!(
            passed_over == 0 || loses_promises,
            "{what}: {passed_over} Renews got no word on their lease"
        );
    }
    visitors.end()?;
    for outcome in life.site.end_loads()? {
        ensure!(outcome.report.passed, "wrong answers: {}", outcome.report);
    }
    ensure!(life.site.end_capture()? == 0, "frames were not read: nothing can be concluded");
    Ok(())
}

impl<'lab> Life<'lab> {
    fn start(lab: &'lab Lab, network: DrawnNetwork) -> Result<Self> {
        let folders = STORES.into_iter().map(|node| Deployment::data_folder(lab, node));
        let disks = Disks::mount(&folders.collect::<Result<Vec<_>>>()?)?;
        let mut wrapped = Vec::new();
        for node in Deployment::nodes() {
            let disk = if STORES.contains(&node) { disks.enter() } else { Vec::new() };
            wrapped.push((node, [disk, wall_clock::wrapper(lab, node)?].concat()));
        }
        let site = Site::start(lab, Setup { wrapped, network: Some(network.text()), ..setup() }, WORK)?;
        site.calm()?;
        Ok(Self { disks, site, network, version: 0 })
    }

    fn round(
        &mut self,
        mut faults: Vec<Fault>,
        lasting: Duration,
        rng: &mut SmallRng,
        tally: &mut Tally,
    ) -> Result<()> {
        let list =
            |site: &Site<'_>| wait_until("the store's list of leases", HEALING, || Ok(site.committed().ok()));
        let began = now()?;
        let before = list(&self.site)?;
        self.version = wait_until("the network's version", HEALING, || {
            Ok(self
                .site
                .cluster
                .admin(&["status"])
                .ok()
                .and_then(|status| status["network_version"].as_u64()))
        })?;
        for fault in &faults {
            *tally.faults.entry(fault.kind()).or_default() += 1;
            fault.begin(self)?;
            self.site.go_on(Duration::from_millis(rng.random_range(0..700)));
        }
        self.site.go_on(lasting);
        faults.shuffle(rng);
        faults.sort_by_key(|fault| fault.is_command());
        for fault in &faults {
            fault.end(self)?;
        }
        self.site.cluster.wait_serving(&[Side::A, Side::B])?;
        let round = Round { faults: &faults, began, over: now()? };
        self.settle(round.over)?;

        let after = list(&self.site)?;
        let end = now()?;
        tally.time += end.saturating_sub(began);
        let judged = self.site.look(|judge| -> Result<()> {
            tally.new_leases += judge.new_promises_from(began).count();
            tally.reused += judge.new_promises_from(began).filter(|new| new.is_reused).count();
            tally.fixed +=
                judge.new_promises_from(began).filter(|new| network::is_outside_pools(new.lease)).count();
            round.check_leases(judge, end, [&before, &after])?;
            let (second, longest) = (round.second_leases(judge)?, round.longest_wait(judge, end)?);
            println!("    {second} second leases, longest wait {longest:.1?}");
            tally.second_leases += second;
            tally.longest_wait = tally.longest_wait.max(longest);
            Ok(())
        });
        let (hour, minute, second) =
            (began.as_secs() / 3600 % 24, began.as_secs() / 60 % 60, began.as_secs_f64() % 60.0);
        judged.with_context(|| format!("the round began at {hour:02}:{minute:02}:{second:05.2} UTC"))
    }

    /// Waits until nothing is left of a round: all processes run, all store nodes are up to date, and the clients that
    /// waited at `over` are served.
    fn settle(&mut self, over: Duration) -> Result<()> {
        self.site.go_on(AFTER);
        for node in Deployment::nodes() {
            if let Some(output) = self.site.cluster.ended(node)? {
                bail!("{node} ended by itself:\n{output}");
            }
        }
        STORES.into_iter().try_for_each(|node| self.site.cluster.wait_caught_up(node))?;
        wait_until("all clients to be served", HEALING, || {
            let is_open = self.site.look(|judge| {
                judge
                    .waits_from(over)
                    .any(|wait| wait.until.is_none() && wait.since < over && is_generated(&wait.duid))
            });
            Ok((!is_open).then_some(()))
        })
    }
}
