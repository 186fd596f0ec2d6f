//! Kea's DHCPv6 server in a lab, in the first frontend's namespace.
//!
//! Its paths for the process id and the lock file are compiled in, and only environment variables change them. Leases
//! are kept only in memory, so that nothing is written elsewhere.

use std::ffi::OsString;
use std::fs;
use std::process::Command;

use anyhow::{Context as _, Result, ensure};

use crate::debian;
use crate::netns::{Lab, Node, Proc, Side};

/// The releases to which the verdicts apply. Others answer differently.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// Debian 12's.
    Kea2,
    Kea3,
}

impl Release {
    #[must_use]
    pub fn version(self) -> &'static str {
        match self {
            Self::Kea2 => "2.2",
            Self::Kea3 => "3.0",
        }
    }
}

/// Starts Kea. The caller must wait until it answers.
///
/// # Errors
/// When the program is not available, is of another release, or cannot be started.
pub(super) fn start(lab: &Lab, release: Release, config: &str) -> Result<Proc> {
    let program = match release {
        Release::Kea2 => debian::program("kea-dhcp6")?.argv(),
        Release::Kea3 => debian::kea3::argv("kea-dhcp6")?,
    };
    let version = Command::new("env")
        .args(&program)
        .arg("-v")
        .output()
        .context("cannot run kea-dhcp6")?;
    let version = String::from_utf8_lossy(&version.stdout);
    let expected = release.version();
    ensure!(
        version.starts_with(expected),
        "the verdicts are about Kea {expected}, and this is {version:?}"
    );
    let dir = lab.dir();
    let file = dir.join("kea.json");
    fs::write(&file, config).with_context(|| format!("cannot write {}", file.display()))?;
    let mut argv = vec![OsString::from("env")];
    for name in [
        "KEA_PIDFILE_DIR",
        "KEA_LOCKFILE_DIR",
        "KEA_DHCP_DATA_DIR",
        "KEA_HOOK_SCRIPTS_PATH",
    ] {
        argv.push(format!("{name}={}", dir.display()).into());
    }
    argv.extend(program);
    argv.extend(["-c".into(), file.into()]);
    lab.spawn(Node::Frontend(Side::A), &argv)
}
