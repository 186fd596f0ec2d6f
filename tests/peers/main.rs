//! `make bench`: compares Leasehold with Kea, ISC dhcpd and canned responses in a single run on one machine.
//!
//! Each round restarts every [`Contestant`] in fresh network namespaces and applies the same load, so background
//! noise affects all equally. [`rates`] runs that comparison, [`cores`] measures the benefit of a second core, and
//! [`scale`] the cost of many leases. Results are printed as tables and saved as JSON and charts.
//!
//! To evaluate a change, measure both binaries in one run with `--only kea,leasehold --other FILE`. The variance
//! between runs exceeds most improvements.

mod charts;
mod contestant;
mod cores;
mod generator;
mod goals;
mod kea;
mod metrics;
mod rates;
mod scale;
mod tables;
mod usage;

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Parser;

use contestant::Contestant;
use metrics::Metrics;

/// Measures Leasehold beside its peers. Needs root, for network namespaces.
#[derive(Debug, Parser, serde::Serialize)]
struct Options {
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
    /// Number of leases in the scale benchmark. Each million needs 2 GiB.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(100_000..))]
    leases: u32,
    /// Rounds of the scale benchmark.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(0..=100))]
    scale_rounds: u32,
    /// Output directory for the JSON, tables and charts.
    #[arg(long, value_name = "DIR", default_value = "target/bench")]
    out: PathBuf,
}

fn main() -> Result<()> {
    let options = Options::parse();
    fs::create_dir_all(&options.out).with_context(|| format!("cannot make {}", options.out.display()))?;
    let save = |name: &str, text: &str| {
        let file = options.out.join(name);
        fs::write(&file, text).with_context(|| format!("cannot write {}", file.display()))
    };
    let mut metrics = Metrics::new(&options);
    // Report partial results even after a failure.
    let measured = [rates::measure, cores::measure, scale::measure]
        .into_iter()
        .try_for_each(|measure| measure(&options, &mut metrics));
    let tables = tables::all(&metrics);
    println!("{tables}");
    save("figures.json", &serde_json::to_string_pretty(&metrics)?)?;
    save("tables.md", &tables)?;
    for (name, chart) in charts::all(&metrics) {
        save(name, &chart)?;
    }
    println!("The results of all rounds, these tables and the charts are in {}", options.out.display());
    measured
}
