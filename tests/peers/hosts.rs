//! Importing a million host reservations, and restarting with them.

use std::fmt::Write as _;
use std::net::Ipv6Addr;
use std::path::Path;

use anyhow::{Context as _, Result};
use leasehold_load::message::ClientDuid;
use leasehold_proto::types::Duid;
use leasehold_tests::disasters::Stores as _;
use leasehold_tests::netns::Lab;

use crate::contestant::{Contestant, restart_all, time_admin};
use crate::metrics::Metrics;
use crate::rates::in_lab;
use crate::{Options, usage};

const HOSTS: u32 = 1_000_000;
const SEED: u32 = 2;

pub(crate) fn measure(options: &Options, metrics: &mut Metrics) -> Result<()> {
    options
        .programs(options.scale_rounds)
        .try_for_each(|program| in_lab(|lab| run_round(lab, program, metrics)))
}

fn run_round(lab: &Lab, program: Option<&Path>, metrics: &mut Metrics) -> Result<()> {
    let name = Contestant::Leasehold.name_with(program);
    eprintln!("hosts: {name}");
    let mut cluster = Contestant::Leasehold
        .start(lab, program)?
        .cluster
        .context("Leasehold has a cluster")?;
    let mut text = "name,duid,addresses\n".to_owned();
    for host in 0..HOSTS {
        let address =
            Ipv6Addr::from(lab.relay_link_address().to_bits() + 0x1000 + u128::from(host));
        writeln!(
            text,
            "host-{host},{},{address}",
            Duid::new(ClientDuid::new(SEED, host).as_bytes())?
        )?;
    }
    std::fs::write(cluster.dir().join("hosts.csv"), text)?;
    metrics.record(
        &name,
        "hosts.import_s",
        time_admin(&cluster, &["hosts", "import", "hosts.csv"])?,
    );
    for kind in ["frontend", "store"] {
        let mib = usage::resident_bytes(&usage::sample(), kind) / f64::from(1 << 20);
        metrics.record(&name, &format!("hosts.{kind}_mib"), mib);
    }
    let started = restart_all(&mut cluster)?;
    let served = Contestant::Leasehold
        .generator(lab)
        .first_lease(SEED.into())?;
    metrics.record(&name, "hosts.restart_s", (served - started).as_secs_f64());
    Ok(())
}
