//! Checks a store node's disk for sync latency and free space.
//!
//! The measurement runs in a child process, because a process that writes to a hung disk cannot be killed.

use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use leasehold_store_raft::rocks::Space;
use serde::{Deserialize, Serialize};

use crate::doctor::report::{Verdict, finding};

/// Number of writes to sample. The median is used, to ignore outliers.
const WRITES: usize = 9;
/// No further write starts after this long.
const SAMPLING_TIME: Duration = Duration::from_secs(1);
/// The disk is considered hung if the measurement takes longer than this.
const TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Measurement {
    Writes {
        usual: Duration,
        free_bytes: Option<u64>,
        is_nearly_full: bool,
    },
    Full,
    Hangs,
    /// A write failed with this OS error.
    Fails(String),
    /// The measurement could not run, for this reason.
    Not(String),
}

/// Runs the measurement in a child process, with a timeout.
pub(super) async fn gather(dir: &Path) -> Measurement {
    let run_child = async {
        let mut child = tokio::process::Command::new(std::env::current_exe()?);
        child
            .args(["doctor", "--measure-disk"])
            .arg(dir)
            .kill_on_drop(true);
        let child = child
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .stderr(Stdio::null())
            .spawn()?;
        serde_json::from_slice::<Measurement>(&child.wait_with_output().await?.stdout)
            .map_err(io::Error::other)
    };

    match tokio::time::timeout(TIMEOUT, run_child).await {
        Ok(result) => result.unwrap_or_else(|error| Measurement::Not(error.to_string())),
        Err(_) => Measurement::Hangs,
    }
}

/// Times log-style writes to an anonymous file. If the data directory does not exist yet, uses its nearest existing
/// ancestor.
pub(in crate::doctor) fn measure(dir: &Path) -> Measurement {
    let exists = |dir: &&Path| dir.try_exists().unwrap_or(true);
    let dir = dir.ancestors().find(exists).unwrap_or(Path::new("."));

    match (median_write_time(dir), Space::of(dir)) {
        (Ok(usual), space) => Measurement::Writes {
            usual,
            free_bytes: space.map(|space| space.free_bytes),
            is_nearly_full: space.is_some_and(Space::is_nearly_full),
        },
        (Err(error), _) => match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Measurement::Full,
            ErrorKind::PermissionDenied => Measurement::Not(
                "permission denied; run this as root, or as the node's user".to_owned(),
            ),
            _ => Measurement::Fails(error.to_string()),
        },
    }
}

fn median_write_time(dir: &Path) -> io::Result<Duration> {
    let mut file = tempfile::tempfile_in(dir)?;
    let mut times = Vec::new();
    let started = Instant::now();

    while times.is_empty() || (times.len() < WRITES && started.elapsed() < SAMPLING_TIME) {
        let before = Instant::now();
        file.write_all(&[0x55; 4096])?;
        file.sync_data()?;
        times.push(before.elapsed());
    }

    times.sort();
    Ok(times[times.len() / 2])
}

/// `allowed` is the highest write latency at which Raft's timeouts need not be extended.
pub(super) fn check(measurement: &Measurement, dir: &Path, allowed: Duration) -> Vec<Verdict> {
    let dir = dir.display();
    let free = format!("free up space (`df -h {dir}`), or shorten `keep` under [history]");
    let repair =
        format!("repair the disk: find it with `findmnt -T {dir}`, and check `dmesg` for errors");

    match measurement {
        Measurement::Not(reason) => vec![Verdict::Unchecked(format!(
            "the disk holding {dir}: {reason}"
        ))],
        Measurement::Full => vec![finding(format!("the disk holding {dir} is full"), free)],
        Measurement::Fails(reason) => {
            vec![finding(format!("cannot write to {dir}: {reason}"), repair)]
        }
        Measurement::Hangs => vec![finding(
            format!(
                "the disk holding {dir} has stalled: a write did not complete in {} s",
                TIMEOUT.as_secs()
            ),
            format!("{repair}. If it is frozen, run `fsfreeze --unfreeze` on its mount point"),
        )],
        Measurement::Writes {
            usual,
            free_bytes,
            is_nearly_full,
        } => {
            let latency = format!("a write takes {:.1} ms", usual.as_secs_f64() * 1000.0);
            let mut verdicts = vec![match free_bytes.map(|bytes| bytes >> 20) {
                Some(mib) if *is_nearly_full => finding(
                    format!("the disk holding {dir} has only {mib} MiB left"),
                    free,
                ),
                Some(mib) => Verdict::Pass(format!("{latency}, and {mib} MiB are free")),
                None => Verdict::Unchecked(format!("{latency}, but the free space is unknown")),
            }];
            if *usual > allowed {
                verdicts.push(finding(
                    format!(
                        "the disk holding {dir} is slow: {latency}, and elections slow down above {} ms",
                        allowed.as_millis()
                    ),
                    "stop the node, copy its data directory to a faster or dedicated disk, and mount that at \
                     the same path",
                ));
            }
            verdicts
        }
    }
}
