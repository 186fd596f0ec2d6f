//! Many new subscribers at once, during failures and a flood. The outside system takes 20 ms.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use leasehold_load::local::LocalCluster;
use leasehold_load::{Avalanche, Outcome, Plan, Run};
use leasehold_tests::cluster::{
    LINK_ADDRESS, TIMEOUT, active_leases, expect_all_committed, expect_clean, renewal_plan, servers,
};
use leasehold_tests::dhcp::{Level, Message, Relay, code, kind};

use super::freeradius::{FreeRadius, settings};
use super::http::{network, switch_to};
use super::system::System;
use crate::http::site::Site;
use crate::site::{STORES, admin_json, append_config};

const KNOWN: u32 = 100;
const LONG: Duration = Duration::from_secs(1800);

/// A cluster whose known clients renew every second.
struct Provider {
    site: Site,
    system: Arc<System>,
    radius: FreeRadius,
    known: Run,
}

impl Provider {
    fn start(lookup_keys: &str, has_accounting: bool) -> Self {
        let system = System::start();
        let mut radius = FreeRadius::new();
        let mut site = Site::start_with(3, |cluster| {
            system.configure(cluster, lookup_keys);
            if has_accounting {
                let hook = format!(
                    "[[hook]]\nname = 'billing'\n{}",
                    settings(cluster, &[&radius.accounting])
                );
                for name in STORES {
                    append_config(cluster, name, &hook);
                }
            }
        });

        radius.start(&mut site.cluster, "");
        system.state().accepts_all = true;
        system.state().delay = Duration::from_millis(20);
        switch_to(&mut site.cluster, &network(""));

        let known = Run::start(renewal_plan(&site.cluster, KNOWN, LONG)).unwrap();
        let are_bound =
            |_: &mut _| Ok((known.snapshot().leases_given >= KNOWN.into()).then_some(()));
        site.cluster
            .wait_until("the known clients", TIMEOUT, are_bound)
            .unwrap();
        system.state().requests = 0;

        Self {
            site,
            system,
            radius,
            known,
        }
    }

    /// Starts routers that all solicit a prefix within a second.
    fn connect(&self, clients: u32, seed: u64) -> Run {
        let avalanche = Avalanche {
            window: Duration::from_secs(1),
            returning_percent: 0,
            rebinding_percent: 0,
        };
        let mut plan = Plan::relayed(servers(&self.site.cluster), LINK_ADDRESS, clients);
        plan.behaviour.addresses = false;
        plan.behaviour.prefixes = true;
        Run::start(Plan {
            avalanche: Some(avalanche),
            duration: LONG,
            seed,
            ..plan
        })
        .unwrap()
    }

    fn join(&mut self, what: &str, run: Run) -> Outcome {
        let outcome = run.join().unwrap();
        expect_clean(what, &outcome);
        expect_all_committed(&mut self.site.cluster, &[&outcome]);
        let clients = outcome.report.clients;
        let times = outcome.report.avalanche.as_ref().unwrap().bound_after;
        println!(
            "{what}: half of {clients} served after {} ms, all after {} ms; {:.4} requests each; peak MiB: {:?}",
            times.p50_us / 1000,
            times.max_us / 1000,
            std::mem::take(&mut self.system.state().requests) as f64 / f64::from(clients),
            peak_mib(&self.site.cluster),
        );
        outcome
    }

    /// Checks the known clients, and returns the rest.
    fn finish(self) -> (Site, FreeRadius) {
        self.known.finish_early();
        let outcome = self.known.join().unwrap();
        expect_clean("known clients", &outcome);
        println!("their renewals: {:?}", outcome.report.renewal);
        (self.site, self.radius)
    }
}

fn peak_mib(cluster: &LocalCluster) -> BTreeMap<String, u64> {
    let peak = |pid| {
        let status = std::fs::read_to_string(format!("/proc/{pid}/status")).unwrap();
        let kib = status
            .lines()
            .find_map(|line| line.strip_prefix("VmHWM:")?.split_whitespace().next());
        kib.unwrap().parse::<u64>().unwrap() / 1024
    };
    cluster
        .pids()
        .into_iter()
        .map(|(name, pid)| (name, peak(pid)))
        .collect()
}

