//! Network configurations are applied, refused and rolled back under load.
//!
//! The load is more than an unoptimised cluster can serve, so its backlog must clear before the clients give up.

use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use leasehold_load::Run;
use leasehold_tests::cluster::{
    NETWORK, TIMEOUT, binary, expect_clean, new_client_plan, start_serving, wait_for_elapsed,
};
use leasehold_tests::released::admin;

// Covers FO-113.
#[test]
#[ignore = "suite: system"]
fn apply_rollback_and_a_failing_apply_leave_no_client_unanswered() -> Result<()> {
    let (mut cluster, dir) = start_serving();
    let profile = cluster.layout().profile_file();
    let file = dir.path().join("next.toml").display().to_string();
    let printer = "[[host]]\nname = \"printer\"\nlink_layer = \"52:54:00:12:34:56\"\naddresses = [\"2001:db8:1::9\"]\n";
    std::fs::write(&file, NETWORK.replace("\"1h\"", "\"2h\"") + printer)?;
    let run = Run::start(new_client_plan(&cluster, 2000, Duration::from_secs(8)))?;
    let steps: [(&[&str], bool, u64); 3] = [
        (&["network", "apply", &file], true, 2),
        (&["network", "rollback", "1"], true, 3),
        (
            &["network", "apply", &file, "--expected-version", "1"],
            false,
            3,
        ),
    ];
    for (step, (args, succeeds, version)) in (1..).zip(steps) {
        wait_for_elapsed(&run, step * 2000);
        let started = Instant::now();
        let output = admin(&binary(), &profile, args);
        ensure!(output.status.success() == succeeds, "{args:?}: {output:?}");
        for name in ["fe-a", "fe-b"] {
            cluster.wait_until("the version at a frontend", TIMEOUT, |cluster| {
                let sessions = cluster.frontends().map_err(|error| error.to_string())?;
                Ok(sessions
                    .iter()
                    .any(|s| s.name == name && s.network_version == version)
                    .then_some(()))
            })?;
            println!(
                "{} s, {}: {name} reports version {version} after {:.0?}",
                2 * step,
                args[1],
                started.elapsed()
            );
        }
    }
    let outcome = run.join()?;
    println!("retransmissions: {:?}", outcome.report.retransmissions);
    expect_clean("changes of the network", &outcome);
    Ok(())
}
