//! Injects failures into real processes in network namespaces, under load from real and generated clients.
//!
//! Each test writes one line of `test-tables/failures.table` in cargo's target directory. `failures::runner` has the
//! checks that apply to every failure. Wait limits are about five times the goal, to allow for slow machines.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs;
use std::net::Ipv6Addr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, bail, ensure};
use leasehold_proto::types::Prefix;
use leasehold_tests::debian;
use leasehold_tests::disks::Disks;
use leasehold_tests::failures::runner::{Failure, run_failure};
use leasehold_tests::failures::site::{Site, now, setup};
use leasehold_tests::interop::{Deployment, Setup};
use leasehold_tests::netns::{Lab, Node, Side, wait_until};
use nix::sys::signal::Signal;

/// The primary in hot standby.
const SERVING: Node = Node::Frontend(Side::A);
const PARTNER: Node = Node::Frontend(Side::B);
const FRONTENDS: [Node; 2] = [SERVING, PARTNER];
const STORES: [Node; 3] = [Node::Store(1), Node::Store(2), Node::Store(3)];

/// Duration of most failures: enough to detect a dead frontend, elect a leader and retransmit a Solicit.
const FAILURE_DURATION: Duration = Duration::from_secs(5);
/// Longer than a client waits before retransmitting a Renew (RFC 9915 §18.2.4).
const RENEW_RETRY_WAIT: Duration = Duration::from_secs(12);
/// How long a store node may take to come back.
const TIMEOUT: Duration = Duration::from_secs(30);

const fn secs(count: u64) -> Duration {
    Duration::from_secs(count)
}

/// Describes a failure, with the maximum waits allowed for renewals and new leases.
fn failure(test: &'static str, what: &'static str, renew_secs: u64, new_secs: u64) -> Failure {
    Failure {
        test,
        what,
        renew_max: secs(renew_secs),
        new_max: secs(new_secs),
    }
}