/// Kills the leader while subscribers connect. Then the outside system and the accounting server are down while a tenth
/// as many try to.
fn survive_failures(clients: u32, outage: Duration) {
    let mut provider = Provider::start("", true);
    let run = provider.connect(clients, 2);
    let cluster = &mut provider.site.cluster;
    let is_under_way =
        |_: &mut _| Ok((provider.system.state().requests >= u64::from(clients / 3)).then_some(()));
    cluster
        .wait_until("a third of the lookups", LONG, is_under_way)
        .unwrap();
    let leader = cluster.leader().unwrap();
    cluster.kill(&leader).unwrap();
    cluster.start(&leader).unwrap();
    let first = provider.join("leader killed", run);

    provider.system.state().is_down = true;
    provider.radius.stop();
    let run = provider.connect(clients / 10, 3);
    std::thread::sleep(outage);
    assert_eq!(run.snapshot().leases_given, 0);
    provider.system.state().is_down = false;
    provider.radius.start(&mut provider.site.cluster, "");
    let second = provider.join("outage", run);
    let held = BTreeSet::from_iter(
        first
            .held
            .iter()
            .chain(&second.held)
            .map(|held| held.prefix),
    );
    assert_eq!(
        held.len(),
        (clients + clients / 10) as usize,
        "a prefix was given twice"
    );

    let (Site { cluster, .. }, radius) = &mut provider.finish();
    let is_delivered = |cluster: &mut LocalCluster| {
        let hook = admin_json(cluster, &["hooks"])[0].take();
        if hook["pending"] == 0 {
            Ok(Some(hook))
        } else {
            Err(hook.to_string())
        }
    };
    let hook = cluster
        .wait_until("the accounting records", TIMEOUT + outage, is_delivered)
        .unwrap();
    assert_eq!(hook["dropped"], 0);
    let records = radius.records();
    let mut starts = BTreeMap::<_, BTreeSet<_>>::new();
    for record in records
        .iter()
        .filter(|record| record["Acct-Status-Type"] == "Start")
    {
        if let Some(prefix) = record.get("Delegated-IPv6-Prefix") {
            starts
                .entry(prefix.clone())
                .or_default()
                .insert(&record["Acct-Session-Id"]);
        }
    }
    for prefix in active_leases(cluster)
        .keys()
        .filter(|prefix| !prefix.is_address())
    {
        assert_eq!(
            starts.get(&prefix.to_string()).map(BTreeSet::len),
            Some(1),
            "sessions of {prefix}"
        );
    }
    assert!(records.len() as u64 >= hook["delivered"].as_u64().unwrap());
    println!(
        "{} accounting records received for {} events",
        records.len(),
        hook["delivered"]
    );
}

#[test]
#[ignore = "suite: interop"]
fn nothing_is_lost_or_given_twice_when_the_leader_and_the_outside_systems_fail() {
    survive_failures(1000, Duration::from_secs(4));
}

#[test]
#[ignore = "suite: load"]
fn ten_minute_outage_after_a_leader_crash() {
    survive_failures(100_000, Duration::from_secs(600));
}

#[test]
#[ignore = "suite: load"]
fn hundred_thousand_new_subscribers() {
    let mut provider = Provider::start("", false);
    let run = provider.connect(100_000, 2);
    provider.join("no failure", run);
    provider.finish();
}

/// Each round sends 400,000 Solicits with new DUIDs in 20 seconds.
#[test]
#[ignore = "suite: load"]
fn flood_of_invented_duids() {
    let provider = Provider::start("answers_limit = 50000", false);
    let cluster = &provider.site.cluster;
    let relay = Relay::on_loopback(&servers(cluster)).unwrap();
    let level = Level::on("2001:db8:1::1");

    for (round, accepts_all) in [false, false, false, true, true, true]
        .into_iter()
        .enumerate()
    {
        provider.system.state().accepts_all = accepts_all;
        let start = Instant::now();
        for number in 0..400_000_u32 {
            let duid = [&[0, 2][..], &round.to_be_bytes(), &number.to_be_bytes()].concat();
            let solicit = Message::new(kind::SOLICIT, number)
                .option(code::CLIENT_ID, duid)
                .pd(1, &[]);
            relay.forward(&level, &solicit).unwrap();
            if number % 100 == 0 {
                std::thread::sleep(
                    (Duration::from_micros(50) * number).saturating_sub(start.elapsed()),
                );
            }
        }

        let lookup = admin_json(cluster, &["lookups"])[0].take();
        let [pending, answers] = ["pending", "answers"].map(|key| lookup[key].as_u64().unwrap());
        println!(
            "round {round}, accepted: {accepts_all}: {pending} pending, {answers} answers, {:?}",
            peak_mib(cluster)
        );
        assert!(pending <= 140_000 && answers <= 50_000, "{lookup}");
    }

    provider.finish();
}
