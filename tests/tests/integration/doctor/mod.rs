//! `leasehold doctor` on faults that are really planted. Each test prints a line for each fault, with what was found.

mod cluster;
mod links;
mod machine;

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use leasehold_tests::cluster::binary;
use serde_json::Value;

use crate::site::PATIENCE;

/// A library that makes each `fdatasync` take 80 ms longer.
const SLOW: &str = "#include <sys/syscall.h>\n#include <unistd.h>\n\
                    int fdatasync(int fd) { usleep(80000); return syscall(SYS_fdatasync, fd); }\n";

/// The exit code and the report of one run.
pub(crate) type Seen = (Option<i32>, Value);

/// Runs the doctor by a command that ends with the program.
fn doctor_by(mut program: Command, files: &[&Path], profile: Option<&Path>) -> Seen {
    program.args(["doctor", "--output", "json"]).args(files).stdin(Stdio::null());
    // The developer's own context must not be asked.
    program.env("XDG_CONFIG_HOME", "/nonexistent").env_remove("LEASEHOLD_CONTEXT");
    if let Some(profile) = profile {
        program.arg("-c").arg(profile);
    }
    let output = program.output().unwrap();
    let report = serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("no report: {output:?}"));
    (output.status.code(), report)
}

pub(crate) fn doctor(files: &[&Path], profile: Option<&Path>) -> Seen {
    doctor_by(Command::new(binary()), files, profile)
}

fn wait_for<T>(what: &str, mut look: impl FnMut() -> Seen, pick: impl Fn(&Seen) -> Option<T>) -> T {
    let began = Instant::now();
    loop {
        let seen = look();
        if let Some(found) = pick(&seen) {
            return found;
        }
        assert!(began.elapsed() < PATIENCE, "{what}: exit code {:?}, {:#}", seen.0, seen.1);
        std::thread::sleep(Duration::from_millis(100));
    }
}

/// Waits until there is no finding, and only these checks could not be made.
pub(crate) fn expect_well(unchecked: &[&str], look: impl FnMut() -> Seen) {
    wait_for("no finding", look, |(code, report)| {
        let is_whole = checks(report, "unchecked") == unchecked;
        (*code == Some(0) && checks(report, "findings").is_empty() && is_whole).then_some(())
    });
}

/// Waits for a finding of this check with these words, and returns its remedy.
fn expect_found(fault: &str, (check, words): (&str, &str), look: impl FnMut() -> Seen) -> String {
    let (code, found) = wait_for(fault, look, |(code, report)| {
        let mut findings = report["findings"].as_array()?.iter();
        let found =
            findings.find(|found| found["check"] == check && text(found, "problem").contains(words))?;
        Some((*code, found.clone()))
    });
    let remedy = text(&found, "remedy");
    println!("{fault} | {}, {check}: {} | {remedy}", text(&found, "subject"), text(&found, "problem"));
    assert!(code == Some(7) && !remedy.is_empty(), "{fault}: exit code {code:?}, {found}");
    remedy
}

fn checks(report: &Value, list: &str) -> Vec<String> {
    report[list].as_array().unwrap().iter().map(|entry| text(entry, "check")).collect()
}

fn text(entry: &Value, field: &str) -> String {
    entry[field].as_str().unwrap().replace('\n', " ")
}

/// The words of the first command in a remedy.
fn command_in(remedy: &str) -> Vec<&str> {
    remedy.split('`').nth(1).unwrap().split(' ').collect()
}