fn run(failure: &Failure, inject: impl Fn(&mut Site<'_>) -> Result<String>) {
    run_failure(failure, |_| Ok(setup()), inject).unwrap_or_else(|error| panic!("{error:?}"));
}

fn no_remarks() -> Result<String> {
    Ok(String::new())
}

/// A store node that is not among these.
fn other_than(nodes: &[Node]) -> Result<Node> {
    STORES
        .into_iter()
        .find(|node| !nodes.contains(node))
        .context("no other store node")
}

// Covers FO-107.
#[test]
#[ignore = "suite: timing"]
fn service_survives_kill_9_of_the_serving_frontend() {
    let failure = failure(
        "service_survives_kill_9_of_the_serving_frontend",
        "frontend, kill -9",
        2,
        2,
    );
    run(&failure, |site| {
        let killed = now()?;
        site.cluster.kill_node(SERVING)?;
        site.run_for(RENEW_RETRY_WAIT);
        takeover_time(site, killed)
    });
}

/// How long the partner took to answer a client, counted from `since`.
fn takeover_time(site: &Site<'_>, since: Duration) -> Result<String> {
    let address = site.lab.link_local(Side::B);
    let first = site
        .with_checker(|checker| checker.first_reply_from(address, since))
        .context("the partner answered nobody")?;
    Ok(format!(
        "the partner's first Reply after {} ms",
        first.saturating_sub(since).as_millis()
    ))
}

// Covers FO-913.
#[test]
#[ignore = "suite: timing"]
fn service_survives_a_clean_restart_of_the_serving_frontend() {
    let failure = failure(
        "service_survives_a_clean_restart_of_the_serving_frontend",
        "frontend, clean restart",
        3,
        3,
    );
    run(&failure, |site| {
        let status = site.cluster.stop_node(SERVING)?;
        ensure!(status.success(), "a clean stop ends with {status}");
        site.cluster.run(SERVING)?;
        site.cluster.wait_serving(&[Side::A, Side::B])?;
        site.run_for(FAILURE_DURATION);
        no_remarks()
    });
}

// Covers FO-107.
#[test]
#[ignore = "suite: timing"]
fn service_survives_a_crash_loop_of_the_serving_frontend() {
    let failure = failure(
        "service_survives_a_crash_loop_of_the_serving_frontend",
        "frontend, crash loop",
        5,
        5,
    );
    run(&failure, |site| {
        for _ in 0..5 {
            site.cluster.kill_node(SERVING)?;
            site.cluster.run(SERVING)?;
            site.run_for(secs(2));
        }
        site.cluster.wait_serving(&[Side::A, Side::B])?;
        let sessions = site.cluster.admin(&["frontends"])?;
        let closed: u64 = sessions
            .as_array()
            .context("a list of frontends is expected")?
            .iter()
            .filter_map(|session| session["ranges_closed"].as_u64())
            .sum();
        Ok(format!("5 crashes in 10 s, {closed} ranges closed"))
    });
}

// Covers FO-107.
#[test]
#[ignore = "suite: timing"]
fn service_survives_a_power_cut_of_the_serving_frontend() {
    let failure = failure(
        "service_survives_a_power_cut_of_the_serving_frontend",
        "frontend, power cut",
        10,
        10,
    );
    run(&failure, |site| {
        let cut = now()?;
        // Its peers receive nothing more, not even a connection close.
        site.lab.firewall(
            SERVING,
            "add rule inet lab in drop\nadd rule inet lab out drop\n",
        )?;
        site.cluster.kill_node(SERVING)?;
        site.run_for(RENEW_RETRY_WAIT);
        takeover_time(site, cut)
    });
}

// Covers FO-104.
#[test]
#[ignore = "suite: timing"]
fn service_survives_loss_of_carrier_at_the_serving_frontend() {
    let test = "service_survives_loss_of_carrier_at_the_serving_frontend";
    run(
        &failure(test, "client network of a frontend, no carrier", 10, 10),
        |site| {
            let cut = now()?;
            site.lab.set_carrier(SERVING, "eth0", false)?;
            site.run_for(FAILURE_DURATION);
            site.lab.set_carrier(SERVING, "eth0", true)?;
            site.run_for(FAILURE_DURATION);
            takeover_time(site, cut)
        },
    );
}

// Covers FO-104.
#[test]
#[ignore = "suite: timing"]
fn service_survives_a_silent_cut_of_the_serving_frontends_client_network() {
    let test = "service_survives_a_silent_cut_of_the_serving_frontends_client_network";
    run(
        &failure(test, "client network of a frontend, silent cut", 10, 10),
        |site| {
            let cut = now()?;
            site.lab.cut(SERVING, "eth0")?;
            site.run_for(FAILURE_DURATION);
            site.lab.heal(SERVING)?;
            site.run_for(FAILURE_DURATION);
            takeover_time(site, cut)
        },
    );
}

// Covers FO-905.
#[test]
#[ignore = "suite: timing"]
fn a_frontend_stopped_past_its_autonomy_promises_nothing_when_it_wakes() {
    let test = "a_frontend_stopped_past_its_autonomy_promises_nothing_when_it_wakes";
    let failure = failure(
        test,
        "frontend, SIGSTOP past autonomy (6 s), SIGCONT",
        10,
        10,
    );
    let short = |_: &Lab| {
        Ok(Setup {
            autonomy: Some("6s"),
            ..setup()
        })
    };
    let inject = |site: &mut Site<'_>| {
        site.cluster.signal(SERVING, Signal::SIGSTOP)?;
        site.run_for(secs(13));
        let old_ranges = ranges_of(site, "fe-a")?;
        ensure!(!old_ranges.is_empty(), "fe-a had no range");
        let woken = now()?;
        site.cluster.signal(SERVING, Signal::SIGCONT)?;
        site.run_for(secs(3));
        let address = site.lab.link_local(Side::A);
        let from_old: Vec<Prefix> = site.with_checker(|checker| {
            let promises = checker
                .new_promises_since(woken)
                .filter(|promise| promise.from == address);
            let in_old = |lease: &Prefix| {
                old_ranges
                    .iter()
                    .any(|(first, last)| (*first..=*last).contains(&lease.ip()))
            };
            promises
                .map(|promise| promise.lease)
                .filter(in_old)
                .collect()
        });
        // One batch of Replies may have passed the last check before the process was stopped.
        ensure!(
            from_old.len() <= 64,
            "new promises from old ranges: {from_old:?}"
        );
        Ok(format!("{} new promises after resuming", from_old.len()))
    };
    run_failure(&failure, short, inject).unwrap_or_else(|error| panic!("{error:?}"));
}

/// First and last address of every range that the store lists for a frontend, closed ones included.
fn ranges_of(site: &Site<'_>, frontend: &str) -> Result<Vec<(Ipv6Addr, Ipv6Addr)>> {
    let listed = site.cluster.admin(&["ranges"])?;
    let ranges = listed.as_array().context("a list of ranges is expected")?;
    let own = ranges.iter().filter(|range| range["frontend"] == frontend);
    let end = |range: &serde_json::Value, key: &str| -> Result<Ipv6Addr> {
        Ok(range[key]
            .as_str()
            .with_context(|| format!("no `{key}` in {range}"))?
            .parse()?)
    };
    own.map(|range| Ok((end(range, "first")?, end(range, "last")?)))
        .collect()
}

