//! Many frontends as real processes: five on one link or on five links, adding and draining one while clients renew,
//! and one standby for three primaries.
//!
//! A relay forwards every message to every frontend. The load generator checks promises, responders and
//! retransmissions, and the store's leases are checked at the end. An unanswered Renew is retransmitted, so no
//! renewal was lost if none was retransmitted and every client still has its leases.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Write as _;
use std::net::Ipv6Addr;
use std::process::Command;
use std::time::Duration;

use leasehold_load::client::Behaviour;
use leasehold_load::local::LocalCluster;
use leasehold_load::{Outcome, Plan, Run};
use leasehold_tests::cluster::{
    Timeouts, binary, expect_all_committed, lay_out_with, servers, wait_for_elapsed,
};

const FIVE: [&str; 5] = ["fe-1", "fe-2", "fe-3", "fe-4", "fe-5"];
/// The number of pools on each link: one for addresses, one for prefixes.
const POOLS_PER_LINK: usize = 2;
const TIMEOUT: Duration = Duration::from_secs(60);

/// Number of responses per frontend.
type Shares = BTreeMap<String, u64>;

/// Links with an address pool and a prefix pool each, called `addresses-N` and `prefixes-N`.
fn links(links: &[u16]) -> String {
    let mut text = String::new();
    for link in links {
        let prefixes = 0x8000 + (link << 12);
        write!(
            text,
            r#"
[[link]]
name = "lan-{link}"
prefixes = ["2001:db8:{link:x}::/64"]

[[pool]]
name = "addresses-{link}"
link = "lan-{link}"
addresses = "2001:db8:{link:x}::/64"
preferred_lifetime = "30m"
valid_lifetime = "1h"

[[pool]]
name = "prefixes-{link}"
link = "lan-{link}"
prefixes = "2001:db8:{prefixes:x}::/36"
delegated_length = 56
preferred_lifetime = "30m"
valid_lifetime = "1h"
"#
        )
        .unwrap();
    }
    text
}

fn auto_network(link_ids: &[u16], frontends: &[&str]) -> String {
    // The clients renew every second. A frontend covers for its partner only if that exceeds the packet delay.
    format!(
        "{}\n[timing]\nflight = \"250ms\"\n[auto]\nfrontends = {frontends:?}\n",
        links(link_ids)
    )
}

fn apply(cluster: &mut LocalCluster, text: &str) {
    let file = cluster.layout().dir().join("network.toml");
    cluster.layout().write(&file, text).unwrap();
    cluster.apply_network(&file).unwrap();
}

/// Starts the store and all frontends except those in `later`.
fn start(frontends: &[&str], later: &[&str], network: &str) -> (LocalCluster, tempfile::TempDir) {
    let (mut cluster, dir) = lay_out_with(Timeouts::Default, 3, frontends);
    for name in ["store-1", "store-2", "store-3"].iter().chain(frontends) {
        if !later.contains(name) {
            cluster.start(name).unwrap();
        }
    }
    apply(&mut cluster, network);
    (cluster, dir)
}

/// Waits until the relationships are spread evenly over exactly these frontends, and each is up and owns a range of
/// every pool of its relationships.
fn wait_spread(cluster: &mut LocalCluster, frontends: &[&str], links: usize) {
    let expected: BTreeSet<String> = frontends.iter().map(|name| (*name).to_owned()).collect();
    cluster
        .wait_until(
            "relationships spread over all frontends",
            TIMEOUT,
            |cluster| {
                let status = cluster.status().map_err(|e| e.to_string())?;
                let mut primaries: BTreeMap<&String, usize> =
                    expected.iter().map(|name| (name, 0)).collect();
                let mut memberships: BTreeMap<&String, usize> = BTreeMap::new();
                for r in &status.relationships {
                    if r.state != "NORMAL" || !r.primary_live || !r.secondary_live {
                        return Err(format!("{}: {} ({})", r.name, r.state, r.reason));
                    }
                    *primaries.entry(&r.primary).or_default() += 1;
                    *memberships.entry(&r.primary).or_default() += 1;
                    *memberships.entry(&r.secondary).or_default() += 1;
                }
                let least = primaries.values().min();
                let most = primaries.values().max();
                if status.relationships.is_empty()
                    || primaries.len() != expected.len()
                    || most > least.map(|n| n + 1).as_ref()
                {
                    return Err(format!("primaries: {primaries:?}"));
                }
                let known = cluster.frontends().map_err(|e| e.to_string())?;
                for (name, relationships) in memberships {
                    let ranges = known
                        .iter()
                        .find(|f| f.name == *name && f.current)
                        .map_or(0, |f| f.ranges_granted);
                    let pools = u64::try_from(relationships * links * POOLS_PER_LINK).unwrap();
                    if ranges < pools {
                        return Err(format!("{name} owns {ranges} ranges of {pools} pools"));
                    }
                }
                println!("primaries: {primaries:?}");
                Ok(Some(()))
            },
        )
        .unwrap();
}

