//! `find` explains why a client was not served, until it is.

use std::cell::Cell;
use std::process::{Command, Stdio};
use std::time::Duration;

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{KillOnDrop, binary, servers};
use leasehold_tests::dhcp::{Level, Message, Relay, code, kind};
use serde_json::{Value, json};

use super::http::{network, start, switch_to};
use super::router::Router;
use super::system::System;
use crate::http::site::Site;
use crate::site::{admin_json, check_contains, until};

/// Adds a link for each further reason. The link with the number N has the prefix `2001:db8:N::/64`.
fn network_with_refusals() -> String {
    let mut tables =
        vec!["[[class]]\nname = 'blocked'\ninterface_id = 'port-5'\ndrop = true\n".to_owned()];
    let mut pools = vec!["\"prefixes\"".to_owned()];
    for (number, name, length, keys) in [
        (2, "campus", 44, ""),
        (3, "visitors", 44, "classes = ['guests']"),
        (
            4,
            "managed",
            44,
            "reconfigure = true\nrequire_reconfigure_accept = true",
        ),
        (5, "village", 56, ""),
        (6, "flats", 44, "limits.leases_per_interface_id = 1"),
        (7, "hotel", 44, "limits.messages_per_client = 1"),
    ] {
        tables.push(format!(
            "[[link]]\nname = '{name}'\nprefixes = ['2001:db8:{number}::/64']\nrapid_commit = true\n{keys}
            [[pool]]\nname = '{name}'\nlink = '{name}'\nprefixes = '2001:db8:{number}00::/{length}'\ndelegated_length = 56\n"
        ));
        pools.push(format!("'{name}'"));
    }
    network("").replace("\"prefixes\"]", &format!("{}]", pools.join(", "))) + &tables.concat()
}

/// A router, whose number ends its MAC address and its Interface-Id.
struct Caller {
    number: u8,
    level: Level,
    transaction: Cell<u32>,
}

impl Caller {
    fn new(number: u8, link: u8) -> Self {
        let address = format!("2001:db8:{link}::1").parse().unwrap();
        let level =
            Level::new(address, number.into()).option(code::INTERFACE_ID, format!("port-{number}"));
        Self {
            number,
            level,
            transaction: Cell::new(0),
        }
    }

    fn solicit(&self) -> Message {
        self.transaction.set(self.transaction.get() + 1);
        Message::new(kind::SOLICIT, self.transaction.get())
            .option(code::CLIENT_ID, [0, 3, 0, 1, 2, 0, 0, 0, 0, self.number])
    }

    fn send(&self, cluster: &LocalCluster, message: &Message) {
        Relay::on_loopback(&servers(cluster))
            .unwrap()
            .forward(&self.level, message)
            .unwrap();
    }

    /// Asks for an address too, which its link does not offer.
    fn obtain_prefix(&self, cluster: &mut LocalCluster) {
        until(cluster, "a prefix", |cluster| {
            let message = self
                .solicit()
                .option(code::RAPID_COMMIT, [])
                .na(1, &[])
                .pd(1, &[]);
            match Relay::on_loopback(&servers(cluster))
                .unwrap()
                .exchange(&self.level, &message)
                .unwrap()
            {
                Some(reply) if reply.kind == kind::REPLY && !reply.assigned().is_empty() => Ok(()),
                other => Err(format!("{other:?}")),
            }
        });
    }

    /// Solicits until one `find` has both the reason and the text, and prints its output.
    fn expect(
        &self,
        cluster: &mut LocalCluster,
        complete: fn(Message) -> Message,
        reason: &str,
        text: &str,
    ) {
        let line = format!("port-{}", self.number);
        until(cluster, reason, |cluster| {
            self.send(cluster, &complete(self.solicit()));
            check_reasons(cluster, &line, &[reason])?;

            let output = command(cluster, &["find", &line]).output().unwrap();
            let output = String::from_utf8(output.stdout).unwrap();
            for part in [text, "relay ::1", "last asked", "what to do"] {
                check_contains(output.clone(), part)?;
            }
            println!("$ leasehold find {line}\n{output}");
            Ok(())
        });
    }
}

/// A command with its output as text.
fn command(cluster: &LocalCluster, args: &[&str]) -> Command {
    let mut command = Command::new(binary());
    command
        .args(args)
        .arg("-c")
        .arg(cluster.layout().profile_file())
        .stdin(Stdio::null());
    command
}

fn for_prefix(message: Message) -> Message {
    message.pd(1, &[])
}

fn check_reasons(cluster: &LocalCluster, text: &str, expected: &[&str]) -> Result<(), String> {
    let found = admin_json(cluster, &["find", text]);
    let reasons = found["unserved"]
        .as_array()
        .unwrap()
        .iter()
        .map(|client| client["reason"].as_str().unwrap());
    if found["unserved_error"].is_null() && reasons.eq(expected.iter().copied()) {
        Ok(())
    } else {
        Err(found.to_string())
    }
}

fn expect_reasons(cluster: &mut LocalCluster, text: &str, expected: &[&str]) {
    until(cluster, text, |cluster| {
        check_reasons(cluster, text, expected)
    });
}

