//! Runs generated configurations in Kea and, after `import kea`, in Leasehold. The import's report must account for
//! every difference in the responses.
//!
//! Kea's choice of lease depends on earlier clients. So after the first Solicit, messages list the leases that
//! Leasehold offered, which Kea assigns only if its configuration permits them.

mod client;
mod reported;
mod site;

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::ops::Range;
use std::process::Command;
use std::thread;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::conversation::Sockets;
use super::response;
use super::{Release, TIMEOUT, kea, ours};
use crate::cluster::binary;
use crate::dhcp::{Parsed, kind};
use crate::netns::{Lab, Prefix, Side};
use client::Client;
use reported::Difference;

/// How long to wait for a response. An exchange with an unreported difference is repeated with the next timeout.
const TIMEOUTS_MS: [u64; 3] = [150, 500, 5000];
/// A configuration spends most of its time waiting for the store to bootstrap.
const WORKERS: usize = 3;

#[derive(Debug, Default)]
pub struct Totals {
    pub configurations: usize,
    pub exchanges: usize,
    pub identical: usize,
    /// The number of differences that each statement of the report accounts for.
    pub reported: BTreeMap<&'static str, usize>,
    pub unreported: Vec<String>,
}

/// Compares the servers for each seed. With a single seed, also prints the configurations and the report.
///
/// # Errors
///
/// If a server cannot be started.
pub fn compare(release: Release, seeds: &Range<u64>) -> Result<Totals> {
    let is_verbose = seeds.clone().count() == 1;
    thread::scope(|scope| {
        let spawn = |first| {
            scope.spawn(move || {
                compare_in_labs(release, (first..seeds.end).step_by(WORKERS), is_verbose)
            })
        };
        let mut sum = Totals::default();
        for worker in Vec::from_iter(seeds.clone().take(WORKERS).map(spawn)) {
            let totals = worker.join().ok().context("a worker panicked")??;
            sum.configurations += totals.configurations;
            sum.exchanges += totals.exchanges;
            sum.identical += totals.identical;
            sum.unreported.extend(totals.unreported);
            for (statement, count) in totals.reported {
                *sum.reported.entry(statement).or_default() += count;
            }
        }
        Ok(sum)
    })
}

fn compare_in_labs(
    release: Release,
    seeds: impl Iterator<Item = u64>,
    is_verbose: bool,
) -> Result<Totals> {
    let our_lab = &Lab::build()?;
    let kea_lab = &Lab::build()?;
    let sockets = [Sockets::open(our_lab)?, Sockets::open(kea_lab)?];
    let mut run = Run {
        release,
        sockets,
        transaction_id: 0,
        report: String::new(),
        totals: Totals::default(),
    };
    let mut unreported = Vec::new();
    for seed in seeds {
        let site = site::generate(seed, release, &kea_lab.near_address(Side::A).to_string());
        let mut kea = kea::start(kea_lab, release, &site.text)?;
        let dir = tempfile::tempdir_in(our_lab.dir())?;
        fs::write(dir.path().join("kea.json"), &site.text)?;
        let import = Command::new(binary())
            .args(["import", "kea", "kea.json", "--frontend", "fe-a"])
            .current_dir(&dir)
            .output()?;
        let network = String::from_utf8(import.stdout)?;
        run.report = String::from_utf8(import.stderr)?;
        if is_verbose {
            println!("{}\n{network}\n{}", site.text, run.report);
        }
        kea.wait_output("DHCP6_STARTED", TIMEOUT)
            .with_context(|| format!("seed {seed}"))?;
        run.totals.configurations += 1;
        if !import.status.success() {
            unreported.push(format!(
                "seed {seed}: import failed: {:?}",
                run.report.lines().last()
            ));
            continue;
        }
        let link = run
            .report
            .split_once("set link = \"")
            .and_then(|(_, rest)| rest.split('"').next());
        let _ours = ours::start(our_lab, dir.path(), &network, link, "")
            .with_context(|| format!("seed {seed}"))?;
        for client in &site.clients {
            unreported.extend(
                run.converse(client)?
                    .map(|found| format!("seed {seed}: {found}")),
            );
        }
        ensure!(
            kea.status()?.is_none(),
            "seed {seed}: Kea exited: {}",
            kea.output()
        );
    }
    Ok(Totals {
        unreported,
        ..run.totals
    })
}