/// Clients on one link, with an address and a prefix each, that renew every second.
fn renewing(cluster: &LocalCluster, link: u16, clients: u32, duration: Duration) -> Plan {
    let behaviour = Behaviour {
        addresses: true,
        prefixes: true,
        rapid_commit: false,
        renew_after: Some(Duration::from_secs(1)),
    };
    let link_address = Ipv6Addr::new(0x2001, 0xdb8, link, 0, 0, 0, 0, 1);
    Plan {
        behaviour,
        in_flight: None,
        rate_per_sec: Some(f64::from(clients)),
        duration,
        seed: u64::from(link),
        ..Plan::relayed(servers(cluster), link_address, clients)
    }
}

fn shares(cluster: &LocalCluster, run: &Run) -> Shares {
    let responses = run.responses_by_server();
    let share = |(name, address): &(String, _)| {
        (name.clone(), responses.get(address).copied().unwrap_or(0))
    };
    cluster.layout().frontends().iter().map(share).collect()
}

/// Counts each frontend's responses during `duration`, once the two seconds have passed in which both partners of a
/// new pairing answer.
fn shares_during(cluster: &LocalCluster, run: &Run, duration: Duration) -> Shares {
    wait_for_elapsed(run, run.snapshot().elapsed_ms + 2000);
    let before = shares(cluster, run);
    wait_for_elapsed(
        run,
        run.snapshot().elapsed_ms + u64::try_from(duration.as_millis()).unwrap(),
    );
    let after = shares(cluster, run);
    after
        .into_iter()
        .map(|(name, responses)| {
            let before = before[&name];
            (name, responses - before)
        })
        .collect()
}

/// Checks that each of five frontends sends between 8 % and 40 % of the responses. One of eight shards has
/// 12.5 % of the clients on average, with a standard deviation of 2 % among 300.
fn expect_fair(what: &str, shares: &Shares) {
    let total: u64 = shares.values().sum();
    let percent: Vec<String> = shares
        .iter()
        .map(|(name, n)| format!("{name} {n} ({} %)", n * 100 / total.max(1)))
        .collect();
    println!("{what}: {total} answers: {}", percent.join(", "));
    assert!(total > 0);
    for (name, responses) in shares {
        assert!(
            (8 * total..=40 * total).contains(&(responses * 100)),
            "{name} has {responses} of {total} answers"
        );
    }
}

/// Checks that every client has its leases, all responses were valid and every renewal was answered.
fn expect_kept(what: &str, outcome: &Outcome, clients: u64) {
    let report = &outcome.report;
    println!(
        "{what}: {} leases, {} renewals, longest wait new {} ms, renewal {} ms, retransmitted {:?}, late answers {}",
        report.leases_given,
        report.renewals_answered,
        report.longest_waits.new_lease_ms,
        report.longest_waits.renewal_ms,
        report.retransmissions,
        report.late_answers
    );
    assert!(report.passed, "{report}");
    assert_eq!(
        (report.clients_bound, report.clients_unanswered),
        (clients, 0),
        "{report}"
    );
    assert_eq!(
        (report.leases_lost, report.leases_expired),
        (0, 0),
        "{report}"
    );
    let retransmitted = |kind| report.retransmissions.get(kind).copied().unwrap_or(0);
    assert_eq!(
        (retransmitted("renew"), retransmitted("rebind")),
        (0, 0),
        "{report}"
    );
}

/// Checks that each message was answered once. A second response is allowed only for a retransmission.
fn expect_one_answer_each(outcome: &Outcome) {
    let report = &outcome.report;
    let retransmitted: u64 = report.retransmissions.values().sum();
    let unsolicited = report.discards.get("transaction").copied().unwrap_or(0);
    assert!(
        report.late_answers + unsolicited <= retransmitted,
        "{report}"
    );
}

