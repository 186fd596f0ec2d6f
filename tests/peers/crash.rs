//! How many leases the active frontend leaves unreported when it is killed, and how many its partner then renews.

use std::net::Ipv6Addr;
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result};
use leasehold_load::Plan;
use leasehold_tests::dhcp::{Level, Message, Relay};
use leasehold_tests::netns::{Lab, Node, Prefix, Side};

use crate::Options;
use crate::contestant::Contestant;
use crate::generator::finish;
use crate::messages::{renew, solicit};
use crate::metrics::Metrics;
use crate::rates::in_lab;

/// New leases per second.
pub(crate) const RATES: [u32; 3] = [100, 500, 20_000];

pub(crate) fn measure(options: &Options, metrics: &mut Metrics) -> Result<()> {
    for (round, program) in (0..).zip(options.programs(options.rounds)) {
        eprintln!("crash: {}", Contestant::Leasehold.name_with(program));
        // Each round ends at another point between two batches.
        let duration = Duration::from_millis(1500 + round * 17 % 50);
        for rate in RATES {
            in_lab(|lab| run_round(lab, program, rate, duration, metrics))?;
        }
    }
    Ok(())
}

fn run_round(
    lab: &Lab,
    program: Option<&Path>,
    rate: u32,
    duration: Duration,
    metrics: &mut Metrics,
) -> Result<()> {
    let mut cluster = Contestant::LeaseholdPair
        .start(lab, program)?
        .cluster
        .context("Leasehold has a cluster")?;
    let generator = Contestant::LeaseholdPair.generator(lab);
    let run = generator.start(Plan {
        rate_per_sec: Some(rate.into()),
        ..generator.plan(3 * rate, 2)
    })?;
    sleep(duration);
    cluster.kill_node(Node::Frontend(Side::A))?;
    let outcome = finish(run)?;
    generator.first_lease(3)?;
    // The partner reports its own leases meanwhile.
    sleep(Duration::from_secs(1));
    let stored = cluster.active_leases()?;

    let relay = Relay::in_lab(lab, Ipv6Addr::UNSPECIFIED, &[Side::B])?;
    let exchange = |client: u32, message: Message| {
        relay.forward(&Level::new(lab.relay_link_address(), client + 1), &message)?;
        relay
            .receive(Duration::from_secs(10))?
            .context("the partner does not respond")
    };
    let advertise = exchange(0, solicit(0))?;
    let server = advertise
        .server_id()
        .context("the Advertise has no server identifier")?;
    let mut unreported = 0;
    let mut kept = 0;
    for lease in outcome
        .held
        .iter()
        .filter(|lease| !stored.contains_key(&lease.prefix.ip().to_string()))
    {
        unreported += 1;
        let reply = exchange(lease.iaid, renew(server, lease))?;
        kept += u32::from(reply.assigned().contains(&Prefix::host(lease.prefix.ip())));
    }
    let name = Contestant::Leasehold.name_with(program);
    metrics.record(
        &name,
        &format!("crash_{rate}.per_second"),
        outcome.report.leases_given_per_second,
    );
    metrics.record(
        &name,
        &format!("crash_{rate}.unreported"),
        unreported.into(),
    );
    metrics.record(&name, &format!("crash_{rate}.kept"), kept.into());
    Ok(())
}
