//! Real DHCPv6 clients and relays against a server under test, in network namespaces.
//!
//! Owns: a private network ([`Lab`]) with its faults and a [`Capture`] of its traffic; processes in it ([`Proc`]);
//! drivers for the clients `dhclient -6` ([`Dhclient`]), `dhcpcd` ([`Dhcpcd`]), `dibbler-client` ([`Dibbler`]), WIDE's
//! `dhcp6c` ([`Wide`]) and `systemd-networkd` ([`Networkd`]); drivers for the relay `dhcrelay -6` ([`relay`]) and for
//! arrangements of all relay programs ([`relays`]); and the [`scenario`]s, which any [`scenario::ServerUnderTest`] can
//! run. Refuses to know: the Leasehold crates. It needs root.
//! Invariants: nothing of the host is touched, neither interfaces, addresses, firewall, `/etc`, `/run` nor `/var/lib`.
//! Everything is removed when the [`Lab`] is dropped, after a panic too, and the next test run removes what killed
//! runs have left. Every wait is for a condition and bounded.
//!
//! Events have the time since boot in seconds, from `/proc/uptime`: no other clock is so easy for shell hooks to read.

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
pub mod scenario;
mod wide;

pub use capture::{Capture, Datagram};
pub use client::{Ability, Ask, DhcpClient, Message, Outcome, ScriptedClient, Verdicts};
pub use dhclient::Dhclient;
pub use dhcpcd::Dhcpcd;
pub use dibbler::Dibbler;
pub use event::{ClientEvent, Prefix, Reason};
pub use lab::Lab;
pub use networkd::Networkd;
pub use node::{Node, Place, Side};
pub use process::Proc;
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
/// Without root. Otherwise those of the body, with the ends of all logs of the lab added.
pub fn in_lab(test: &str, body: impl FnOnce(&Lab) -> Result<()>) -> Result<()> {
    if let Some(reason) = why_not_here() {
        bail!("{test} {reason}");
    }
    let lab = Lab::build()?;
    // The cause comes first, since those who show a long output cut it.
    body(&lab).map_err(|error| anyhow!("{test} failed: {error:#}\nThe logs end with:\n{}", lab.log_tails(60)))
}

/// Why network namespaces cannot be used here; `None` if they can.
fn why_not_here() -> Option<&'static str> {
    if !nix::unistd::geteuid().is_root() {
        return Some("needs root");
    }
    // The root user of a container may lack the capability.
    let mut trial = Command::new("unshare");
    trial.args(["--net", "--mount", "true"]).stdout(Stdio::null()).stderr(Stdio::null());
    match trial.status() {
        Ok(status) if status.success() => None,
        _ => Some("needs root with CAP_SYS_ADMIN (unshare --net --mount fails here)"),
    }
}

/// Waits until `condition` returns a value; checks it every 20 ms.
///
/// # Errors
/// Those of the condition. Also when it has returned no value within `timeout`; the message names `what` was awaited.
pub fn wait_until<T>(
    what: &str,
    timeout: Duration,
    mut condition: impl FnMut() -> Result<Option<T>>,
) -> Result<T> {
    let start = Instant::now();
    loop {
        // Check the time before the condition, so that the condition is always checked once more after the last sleep.
        let late = start.elapsed() >= timeout;
        if let Some(value) = condition().with_context(|| format!("while waiting for {what}"))? {
            return Ok(value);
        }
        if late {
            bail!("waited {timeout:?} in vain for {what}");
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
