//! `make bench`: compares Leasehold with Kea, ISC dhcpd and canned responses in a single run on one machine.
//!
//! Each round restarts every [`Contestant`] in fresh network namespaces and applies the same load, so background
//! noise affects all equally. [`rates`] runs that comparison. The other parts measure Leasehold alone: [`history`],
//! [`cores`], [`crash`], [`hosts`] and [`scale`]. Results are printed as tables and saved as JSON and charts.
//!
//! To evaluate a change, measure both binaries in one run with `--parts rates --only kea,leasehold --other FILE`.
//! The variance between runs exceeds most improvements.

mod charts;
mod contestant;
mod cores;
mod crash;
mod generator;
mod goals;
mod history;
mod hosts;
mod kea;
mod messages;
mod metrics;
mod operations;
mod rates;
mod scale;
mod tables;
mod usage;

use std::fs;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result};
use clap::Parser;

use contestant::Contestant;
use metrics::Metrics;

/// Measures Leasehold beside its peers. Needs root, for network namespaces.
#[derive(Debug, Parser, serde::Serialize)]
struct Options {
    /// Comma-separated list of parts to run.
    #[arg(
        long,
        value_delimiter = ',',
        default_value = "rates,history,cores,crash,hosts,scale"
    )]
    parts: Vec<Part>,
    /// Number of rounds. Medians are reported.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(0..=100))]
    rounds: u32,
    /// Duration of each load, in seconds.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=60))]
    seconds: u32,
    /// Comma-separated list of contestants to run.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Contestant>,
    /// An additional `leasehold` binary to measure. May be repeated.
    #[arg(long, value_name = "FILE")]
    other: Vec<PathBuf>,
    /// Rounds of the burst benchmark, with and without a sender thread.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(0..=100))]
    core_rounds: u32,
    /// Number of leases in the scale benchmark. Each million needs 1 GiB.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(100_000..))]
    leases: u32,
    /// Rounds of the scale and hosts benchmarks.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(0..=100))]
    scale_rounds: u32,
    /// Output directory for the JSON, tables and charts.
    #[arg(long, value_name = "DIR", default_value = "target/bench")]
    out: PathBuf,
}

impl Options {
    /// The binaries to measure, once per round. `None` is the one that was just built.
    fn programs(&self, rounds: u32) -> impl Iterator<Item = Option<&Path>> {
        (0..rounds).flat_map(|_| {
            [None]
                .into_iter()
                .chain(self.other.iter().map(|file| Some(file.as_path())))
        })
    }
}

#[derive(Clone, Copy, Debug, clap::ValueEnum, serde::Serialize)]
enum Part {
    Rates,
    History,
    Cores,
    Crash,
    Hosts,
    Scale,
}

fn main() -> Result<()> {
    let options = Options::parse();
    fs::create_dir_all(&options.out)
        .with_context(|| format!("cannot make {}", options.out.display()))?;
    let save = |name: &str, text: &str| {
        let file = options.out.join(name);
        fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))
    };
    let mut metrics = Metrics::new(&options);
    // Report partial results even after a failure.
    let measured = options.parts.iter().try_for_each(|part| {
        let measure = match part {
            Part::Rates => rates::measure,
            Part::History => history::measure,
            Part::Cores => cores::measure,
            Part::Crash => crash::measure,
            Part::Hosts => hosts::measure,
            Part::Scale => scale::measure,
        };
        measure(&options, &mut metrics)
    });
    let tables =
        tables::all(&metrics) + "\n" + &goals::table(&options, &metrics).unwrap_or_default();
    println!("{tables}");
    save("figures.json", &serde_json::to_string_pretty(&metrics)?)?;
    save("tables.md", &tables)?;
    for (name, chart) in charts::all(&metrics) {
        save(name, &chart)?;
    }
    println!(
        "The results of all rounds, these tables and the charts are in {}",
        options.out.display()
    );
    measured
}