// Covers FO-904.
#[test]
#[ignore = "suite: timing"]
fn service_continues_with_the_serving_frontend_disconnected_from_the_store() {
    let test = "service_continues_with_the_serving_frontend_disconnected_from_the_store";
    run(
        &failure(test, "one frontend disconnected from the store", 5, 6),
        |site| {
            site.lab.cut(SERVING, "eth1")?;
            site.run_for(FAILURE_DURATION);
            site.lab.heal(SERVING)?;
            site.cluster.wait_serving(&[Side::A, Side::B])?;
            no_remarks()
        },
    );
}

// Covers FO-904.
#[test]
#[ignore = "suite: timing"]
fn service_continues_with_both_frontends_disconnected_from_the_store() {
    let test = "service_continues_with_both_frontends_disconnected_from_the_store";
    run(
        &failure(test, "both frontends disconnected from the store", 2, 6),
        |site| {
            for frontend in FRONTENDS {
                site.lab.cut(frontend, "eth1")?;
            }
            let summary = new_leases_during(site, FAILURE_DURATION)?;
            for frontend in FRONTENDS {
                site.lab.heal(frontend)?;
            }
            site.cluster.wait_serving(&[Side::A, Side::B])?;
            Ok(summary)
        },
    );
}

/// Runs the clients for `duration`, requires that they get new leases, and reports how many.
fn new_leases_during(site: &Site<'_>, duration: Duration) -> Result<String> {
    let started = now()?;
    site.run_for(duration);
    let count = site.with_checker(|checker| checker.new_promises_since(started).count());
    ensure!(count > 0, "no new lease within {duration:?}");
    Ok(format!("{count} new leases meanwhile"))
}

// Covers FO-108.
#[test]
#[ignore = "suite: timing"]
fn service_survives_a_partition_of_frontends_store_and_clients() {
    let test = "service_survives_a_partition_of_frontends_store_and_clients";
    run(
        &failure(
            test,
            "mixed partition: a frontend with a store minority, clients split",
            5,
            6,
        ),
        |site| {
            let leader = site.cluster.leader()?;
            let visible = other_than(&[leader])?;
            let mut hidden = Vec::new();
            for store in STORES.into_iter().filter(|store| *store != visible) {
                hidden.push(site.lab.store_address(store)?);
            }
            // fe-a reaches only the renewing clients and dhclient, fe-b only the new clients and dhcpcd.
            let sides = [
                [site.load_nodes[0], site.clients[0].0],
                [site.load_nodes[1], site.clients[1].0],
            ];
            let mut blocked = Vec::new();
            for nodes in sides {
                blocked.push([
                    link_local(site.lab, nodes[0])?,
                    link_local(site.lab, nodes[1])?,
                ]);
            }
            let drop_all = |addresses: &[Ipv6Addr]| -> String {
                let rules = addresses.iter().map(|address| {
                format!("add rule inet lab in ip6 saddr {address} drop\nadd rule inet lab out ip6 daddr {address} drop\n")
            });
                rules.collect()
            };
            site.lab
                .firewall(SERVING, &(drop_all(&hidden) + &drop_all(&blocked[1])))?;
            site.lab.firewall(PARTNER, &drop_all(&blocked[0]))?;
            let summary = new_leases_during(site, secs(8))?;
            for frontend in FRONTENDS {
                site.lab.heal(frontend)?;
            }
            site.cluster.wait_serving(&[Side::A, Side::B])?;
            site.run_for(FAILURE_DURATION);
            Ok(summary)
        },
    );
}

/// The link-local address of a client's `eth0`.
fn link_local(lab: &Lab, node: Node) -> Result<Ipv6Addr> {
    let mut args = debian::tool("ip")?.argv();
    args.extend(["-6", "-o", "addr", "show", "dev", "eth0", "scope", "link"].map(OsString::from));
    let output = lab.run(node, &args)?;
    let address = output
        .split_whitespace()
        .find_map(|field| field.split_once("/64"))
        .map(|(address, _)| address);
    Ok(address
        .with_context(|| format!("no address in {output:?}"))?
        .parse()?)
}

// Covers FO-212.
#[test]
#[ignore = "suite: timing"]
fn service_survives_kill_9_of_the_store_leader() {
    run(
        &failure(
            "service_survives_kill_9_of_the_store_leader",
            "store leader, kill -9",
            2,
            6,
        ),
        |site| {
            let leader = site.cluster.leader()?;
            site.cluster.kill_node(leader)?;
            site.run_for(FAILURE_DURATION);
            site.cluster.run(leader)?;
            site.cluster.wait_caught_up(leader)?;
            no_remarks()
        },
    );
}

