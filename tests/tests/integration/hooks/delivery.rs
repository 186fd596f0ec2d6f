//! Delivery to a webhook across leader crashes and an outage of the receiver.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use leasehold_load::local::LocalCluster;
use leasehold_load::{Plan, Run};
use leasehold_tests::cluster::{NETWORK, expect_clean, lay_out, new_client_plan, wait_for_elapsed};
use serde_json::Value;

use crate::site::{STORES, admin, admin_json, append_config, check_contains, obtain_leases, until};

/// A webhook's receiver. It responds with the status that the URL's path names.
#[derive(Default)]
pub(crate) struct Endpoint {
    port: u16,
    is_down: AtomicBool,
    pub(crate) accepted: Mutex<Vec<Value>>,
}

impl Endpoint {
    pub(crate) fn start() -> Arc<Self> {
        let listener = TcpListener::bind("[::1]:0").unwrap();
        let endpoint = Arc::new(Self {
            port: listener.local_addr().unwrap().port(),
            ..Self::default()
        });
        let shared = Arc::clone(&endpoint);
        std::thread::spawn(move || {
            for mut stream in listener.incoming().flatten().map(BufReader::new) {
                let shared = Arc::clone(&shared);
                std::thread::spawn(move || while shared.serve(&mut stream).is_some() {});
            }
        });
        endpoint
    }

    fn serve(&self, stream: &mut BufReader<TcpStream>) -> Option<()> {
        let head = Vec::from_iter(
            stream
                .by_ref()
                .lines()
                .map_while(Result::ok)
                .take_while(|l| !l.is_empty()),
        );
        let len = head.iter().find_map(|line| {
            line.to_lowercase()
                .strip_prefix("content-length: ")?
                .parse()
                .ok()
        });
        if self.is_down.load(Ordering::Relaxed) {
            return None;
        }
        let mut body = vec![0; len?];
        stream.read_exact(&mut body).ok()?;
        let status = &head[0].strip_prefix("POST /")?[..3];
        if status == "200" {
            self.accepted
                .lock()
                .unwrap()
                .push(serde_json::from_slice(&body).unwrap());
        }
        stream
            .get_mut()
            .write_all(format!("HTTP/1.1 {status} -\r\ncontent-length: 0\r\n\r\n").as_bytes())
            .ok()
    }

    /// The table of a hook whose events are answered with `status`.
    pub(crate) fn hook(&self, cluster: &LocalCluster, name: &str, status: u16) -> String {
        let secret = cluster.layout().dir().join("hook.secret");
        std::fs::write(&secret, format!("whsec_{}", "AbCd".repeat(8))).unwrap();
        std::fs::set_permissions(&secret, PermissionsExt::from_mode(0o600)).unwrap();
        let url = format!("http://[::1]:{}/{status}", self.port);
        format!("[[hook]]\nname = \"{name}\"\nurl = \"{url}\"\nsecret_file = \"hook.secret\"\n")
    }
}

/// Starts a cluster with one frontend, since two may both assign a lease to a client on a busy machine.
pub(crate) fn serve(cluster: &mut LocalCluster) {
    cluster.start_all().unwrap();
    let network = cluster.layout().dir().join("network.toml");
    std::fs::write(&network, NETWORK).unwrap();
    cluster.apply_network(&network).unwrap();
    cluster.wait_serving(&["fe-a"]).unwrap();
}

pub(crate) fn wait_for_hook(
    cluster: &mut LocalCluster,
    name: &str,
    check: impl Fn(&Value) -> bool,
) {
    until(cluster, name, |cluster| {
        let all: Value =
            serde_json::from_slice(&admin(cluster, &["hooks"]).stdout).unwrap_or_default();
        let is_met = all
            .as_array()
            .into_iter()
            .flatten()
            .any(|hook| hook["name"] == name && check(hook));
        is_met.then_some(()).ok_or(all.to_string())
    });
}

