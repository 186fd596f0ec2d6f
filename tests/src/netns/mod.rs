//! Runs real DHCPv6 clients and relays against a server under test in network namespaces. Needs root, and does not
//! depend on the Leasehold crates.
//!
//! - [`Lab`]: a private network with fault injection, traffic [`Capture`] and processes ([`Proc`]).
//! - Client drivers: [`Dhclient`], [`Dhcpcd`], [`Dibbler`], [`Wide`] and [`Networkd`].
//! - Relay drivers: [`relay`] for `dhcrelay -6`, and [`relays`] for arrangements of all relay programs.
//!
//! Invariants: the host's interfaces, addresses, firewall, `/etc`, `/run` and `/var/lib` are never modified. Dropping
//! the [`Lab`] removes everything, even after a panic, and the next run cleans up after killed ones. Every wait is
//! for a condition and has a timeout.
//!
//! Events are timestamped in seconds since boot, because shell hooks can easily read `/proc/uptime`.

mod capture;
mod client;
mod daemon;
mod dhclient;
mod dhcpcd;
mod dibbler;
mod event;
mod faults;
mod hosts;
mod inside;
mod lab;
mod networkd;
mod node;
mod process;
pub mod relay;
pub mod relays;
mod wan;
mod wide;

pub use capture::{Capture, Datagram};
pub use client::{Ability, ClientMode, DhcpClient, Message, Outcome, ScriptedClient, Verdicts};
pub use dhclient::Dhclient;
pub use dhcpcd::Dhcpcd;
pub use dibbler::Dibbler;
pub use event::{ClientEvent, Prefix, Reason};
pub use lab::Lab;
pub use networkd::Networkd;
pub use node::{Node, Place, Side};
pub use process::Proc;
pub use wan::{Wan, WanSettings};
pub use wide::Wide;

use std::fs;
use std::process::{Command, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context as _, Result, anyhow, bail};

/// How often a condition is checked while a test waits for it.
const POLL: Duration = Duration::from_millis(20);

/// Runs a test body in a new [`Lab`].
///
/// # Errors
///
/// Without root, or if the body fails. The tails of the lab's logs are appended to its error.
pub fn in_lab(test: &str, body: impl FnOnce(&Lab) -> Result<()>) -> Result<()> {
    if let Some(reason) = unsupported_reason() {
        bail!("{test} {reason}");
    }
    let lab = Lab::build()?;
    // Put the cause first, since long output is often truncated.
    body(&lab).map_err(|error| {
        anyhow!(
            "{test} failed: {error:#}\nThe logs end with:\n{}",
            lab.log_tails(60)
        )
    })
}

/// Why network namespaces cannot be used here; `None` if they can.
fn unsupported_reason() -> Option<&'static str> {
    if !nix::unistd::geteuid().is_root() {
        return Some("needs root");
    }
    // The root user of a container may lack the capability.
    let mut probe = Command::new("unshare");
    probe
        .args(["--net", "--mount", "true"])
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    match probe.status() {
        Ok(status) if status.success() => None,
        _ => Some("needs root with CAP_SYS_ADMIN (unshare --net --mount fails here)"),
    }
}

/// Polls `condition` every 20 ms until it returns a value.
///
/// # Errors
///
/// If the condition fails, or on timeout. The error mentions `what`.
pub fn wait_until<T>(
    what: &str,
    timeout: Duration,
    mut condition: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let start = Instant::now();
    loop {
        // Check the time before the condition, so that the condition is always checked once more after the last sleep.
        let timed_out = start.elapsed() >= timeout;
        if let Some(value) = condition().with_context(|| format!("while waiting for {what}"))? {
            return Ok(value);
        }
        if timed_out {
            bail!("timed out after {timeout:?} waiting for {what}");
        }
        thread::sleep(POLL);
    }
}

/// Time since boot, as `/proc/uptime` shows it, in steps of 10 ms.
///
/// # Errors
/// When `/proc` is not there.
pub fn uptime() -> Result<Duration> {
    let text = fs::read_to_string("/proc/uptime").context("cannot read /proc/uptime")?;
    let seconds = text.split(' ').next().unwrap_or_default();
    event::parse_uptime(seconds).with_context(|| format!("/proc/uptime holds {text:?}"))
}
