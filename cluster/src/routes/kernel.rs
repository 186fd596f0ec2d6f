//! Keeps the routes in Linux's routing table, through iproute2's `ip`. BIRD and FRR learn them from there.

use std::collections::BTreeMap;
use std::fmt::Write;
use std::net::Ipv6Addr;
use std::process::Stdio;

use leasehold_proto::words::Prefix;
use serde::Deserialize;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::table::{Change, Hop};
use crate::config::parse_prefix_or_address;

/// The routes of one table that have one protocol number. All of them are this command's.
#[derive(Debug, Clone, Copy)]
pub(super) struct Kernel {
    pub(super) table: u32,
    pub(super) protocol: u8,
}

/// With a metric of their own, these routes replace nobody else's, and a static one goes before them.
const METRIC: u32 = 2048;

#[derive(Deserialize)]
struct Listed {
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
            // If `ip` ends early, its own words say why.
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
    /// Errors: the first route that the kernel refuses. The others are changed all the same.
    pub(super) async fn change(self, changes: &[Change]) -> Result<(), String> {
        let (mut lines, Self { table, protocol }) = (String::new(), self);
        for (prefix, hop) in changes {
            let (verb, way) = match hop {
                Some(Hop { via, interface: Some(name) }) => ("replace", format!("via {via} dev {name} ")),
                Some(Hop { via, .. }) => ("replace", format!("via {via} ")),
                None => ("del", String::new()),
            };
            // Writing into a String cannot fail.
            let _ =
                writeln!(lines, "route {verb} {prefix} {way}table {table} proto {protocol} metric {METRIC}");
        }
        if changes.is_empty() {
            return Ok(());
        }
        ip(&["-force", "-batch", "-"], lines).await.map(drop).map_err(|why| {
            let line = why.rsplit_once("-:").and_then(|(_, line)| line.trim().parse::<usize>().ok());
            match (line.and_then(|line| changes.get(line.checked_sub(1)?)), why.split_once(" Command failed"))
            {
                (Some((prefix, Some(hop))), Some((why, _))) => format!("{prefix} via {}: {why}", hop.via),
                _ => why,
            }
        })
    }

    /// Makes the kernel's routes the wanted ones. It drops those of an interface that goes down.
    pub(super) async fn mend(self, wanted: &BTreeMap<Prefix, Hop>) -> Result<(), String> {
        let [table, protocol, metric] =
            [self.table, self.protocol.into(), METRIC].map(|number| number.to_string());
        let listed = match ip(
            &["-json", "route", "show", "table", &table, "proto", &protocol, "metric", &metric],
            String::new(),
        )
        .await
        {
            Err(why) if why.contains("table does not exist") => Vec::new(),
            listed => serde_json::from_slice::<Vec<Listed>>(&listed?)
                .map_err(|error| format!("cannot parse the output of `ip -json`: {error}"))?,
        };
        let there: BTreeMap<Prefix, Listed> = listed
            .into_iter()
            .filter_map(|route| Some((parse_prefix_or_address(&route.dst).ok()?, route)))
            .collect();
        let is_there = |prefix, hop: &Hop| {
            there.get(prefix).is_some_and(|route| {
                route.gateway == Some(hop.via) && (hop.interface.is_none() || hop.interface == route.dev)
            })
        };
        let missing = wanted
            .iter()
            .filter(|(prefix, hop)| !is_there(*prefix, hop))
            .map(|(prefix, hop)| (*prefix, Some(hop.clone())));
        let left_over =
            there.keys().filter(|prefix| !wanted.contains_key(prefix)).map(|prefix| (*prefix, None));
        self.change(&missing.chain(left_over).collect::<Vec<_>>()).await
    }
}
