//! Starts and measures the cluster of a benchmark.

use std::time::Duration;

use leasehold_common::exit::Failure;

use crate::cpu::{CpuTime, cpu_time};
use crate::local::{Layout, LocalCluster, LocalError, Options};

pub(super) fn temp_dir() -> Result<tempfile::TempDir, Failure> {
    tempfile::Builder::new()
        .prefix("leasehold-bench-")
        .tempdir()
        .map_err(|e| Failure::other(format!("cannot create a temporary directory: {e}")))
}

/// Starts a cluster and waits until it is serving. `customize` can edit its files first.
pub(super) fn start_cluster(
    dir: &std::path::Path,
    frontends: &[&str],
    network_text: &str,
    customize: impl FnOnce(&Layout) -> Result<(), Failure>,
) -> Result<LocalCluster, Failure> {
    let binary = std::env::current_exe()
        .map_err(|e| Failure::other(format!("cannot locate the leasehold binary: {e}")))?;
    let names = frontends.iter().map(|name| (*name).to_owned()).collect();
    let options = Options {
        dir: dir.to_owned(),
        binary,
        stores: 3,
        frontends: names,
    };

    let mut cluster = LocalCluster::create(options)?;
    customize(cluster.layout())?;
    cluster.start_all()?;

    let network = dir.join("network.toml");
    cluster
        .layout()
        .write(&network, network_text)
        .map_err(LocalError::from)?;
    cluster.apply_network(&network)?;
    cluster.wait_serving(frontends)?;
    Ok(cluster)
}

/// Waits until the store has all leases.
pub(super) fn wait_all_reported(cluster: &mut LocalCluster) -> Result<(), LocalError> {
    cluster.wait_until(
        "all leases to reach the store",
        Duration::from_secs(60),
        |cluster| {
            let dirty: u64 = cluster
                .frontends()
                .map_err(|e| e.to_string())?
                .iter()
                .map(|f| f.dirty_leases)
                .sum();
            if dirty == 0 {
                Ok(Some(()))
            } else {
                Err(format!("{dirty} leases are unreported"))
            }
        },
    )
}

pub(super) fn cpu_times(cluster: &LocalCluster) -> Result<Vec<(String, CpuTime)>, Failure> {
    cluster
        .pids()
        .into_iter()
        .map(|(name, pid)| Ok((name, cpu_time(pid).map_err(Failure::other)?)))
        .collect()
}

pub(super) fn median(mut values: Vec<f64>) -> f64 {
    values.sort_by(f64::total_cmp);
    values.get(values.len() / 2).copied().unwrap_or(0.0)
}

#[expect(clippy::cast_precision_loss, reason = "counts are far below 2^52")]
pub(super) fn as_f64(count: u64) -> f64 {
    count as f64
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn median_is_the_middle_one() {
        assert!((median(vec![3.0, 1.0, 2.0]) - 2.0).abs() < f64::EPSILON);
        assert!(median(Vec::new()).abs() < f64::EPSILON);
    }
}