fn expect_no_lease_twice(outcomes: &[&Outcome]) {
    let held: BTreeSet<_> = outcomes
        .iter()
        .flat_map(|o| &o.held)
        .map(|held| held.prefix)
        .collect();
    assert_eq!(
        held.len(),
        outcomes.iter().map(|o| o.held.len()).sum::<usize>(),
        "held twice"
    );
}

/// `leasehold frontend drain|undrain NAME`.
fn drain(cluster: &LocalCluster, action: &str, frontend: &str) {
    let profile = cluster.layout().profile_file();
    let output = Command::new(binary())
        .arg("-c")
        .arg(profile)
        .args(["frontend", action, frontend])
        .output()
        .unwrap();
    assert!(
        output.status.success(),
        "{}",
        String::from_utf8_lossy(&output.stderr)
    );
}

// Covers FO-901.
#[test]
#[ignore = "suite: timing"]
fn five_frontends_on_one_link_carry_a_share_each() {
    let (mut cluster, _dir) = start(&FIVE, &[], &auto_network(&[1], &FIVE));
    wait_spread(&mut cluster, &FIVE, 1);
    let run = Run::start(renewing(&cluster, 1, 300, Duration::from_secs(6))).unwrap();
    let progress = run.progress();
    wait_for_elapsed(&run, 6000);
    expect_fair("five frontends on one link", &shares(&cluster, &run));
    assert!(
        progress.snapshot().renewals_answered > 300,
        "{:?}",
        progress.snapshot()
    );
    let outcome = run.join().unwrap();
    expect_kept("five frontends on one link", &outcome, 300);
    expect_one_answer_each(&outcome);
    expect_no_lease_twice(&[&outcome]);
    expect_all_committed(&mut cluster, &[&outcome]);
}

// Covers FO-901.
#[test]
#[ignore = "suite: timing"]
fn five_frontends_on_five_links_carry_a_share_each() {
    let link_ids = [1, 2, 3, 4, 5];
    let (mut cluster, _dir) = start(&FIVE, &[], &auto_network(&link_ids, &FIVE));
    wait_spread(&mut cluster, &FIVE, link_ids.len());
    let runs: Vec<Run> = link_ids
        .iter()
        .map(|link| Run::start(renewing(&cluster, *link, 60, Duration::from_secs(6))).unwrap())
        .collect();
    for run in runs.iter() {
        wait_for_elapsed(run, 6000);
    }
    let mut all = Shares::new();
    for (name, responses) in runs.iter().flat_map(|run| shares(&cluster, run)) {
        *all.entry(name).or_default() += responses;
    }
    expect_fair("five frontends on five links", &all);
    let outcomes: Vec<Outcome> = runs.into_iter().map(|run| run.join().unwrap()).collect();
    for (outcome, link) in outcomes.iter().zip(link_ids) {
        expect_kept(&format!("link {link}"), outcome, 60);
        expect_one_answer_each(outcome);
    }
    let outcomes: Vec<&Outcome> = outcomes.iter().collect();
    expect_no_lease_twice(&outcomes);
    expect_all_committed(&mut cluster, &outcomes);
}