/// New clients arrive and finally release their leases. The leader is killed before, during and after an outage of the
/// receiver, which lasts 60% of the time.
fn deliver_through_failures(per_second: u32, secs: u64, has_hook: bool) {
    let (mut cluster, _dir) = lay_out(3, &["fe-a"]);
    let endpoint = Endpoint::start();
    if has_hook {
        for name in STORES {
            append_config(&cluster, name, &endpoint.hook(&cluster, "billing", 200));
        }
    }
    serve(&mut cluster);
    let plan = new_client_plan(&cluster, per_second, Duration::from_secs(secs));
    let duration = plan.duration + Duration::from_secs(1);
    let run = Run::start(Plan {
        release_at_end: true,
        duration,
        ..plan
    })
    .unwrap();
    let count = || endpoint.accepted.lock().unwrap().len() as u64;
    let wait_for_more = |cluster: &mut LocalCluster, before: u64| {
        let is_met =
            || !has_hook || count() > before || before >= 2 * run.snapshot().leases_given.max(1);
        until(cluster, "a delivery", |_| {
            is_met().then_some(()).ok_or(String::new())
        });
    };
    let kill_leader = |cluster: &mut LocalCluster| {
        let leader = cluster.leader().unwrap();
        cluster.kill(&leader).unwrap();
        cluster.start(&leader).unwrap();
    };
    wait_for_more(&mut cluster, 0);
    wait_for_elapsed(&run, secs * 100);
    kill_leader(&mut cluster);
    wait_for_elapsed(&run, secs * 200);
    endpoint.is_down.store(true, Ordering::Relaxed);
    wait_for_elapsed(&run, secs * 500);
    kill_leader(&mut cluster);
    wait_for_elapsed(&run, secs * 800);
    let before = count();
    endpoint.is_down.store(false, Ordering::Relaxed);
    wait_for_more(&mut cluster, before);
    kill_leader(&mut cluster);
    let outcome = run.join().unwrap();
    expect_clean("clients", &outcome);
    println!(
        "hook: {has_hook}, time to obtain a lease: {:?}",
        outcome.report.new_lease
    );
    if !has_hook {
        return;
    }

    let expected = 2 * outcome.report.leases_given;
    wait_for_hook(&mut cluster, "billing", |hook| {
        hook["delivered"] == expected && hook["pending"] == 0
    });
    let accepted = endpoint.accepted.lock().unwrap();
    let ids = BTreeSet::from_iter(accepted.iter().map(|event| event["id"].as_str().unwrap()));
    println!(
        "{} events, {} repeated",
        ids.len(),
        accepted.len() - ids.len()
    );
    assert_eq!(ids.len() as u64, expected);
    let mut by_lease = BTreeMap::<&str, Vec<&Value>>::new();
    for event in accepted.iter() {
        by_lease
            .entry(event["data"]["lease"].as_str().unwrap())
            .or_default()
            .push(event);
    }
    for mut events in by_lease.into_values() {
        // A repeat is identical, and precedes the lease's next event.
        events.dedup();
        assert_eq!(
            Vec::from_iter(events.iter().map(|e| &e["type"])),
            ["lease.assigned", "lease.released"]
        );
        assert_eq!(
            ["link", "pool"].map(|key| &events[1]["data"][key]),
            ["lan", "addresses"]
        );
    }
}

#[test]
#[ignore = "suite: system"]
fn no_event_is_lost_or_reordered() {
    deliver_through_failures(50, 6, true);
}

/// 10,000 events and an outage of a minute, unless `LEASEHOLD_HOOK_EVENTS` gives another number.
#[test]
#[ignore = "suite: load"]
fn latency_with_and_without_a_hook() {
    let events: u32 =
        std::env::var("LEASEHOLD_HOOK_EVENTS").map_or(10_000, |text| text.parse().unwrap());
    for has_hook in [true, false] {
        deliver_through_failures(events / 200, 100, has_hook);
    }
}

#[test]
#[ignore = "suite: system"]
fn failing_hooks_are_bounded_reported_and_kept_until_removed() {
    let (mut cluster, _dir) = lay_out(1, &["fe-a"]);
    let endpoint = Endpoint::start();
    let add = |name, status, keys| {
        append_config(
            &cluster,
            "store-1",
            &(endpoint.hook(&cluster, name, status) + keys),
        )
    };
    add("good", 200, "links = [\"lan\", \"lam\"]");
    add("refusing", 422, "");
    let file = cluster.layout().config_file("store-1");
    let without_dead = std::fs::read(&file).unwrap();
    add("dead", 503, "queue_size = \"64KiB\"");
    serve(&mut cluster);
    obtain_leases(&mut cluster, 400, 1);
    wait_for_hook(&mut cluster, "good", |hook| hook["delivered"] == 400);
    wait_for_hook(&mut cluster, "refusing", |hook| hook["dropped"] == 400);
    wait_for_hook(&mut cluster, "dead", |hook| {
        hook["problem"].to_string().contains("503")
    });
    let dead = cluster
        .status()
        .unwrap()
        .hooks
        .into_iter()
        .find(|hook| hook.name == "dead")
        .unwrap();
    assert!(
        dead.pending + dead.dropped == 400 && dead.queue_bytes <= 65536,
        "{dead:?}"
    );
    let expect = |cluster: &mut LocalCluster, args: &[&str], text| {
        until(cluster, text, |cluster| {
            let output = admin(cluster, args);
            check_contains(
                String::from_utf8([output.stdout, output.stderr].concat()).unwrap(),
                text,
            )
        });
    };
    expect(&mut cluster, &["events"], "events dropped");
    expect(
        &mut cluster,
        &["hooks", "remove", "dead"],
        "still configured on store-1",
    );

    std::fs::write(file, without_dead).unwrap();
    cluster.kill("store-1").unwrap();
    cluster.start("store-1").unwrap();
    for finding in [
        "dead is missing from this node's file",
        "dead has dropped events",
        "selects link lam,",
    ] {
        expect(&mut cluster, &["status", "--check"], finding);
    }
    assert_eq!(
        admin_json(&cluster, &["hooks", "remove", "dead"])["discarded"],
        dead.pending
    );
    expect(
        &mut cluster,
        &["hooks", "remove", "dead"],
        "there is no hook with that name",
    );
}
