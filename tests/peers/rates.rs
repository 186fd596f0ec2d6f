//! The rounds in which all contestants get the same loads.

use std::path::{Path, PathBuf};

use anyhow::Result;
use clap::ValueEnum as _;
use leasehold_tests::netns::Lab;

use crate::Options;
use crate::contestant::Contestant;
use crate::figures::Figures;
use crate::generator::CLIENTS_A_SECOND;

/// Clients that wait for answers at once.
pub(crate) const IN_FLIGHT: u32 = 32;

pub(crate) fn measure(options: &Options, figures: &mut Figures) -> Result<()> {
    let mut chosen = Contestant::value_variants().to_vec();
    chosen.retain(|contestant| options.only.is_empty() || options.only.contains(contestant));
    // Kea's rate sets the pace of the light load.
    chosen.sort_by_key(|contestant| *contestant != Contestant::Kea);
    for round in 1..=options.rounds {
        for contestant in &chosen {
            let others = options.other.iter().filter(|_| contestant.is_leasehold()).map(PathBuf::as_path);
            for program in [None].into_iter().chain(others.map(Some)) {
                eprintln!("round {round} of {}: {}", options.rounds, contestant.name_with(program));
                in_lab(|lab| one(lab, *contestant, program, options.seconds, figures))?;
            }
        }
    }
    Ok(())
}

/// Runs something in a new lab. An error has the ends of the lab's logs.
pub(crate) fn in_lab(work: impl FnOnce(&Lab) -> Result<()>) -> Result<()> {
    let lab = Lab::build().map_err(|error| error.context("the bench needs root, for network namespaces"))?;
    work(&lab).map_err(|error| anyhow::anyhow!("{error:#}\nThe logs end with:\n{}", lab.log_tails(15)))
}

fn one(
    lab: &Lab,
    contestant: Contestant,
    program: Option<&Path>,
    seconds: u32,
    figures: &mut Figures,
) -> Result<()> {
    let name = &contestant.name_with(program);
    let serving = contestant.start(lab, program)?;
    let generator = contestant.generator(lab);
    generator.first_lease(1)?;
    let all_out = format!("--in-flight {IN_FLIGHT} --duration {seconds}s");

    let arguments = format!("{all_out} --clients {} --seed 2", CLIENTS_A_SECOND * seconds);
    let exchanges = generator.measure(&serving, "new_lease", &arguments)?;
    exchanges.note(figures, name, "exchanges");

    // So many that a lease is not renewed twice within one batch to the store, which would flatter Leasehold. The slow
    // ones would not give that many leases in the time.
    let clients = (exchanges.per_second / 5.0).max(f64::from(IN_FLIGHT));
    let arguments = format!("{all_out} --clients {clients:.0} --renew-interval 0s --seed 3");
    generator.measure(&serving, "renewal", &arguments)?.note(figures, name, "renewals");

    let keas = figures.median(Contestant::Kea.name(), "exchanges.per_second");
    if let Some(half) = keas.map(|rate| rate / 2.0).filter(|half| *half < exchanges.per_second) {
        let clients = half * f64::from(seconds + 1);
        let arguments = format!("--rate {half:.0}/s --duration {seconds}s --clients {clients:.0} --seed 4");
        generator.measure(&serving, "new_lease", &arguments)?.note(figures, name, "light");
    }
    // perfdhcp sends to one server only. It does not wait for answers, so it is told to offer what was just served.
    if contestant.sides().len() == 1 {
        figures.note(name, "perfdhcp.per_second", generator.perfdhcp(exchanges.per_second, seconds)?);
    }
    Ok(())
}
