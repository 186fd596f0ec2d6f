//! The generator against small test servers on loopback, with real datagrams.

use std::net::{Ipv6Addr, SocketAddr, SocketAddrV6, UdpSocket};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use super::server::{Quirk, Server};
use crate::avalanche::Avalanche;
use crate::plan::Plan;
use crate::run::{Outcome, Run};
use crate::{report, stats};

/// A server on its own thread. It stops when it is dropped.
struct Responder {
    address: SocketAddrV6,
    stop: Arc<AtomicBool>,
    thread: Option<JoinHandle<()>>,
}

impl Responder {
    /// Drops every `drop_every`-th datagram and answers the rest. 0 drops none.
    fn start(server: Server, drop_every: u64) -> Self {
        let socket = UdpSocket::bind((Ipv6Addr::LOCALHOST, 0)).unwrap();
        socket
            .set_read_timeout(Some(Duration::from_millis(20)))
            .unwrap();
        let SocketAddr::V6(address) = socket.local_addr().unwrap() else {
            panic!("it was bound to IPv6")
        };
        let stop = Arc::new(AtomicBool::new(false));
        let stopped = Arc::clone(&stop);
        let thread = std::thread::spawn(move || {
            let mut buffer = [0; 2048];
            let mut received = 0u64;
            while !stopped.load(Ordering::Relaxed) {
                let Ok((len, from)) = socket.recv_from(&mut buffer) else {
                    continue;
                };
                received += 1;
                if drop_every > 0 && received.is_multiple_of(drop_every) {
                    continue;
                }
                if let Some(response) = server.respond(&buffer[..len]) {
                    socket.send_to(&response, from).unwrap();
                }
            }
        });
        Self {
            address,
            stop,
            thread: Some(thread),
        }
    }
}

impl Drop for Responder {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            thread.join().unwrap();
        }
    }
}

fn plan(servers: &[&Responder], clients: u32) -> Plan {
    let servers = servers.iter().map(|server| server.address).collect();
    let mut plan = Plan::relayed(servers, "2001:db8::1".parse().unwrap(), clients);
    plan.behaviour.prefixes = true;
    plan.duration = Duration::from_secs(60);
    plan.grace = Duration::from_millis(100);
    plan
}

/// Runs until `is_done` returns `true`, then ends the run early.
fn run(plan: Plan, is_done: impl Fn(&stats::Snapshot) -> bool) -> Outcome {
    let run = Run::start(plan).unwrap();
    while !is_done(&run.snapshot()) && !run.is_finished() {
        std::thread::sleep(Duration::from_millis(2));
    }
    run.finish_early();
    run.join().unwrap()
}

#[test]
fn every_client_obtains_and_releases_its_leases() {
    let responder = Responder::start(Server::new(Quirk::None), 0);
    let outcome = run(
        Plan {
            release_at_end: true,
            grace: Duration::from_secs(30),
            ..plan(&[&responder], 500)
        },
        |s| s.clients_bound == 500,
    );
    let report = outcome.report;
    assert!(report.passed, "{report}");
    assert_eq!(report.leases_given, 500);
    assert_eq!(report.latency["release_reply"].count, 500);
    assert_eq!(
        (report.discards.len(), report.leases_lost),
        (0, 0),
        "{report}"
    );
    assert!(outcome.held.is_empty());
}

#[test]
fn final_releases_may_outlast_the_grace_period() {
    let responder = Responder::start(Server::new(Quirk::None), 0);
    let rate_per_sec = Some(20.0);
    let grace = Duration::from_secs(1);
    let plan = Plan {
        release_at_end: true,
        rate_per_sec,
        grace,
        ..plan(&[&responder], 40)
    };
    let outcome = run(plan, |s| s.clients_bound == 40);
    assert_eq!(
        (
            outcome.report.latency["release_reply"].count,
            outcome.held.len()
        ),
        (40, 0)
    );
}

#[test]
fn reports_leases_held_at_the_end() {
    let responder = Responder::start(
        Server {
            rapid_commit: true,
            ..Server::new(Quirk::None)
        },
        0,
    );
    let mut plan = plan(&[&responder], 20);
    plan.behaviour.rapid_commit = true;
    let outcome = run(plan, |s| s.clients_bound == 20);
    assert_eq!(outcome.report.latency["solicit_reply"].count, 20);
    assert_eq!(outcome.held.len(), 40);
    let json = serde_json::to_value(&outcome.report).unwrap();
    assert_eq!(json["leases_given"], 20);
}

#[test]
fn responses_from_two_servers_are_tolerated() {
    let servers = [
        Responder::start(Server::new(Quirk::None), 0),
        Responder::start(Server::new(Quirk::None), 0),
    ];
    let plan = plan(&[&servers[0], &servers[1]], 50);
    let report = run(plan, |s| s.clients_bound == 50).report;
    assert!(report.passed, "{report}");
    assert!(report.late_answers > 0);
}