#[test]
fn one_find_explains_each_reason() {
    let (Site { cluster, .. }, system) = &mut start("", "");
    switch_to(cluster, &network_with_refusals());
    system.set(
        "port-1",
        403,
        json!({ "message": "Account suspended:\ninvoice 4711 is overdue" }),
    );
    system.set("port-3", 200, json!({ "addresses": ["2001:db8:9::9"] }));
    system.set("port-4", 500, "");

    Caller::new(100, 5).obtain_prefix(cluster);
    let replaced_router = Caller {
        number: 101,
        ..Caller::new(9, 6)
    };
    replaced_router.obtain_prefix(cluster);
    expect_reasons(cluster, "port-100", &[]);

    for (number, link, reason, text) in [
        (1, 1, "lookup_refused", "suspended: invoice 4711"),
        (2, 1, "lookup_unknown", "`crm` does not know"),
        (3, 1, "lookup_invalid", "2001:db8:9::9"),
        (4, 1, "lookup_failed", "500"),
        (5, 2, "class_drops", "`blocked`"),
        (6, 3, "class_required", "`visitors`"),
        (7, 4, "reconfigure_required", "Reconfigure Accept"),
        (8, 5, "pool_full", "`village` are full"),
        (9, 6, "lease_limit", "leases_per_interface_id = 1"),
        (10, 7, "rate_limit", "rate limit"),
        (11, 99, "unknown_link", "2001:db8:99::1"),
    ] {
        Caller::new(number, link).expect(cluster, for_prefix, reason, text);
    }
    Caller::new(12, 2).expect(
        cluster,
        |message| message.na(1, &[]),
        "no_pool",
        "no address pool",
    );
    Caller::new(13, 2).expect(
        cluster,
        |message| message.raw([0, 25, 0, 12]),
        "invalid_message",
        "runs past",
    );

    // The firmware is repaired, and the client of the full pool moves to another link.
    for number in [13, 8] {
        Caller::new(number, 2).obtain_prefix(cluster);
        expect_reasons(cluster, &format!("port-{number}"), &[]);
    }

    switch_to(
        cluster,
        &format!(
            "server.relays = ['2001:db8:ff::/64']\n{}",
            network_with_refusals()
        ),
    );
    Caller::new(14, 2).expect(cluster, for_prefix, "relay_not_listed", "allowed relays");
}

#[test]
fn a_refusal_outlasts_the_leader_and_ends_when_the_line_is_served() {
    let system = System::start();
    let mut site = Site::start_with(3, |cluster| system.configure(cluster, ""));
    switch_to(&mut site.cluster, &network("identify_by = 'interface_id'"));
    for number in [1, 2] {
        system.set(&format!("port-{number}"), 403, "Unpaid");
        Caller::new(number, 1).expect(&mut site.cluster, for_prefix, "lookup_refused", "Unpaid");
    }

    let viewer = site.client("viewer");
    let cluster = &mut site.cluster;
    let leader = cluster.leader().unwrap();
    cluster.kill(&leader).unwrap();
    cluster.leader().unwrap();
    for text in ["PORT-1", "0200.0000.0001", "00030001020000000001"] {
        expect_reasons(cluster, text, &["lookup_refused"]);
    }
    expect_reasons(cluster, "port", &[]);
    until(cluster, "the viewer's result", |_| {
        let found: Value = viewer.get("/v1/search?q=ort-1&partial=true").expect(200);
        check_contains(found["unserved"][0]["reply_message"].to_string(), "Unpaid")
    });

    // One line is served with the same router, and the other with a new one.
    for (line, router) in [("port-1", 1), ("port-2", 22)] {
        system.set(line, 200, "{}");
        Router::new(router)
            .on_line(line)
            .behind(1, router.into())
            .bound(cluster);
        expect_reasons(cluster, line, &[]);
    }

    cluster.kill("fe-b").unwrap();
    until(cluster, "the warning", |cluster| {
        check_contains(
            admin_json(cluster, &["find", "port-1"]).to_string(),
            "fe-b is not connected",
        )
    });
}

#[test]
fn a_slow_refusal_is_shown_without_a_retransmission() {
    let (Site { cluster, .. }, system) = &mut start("timeout = '30s'", "");
    system.set("port-1", 403, "");
    system.state().delay = Duration::from_secs(6);

    let caller = Caller::new(1, 1);
    caller.send(cluster, &for_prefix(caller.solicit()));
    expect_reasons(cluster, "port-1", &["lookup_refused"]);
}

#[test]
fn a_trace_selects_a_line() {
    let (Site { cluster, .. }, system) = &mut start("", "");
    system.set("port-1", 403, "Unpaid");

    let log = cluster.layout().dir().join("trace.txt");
    let trace = command(cluster, &["trace", "--line", "port-1"])
        .stdout(std::fs::File::create(&log).unwrap())
        .spawn();
    let _trace = KillOnDrop(trace.unwrap());

    let callers = [Caller::new(11, 1), Caller::new(1, 1)];
    until(cluster, "the refusal", |cluster| {
        for caller in &callers {
            caller.send(cluster, &for_prefix(caller.solicit()));
        }
        check_contains(
            std::fs::read_to_string(&log).unwrap(),
            "refuses the client: Unpaid",
        )
    });
    let traced = std::fs::read_to_string(&log).unwrap();
    assert!(
        traced.contains("fe80::1,") && !traced.contains("fe80::b,"),
        "{traced}"
    );
}
