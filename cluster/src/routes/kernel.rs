//! Installs routes in the Linux routing table with iproute2's `ip`. BIRD and FRR can import them from there.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::Ipv6Addr;
use std::process::Stdio;

use leasehold_config::parse_prefix_or_address;
use leasehold_proto::types::Prefix;
use serde::Deserialize;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::table::{Change, Hop};

/// The routes that this command owns, identified by table and protocol number.
#[derive(Debug, Clone, Copy)]
pub(super) struct Kernel {
    pub(super) table: u32,
    pub(super) protocol: u8,
}

/// A dedicated metric keeps these routes from replacing others, and lets static routes take precedence.
const METRIC: u32 = 2048;

#[derive(Deserialize)]
struct KernelRoute {
    dst: String,
    gateway: Option<Ipv6Addr>,
    dev: Option<String>,
}

async fn ip(arguments: &[&str], input: String) -> Result<Vec<u8>, String> {
    let mut command = Command::new("ip");
    command
        .arg("-6")
        .args(arguments)
        .env("LC_ALL", "C")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut child = command
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| format!("cannot run `ip`: {error}; install iproute2"))?;
    let stdin = child.stdin.take();
    let write = async move {
        if let Some(mut stdin) = stdin {
            // If `ip` exits early, its stderr has the reason.
            stdin.write_all(input.as_bytes()).await.ok();
        }
    };
    let ((), output) = tokio::join!(write, child.wait_with_output());
    let output = output.map_err(|error| format!("`ip`: {error}"))?;
    if output.status.success() {
        return Ok(output.stdout);
    }
    Err(String::from_utf8_lossy(&output.stderr).lines().take(2).collect::<Vec<_>>().join(" "))
}

impl Kernel {
    /// Applies all changes, even if some fail. The error describes the first rejected route.
    pub(super) async fn apply(self, changes: &[Change]) -> Result<(), String> {
        let (mut lines, Self { table, protocol }) = (String::new(), self);
        for (prefix, hop) in changes {
            let (verb, next_hop) = match hop {
                Some(Hop { via, interface: Some(name) }) => ("replace", format!("via {via} dev {name} ")),
                Some(Hop { via, .. }) => ("replace", format!("via {via} ")),
                None => ("del", String::new()),
            };
            // Writing into a String cannot fail.
            let _ = writeln!(
                lines,
                "route {verb} {prefix} {next_hop}table {table} proto {protocol} metric {METRIC}"
            );
        }
        if changes.is_empty() {
            return Ok(());
        }
        ip(&["-force", "-batch", "-"], lines).await.map(drop).map_err(|reason| {
            let line = reason.rsplit_once("-:").and_then(|(_, line)| line.trim().parse::<usize>().ok());
            match (
                line.and_then(|line| changes.get(line.checked_sub(1)?)),
                reason.split_once(" Command failed"),
            ) {
                (Some((prefix, Some(hop))), Some((reason, _))) => {
                    format!("{prefix} via {}: {reason}", hop.via)
                }
                _ => reason,
            }
        })
    }

    /// Makes the kernel's routes match `desired`. The kernel drops routes when their interface goes down.
    pub(super) async fn reconcile(self, desired: &BTreeMap<Prefix, Hop>) -> Result<(), String> {
        let [table, protocol, metric] =
            [self.table, self.protocol.into(), METRIC].map(|number| number.to_string());
        let listed = match ip(
            &["-json", "route", "show", "table", &table, "proto", &protocol, "metric", &metric],
            String::new(),
        )
        .await
        {
            Err(reason) if reason.contains("table does not exist") => Vec::new(),
            listed => serde_json::from_slice::<Vec<KernelRoute>>(&listed?)
                .map_err(|error| format!("cannot parse the output of `ip -json`: {error}"))?,
        };
        let installed: BTreeMap<Prefix, KernelRoute> = listed
            .into_iter()
            .filter_map(|route| Some((parse_prefix_or_address(&route.dst).ok()?, route)))
            .collect();
        let is_installed = |prefix, hop: &Hop| {
            installed.get(prefix).is_some_and(|route| {
                route.gateway == Some(hop.via) && (hop.interface.is_none() || hop.interface == route.dev)
            })
        };
        let missing = desired
            .iter()
            .filter(|(prefix, hop)| !is_installed(*prefix, hop))
            .map(|(prefix, hop)| (*prefix, Some(hop.clone())));
        let stale =
            installed.keys().filter(|prefix| !desired.contains_key(prefix)).map(|prefix| (*prefix, None));
        self.apply(&missing.chain(stale).collect::<Vec<_>>()).await
    }
}
