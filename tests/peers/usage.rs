//! CPU time and memory of all descendant processes, read from `/proc`.

use std::collections::BTreeMap;
use std::fs;
use std::time::Duration;

use leasehold_load::cpu::cpu_time;

#[derive(Debug)]
pub(crate) struct ProcessUsage {
    /// `frontend` or `store` for Leasehold's processes, otherwise `other`.
    pub(crate) kind: &'static str,
    pub(crate) cpu: Duration,
    pub(crate) resident_bytes: f64,
}

/// By process id.
pub(crate) type Usage = BTreeMap<u32, ProcessUsage>;

pub(crate) fn sample() -> Usage {
    let mut usage = Usage::new();
    let mut pending = children(std::process::id());
    while let Some(pid) = pending.pop() {
        pending.extend(children(pid));
        // The process may have exited in the meantime.
        usage.extend(used(pid).map(|used| (pid, used)));
    }
    usage
}

/// CPU seconds between two samples, for one kind of process or for all.
pub(crate) fn cpu_seconds(before: &Usage, after: &Usage, kind: Option<&str>) -> f64 {
    let chosen = after
        .iter()
        .filter(|(_, used)| kind.is_none_or(|kind| kind == used.kind));
    let since = |(pid, used): (&u32, &ProcessUsage)| {
        used.cpu
            .saturating_sub(before.get(pid).map_or(Duration::ZERO, |used| used.cpu))
    };
    chosen.map(since).sum::<Duration>().as_secs_f64()
}

/// The memory of the largest process of a kind.
pub(crate) fn resident_bytes(usage: &Usage, kind: &str) -> f64 {
    usage
        .values()
        .filter(|used| used.kind == kind)
        .map(|used| used.resident_bytes)
        .fold(0.0, f64::max)
}

fn children(parent: u32) -> Vec<u32> {
    let pids = fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = pids.filter_map(|entry| entry.file_name().to_str()?.parse().ok());
    pids.filter(|pid| status(*pid, "PPid:") == Some(parent))
        .collect()
}

/// A number from `/proc/PID/status`.
pub(crate) fn status(pid: u32, key: &str) -> Option<u32> {
    let text = fs::read_to_string(format!("/proc/{pid}/status")).ok()?;
    text.lines()
        .find_map(|line| line.strip_prefix(key))?
        .split_whitespace()
        .next()?
        .parse()
        .ok()
}

fn used(pid: u32) -> Option<ProcessUsage> {
    let cmdline = fs::read_to_string(format!("/proc/{pid}/cmdline")).ok()?;
    let kind = ["frontend", "store"]
        .into_iter()
        .find(|kind| cmdline.split('\0').nth(1) == Some(kind));
    let resident_bytes = f64::from(status(pid, "VmRSS:")?) * 1024.0;
    Some(ProcessUsage {
        kind: kind.unwrap_or("other"),
        cpu: cpu_time(pid).ok()?.used,
        resident_bytes,
    })
}
