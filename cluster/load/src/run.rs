//! Starts the generator on its own thread and collects the outcome.

use std::collections::BTreeMap;
use std::net::SocketAddrV6;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::output;
use leasehold_common::progress::Counter;
use leasehold_frontend::io::packet_loop::{PacketLoop, PacketLoopError, PacketThread};
use leasehold_frontend::io::{
    InterfaceTable, PacketStats, ServerSocket, SocketConfig, SocketError, Waker,
};
use leasehold_frontend_core::codec::ia::IaKind;
use leasehold_proto::types::Prefix;

use crate::cpu;
use crate::generator::Generator;
use crate::plan::{LoadCommand, Plan};
use crate::report::Report;
use crate::stats::{Progress, ResponseCounts, Snapshot};

/// Requested receive buffer size, in bytes. One socket replaces those of up to 100,000 clients, so it must hold the
/// responses to all of them. The size is a limit, not an allocation. Without CAP_NET_ADMIN, it is capped at
/// net.core.rmem_max.
const RECEIVE_BUFFER_LEN: usize = 256 << 20;

/// How often [`Run::join`] checks whether the run has ended.
const JOIN_POLL: std::time::Duration = std::time::Duration::from_millis(25);

/// An error that prevents or aborts a run.
#[derive(Debug, thiserror::Error)]
pub enum LoadError {
    #[error(transparent)]
    Socket(#[from] SocketError),
    #[error(transparent)]
    Thread(#[from] PacketLoopError),
}

/// A lease that a client held when the run ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FinalLease {
    pub duid: Vec<u8>,
    pub kind: IaKind,
    pub iaid: u32,
    pub prefix: Prefix,
}

/// The result of a run.
#[derive(Clone, Debug)]
pub struct Outcome {
    pub report: Report,
    pub held: Vec<FinalLease>,
}

/// A run on its own thread.
#[derive(Debug)]
pub struct Run {
    pub(crate) thread: PacketThread<Generator>,
    pub(crate) progress: Arc<Progress>,
    packets: Arc<PacketStats>,
}

impl Run {
    /// Opens the socket and starts the run.
    ///
    /// # Errors
    ///
    /// Fails if the socket or the thread cannot be created.
    pub fn start(plan: Plan) -> Result<Self, LoadError> {
        let socket_config = SocketConfig {
            local: plan.target.local(),
            receive_buffer_len: RECEIVE_BUFFER_LEN,
        };
        let waker = Waker::new()?;
        let shares = ResponseCounts::new(plan.target.servers());
        let progress = Arc::new(Progress {
            shares,
            ..Progress::default()
        });

        let packets = Arc::new(PacketStats::default());
        let packet_loop = PacketLoop {
            socket: Arc::new(ServerSocket::open(&socket_config)?),
            interfaces: Arc::new(InterfaceTable::default()),
            waker: waker.clone(),
            stats: Arc::clone(&packets),
            // Process responses in arrival order.
            overload_queue: None,
            send_threads: 0,
        };

        let generator = Generator::new(plan, Arc::clone(&progress), waker);
        Ok(Self {
            thread: packet_loop.spawn(generator)?,
            progress,
            packets,
        })
    }

    /// Returns the current counters. Cheap, and callable from any thread.
    #[must_use]
    pub fn snapshot(&self) -> Snapshot {
        self.progress.snapshot()
    }

    /// Messages answered by each server so far, in relay mode. Only the first response to a message counts. Cheap,
    /// and callable from any thread.
    #[must_use]
    pub fn responses_by_server(&self) -> BTreeMap<SocketAddrV6, u64> {
        self.progress.shares.by_server()
    }

    /// A shared handle to the live counters.
    #[must_use]
    pub fn progress(&self) -> Arc<Progress> {
        Arc::clone(&self.progress)
    }

    /// Whether the run has ended, so that [`Run::join`] will not block.
    #[must_use]
    pub fn is_finished(&self) -> bool {
        self.thread.is_finished()
    }

    /// Stops starting exchanges. The run ends after a short wait for outstanding responses.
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
            client
                .leases()
                .filter(|(_, lease)| lease.valid_until > now)
                .map(|(kind, lease)| FinalLease {
                    duid: client.duid().as_bytes().to_vec(),
                    kind,
                    iaid: client.iaid(),
                    prefix: lease.prefix,
                })
        });
        Ok(Outcome {
            report: Report::new(&generator, self.progress.snapshot().clients_bound, dropped),
            held: held.collect(),
        })
    }
}

/// Runs `leasehold load`.
///
/// # Errors
///
/// Fails if the run cannot proceed or, after printing the report, if the run did not pass.
pub fn run(command: LoadCommand) -> Result<(), Failure> {
    let plan = command.plan().map_err(Failure::usage)?;
    let cpu_times = || {
        let times: Result<Vec<_>, _> = command
            .report_cpu
            .iter()
            .map(|pid| cpu::cpu_time(*pid))
            .collect();
        times.map_err(Failure::other)
    };
    let failed = |error: LoadError| Failure::other(error);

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
    output::print(command.output.render(&report, Report::to_string)?)?;

    if report.passed {
        Ok(())
    } else if report.exchanges == 0 && !report.refusals.is_empty() {
        let message = "the servers responded but assigned no leases; run `leasehold pools` to check \
         whether the pool is exhausted or closed to these clients";
        Err(Failure::new(ExitKind::CheckFailed, message))
    } else if report.exchanges == 0 {
        let message = "no client received a response; check that a frontend serves the clients' link and receives \
             messages from their relay";
        Err(Failure::new(ExitKind::CheckFailed, message))
    } else {
        Err(Failure::new(
            ExitKind::CheckFailed,
            "found invalid responses or duplicate assignments; see the report",
        ))
    }
}
