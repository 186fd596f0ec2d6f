//! What many leases cost Leasehold: processor time, memory, and the time to come back after failures.

use std::path::{Path, PathBuf};
use std::time::Instant;

use anyhow::{Context as _, Result};
use leasehold_tests::interop::Deployment;
use leasehold_tests::netns::{Lab, Node, Side, wait_until};

use crate::contestant::{Contestant, PATIENCE, Serving, untold};
use crate::figures::Figures;
use crate::generator::{CLIENTS_A_SECOND, Generator};
use crate::rates::{IN_FLIGHT, in_lab};
use crate::{Options, usage};

const FRONTEND: Node = Node::Frontend(Side::A);
/// The leases that a frontend gives while it is cut off, and tells afterwards.
const BACKLOG: u32 = 300_000;

pub(crate) fn measure(options: &Options, figures: &mut Figures) -> Result<()> {
    for round in 1..=options.scale_rounds {
        for program in [None].into_iter().chain(options.other.iter().map(PathBuf::as_path).map(Some)) {
            let name = Contestant::Leasehold.name_with(program);
            eprintln!("round {round} of {} with {} leases: {name}", options.scale_rounds, options.leases);
            in_lab(|lab| one(lab, program, options, figures))?;
        }
    }
    Ok(())
}

fn one(lab: &Lab, program: Option<&Path>, options: &Options, figures: &mut Figures) -> Result<()> {
    let name = &Contestant::Leasehold.name_with(program);
    let mut serving = Contestant::Leasehold.start(lab, program)?;
    let generator = Contestant::Leasehold.generator(lab);
    let seconds = options.seconds;
    let new_clients = |seed: u32| {
        format!(
            "--in-flight {IN_FLIGHT} --duration {seconds}s --clients {} --seed {seed}",
            CLIENTS_A_SECOND * seconds
        )
    };
    generator.measure(&serving, "new_lease", &new_clients(2))?.note(figures, name, "few");
    let (few, leases_of_few) = (usage::now(), leases(&serving)?);

    fill(&generator, f64::from(options.leases) - leases_of_few, 3)?;
    serving.settle()?;
    let (many, leases_of_many) = (usage::now(), leases(&serving)?);
    figures.note(name, "scale.leases", leases_of_many);
    for kind in ["frontend", "store"] {
        let (before, after) = (usage::resident_octets(&few, kind), usage::resident_octets(&many, kind));
        figures.note(name, &format!("scale.{kind}_mib"), after / f64::from(1 << 20));
        figures.note(name, &format!("scale.{kind}_octets_a_lease"), after / leases_of_many);
        figures.note(
            name,
            &format!("scale.{kind}_octets_a_further_lease"),
            (after - before) / (leases_of_many - leases_of_few),
        );
    }
    generator.measure(&serving, "new_lease", &new_clients(4))?.note(figures, name, "many");

    let cluster = serving.cluster.as_mut().context("Leasehold has a cluster")?;
    let mut note = |figure: &str, value: f64| figures.note(name, figure, value);
    cluster.kill_node(FRONTEND)?;
    let began = Instant::now();
    cluster.run(FRONTEND)?;
    note("scale.fresh_frontend_first_lease_s", (generator.first_lease(5)? - began).as_secs_f64());
    wait_loaded(cluster)?;
    note("scale.fresh_frontend_loaded_s", began.elapsed().as_secs_f64());

    let all = || Deployment::nodes().filter(|node| *node != Node::Frontend(Side::B));
    all().try_for_each(|node| cluster.kill_node(node))?;
    let began = Instant::now();
    all().try_for_each(|node| cluster.run(node))?;
    note("scale.restart_first_lease_s", (generator.first_lease(6)? - began).as_secs_f64());
    wait_loaded(cluster)?;

    note("scale.committed_per_second", backlog(&generator, cluster)?);
    Ok(())
}

/// A deployment's own patience is too short for many millions of leases.
fn wait_loaded(cluster: &Deployment<'_>) -> Result<()> {
    wait_until("the frontend to load all leases", PATIENCE, || Ok(cluster.wait_serving(&[Side::A]).ok()))
}

fn leases(serving: &Serving<'_>) -> Result<f64> {
    let status = serving.cluster.as_ref().context("Leasehold has a cluster")?.admin(&["status"])?;
    status["leases"]["ACTIVE"].as_f64().with_context(|| format!("no count of leases in {status}"))
}

/// Gives so many new clients a lease. The generator runs for its whole time, so each run gets what it can finish.
fn fill(generator: &Generator<'_>, mut missing: f64, seed: u32) -> Result<()> {
    let mut run = 0;
    while missing >= 1.0 {
        run += 1;
        let clients = missing.min(f64::from(3 * CLIENTS_A_SECOND));
        let arguments =
            format!("--in-flight 128 --duration 3s --clients {clients:.0} --seed {}", seed * 100_000 + run);
        missing -= generator.load(&arguments)?["leases_given"].as_f64().context("no count of leases")?;
    }
    Ok(())
}

/// How many updates a second the store commits when no client takes a core from it. The frontend renews leases while
/// it is cut off, and tells them afterwards. Its heartbeats show how far it has come, to a fifth of a second.
fn backlog(generator: &Generator<'_>, cluster: &Deployment<'_>) -> Result<f64> {
    // The clients of `fill` come again, and ask for what they have.
    generator.lab.cut(FRONTEND, "eth1")?;
    fill(generator, BACKLOG.into(), 3)?;
    generator.lab.heal(FRONTEND)?;
    let (began, waiting) = wait_until("the frontend to be back", PATIENCE, || {
        Ok(Some(untold(cluster)?).filter(|waiting| *waiting > 0.0).map(|waiting| (Instant::now(), waiting)))
    })?;
    wait_until("the store to have all leases", PATIENCE, || {
        // Each question is a process that takes a core for a moment.
        std::thread::sleep(std::time::Duration::from_millis(80));
        Ok((untold(cluster)? == 0.0).then_some(()))
    })?;
    Ok(waiting / began.elapsed().as_secs_f64())
}
