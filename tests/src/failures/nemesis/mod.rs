//! Random fault injection on real processes under client load, with checks after each round.
//!
//! A *trial* runs one cluster in its own lab, with the clients of a [`Site`] and `visitors`, for several rounds. Each
//! round injects one to three concurrent faults for a few seconds and then reverts them. The store must then respond,
//! and its state is compared with the captured Replies. The seed determines the faults but not their exact timing,
//! since the processes are real. In the last round, a `disaster` also destroys store data. The seed also
//! selects the `provider` features of the visitors' link.

mod disaster;
mod fault;
mod network;
mod provider;
mod verdict;
mod visitors;
mod wall_clock;

use std::collections::BTreeMap;
use std::fmt;
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use rand::rngs::SmallRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};

use super::site::{Site, Workload, is_generated, now, setup};
use crate::disasters::Disaster;
use crate::disks::Disks;
use crate::interop::{Deployment, ExtraConfig, Setup};
use crate::lookup::LookupServer;
use crate::netns::{Lab, Node, Side, wait_until};
use fault::Fault;
use network::RandomNetwork;
use provider::Provider;
use verdict::Round;
use visitors::Visitors;

/// The most rounds that one cluster goes through.
pub const ROUNDS_PER_TRIAL: u64 = 10;

const FRONTENDS: [Node; 2] = [Node::Frontend(Side::A), Node::Frontend(Side::B)];
const STORES: [Node; 3] = [Node::Store(1), Node::Store(2), Node::Store(3)];
const WORKLOAD: Workload = Workload {
    renewing_clients: 40,
    new_clients_per_second: 10,
    max_duration: Duration::from_secs(900),
};
/// How long the load continues after the faults are reverted. Links fail back to their frontends during this time.
const COOLDOWN: Duration = Duration::from_secs(8);
/// Leases change hands for this long between a backup or snapshot and the faults.
const BACKUP_AGE: Duration = Duration::from_secs(10);
/// Long enough for every visitor to return.
const AFTERMATH: Duration = Duration::from_secs(30);
const RECOVERY_TIMEOUT: Duration = Duration::from_secs(60);

/// Statistics over all rounds.
#[derive(Debug, Default)]
pub struct Tally {
    /// Rounds started.
    pub rounds: u64,
    time: Duration,
    faults: BTreeMap<String, u64>,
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
        let Self {
            rounds,
            time,
            new_leases,
            reused,
            fixed,
            second_leases,
            longest_wait,
            ..
        } = self;
        let faults: Vec<String> = self
            .faults
            .iter()
            .map(|(kind, count)| format!("{kind} {count}"))
            .collect();
        write!(
            out,
            "{rounds} rounds in {time:.0?}; {}; {new_leases} new leases, {reused} reused, \
             {fixed} fixed outside pools, {second_leases} second leases; longest wait {longest_wait:.1?}",
            faults.join(", ")
        )
    }
}

/// A cluster and the state that faults can modify.
struct Trial<'lab> {
    /// Dropped before the site: a process that writes to a frozen disk cannot be killed.
    disks: Disks,
    site: Site<'lab>,
    network: RandomNetwork,
    /// The network's version when the round began.
    version: u64,
    _lookup_servers: Vec<LookupServer>,
}

/// Runs one trial and adds its statistics to `tally`.
///
/// # Errors
///
/// If an address was assigned twice, a lease was lost, the faults do not explain a wait or a second lease, or the
/// cluster does not recover.
pub fn run_trial(lab: &Lab, seed: u64, rounds: u64, tally: &mut Tally) -> Result<()> {
    // A separate generator keeps a seed's faults independent of the list of features.
    let provider = Provider::draw(&mut SmallRng::seed_from_u64(!seed));
    println!("seed {seed}: {provider:?}");

    let mut rng = SmallRng::seed_from_u64(seed);
    let mut trial = Trial::start(lab, RandomNetwork::draw(&mut rng, provider))?;
    let visitors = Visitors::start(lab, seed, provider)?;
    let mut is_degraded = false;
    for round in 0..rounds {
        let disaster =
            (round + 1 == rounds).then(|| Disaster::ALL[rng.random_range(0..Disaster::ALL.len())]);
        let draw = if seed % 4 == 3 {
            Fault::draw_for_both_frontends
        } else {
            Fault::draw_some
        };
        let mut faults = draw(&mut rng);
        while disaster.is_some_and(|disaster| !disaster::is_compatible(disaster, &faults)) {
            faults = Fault::draw_some(&mut rng);
        }
        let duration = Duration::from_millis(rng.random_range(500..9000));
        let also = disaster
            .map(|disaster| format!(" and {disaster:?}"))
            .unwrap_or_default();
        let what = format!("seed {seed}, round {round}: {faults:?}{also} for {duration:?}");
        println!("{what}");
        tally.rounds += 1;
        // A frontend that exits may lose unreported leases, which no other node can then confirm (R7).
        let loses_promises = faults.iter().any(|fault| fault.ends_frontend());
        is_degraded = disaster::degrades_service(disaster, &faults);
        trial
            .round(faults, disaster, duration, &mut rng, tally)
            .with_context(|| what.clone())?;
        let skipped = visitors.take_skipped();
        ensure!(
            skipped == 0 || loses_promises,
            "{what}: {skipped} Replies omitted the renewed lease"
        );
    }
    visitors.stop()?;
    for outcome in trial.site.stop_loads()? {
        ensure!(
            outcome.report.passed || is_degraded,
            "wrong answers: {}",
            outcome.report
        );
    }
    ensure!(
        trial.site.stop_capture()? == 0,
        "frames were missed, so the result is inconclusive"
    );
    Ok(())
}

