//! How many leases the active frontend leaves unreported when it is killed, and how many its partner then renews.

use std::net::{Ipv6Addr, UdpSocket};
use std::path::Path;
use std::thread::sleep;
use std::time::Duration;

use anyhow::{Context as _, Result};
use leasehold_frontend_core::codec::reply::{ServerMessage, unwrap_relay_reply};
use leasehold_frontend_core::codec::wire::{msg, opt};
use leasehold_load::{FinalLease, Plan};
use leasehold_tests::netns::{Lab, Node, Side};

use crate::Options;
use crate::contestant::Contestant;
use crate::generator::finish;
use crate::messages::{option, relayed, solicit};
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
    let mut cluster =
        Contestant::LeaseholdPair.start(lab, program)?.cluster.context("Leasehold has a cluster")?;
    let generator = Contestant::LeaseholdPair.generator(lab);
    let run = generator.start(Plan { rate_per_sec: Some(rate.into()), ..generator.plan(3 * rate, 2) })?;
    sleep(duration);
    cluster.kill_node(Node::Frontend(Side::A))?;
    let outcome = finish(run)?;
    generator.first_lease(3)?;
    // The partner reports its own leases meanwhile.
    sleep(Duration::from_secs(1));
    let stored = cluster.active_leases()?;

    let relay = lab.inside(Node::Relay, || UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 547)))??;
    relay.connect((lab.near_address(Side::B), 547))?;
    relay.set_read_timeout(Some(Duration::from_secs(10)))?;
    let link = lab.relay_link_address();
    let server = exchange(&relay, &solicit(link, 0), |advertise| advertise.server_id.map(<[u8]>::to_vec))?;
    let server = server.context("the Advertise has no server identifier")?;
    let (mut unreported, mut kept) = (0, 0);
    for lease in outcome.held.iter().filter(|lease| !stored.contains_key(&lease.prefix.ip().to_string())) {
        unreported += 1;
        kept += u32::from(exchange(&relay, &renew(link, &server, lease), |reply| {
            let mut leases = reply.ias.iter().flat_map(|ia| ia.leases());
            leases.any(|renewed| renewed.bits == lease.prefix.bits() && renewed.valid_secs > 0)
        })?);
    }
    let name = Contestant::Leasehold.name_with(program);
    metrics.record(&name, &format!("crash_{rate}.per_second"), outcome.report.leases_given_per_second);
    metrics.record(&name, &format!("crash_{rate}.unreported"), unreported.into());
    metrics.record(&name, &format!("crash_{rate}.kept"), kept.into());
    Ok(())
}

fn exchange<T>(relay: &UdpSocket, message: &[u8], read: impl FnOnce(ServerMessage<'_>) -> T) -> Result<T> {
    let mut response = [0; 1500];
    relay.send(message)?;
    let len = relay.recv(&mut response).context("the partner does not respond")?;
    let relayed = unwrap_relay_reply(&response[..len]).ok().context("not a Relay-reply")?;
    ServerMessage::decode(relayed.payload).ok().map(read).context("a malformed response")
}

fn renew(link_address: Ipv6Addr, server: &[u8], lease: &FinalLease) -> Vec<u8> {
    let address = option(opt::IA_ADDR, &[&lease.prefix.ip().octets()[..], &[0; 8]].concat());
    let options = [
        option(opt::CLIENT_ID, &lease.duid),
        option(opt::SERVER_ID, server),
        option(opt::IA_NA, &[&lease.iaid.to_be_bytes()[..], &[0; 8], &address].concat()),
    ];
    relayed(link_address, msg::RENEW, lease.iaid, &options.concat())
}
