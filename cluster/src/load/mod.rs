//! `leasehold load`: runs thousands of DHCPv6 clients, checks every answer, and measures.
//!
//! [`client`] has the clients and [`oracle`] finds double promises; both are pure. `generator` sends their messages at
//! a pace, or all at once ([`avalanche`]). It knows only what clients see, and nothing of the store. A [`Plan`] goes
//! in, and a [`Report`] comes out; [`Snapshot`] shows a run while it goes on. An *exchange* is one message and its
//! answer. Messages go to whatever servers are given: use only your own.

pub mod avalanche;
pub mod client;
pub mod cpu;
mod generator;
pub mod judge;
pub mod message;
pub mod oracle;
mod plan;
mod report;
pub mod retransmit;
mod second_reading;
mod stats;
mod transport;

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::net::SocketAddrV6;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use leasehold_frontend::codec::ia::IaKind;
use leasehold_frontend::io::packet_loop::{PacketLoop, PacketLoopError, PacketThread};
use leasehold_frontend::io::{InterfaceTable, PacketStats, ServerSocket, SocketConfig, SocketError, Waker};
use leasehold_proto::words::Prefix;

pub use avalanche::{Avalanche, AvalancheReport};
pub use plan::{
    AVALANCHE_CLIENTS_DEFAULT, AVALANCHE_DURATION_DEFAULT, CLIENTS_MAX, IN_FLIGHT_DEFAULT, LoadCommand, Plan,
};
pub use report::{CpuReport, LongestWaits, Percentiles, Report};
pub use stats::{Exchange, Progress, Snapshot};
pub use transport::Target;

use crate::exit::{ExitKind, Failure};
use crate::output;
use crate::progress::Counter;
use generator::Generator;
use stats::Shares;

/// The receive buffer to ask for, in octets. One socket stands for up to a hundred thousand clients, each of which
/// would have its own buffer, so it must hold answers to all of them. The kernel takes the size as a bound and reserves
/// nothing. Without CAP_NET_ADMIN it gives less (sysctl net.core.rmem_max).
const RECEIVE_BUFFER_LEN: usize = 256 << 20;

/// Why a run cannot start or go on.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    /// The socket cannot be opened.
    #[error(transparent)]
    Socket(#[from] SocketError),
    /// The thread of the clients failed.
    #[error(transparent)]
    Thread(#[from] PacketLoopError),
}

/// A lease that a client held when the run ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LeaseAtEnd {
    /// The client's DUID.
    pub duid: Vec<u8>,
    /// Address or prefix.
    pub kind: IaKind,
    /// The IAID.
    pub iaid: u32,
    /// The address or prefix.
    pub prefix: Prefix,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The measurements, and the errors that were found.
    pub report: Report,
    /// The leases that clients hold at the end.
    pub held: Vec<LeaseAtEnd>,
}

/// A run on its own thread.
#[derive(Debug)]
pub struct Run {
    thread: PacketThread<Generator>,
    progress: Arc<Progress>,
    packets: Arc<PacketStats>,
}

impl Run {
    /// Opens the socket and starts the run.
    ///
    /// # Errors
    /// When the socket or the thread cannot be made.
    pub fn start(plan: Plan) -> Result<Self, LoadError> {
        let socket_config =
            SocketConfig { local: plan.target.local(), receive_buffer_len: RECEIVE_BUFFER_LEN };
        let waker = Waker::new()?;
        let shares = Shares::new(plan.target.servers());
        let progress = Arc::new(Progress { shares, ..Progress::default() });
        let packets = Arc::new(PacketStats::default());
        let packet_loop = PacketLoop {
            socket: Arc::new(ServerSocket::open(&socket_config)?),
            interfaces: Arc::new(InterfaceTable::new(Vec::new())?),
            waker: waker.clone(),
            stats: Arc::clone(&packets),
            // Answers are taken in the order in which they arrive.
            admission: None,
            send_threads: 0,
        };
        let generator = Generator::new(plan, Arc::clone(&progress), waker);
        Ok(Self { thread: packet_loop.spawn(generator)?, progress, packets })
    }