impl<'lab> Trial<'lab> {
    fn start(lab: &'lab Lab, network: RandomNetwork) -> Result<Self> {
        let dirs = STORES
            .into_iter()
            .map(|node| Deployment::data_dir(lab, node));
        let disks = Disks::mount(&dirs.collect::<Result<Vec<_>>>()?)?;
        let mut wrappers = Vec::new();
        for node in Deployment::nodes() {
            let disk = if STORES.contains(&node) {
                disks.enter()
            } else {
                Vec::new()
            };
            wrappers.push((node, [disk, wall_clock::wrapper(lab, node)?].concat()));
        }

        let (lookup_servers, store) = if network.provider.has_lookup {
            provider::start_lookup(lab)?
        } else {
            Default::default()
        };

        let site = Site::start(
            lab,
            Setup {
                wrappers,
                network: Some(network.text()),
                extra: ExtraConfig {
                    store,
                    ..ExtraConfig::default()
                },
                ..setup()
            },
            WORKLOAD,
        )?;
        site.wait_steady()?;
        Ok(Self {
            disks,
            site,
            network,
            version: 0,
            _lookup_servers: lookup_servers,
        })
    }

    fn round(
        &mut self,
        mut faults: Vec<Fault>,
        disaster: Option<Disaster>,
        duration: Duration,
        rng: &mut SmallRng,
        tally: &mut Tally,
    ) -> Result<()> {
        let list = |site: &Site<'_>| {
            wait_until("the store's list of leases", RECOVERY_TIMEOUT, || {
                Ok(site.committed().ok())
            })
        };
        let started = now()?;
        if let Some(disaster) = disaster {
            *tally.faults.entry(format!("{disaster:?}")).or_default() += 1;
            disaster.prepare(self)?;
            self.site.run_for(BACKUP_AGE);
        }
        let before = list(&self.site)?;
        self.version = wait_until("the network's version", RECOVERY_TIMEOUT, || {
            Ok(self
                .site
                .cluster
                .admin(&["status"])
                .ok()
                .and_then(|status| status["network_version"].as_u64()))
        })?;
        for fault in &faults {
            *tally.faults.entry(fault.kind().to_owned()).or_default() += 1;
            fault.inject(self)?;
            self.site
                .run_for(Duration::from_millis(rng.random_range(0..700)));
        }
        disaster.map_or(Ok(()), |disaster| disaster.strike(self))?;
        self.site.run_for(duration);
        faults.shuffle(rng);
        faults
            .iter()
            .filter(|fault| !fault.is_command())
            .try_for_each(|fault| fault.revert(self))?;
        disaster.map_or(Ok(()), |disaster| disaster::recover(disaster, self))?;
        faults
            .iter()
            .filter(|fault| fault.is_command())
            .try_for_each(|fault| fault.revert(self))?;
        if disaster::degrades_service(disaster, &faults) {
            self.site.run_for(AFTERMATH);
            self.check_processes()?;
            tally.time += now()?.saturating_sub(started);
            return self.site.with_checker(verdict::check_unique);
        }
        self.site.cluster.wait_serving(&[Side::A, Side::B])?;
        let round = Round {
            faults: &faults,
            has_disaster: disaster.is_some(),
            started,
            ended: now()?,
        };
        self.settle(round.ended)?;

        let after = list(&self.site)?;
        let end = now()?;
        tally.time += end.saturating_sub(started);
        let result = self.site.with_checker(|checker| -> Result<()> {
            tally.new_leases += checker.new_promises_since(started).count();
            tally.reused += checker
                .new_promises_since(started)
                .filter(|new| new.is_reused)
                .count();
            tally.fixed += checker
                .new_promises_since(started)
                .filter(|new| network::is_outside_pools(new.lease))
                .count();
            round.check_leases(checker, end, [&before, &after])?;
            let second = round.second_leases(checker)?;
            let longest = round.longest_wait(checker, end)?;
            println!("    {second} second leases, longest wait {longest:.1?}");
            tally.second_leases += second;
            tally.longest_wait = tally.longest_wait.max(longest);
            Ok(())
        });
        let hour = started.as_secs() / 3600 % 24;
        let minute = started.as_secs() / 60 % 60;
        let second = started.as_secs_f64() % 60.0;
        result
            .with_context(|| format!("the round began at {hour:02}:{minute:02}:{second:05.2} UTC"))
    }

    /// Checks that all processes are running and that all store nodes catch up.
    fn check_processes(&mut self) -> Result<()> {
        for node in Deployment::nodes() {
            if let Some(output) = self.site.cluster.try_reap(node)? {
                bail!("{node} exited unexpectedly:\n{output}");
            }
        }
        STORES
            .into_iter()
            .try_for_each(|node| self.site.cluster.wait_caught_up(node))
    }

    /// Waits for full recovery, including service for the clients that were waiting at `ended`.
    fn settle(&mut self, ended: Duration) -> Result<()> {
        self.site.run_for(COOLDOWN);
        self.check_processes()?;
        wait_until("all clients to be served", RECOVERY_TIMEOUT, || {
            let is_open = self.site.with_checker(|checker| {
                checker.waits_since(ended).any(|wait| {
                    wait.until.is_none() && wait.since < ended && is_generated(&wait.duid)
                })
            });
            Ok((!is_open).then_some(()))
        })
    }
}
