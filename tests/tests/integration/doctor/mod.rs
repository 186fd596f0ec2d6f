//! Runs `leasehold doctor` against real injected faults. Each test prints the finding for each fault.

mod bundle;
mod cluster;
mod links;
mod machine;

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use leasehold_tests::cluster::binary;
use serde_json::Value;

use crate::site::TIMEOUT;

/// A library that makes each `fdatasync` take 80 ms longer.
const SLOW: &str = "#include <sys/syscall.h>\n#include <unistd.h>\n\
                    int fdatasync(int fd) { usleep(80000); return syscall(SYS_fdatasync, fd); }\n";

/// The exit code and the report of one run.
pub(crate) type DoctorResult = (Option<i32>, Value);

/// Appends the `doctor` arguments to a command that ends with the binary, and runs it.
fn doctor_with(mut program: Command, files: &[&Path], profile: Option<&Path>) -> DoctorResult {
    program
        .args(["doctor", "--output", "json"])
        .args(files)
        .stdin(Stdio::null());
    // Ignore the developer's own context.
    program
        .env("XDG_CONFIG_HOME", "/nonexistent")
        .env_remove("LEASEHOLD_CONTEXT");
    if let Some(profile) = profile {
        program.arg("-c").arg(profile);
    }
    let output = program.output().unwrap();
    let report =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("no report: {output:?}"));
    (output.status.code(), report)
}

pub(crate) fn doctor(files: &[&Path], profile: Option<&Path>) -> DoctorResult {
    doctor_with(Command::new(binary()), files, profile)
}

fn wait_for<T>(
    what: &str,
    mut diagnose: impl FnMut() -> DoctorResult,
    pick: impl Fn(&DoctorResult) -> Option<T>,
) -> T {
    let started = Instant::now();
    loop {
        let result = diagnose();
        if let Some(found) = pick(&result) {
            return found;
        }
        assert!(
            started.elapsed() < TIMEOUT,
            "{what}: exit code {:?}, {:#}",
            result.0,
            result.1
        );
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Waits until there are no findings and exactly the `unchecked` checks were skipped.
pub(crate) fn expect_healthy(unchecked: &[&str], diagnose: impl FnMut() -> DoctorResult) {
    wait_for("no finding", diagnose, |(code, report)| {
        let is_complete = checks(report, "unchecked") == unchecked;
        (*code == Some(0) && checks(report, "findings").is_empty() && is_complete).then_some(())
    });
}

/// Waits for a finding from this check that contains `expected`, and returns its remedy.
fn expect_finding(
    fault: &str,
    (check, expected): (&str, &str),
    diagnose: impl FnMut() -> DoctorResult,
) -> String {
    let (code, found) = wait_for(fault, diagnose, |(code, report)| {
        let mut findings = report["findings"].as_array()?.iter();
        let found = findings.find(|found| {
            found["check"] == check
                && (text(found, "problem") + &found["details"].to_string()).contains(expected)
        })?;
        Some((*code, found.clone()))
    });
    let remedy = text(&found, "remedy");
    println!(
        "{fault} | {}, {check}: {} | {remedy}",
        text(&found, "subject"),
        text(&found, "problem")
    );
    assert!(
        code == Some(7) && !remedy.is_empty(),
        "{fault}: exit code {code:?}, {found}"
    );
    remedy
}

fn checks(report: &Value, list: &str) -> Vec<String> {
    report[list]
        .as_array()
        .unwrap()
        .iter()
        .map(|entry| text(entry, "check"))
        .collect()
}

fn text(entry: &Value, field: &str) -> String {
    entry[field].as_str().unwrap().replace('\n', " ")
}

/// The first command in a remedy, split into arguments.
fn command_in(remedy: &str) -> Vec<&str> {
    remedy.split('`').nth(1).unwrap().split(' ').collect()
}
