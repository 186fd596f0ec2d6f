//! The survival budget that `leasehold frontend-status` reports while all store nodes are down.

use std::path::Path;
use std::process::Command;
use std::time::Duration;

use leasehold_frontend::process::status_socket::BudgetView;
use leasehold_load::local::LocalCluster;
use leasehold_load::{Plan, Run};
use leasehold_tests::cluster::{NETWORK, TIMEOUT, binary, lay_out, new_client_plan, start_serving};

const STORES: [&str; 3] = ["store-1", "store-2", "store-3"];
const FRONTENDS: [&str; 2] = ["fe-a", "fe-b"];

/// Runs the command. Returns its exit code and its output, or its error message.
fn frontend_status(socket: &Path, args: &[&str]) -> (Option<i32>, String) {
    let output = Command::new(binary())
        .arg("frontend-status")
        .arg("--socket")
        .arg(socket)
        .args(args)
        .output();
    let output = output.unwrap();
    let text = if output.status.success() {
        output.stdout
    } else {
        output.stderr
    };
    (output.status.code(), String::from_utf8(text).unwrap())
}

fn budget(cluster: &LocalCluster, frontend: &str) -> Result<BudgetView, String> {
    let (code, text) = frontend_status(&cluster.layout().status_socket(frontend), &["--json"]);
    if code != Some(0) {
        return Err(text);
    }
    serde_json::from_str(&text).map_err(|error| format!("{error}: {text}"))
}

/// Waits until the budgets of both frontends satisfy `predicate`.
fn wait_for_budgets(
    cluster: &mut LocalCluster,
    what: &str,
    predicate: impl Fn(&[BudgetView]) -> bool,
) -> Vec<BudgetView> {
    cluster
        .wait_until(what, TIMEOUT, |cluster| {
            let all = FRONTENDS
                .map(|name| budget(cluster, name))
                .into_iter()
                .collect::<Result<Vec<_>, _>>()?;
            if predicate(&all) {
                Ok(Some(all))
            } else {
                Err(format!("{all:?}"))
            }
        })
        .unwrap()
}

/// How many new clients the frontends can serve without the store.
fn addresses_left(views: &[BudgetView]) -> u64 {
    let pools = views
        .iter()
        .flat_map(|budget| &budget.pools)
        .filter(|pool| pool.kind == "addresses");
    pools.map(|pool| pool.new_leases).sum()
}

fn unreported(views: &[BudgetView]) -> u64 {
    views.iter().map(|budget| budget.untold_leases).sum()
}

