//! `make bench`: Leasehold beside Kea, ISC dhcpd and canned answers, on one machine in one run.
//!
//! In each round every [`Contestant`] starts anew, in network namespaces of its own, and gets the same load. So a busy
//! hour of the machine hits all of them alike. [`rates`] measures that, [`cores`] what a second core gains, and
//! [`scale`] what many leases cost Leasehold. The figures are printed as tables, and saved as JSON and as charts.
//!
//! To evaluate a change, measure both binaries in one run, with `--only kea,leasehold --other FILE`. Separate runs
//! differ by more than most changes gain.

mod charts;
mod contestant;
mod cores;
mod figures;
mod generator;
mod goals;
mod kea;
mod rates;
mod scale;
mod tables;
mod usage;

use std::fs;
use std::path::PathBuf;

use anyhow::{Context as _, Result};
use clap::Parser;

use contestant::Contestant;
use figures::Figures;

/// Measures Leasehold beside its peers. Needs root, for network namespaces.
#[derive(Debug, Parser, serde::Serialize)]
struct Options {
    /// Rounds, of whose figures the medians count.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(0..=100))]
    rounds: u32,
    /// Seconds of each load.
    #[arg(long, default_value_t = 3, value_parser = clap::value_parser!(u32).range(1..=60))]
    seconds: u32,
    /// Only these contestants, with commas between them.
    #[arg(long, value_delimiter = ',')]
    only: Vec<Contestant>,
    /// Another `leasehold` program, to be measured beside the one that was built. May be repeated.
    #[arg(long, value_name = "FILE")]
    other: Vec<PathBuf>,
    /// Rounds in which a frontend answers a burst without a thread that sends, and with one.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(0..=100))]
    core_rounds: u32,
    /// Leases of the rounds at scale. Each million takes 2 GiB.
    #[arg(long, default_value_t = 1_000_000, value_parser = clap::value_parser!(u32).range(100_000..))]
    leases: u32,
    /// Rounds at scale.
    #[arg(long, default_value_t = 5, value_parser = clap::value_parser!(u32).range(0..=100))]
    scale_rounds: u32,
    /// The folder for the JSON, the tables and the charts.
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
    let mut figures = Figures::new(&options);
    // What was measured before a failure is still worth its tables.
    let measured = [rates::measure, cores::measure, scale::measure]
        .into_iter()
        .try_for_each(|measure| measure(&options, &mut figures));
    let tables = tables::all(&figures);
    println!("{tables}");
    save("figures.json", &serde_json::to_string_pretty(&figures)?)?;
    save("tables.md", &tables)?;
    for (name, chart) in charts::all(&figures) {
        save(name, &chart)?;
    }
    println!("The figures of all rounds, these tables and the charts are in {}", options.out.display());
    measured
}
