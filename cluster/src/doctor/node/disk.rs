//! The disk of a store node: how long a write takes until it is safe, and how much room is left.
//!
//! A child process measures, since a process that writes to a disk that hangs cannot even be killed.

use std::io::{self, ErrorKind, Write};
use std::path::Path;
use std::process::Stdio;
use std::time::{Duration, Instant};

use leasehold_store::rocks::Space;
use serde::{Deserialize, Serialize};

use crate::doctor::report::{Verdict, finding};

/// The median of this many writes counts, so that a single slow one does not.
const WRITES: usize = 9;
/// No further write is begun after this time.
const WRITING_FOR: Duration = Duration::from_secs(1);
/// A disk that has not answered by then hangs.
const PATIENCE: Duration = Duration::from_secs(5);

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::doctor) enum Measured {
    Writes {
        usual: Duration,
        free_bytes: Option<u64>,
        is_nearly_full: bool,
    },
    Full,
    Hangs,
    /// What the system said to a write.
    Fails(String),
    /// Why nothing was measured.
    Not(String),
}

/// Has this program measure the disk, and waits for it a bounded time.
pub(super) async fn gather(folder: &Path) -> Measured {
    let ask = async {
        let mut child = tokio::process::Command::new(std::env::current_exe()?);
        child.args(["doctor", "--measure-disk"]).arg(folder).kill_on_drop(true);
        let child = child.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::null()).spawn()?;
        serde_json::from_slice::<Measured>(&child.wait_with_output().await?.stdout).map_err(io::Error::other)
    };
    match tokio::time::timeout(PATIENCE, ask).await {
        Ok(answer) => answer.unwrap_or_else(|error| Measured::Not(error.to_string())),
        Err(_) => Measured::Hangs,
    }
}

/// Writes as the log does, to a file without a name. A data folder that is not there yet will lie on its parent's disk.
pub(in crate::doctor) fn measure(folder: &Path) -> Measured {
    let is_there = |folder: &&Path| folder.try_exists().unwrap_or(true);
    let folder = folder.ancestors().find(is_there).unwrap_or(Path::new("."));
    let time = || -> io::Result<Duration> {
        let (mut file, mut times, began) = (tempfile::tempfile_in(folder)?, Vec::new(), Instant::now());
        while times.is_empty() || (times.len() < WRITES && began.elapsed() < WRITING_FOR) {
            let before = Instant::now();
            file.write_all(&[0x55; 4096])?;
            file.sync_data()?;
            times.push(before.elapsed());
        }
        times.sort();
        Ok(times[times.len() / 2])
    };
    match (time(), Space::of(folder)) {
        (Ok(usual), space) => Measured::Writes {
            usual,
            free_bytes: space.map(|space| space.free_bytes),
            is_nearly_full: space.is_some_and(Space::is_nearly_full),
        },
        (Err(error), _) => match error.kind() {
            ErrorKind::StorageFull | ErrorKind::QuotaExceeded => Measured::Full,
            ErrorKind::PermissionDenied => {
                Measured::Not("permission denied; run this as root, or as the node's user".to_owned())
            }
            _ => Measured::Fails(error.to_string()),
        },
    }
}

/// `allowed`: the longest write for which Raft's timings need no stretching.
pub(super) fn judge(measured: &Measured, folder: &Path, allowed: Duration) -> Vec<Verdict> {
    let folder = folder.display();
    let free = format!("free up space (`df -h {folder}`), or shorten `keep` under [history]");
    let mend = format!("repair the disk: find it with `findmnt -T {folder}`, and check `dmesg` for errors");
    match measured {
        Measured::Not(why) => vec![Verdict::Unchecked(format!("the disk holding {folder}: {why}"))],
        Measured::Full => vec![finding(format!("the disk holding {folder} is full"), free)],
        Measured::Fails(why) => vec![finding(format!("cannot write to {folder}: {why}"), mend)],
        Measured::Hangs => vec![finding(
            format!(
                "the disk holding {folder} has stalled: a write did not complete in {} s",
                PATIENCE.as_secs()
            ),
            format!("{mend}. If it is frozen, run `fsfreeze --unfreeze` on its mount point"),
        )],
        Measured::Writes { usual, free_bytes, is_nearly_full } => {
            let takes = format!("a write takes {:.1} ms", usual.as_secs_f64() * 1000.0);
            let mut verdicts = vec![match free_bytes.map(|bytes| bytes >> 20) {
                Some(mib) if *is_nearly_full => {
                    finding(format!("the disk holding {folder} has only {mib} MiB left"), free)
                }
                Some(mib) => Verdict::Well(format!("{takes}, and {mib} MiB are free")),
                None => Verdict::Unchecked(format!("{takes}, but the free space is unknown")),
            }];
            if *usual > allowed {
                verdicts.push(finding(
                    format!(
                        "the disk holding {folder} is slow: {takes}, and elections slow down above {} ms",
                        allowed.as_millis()
                    ),
                    "stop the node, move its data directory to a faster or dedicated disk, and update \
                     `data` in its file",
                ));
            }
            verdicts
        }
    }
}
