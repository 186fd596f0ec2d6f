//! The cost of the lease history: two followers apply the same entries, and only one records them.

use std::fs;
use std::path::Path;
use std::time::Duration;

use anyhow::{Context as _, Result};
use leasehold_load::Target;
use leasehold_load::cpu::cpu_time;
use leasehold_tests::disasters::Stores as _;
use leasehold_tests::interop::name_of;
use leasehold_tests::netns::Lab;

use crate::Options;
use crate::contestant::{Contestant, HISTORY, followers};
use crate::metrics::Metrics;
use crate::rates::in_lab;

const CLIENTS: u32 = 100_000;
/// Longer than store nodes defer their writes.
const WRITE_DELAY: Duration = Duration::from_secs(5);

pub(crate) fn measure(options: &Options, metrics: &mut Metrics) -> Result<()> {
    options
        .programs(options.rounds)
        .try_for_each(|program| in_lab(|lab| run_round(lab, program, metrics)))
}

fn run_round(lab: &Lab, program: Option<&Path>, metrics: &mut Metrics) -> Result<()> {
    let name = Contestant::Leasehold.name_with(program);
    eprintln!("history: {name}");
    let mut cluster = Contestant::Leasehold
        .start(lab, program)?
        .cluster
        .context("Leasehold has a cluster")?;
    let generator = Contestant::Leasehold.generator(lab);
    let [with, without] = followers(&cluster)?;
    let file = cluster.dir().join(format!("{}.toml", name_of(without)?));
    fs::write(&file, fs::read_to_string(&file)?.replace(HISTORY, ""))?;
    cluster.kill_node(without)?;
    cluster.run(without)?;
    cluster.wait_caught_up(without)?;

    let with = cluster.process(with)?.pid();
    let without = cluster.process(without)?.pid();
    let cpu = || anyhow::Ok((cpu_time(with)?.used, cpu_time(without)?.used));
    // The history skips a renewal that follows the last one within minutes, unless it comes through another relay.
    for (metric, relay) in [("history.new", 0), ("history.renewed", 1)] {
        let mut plan = generator.plan(CLIENTS, 2);
        if let Target::Relay { link_address, .. } = &mut plan.target {
            *link_address = (link_address.to_bits() + relay).into();
        }
        let before = cpu()?;
        generator.run_until(plan, CLIENTS)?;
        std::thread::sleep(WRITE_DELAY);
        let after = cpu()?;
        metrics.record(
            &name,
            metric,
            (after.0 - before.0).div_duration_f64(after.1 - before.1),
        );
    }
    Ok(())
}