struct Run {
    release: Release,
    /// Leasehold's and Kea's.
    sockets: [Sockets; 2],
    transaction_id: u32,
    report: String,
    totals: Totals,
}

impl Run {
    /// Sends a client's messages, and describes the first unreported difference.
    fn converse(&mut self, client: &Client) -> Result<Option<String>> {
        let mut leases = Vec::new();
        let kinds = [
            kind::INFORMATION_REQUEST,
            kind::SOLICIT,
            kind::SOLICIT,
            kind::REQUEST,
            kind::RENEW,
        ];
        for message_kind in kinds {
            let mut offered = Vec::new();
            let mut found = Vec::new();
            for timeout_ms in TIMEOUTS_MS {
                (offered, found) = self.exchange(
                    client,
                    message_kind,
                    &leases,
                    Duration::from_millis(timeout_ms),
                )?;
                if found
                    .iter()
                    .all(|difference| difference.statement(&self.report).is_some())
                {
                    break;
                }
            }
            self.totals.exchanges += 1;
            self.totals.identical += usize::from(found.is_empty());
            for difference in &found {
                let Some(statement) = difference.statement(&self.report) else {
                    return Ok(Some(format!("{difference:?}")));
                };
                *self.totals.reported.entry(statement).or_default() += 1;
            }
            let has_diverged = found.iter().any(|difference| difference.aspect == "leases");
            if has_diverged || offered.is_empty() && message_kind != kind::INFORMATION_REQUEST {
                break;
            }
            leases = offered;
        }
        Ok(None)
    }

    /// Sends one message to both servers, and returns Leasehold's leases and the differences.
    fn exchange<'c>(
        &mut self,
        client: &'c Client,
        message_kind: u8,
        listed: &[Prefix],
        timeout: Duration,
    ) -> Result<(Vec<Prefix>, Vec<Difference<'c>>)> {
        self.transaction_id += 1;
        let message = client.message(message_kind, self.transaction_id, listed);
        let [ours, kea] = self
            .sockets
            .each_ref()
            .map(|to| to.request(&message, self.transaction_id, timeout));
        let responses = [ours?, kea?];
        let leases = responses[0]
            .as_ref()
            .map(Parsed::listed)
            .unwrap_or_default();
        let is_free_choice = listed.is_empty() && !leases.is_empty();
        let [ours, kea] = responses.map(|response| match response {
            Some(response) if is_free_choice => Ok(pools(&response, client)),
            Some(response) => response::aspects(&response),
            None => Ok(BTreeMap::new()),
        });
        let ours = ours?;
        let kea = kea?;
        let mut aspects: BTreeSet<&str> = ours
            .keys()
            .chain(kea.keys())
            .map(String::as_str)
            .filter(|key| ours.get(*key) != kea.get(*key))
            .collect();
        // Everything else follows from these.
        if let Some(cause) = ["type", "leases"]
            .into_iter()
            .find(|cause| aspects.contains(cause))
        {
            aspects = [cause].into();
        }
        let difference = |aspect: &str| Difference {
            release: self.release,
            message_kind,
            aspect: aspect.to_owned(),
            ours: ours.get(aspect).cloned(),
            kea: kea.get(aspect).cloned(),
            subnets: leases
                .iter()
                .map(|lease| lease.address.segments()[2])
                .collect(),
            client,
        };
        let found = aspects.into_iter().map(difference).collect();
        Ok((leases, found))
    }
}

/// The pools that a server chose without a hint. Kea's choice is predictable only for the first client.
fn pools(response: &Parsed, client: &Client) -> BTreeMap<String, String> {
    let pool = |lease: &Prefix| {
        let [_, _, subnet, delegated, _, _, addresses, _] = lease.address.segments();
        (lease.length, subnet, delegated >> 12 | addresses)
    };
    let pools: BTreeSet<_> = if client.is_first {
        response.listed().iter().map(pool).collect()
    } else {
        BTreeSet::new()
    };
    [("pools".to_owned(), format!("{pools:?}"))].into()
}