// Covers FO-905.
#[test]
#[ignore = "suite: timing"]
fn a_deposed_store_leader_answers_nothing_stale_when_it_wakes() {
    let test = "a_deposed_store_leader_answers_nothing_stale_when_it_wakes";
    run(
        &failure(
            test,
            "store leader, SIGSTOP past an election, SIGCONT",
            2,
            6,
        ),
        |site| {
            let leader = site.cluster.leader()?;
            site.cluster.signal(leader, Signal::SIGSTOP)?;
            let summary = new_leases_during(site, secs(8))?;
            let committed = site.committed_at(other_than(&[leader])?)?;
            site.cluster.signal(leader, Signal::SIGCONT)?;
            // The node may refuse or defer to the new leader, but must not answer from its stale state.
            let response = site.committed_at(leader);
            let remark = match &response {
                Ok(reported) => {
                    ensure_all_reported(&committed, reported)?;
                    "it answers in full"
                }
                Err(_) => "it refuses to answer",
            };
            site.cluster.wait_caught_up(leader)?;
            Ok(format!("{summary}; after resuming, {remark}"))
        },
    );
}

fn ensure_all_reported(
    committed: &BTreeMap<Prefix, String>,
    reported: &BTreeMap<Prefix, String>,
) -> Result<()> {
    match committed
        .iter()
        .find(|(lease, duid)| reported.get(*lease) != Some(duid))
    {
        Some((lease, duid)) => bail!("{lease} of {duid} is committed but was not reported"),
        None => Ok(()),
    }
}

// Covers FO-911.
#[test]
#[ignore = "suite: timing"]
fn service_continues_while_the_store_loses_and_regains_its_quorum() {
    let test = "service_continues_while_the_store_loses_and_regains_its_quorum";
    run(
        &failure(test, "store, quorum lost and regained", 2, 6),
        |site| {
            let leader = site.cluster.leader()?;
            let victims = [leader, other_than(&[leader])?];
            for node in victims {
                site.cluster.kill_node(node)?;
            }
            let summary = new_leases_during(site, FAILURE_DURATION)?;
            for node in victims {
                site.cluster.run(node)?;
            }
            for node in victims {
                site.cluster.wait_caught_up(node)?;
            }
            Ok(summary)
        },
    );
}

// Covers FO-214.
#[test]
#[ignore = "suite: timing"]
fn leases_survive_a_power_cut_of_the_whole_site() {
    run(
        &failure(
            "leases_survive_a_power_cut_of_the_whole_site",
            "whole site, kill -9 of all at once",
            20,
            20,
        ),
        |site| {
            for node in Deployment::nodes() {
                site.cluster.signal(node, Signal::SIGSTOP)?;
            }
            // All processes are suspended, so none notices the others being killed.
            for node in Deployment::nodes() {
                site.cluster.kill_node(node)?;
            }
            let down = Instant::now();
            for node in Deployment::nodes() {
                site.cluster.run(node)?;
            }
            site.cluster.wait_serving(&[Side::A, Side::B])?;
            let back = down.elapsed();
            site.run_for(RENEW_RETRY_WAIT);
            Ok(format!("served again after {:.1} s", back.as_secs_f64()))
        },
    );
}

// Covers FO-912.
#[test]
#[ignore = "suite: timing"]
fn service_continues_with_five_percent_packet_loss() {
    run(
        &failure(
            "service_continues_with_five_percent_packet_loss",
            "5 % packet loss on all links",
            25,
            10,
        ),
        |site| {
            for frontend in FRONTENDS {
                site.lab.add_packet_loss(frontend, "eth0", 5)?;
                site.lab.add_packet_loss(frontend, "eth1", 5)?;
            }
            for store in STORES {
                site.lab.add_packet_loss(store, "eth1", 5)?;
            }
            site.run_for(RENEW_RETRY_WAIT);
            for node in Deployment::nodes() {
                site.lab.heal(node)?;
            }
            // Allow time to retransmit the last lost messages.
            site.run_for(FAILURE_DURATION);
            no_remarks()
        },
    );
}