// Covers FO-904, FO-911.
#[test]
#[ignore = "suite: system"]
fn budget_shrinks_per_client_during_store_outage_and_recovers() {
    let (mut cluster, _dir) = start_serving();
    wait_for_budgets(&mut cluster, "budgets with the store reachable", |all| {
        let is_complete = |budget: &BudgetView| {
            budget.pools.len() == 2
                && budget
                    .pools
                    .iter()
                    .all(|pool| pool.new_leases > 0 && pool.autonomy_left_ms > Some(0))
        };
        all.iter()
            .all(|budget| budget.store.in_reach && is_complete(budget))
    });
    for name in STORES {
        cluster.kill(name).unwrap();
    }
    let before = wait_for_budgets(&mut cluster, "the outage to be detected", |all| {
        all.iter().all(|b| !b.store.in_reach)
    });
    let outcome = Run::start(new_client_plan(&cluster, 50, Duration::from_secs(3)))
        .unwrap()
        .join()
        .unwrap();
    assert!(
        outcome.report.passed && outcome.report.clients_unanswered == 0,
        "{}",
        outcome.report
    );
    let assigned = outcome.held.len() as u64;
    assert!(assigned >= 100, "{}", outcome.report);
    // Each lease uses up one free address and adds one unreported lease.
    let spent = wait_for_budgets(&mut cluster, "the new leases in the budget", |all| {
        unreported(all) >= assigned
    });
    assert_eq!(
        addresses_left(&before) - addresses_left(&spent),
        unreported(&spent)
    );
    for (before, spent) in before.iter().zip(&spent) {
        assert!(spent.store.out_of_reach_ms > before.store.out_of_reach_ms);
        for (before, spent) in before.pools.iter().zip(&spent.pools) {
            assert!(
                spent.autonomy_left_ms < before.autonomy_left_ms,
                "{spent:?}"
            );
        }
    }
    let (code, text) = frontend_status(&cluster.layout().status_socket("fe-a"), &[]);
    assert_eq!(code, Some(0), "{text}");
    assert!(
        text.starts_with("fe-a: This frontend has been disconnected from the store for "),
        "{text}"
    );
    assert!(
        text.contains("/56 prefixes") && text.contains("autonomy left"),
        "{text}"
    );
    println!("{text}");
    for frontend in FRONTENDS {
        let log = std::fs::read_to_string(cluster.layout().log_file(frontend)).unwrap();
        let is_warning = |line: &str| {
            line.contains("WARN")
                && line.contains("This frontend has been disconnected from the store")
                && line.contains("addresses:")
        };
        assert!(log.lines().any(is_warning), "{log}");
    }

    cluster.start_all().unwrap();
    let after = wait_for_budgets(&mut cluster, "all leases to be reported", |all| {
        all.iter().all(|budget| budget.store.in_reach) && unreported(all) == 0
    });
    assert!(
        after
            .iter()
            .all(|budget| budget.store.out_of_reach_ms.is_none())
    );
    cluster
        .wait_until("the reconnection to be logged", TIMEOUT, |cluster| {
            let has_logged = |frontend: &&str| {
                let log = std::fs::read_to_string(cluster.layout().log_file(frontend))
                    .unwrap_or_default();
                log.contains("the store is reachable again")
            };
            Ok(FRONTENDS.iter().all(has_logged).then_some(()))
        })
        .unwrap();

    // A killed frontend leaves a stale socket, which the next process replaces.
    cluster.kill("fe-b").unwrap();
    let socket = cluster.layout().status_socket("fe-b");
    assert!(socket.exists());
    let (code, text) = frontend_status(&socket, &["--json"]);
    assert_eq!(code, Some(4), "{text}");
    assert!(text.contains("cannot reach the frontend at"), "{text}");
    cluster.start("fe-b").unwrap();
    wait_for_budgets(&mut cluster, "the restarted frontend's budget", |all| {
        all.iter().all(|b| b.store.in_reach)
    });
    cluster.stop("fe-b", TIMEOUT).unwrap();
    assert!(!socket.exists(), "a clean stop removes the socket");
}

// Covers FO-605.
#[test]
#[ignore = "suite: system"]
fn small_pool_serves_new_clients_from_the_reserve_without_quorum() {
    let (mut cluster, _dir) = lay_out(3, &FRONTENDS);
    cluster.start_all().unwrap();

    for (prefix, size, clients) in [
        ("2001:db8:1::100/120", 256, 40),
        ("2001:db8:1::1000/116", 4096, 1000),
    ] {
        let file = cluster.layout().dir().join("network.toml");
        let network = NETWORK.replace(
            "addresses = \"2001:db8:1::/64\"",
            &format!("addresses = \"{prefix}\""),
        );
        cluster.layout().write(&file, &network).unwrap();
        cluster.apply_network(&file).unwrap();
        let reserve = wait_for_budgets(
            &mut cluster,
            "a third of the pool at each frontend",
            |all| {
                all.iter().all(|budget| {
                    (size * 3 / 10..size / 2)
                        .contains(&addresses_left(std::slice::from_ref(budget)))
                })
            },
        );

        for name in &STORES[..2] {
            cluster.kill(name).unwrap();
        }
        let plan = Plan {
            seed: size,
            ..new_client_plan(&cluster, clients, Duration::from_secs(2))
        };
        let outcome = Run::start(Plan { clients, ..plan })
            .unwrap()
            .join()
            .unwrap();

        let assigned = outcome.held.len();
        let left = addresses_left(&reserve);
        println!("pool of {size}: {left} in reserve, {assigned} of {clients} new clients served");
        assert!(
            outcome.report.passed && assigned == clients as usize,
            "{}",
            outcome.report
        );

        cluster.start_all().unwrap();
        cluster.wait_serving(&FRONTENDS).unwrap();
    }
}
