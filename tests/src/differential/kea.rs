//! Kea's DHCPv6 server in a lab, in the first frontend's namespace.
//!
//! Its paths for the process id and the lock file are compiled in, and only environment variables change them. Leases
//! are kept only in memory, so that nothing is written elsewhere.

use std::ffi::OsString;
use std::fs;

use anyhow::{Context as _, Result, ensure};

use crate::debian;
use crate::netns::{Lab, Node, Proc, Side};

/// The release to which the verdicts apply; other releases answer differently.
const RELEASE: &str = "2.2.";

/// Starts Kea. The caller must wait until it answers.
///
/// # Errors
/// When the program is not available, is of another release, or cannot be started.
pub(super) fn start(lab: &Lab, config: &str) -> Result<Proc> {
    let program = debian::program("kea-dhcp6")?;
    let version = program.command().arg("-v").output().context("cannot run kea-dhcp6")?;
    let version = String::from_utf8_lossy(&version.stdout).trim().to_owned();
    ensure!(version.starts_with(RELEASE), "the verdicts are about Kea {RELEASE}x, and this is {version:?}");
    let dir = lab.dir();
    let file = dir.join("kea.json");
    fs::write(&file, config).with_context(|| format!("cannot write {}", file.display()))?;
    let setting = |name: &str| -> OsString { format!("{name}={}", dir.display()).into() };
    let mut argv = vec!["env".into(), setting("KEA_PIDFILE_DIR"), setting("KEA_LOCKFILE_DIR")];
    argv.extend(program.argv());
    argv.extend(["-c".into(), file.into()]);
    lab.spawn(Node::Frontend(Side::A), &argv)
}
