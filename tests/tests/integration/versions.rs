//! Rolling back a network configuration.

use std::time::Duration;

use anyhow::{Result, ensure};
use leasehold_load::Run;
use leasehold_tests::cluster::{
    NETWORK, TIMEOUT, binary, expect_clean, new_client_plan, start_serving,
};
use leasehold_tests::released::admin;

// Covers R10.
#[test]
fn a_misspelt_frontend_that_is_rolled_back_does_not_count_as_crashed() -> Result<()> {
    let (mut cluster, dir) = start_serving();
    let profile = cluster.layout().profile_file();
    let file = dir.path().join("misspelt.toml").display().to_string();
    std::fs::write(&file, NETWORK.replace("fe-a", "fe-aa"))?;
    let before = cluster
        .frontends()?
        .iter()
        .find(|s| s.name == "fe-a")
        .map(|s| s.epoch);
    for (args, is_live) in [
        (["network", "apply", &file], false),
        (["network", "rollback", "1"], true),
    ] {
        let output = admin(&binary(), &profile, &args);
        ensure!(output.status.success(), "{args:?}: {output:?}");
        cluster.wait_until("fe-a to follow the network", TIMEOUT, |cluster| {
            let sessions = cluster.frontends().map_err(|error| error.to_string())?;
            Ok((sessions.iter().any(|s| s.name == "fe-a" && s.live) == is_live).then_some(()))
        })?;
    }
    let outcome = Run::start(new_client_plan(&cluster, 100, Duration::from_secs(2)))?.join()?;
    expect_clean("after the rollback", &outcome);
    let after: Vec<_> = cluster
        .frontends()?
        .iter()
        .filter(|s| s.name == "fe-a")
        .map(|s| Some(s.epoch))
        .collect();
    ensure!(
        after == [before],
        "fe-a had session {before:?}, and has {after:?}"
    );
    Ok(())
}
