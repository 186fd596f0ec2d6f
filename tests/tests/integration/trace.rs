//! `leasehold trace` follows one of many clients on both frontends, across a store leader failure.

use std::io::{BufRead, BufReader};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc;
use std::time::Duration;

use leasehold_load::Run;
use leasehold_load::message::ClientDuid;
use leasehold_tests::cluster::{TIMEOUT, binary, renewal_plan, start_serving};
use serde_json::Value;

/// A running trace. It is ended when this value is dropped.
struct Tracer {
    child: Child,
    lines: mpsc::Receiver<Value>,
}

impl Tracer {
    fn start(profile: &str, duid: &str) -> Self {
        let arguments = [
            "-c", profile, "trace", "--duid", duid, "--for", "5m", "--output", "json",
        ];
        let mut child = Command::new(binary())
            .args(arguments)
            .stdout(Stdio::piped())
            .spawn()
            .unwrap();
        let out = BufReader::new(child.stdout.take().unwrap());
        let (sender, lines) = mpsc::channel();
        std::thread::spawn(move || {
            for line in out.lines().map_while(Result::ok) {
                let value = serde_json::from_str(&line).expect("one JSON object per line");
                if sender.send(value).is_err() {
                    return;
                }
            }
        });
        Self { child, lines }
    }

    /// Skips to the next matching line, asserting that all events belong to this client.
    fn until(&self, what: &str, duid: &str, predicate: impl Fn(&Value) -> bool) -> Value {
        loop {
            let line = self
                .lines
                .recv_timeout(TIMEOUT)
                .unwrap_or_else(|_| panic!("timed out waiting for {what}"));
            if line["line"] == "event" {
                assert_eq!(
                    line["duid"], duid,
                    "nobody else's messages are shown: {line}"
                );
            }
            if predicate(&line) {
                return line;
            }
        }
    }
}

impl Drop for Tracer {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}

#[test]
fn trace_follows_client_on_both_frontends_across_leader_failure() {
    let (mut cluster, _dir) = start_serving();
    let plan = renewal_plan(&cluster, 20, Duration::from_secs(300));
    let duid: String = ClientDuid::new(plan.run_number(), 7)
        .as_bytes()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    let profile = cluster.layout().profile_file().display().to_string();
    let tracer = Tracer::start(&profile, &duid);
    let mut listening = Vec::new();
    while listening.len() < 2 {
        let line = tracer.until("both frontends", &duid, |line| line["line"] == "listening");
        listening.push(line["frontend"].as_str().unwrap().to_owned());
    }
    listening.sort();
    assert_eq!(listening, ["fe-a", "fe-b"]);
    let run = Run::start(plan).unwrap();
    let is_event = |line: &Value, message: &str, frontend: &str| {
        line["message"] == message && line["frontend"] == frontend
    };
    let offered = tracer.until("the Advertise", &duid, |line| {
        is_event(line, "solicit", "fe-a")
    });
    assert_eq!(
        (&offered["decision"], &offered["reason"]),
        (&"answered".into(), &"bucket".into()),
        "{offered}"
    );
    assert_eq!(offered["link"], "lan");
    assert!(
        offered["wall_ms"].as_u64().unwrap() > 1_500_000_000_000,
        "{offered}"
    );
    let assigned = tracer.until("the Reply", &duid, |line| is_event(line, "request", "fe-a"));
    let lease = &assigned["answered"][0]["leases"][0]["answer"];
    assert_eq!(
        (&lease["what"], &lease["pool"]),
        (&"new".into(), &"addresses".into()),
        "{assigned}"
    );
    tracer.until("the partner's decision", &duid, |line| {
        line["frontend"] == "fe-b" && line["decision"] == "kept" && line["reason"] == "partner"
    });
    tracer.until("a renewal", &duid, |line| {
        is_event(line, "renew", "fe-a")
            && line["answered"][0]["leases"][0]["answer"]["what"] == "extended"
    });
    let leader = cluster.leader().unwrap();
    cluster.kill(&leader).unwrap();
    tracer.until("the interruption", &duid, |line| {
        line["line"] == "interrupted"
    });
    tracer.until("the next leader", &duid, |line| {
        line["line"] == "started" && line["node"] != leader.as_str()
    });
    tracer.until("a renewal after it", &duid, |line| {
        is_event(line, "renew", "fe-a")
    });
    drop(tracer);
    run.finish_early();
    let report = run.join().unwrap().report;
    assert!(report.passed, "{report}");
}
