//! A single store node loses data while its frontend is running.

use leasehold_load::local::LocalCluster;
use leasehold_proto::v1;
use leasehold_tests::cluster::{NETWORK, lay_out};

use crate::site::{add_metrics, admin, check_contains, http_get, obtain_leases, until};

const ADVICE: &str = "Leave the frontends running and run `leasehold recover`";

fn output(cluster: &LocalCluster, args: &[&str]) -> String {
    let output = admin(cluster, args);
    String::from_utf8([output.stdout, output.stderr].concat()).unwrap()
}

fn apply(cluster: &LocalCluster) -> String {
    let file = cluster.layout().dir().join("network.toml");
    std::fs::write(&file, NETWORK).unwrap();
    output(cluster, &["network", "apply", file.to_str().unwrap()])
}

/// Replaces the data with an empty directory or an older copy.
fn detect_and_override(is_rollback: bool) {
    let (mut cluster, dir) = lay_out(1, &["fe-a", "fe-b"]);
    let metrics = add_metrics(&cluster, "store-1");
    cluster.start_all().unwrap();
    cluster.leader().unwrap();
    apply(&cluster);
    cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();
    let data = cluster.layout().data_dir("store-1");
    let copy = dir.path().join("copy");
    if is_rollback {
        cluster.kill("store-1").unwrap();
        assert!(
            std::process::Command::new("cp")
                .arg("-a")
                .args([&data, &copy])
                .status()
                .unwrap()
                .success()
        );
        cluster.start("store-1").unwrap();
        cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();
    }
    obtain_leases(&mut cluster, 8, 1);
    cluster.kill("store-1").unwrap();
    std::fs::remove_dir_all(&data).unwrap();
    if is_rollback {
        std::fs::rename(&copy, &data).unwrap();
    } else {
        // As if the certificates had been deployed again.
        std::fs::remove_file(dir.path().join("certs/bootstrapped")).unwrap();
    }
    cluster.start("store-1").unwrap();
    for name in ["fe-a", "fe-b"] {
        until(&mut cluster, "the evidence", |cluster| {
            let findings = output(cluster, &["status", "--check"]);
            check_contains(
                findings
                    .lines()
                    .filter(|line| line.contains(ADVICE))
                    .collect(),
                name,
            )
        });
    }

    // The evidence outlives the processes.
    for name in ["fe-a", "store-1"] {
        cluster.kill(name).unwrap();
        cluster.start(name).unwrap();
    }
    until(&mut cluster, "the metric", |_| {
        check_contains(
            http_get(metrics, "/metrics").1,
            "leasehold_store_data_lost 1",
        )
    });
    check_contains(apply(&cluster), ADVICE).unwrap();
    let status = output(&cluster, &["status"]);
    assert!(
        status.contains(ADVICE) && !status.contains("never") && !status.contains("restart"),
        "{status}"
    );
    let records = cluster.status().unwrap().data_loss;
    assert_eq!(
        records
            .iter()
            .map(|record| record.rolled_back)
            .collect::<Vec<_>>(),
        [is_rollback; 2]
    );

    cluster
        .query("the override", async |access| {
            access
                .call(async |mut store| store.skip_recovery(v1::SkipRecoveryRequest {}).await)
                .await
        })
        .unwrap();
    cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();
    obtain_leases(&mut cluster, 8, 2);
    assert!(cluster.status().unwrap().data_loss.is_empty());
}

// Covers R11.
#[test]
#[ignore = "suite: system"]
fn empty_store_reports_data_loss_until_overridden() {
    detect_and_override(false);
}

// Covers R11.
#[test]
#[ignore = "suite: system"]
fn rolled_back_store_reports_data_loss_until_overridden() {
    detect_and_override(true);
}