// Covers FO-913.
#[test]
#[ignore = "suite: timing"]
fn service_survives_a_full_disk_on_one_store_node() {
    let test = "service_survives_a_full_disk_on_one_store_node";
    let victim = Node::Store(3);
    let disks = RefCell::new(None);
    let small = |lab: &Lab| {
        let mounted = Disks::mount(&[Deployment::data_dir(lab, victim)?])?;
        Ok(Setup {
            wrappers: vec![(victim, disks.borrow_mut().insert(mounted).enter())],
            ..setup()
        })
    };
    let inject = |site: &mut Site<'_>| {
        let disks = disks.borrow();
        let disks = disks.as_ref().context("no disk")?;
        let dir = Deployment::data_dir(site.lab, victim)?;
        disks.fill(&dir)?;
        let output = wait_until("the node to end", TIMEOUT, || site.cluster.try_reap(victim))?;
        ensure!(output.contains("disk full"), "it ended with:\n{output}");
        site.run_for(FAILURE_DURATION);
        disks.free(&dir)?;
        site.cluster.run(victim)?;
        site.cluster.wait_caught_up(victim)?;
        Ok("it shut down and was restarted".to_owned())
    };
    let failure = failure(test, "store node, disk full, then freed", 2, 6);
    run_failure(&failure, small, inject).unwrap_or_else(|error| panic!("{error:?}"));
}

// Covers FO-214.
#[test]
#[ignore = "suite: timing"]
fn service_survives_a_torn_last_record_in_a_store_nodes_log() {
    let test = "service_survives_a_torn_last_record_in_a_store_nodes_log";
    run(
        &failure(
            test,
            "store leader, kill -9 and a torn last log record",
            2,
            6,
        ),
        |site| {
            let victim = site.cluster.leader()?;
            site.cluster.kill_node(victim)?;
            let torn = tear(&Deployment::data_dir(site.lab, victim)?.join("log"))?;
            site.cluster.run(victim)?;
            site.run_for(FAILURE_DURATION);
            let remark = match site.cluster.try_reap(victim)? {
                None => "it recovered its log".to_owned(),
                Some(output) => {
                    ensure!(
                        output.contains("cannot vote safely"),
                        "it ended with:\n{output}"
                    );
                    site.cluster.run_with(victim, &["--rejoin"])?;
                    "it refused to vote, and rejoined with --rejoin".to_owned()
                }
            };
            site.cluster.wait_caught_up(victim)?;
            Ok(format!("{torn} bytes truncated; {remark}"))
        },
    );
}

/// Truncates the newest write-ahead log in `dir` and returns the number of bytes removed.
fn tear(dir: &Path) -> Result<u64> {
    const TORN: u64 = 7;
    let mut newest: Option<PathBuf> = None;
    for entry in fs::read_dir(dir).with_context(|| format!("cannot read {}", dir.display()))? {
        let path = entry?.path();
        if path.extension().is_some_and(|extension| extension == "log")
            && newest.as_ref() < Some(&path)
        {
            newest = Some(path);
        }
    }
    let path = newest.with_context(|| format!("no log in {}", dir.display()))?;
    let file = fs::File::options()
        .write(true)
        .open(&path)
        .context("cannot open the log")?;
    let length = file.metadata().context("no length")?.len();
    file.set_len(length.checked_sub(TORN).context("an empty log")?)
        .context("cannot tear the log")?;
    Ok(TORN)
}

// Covers FO-906.
#[test]
#[ignore = "suite: timing"]
fn service_continues_with_one_store_nodes_wall_clock_a_day_ahead() {
    let victim = Node::Store(3);
    let failure = failure(
        "service_continues_with_one_store_nodes_wall_clock_a_day_ahead",
        "store node, wall clock a day ahead, gains and loses leadership",
        2,
        6,
    );
    let ahead = |_: &Lab| {
        let library = debian::program("libfaketimeMT.so.1")?;
        let args = [
            "env".into(),
            format!("LD_PRELOAD={}", library.path().display()),
            "FAKETIME=+1d".into(),
            "DONT_FAKE_MONOTONIC=1".into(),
            "FAKETIME_DONT_FAKE_MONOTONIC=1".into(),
        ];
        Ok(Setup {
            wrappers: vec![(victim, args.map(|arg: String| arg.into()).to_vec())],
            ..setup()
        })
    };
    let inject = |site: &mut Site<'_>| {
        // Cluster time must advance by this node's clock first, and then by another node's.
        site.cluster.admin(&["nodes", "lead", "store-3"])?;
        ensure!(
            site.cluster.leader()? == victim,
            "{victim} is not the leader"
        );
        site.run_for(FAILURE_DURATION);
        site.cluster.kill_node(victim)?;
        site.run_for(FAILURE_DURATION);
        site.cluster.run(victim)?;
        site.cluster.wait_caught_up(victim)?;
        Ok(String::new())
    };
    run_failure(&failure, ahead, inject).unwrap_or_else(|error| panic!("{error:?}"));
}
