//! Measures the benefit of a frontend's sender thread when a second core is available.
//!
//! A running load generator would occupy that core. Instead, the frontend is stopped while its socket is filled with
//! Solicits. The kernel timestamps the Advertises, which are read only after all have arrived.

use std::fs;
use std::io::IoSliceMut;
use std::net::{Ipv6Addr, UdpSocket};
use std::os::fd::AsRawFd as _;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use leasehold_tests::dhcp::{Level, Message};
use leasehold_tests::interop::Deployment;
use leasehold_tests::netns::{Lab, Node, Side, wait_until};
use nix::sys::signal::Signal;
use nix::sys::socket::{ControlMessageOwned, MsgFlags, recvmsg, setsockopt, sockopt};
use nix::sys::time::TimeSpec;

use crate::Options;
use crate::contestant::{Contestant, TIMEOUT};
use crate::messages::solicit;
use crate::metrics::Metrics;
use crate::rates::in_lab;

const SOLICITS: u32 = 20_000;
/// The first bursts include the cost of allocating the frontend's queue.
const BURSTS: u32 = 3;
/// Several times what the frontend needs for a burst.
const BURST_WAIT: Duration = Duration::from_secs(1);

pub(crate) fn name(send_threads: u8) -> String {
    format!("`send_threads = {send_threads}`")
}

pub(crate) fn measure(options: &Options, metrics: &mut Metrics) -> Result<()> {
    for round in 1..=options.core_rounds {
        for send_threads in [0, 1] {
            eprintln!(
                "round {round} of {}: {}",
                options.core_rounds,
                name(send_threads)
            );
            in_lab(|lab| {
                metrics.record(
                    &name(send_threads),
                    "burst.per_second",
                    run_round(lab, send_threads)?,
                );
                Ok(())
            })?;
        }
    }
    Ok(())
}

fn run_round(lab: &Lab, send_threads: u8) -> Result<f64> {
    lab.wire_to_relay()?;
    let mut setup = Contestant::Leasehold.setup(None);
    setup.extra.frontend = format!("[overload]\nsend_threads = {send_threads}\n");
    let mut cluster = Deployment::start_with(lab, setup)?;
    Contestant::Leasehold.generator(lab).first_lease(1)?;
    let relay = lab.inside(Node::Relay, || {
        UdpSocket::bind((Ipv6Addr::UNSPECIFIED, 547))
    })??;
    setsockopt(&relay, sockopt::RcvBufForce, &(32 << 20))?;
    setsockopt(&relay, sockopt::ReceiveTimestampns, &true)?;
    let mut per_second = 0.0;
    for burst in 0..BURSTS {
        cluster.signal(Node::Frontend(Side::A), Signal::SIGSTOP)?;
        let threads = format!(
            "/proc/{}/task",
            cluster.process(Node::Frontend(Side::A))?.pid()
        );
        wait_until("the frontend to stop", TIMEOUT, || {
            Ok(is_stopped(&threads)?.then_some(()))
        })?;
        for client in burst * SOLICITS..(burst + 1) * SOLICITS {
            let message = Message::relayed(
                &Level::new(lab.relay_link_address(), client + 1),
                &solicit(client),
            );
            relay.send_to(message.bytes(), (lab.near_address(Side::A), 547))?;
        }
        cluster.signal(Node::Frontend(Side::A), Signal::SIGCONT)?;
        std::thread::sleep(BURST_WAIT);
        let arrivals: Vec<Duration> = std::iter::from_fn(|| arrival(&relay)).collect();
        ensure!(
            arrivals.len() == SOLICITS as usize,
            "{} of {SOLICITS} Solicits were answered",
            arrivals.len()
        );
        let (first, last) = arrivals
            .iter()
            .min()
            .zip(arrivals.iter().max())
            .context("no answer")?;
        per_second = f64::from(SOLICITS) / (*last - *first).as_secs_f64();
    }
    Ok(per_second)
}

fn is_stopped(threads: &str) -> Result<bool> {
    fs::read_dir(threads)?.try_fold(true, |all, thread| {
        Ok(all && fs::read_to_string(thread?.path().join("stat"))?.contains(") T "))
    })
}

/// When the kernel received the next datagram that waits.
fn arrival(socket: &UdpSocket) -> Option<Duration> {
    let mut bytes = [0; 512];
    let mut control = nix::cmsg_space!(TimeSpec);
    let mut buffers = [IoSliceMut::new(&mut bytes)];
    let read = recvmsg::<()>(
        socket.as_raw_fd(),
        &mut buffers,
        Some(&mut control),
        MsgFlags::MSG_DONTWAIT,
    );
    read.ok()?.cmsgs().ok()?.find_map(|message| match message {
        ControlMessageOwned::ScmTimestampns(at) => Some(at.into()),
        _ => None,
    })
}