// Covers FO-913.
#[test]
#[ignore = "suite: timing"]
fn a_fifth_frontend_is_added_and_another_drained_without_a_lost_renewal() {
    let (mut cluster, _dir) = start(&FIVE, &["fe-5"], &auto_network(&[1], &FIVE[..4]));
    wait_spread(&mut cluster, &FIVE[..4], 1);
    let run = Run::start(renewing(&cluster, 1, 300, Duration::from_secs(300))).unwrap();
    wait_for_elapsed(&run, 3000);
    let before = shares(&cluster, &run);
    println!("four frontends: {before:?}");
    assert!(
        before["fe-5"] == 0 && FIVE[..4].iter().all(|name| before[*name] > 0),
        "{before:?}"
    );
    cluster.start("fe-5").unwrap();
    apply(&mut cluster, &auto_network(&[1], &FIVE));
    wait_spread(&mut cluster, &FIVE, 1);
    println!("rebalanced after {} ms", run.snapshot().elapsed_ms - 3000);
    expect_fair(
        "fifth frontend added",
        &shares_during(&cluster, &run, Duration::from_secs(3)),
    );
    drain(&cluster, "drain", "fe-1");
    cluster
        .wait_until("fe-1 to have nothing left", TIMEOUT, |cluster| {
            let status = cluster.status().map_err(|e| e.to_string())?;
            let is_partner = status
                .relationships
                .iter()
                .any(|r| r.primary == "fe-1" || r.secondary == "fe-1");
            let known = cluster.frontends().map_err(|e| e.to_string())?;
            let left = known
                .iter()
                .find(|f| f.name == "fe-1" && f.current)
                .ok_or("fe-1 is gone")?;
            let ranges = left.ranges_granted + left.ranges_closed;
            if !left.draining || is_partner || ranges > 0 {
                return Err(format!(
                    "fe-1: {ranges} ranges, still a partner: {is_partner}"
                ));
            }
            Ok(Some(()))
        })
        .unwrap();
    let drained = shares_during(&cluster, &run, Duration::from_secs(2));
    println!("fe-1 is drained: {drained:?}");
    assert!(
        drained["fe-1"] == 0 && FIVE[1..].iter().all(|name| drained[*name] > 0),
        "{drained:?}"
    );
    drain(&cluster, "undrain", "fe-1");
    wait_spread(&mut cluster, &FIVE, 1);
    expect_fair(
        "fe-1 serves again",
        &shares_during(&cluster, &run, Duration::from_secs(3)),
    );
    run.finish_early();
    let outcome = run.join().unwrap();
    expect_kept("added, drained, serving again", &outcome, 300);
    assert_eq!(
        outcome.report.leases_given, 300,
        "no client had to start over: {}",
        outcome.report
    );
    expect_no_lease_twice(&[&outcome]);
    expect_all_committed(&mut cluster, &[&outcome]);
}

/// Three primaries, each on its own link, share `standby` as their secondary.
// Covers FO-103, FO-203.
#[test]
#[ignore = "suite: timing"]
fn shared_standby_takes_over_only_from_the_dead_primary() {
    let frontends = ["fe-1", "fe-2", "fe-3", "standby"];
    let link_ids = [1, 2, 3];
    let mut network = links(&link_ids);
    for n in link_ids {
        write!(
            network,
            "\n[[relationship]]\nname = \"pair-{n}\"\nprimary = \"fe-{n}\"\nsecondary = \"standby\"\n\
             pools = [\"addresses-{n}\", \"prefixes-{n}\"]\nbuckets = \"hot-standby\"\n"
        )
        .unwrap();
    }
    let (mut cluster, _dir) = start(&frontends, &[], &network);
    cluster.wait_serving(&frontends).unwrap();
    let total = Duration::from_secs(9);
    let runs: Vec<Run> = link_ids
        .iter()
        .map(|link| Run::start(renewing(&cluster, *link, 100, total)).unwrap())
        .collect();
    wait_for_elapsed(&runs[1], 4000);
    let before = shares(&cluster, &runs[1]);
    assert!(before["fe-2"] > 0 && before["standby"] == 0, "{before:?}");
    cluster.kill("fe-2").unwrap();
    let killed_at = shares(&cluster, &runs[1]);
    for run in runs.iter() {
        wait_for_elapsed(run, 9000);
    }
    for (run, link) in runs.iter().zip(link_ids) {
        let own = format!("fe-{link}");
        let responses = shares(&cluster, run);
        println!("link {link}: {responses:?}");
        let from_others: u64 = responses
            .iter()
            .filter(|(name, _)| **name != own && *name != "standby")
            .map(|(_, n)| n)
            .sum();
        assert_eq!(from_others, 0, "{responses:?}");
        if link == 2 {
            assert_eq!(
                responses["fe-2"], killed_at["fe-2"],
                "a killed frontend sends no responses"
            );
            assert!(
                responses["standby"] >= 200,
                "a hundred clients, about five renewals each: {responses:?}"
            );
        } else {
            assert_eq!(responses["standby"], 0, "{responses:?}");
        }
    }
    let outcomes: Vec<Outcome> = runs.into_iter().map(|run| run.join().unwrap()).collect();
    for (outcome, link) in outcomes.iter().zip(link_ids) {
        expect_kept(&format!("link {link}"), outcome, 100);
        // The standby cannot know which messages the dead frontend answered in its last two seconds, so it answers
        // them again.
        if link != 2 {
            expect_one_answer_each(outcome);
        }
    }
    let outcomes: Vec<&Outcome> = outcomes.iter().collect();
    expect_no_lease_twice(&outcomes);
    expect_all_committed(&mut cluster, &outcomes);
}