#[test]
fn responses_are_counted_per_server() {
    let servers = [
        Responder::start(Server::new(Quirk::None), 0),
        Responder::start(Server::new(Quirk::None), 1),
    ];
    let plan = plan(&[&servers[0], &servers[1]], 50);
    let report = run(plan, |s| s.clients_bound == 50).report;
    let count_for = |server: &Responder| report.answers_by_server[&server.address.to_string()];
    assert_eq!(
        (count_for(&servers[0]), count_for(&servers[1])),
        (report.exchanges, 0),
        "{report}"
    );
    assert!(report.exchanges >= 100, "{report}");
}

#[test]
fn renewals_continue_and_lost_datagrams_are_retransmitted() {
    let responder = Responder::start(Server::new(Quirk::None), 101);
    let mut plan = plan(&[&responder], 100);
    plan.behaviour.renew_after = Some(Duration::ZERO);
    plan.rate_per_sec = Some(2000.0);
    plan.in_flight = None;
    let report = run(plan, |s| s.renewals_answered > 500 && s.retransmissions > 0).report;
    assert!(report.passed, "{report}");
    assert!(!report.retransmissions.is_empty(), "{report}");
    assert_eq!(report.leases_expired, 0);
}

#[test]
fn due_renewals_do_not_queue_behind_new_clients() {
    let responder = Responder::start(Server::new(Quirk::None), 0);
    let mut plan = plan(&[&responder], 10_000);
    plan.behaviour.renew_after = Some(Duration::from_millis(100));
    plan.rate_per_sec = Some(100.0);
    plan.in_flight = None;
    plan.renews_when_due = true;
    let report = run(plan, |s| s.renewals_answered > 20).report;
    assert!(report.renewals_answered > 20, "{report}");
}

#[test]
fn one_address_for_two_clients_is_a_failure() {
    let responder = Responder::start(Server::new(Quirk::SameLease), 0);
    let report = run(plan(&[&responder], 2), |s| s.double_promises > 0).report;
    assert!(!report.passed);
    assert!(
        report.double_examples[0].contains("while client"),
        "{report}"
    );
    assert!(
        report
            .to_string()
            .ends_with("0 invalid responses, 2 duplicate assignments"),
        "{report}"
    );
    let text = report::Report {
        exchanges: 0,
        leases_given: 1,
        ..report
    }
    .to_string();
    assert!(
        text.contains("FAILED: no exchange completed") && text.contains("; 1 lease assigned"),
        "{text}"
    );
}

#[test]
fn invalid_responses_fail_the_run() {
    let responder = Responder::start(Server::new(Quirk::Timers), 0);
    let report = run(plan(&[&responder], 1), |s| s.wrong_answers > 0).report;
    assert!(!report.passed);
    assert!(report.wrong_answers["T1 is above T2"] > 0, "{report}");
}

#[test]
fn a_cycle_gives_each_client_many_leases() {
    let responder = Responder::start(Server::new(Quirk::None), 0);
    let report = run(
        Plan {
            cycle: true,
            ..plan(&[&responder], 8)
        },
        |s| s.leases_given > 100,
    )
    .report;
    assert!(report.passed, "{report}");
    assert!(report.latency["release_reply"].count > 90);
}

#[test]
fn avalanche_warms_up_returning_clients_and_ends_when_all_are_bound() {
    const CLIENTS: u32 = 400;
    let responder = Responder::start(Server::new(Quirk::None), 0);
    let config = Avalanche {
        window: Duration::from_millis(100),
        returning_percent: 50,
        rebinding_percent: 50,
    };
    let report = run(
        Plan {
            avalanche: Some(config),
            ..plan(&[&responder], CLIENTS)
        },
        |_| false,
    )
    .report;
    assert!(report.passed, "{report}");
    let avalanche = report.avalanche.as_ref().unwrap();
    assert_eq!(
        (avalanche.unbound, avalanche.bound_after.count),
        (0, CLIENTS.into()),
        "{report}"
    );
    let counts: Vec<_> = avalanche
        .by_part
        .values()
        .map(|cohort| (cohort.clients, cohort.bound_after.count))
        .collect();
    assert_eq!(
        counts,
        [(100, 100), (100, 100), (200, 200)],
        "by name: rebind, renew, solicit"
    );
    // The report excludes the warm-up leases.
    assert_eq!(
        (report.leases_given, report.renewals_answered),
        (200, 200),
        "{report}"
    );
    assert_eq!(report.latency["rebind_reply"].count, 100);
    assert!(
        report
            .to_string()
            .contains("avalanche: all clients started within")
    );
}

#[test]
#[ignore = "suite: system"]
fn avalanche_retransmits_until_all_are_bound() {
    let responder = Responder::start(Server::new(Quirk::None), 7);
    let config = Avalanche {
        window: Duration::from_millis(100),
        returning_percent: 0,
        rebinding_percent: 0,
    };
    let report = run(
        Plan {
            avalanche: Some(config),
            ..plan(&[&responder], 100)
        },
        |_| false,
    )
    .report;
    let avalanche = report.avalanche.as_ref().unwrap();
    assert!(report.passed && avalanche.unbound == 0, "{report}");
    assert!(report.retransmissions["solicit"] > 0, "{report}");
    assert!(
        avalanche.bound_after.max_us >= 900_000,
        "a lost Solicit is retransmitted after a second: {report}"
    );
    assert_eq!(report.double_promises, 0);
}