    /// The counters at this moment. This is cheap, and works from any thread.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        self.progress.snapshot()
    }

    /// Messages answered so far by each server, if a relay sends them. Only the first answer counts. Cheap; from any
    /// thread.
    #[must_use]
    pub fn answers_by_server(&self) -> BTreeMap<SocketAddrV6, u64> {
        self.progress.shares.by_server()
    }

    /// The live counters, to be shared.
    #[must_use]
    pub fn progress(&self) -> Arc<Progress> {
        Arc::clone(&self.progress)
    }

    /// Whether the run has ended, so that [`Run::join`] returns at once.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }

    /// Ends the run early: no further exchange begins, and answers are awaited for a short time.
    pub fn finish_early(&self) {
        self.progress.stop.store(true, Ordering::Relaxed);
    }

    /// Waits until the run ends.
    ///
    /// # Errors
    /// When the thread failed.
    pub fn join(self) -> Result<Outcome, LoadError> {
        while !self.progress.finished.load(Ordering::Acquire) && !self.thread.is_finished() {
            std::thread::sleep(JOIN_POLL);
        }
        let generator = self.thread.stop()?;
        let dropped = self.packets.counts().datagrams_dropped_by_kernel;
        let now = leasehold_frontend::io::clock::now();
        let held = generator.clients.iter().flat_map(|client| {
            client.leases().filter(|(_, lease)| lease.valid_until > now).map(|(kind, lease)| LeaseAtEnd {
                duid: client.duid().as_bytes().to_vec(),
                kind,
                iaid: client.iaid(),
                prefix: lease.prefix,
            })
        });
        Ok(Outcome {
            report: Report::of(&generator, self.progress.snapshot().clients_bound, dropped),
            held: held.collect(),
        })
    }
}

/// How often [`Run::join`] checks whether the run has ended.
const JOIN_POLL: std::time::Duration = std::time::Duration::from_millis(5);

/// Runs `leasehold load`.
///
/// # Errors
/// What prevented the run; or, after the report, that there was a wrong answer or a double promise.
pub fn run(command: LoadCommand) -> Result<(), Failure> {
    let plan = command.plan().map_err(|message| Failure::new(ExitKind::Usage, message))?;
    let cpu_times = || {
        let times: Result<Vec<_>, _> = command.report_cpu.iter().map(|pid| cpu::cpu_time(*pid)).collect();
        times.map_err(|error| Failure::new(ExitKind::Other, error))
    };
    let failed = |error: LoadError| Failure::new(ExitKind::Other, error);
    let before = cpu_times()?;
    let run = Run::start(plan).map_err(failed)?;
    let counter = Counter::new("exchanges completed");
    while !run.progress.finished.load(Ordering::Acquire) && !run.is_finished() {
        counter.set(run.snapshot().exchanges);
        std::thread::sleep(JOIN_POLL);
    }
    drop(counter);
    let mut report = run.join().map_err(failed)?.report;
    report.add_cpu(&before, &cpu_times()?);
    output::print(command.output.whole(&report, Report::to_string)?)?;
    if report.passed {
        Ok(())
    } else if report.exchanges == 0 && !report.refusals.is_empty() {
        let message = "the servers responded but assigned no leases; run `leasehold admin pools` to check \
         whether the pool is exhausted or closed to these clients";
        Err(Failure::new(ExitKind::Judged, message))
    } else if report.exchanges == 0 {
        let message = "no client received a response; check that a frontend serves the clients' link and receives \
             messages from their relay";
        Err(Failure::new(ExitKind::Judged, message))
    } else {
        Err(Failure::new(
            ExitKind::Judged,
            "found invalid responses or duplicate assignments; see the report",
        ))
    }
}
