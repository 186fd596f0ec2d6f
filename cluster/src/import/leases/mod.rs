//! `leasehold import leases`: sends another server's leases to the store, and tells what became of them.

mod found;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use indicatif::{ProgressBar, ProgressFinish};
use leasehold_proto::v1::{self, ImportChange};
use leasehold_proto::words::Duid;
use leasehold_store_core::machine::HOSTS_AT_ONCE;
use serde::Serialize;

use crate::admin::connect::StoreAccess;
use crate::admin::{Output, StoreArguments, parse_duid};
use crate::exit::{ExitKind, Failure};
use crate::output;
use found::Place;
pub(super) use found::{Found, Lease, State, read_text};

/// Of the leases that are refused for one reason, this many are printed as text.
const TOLD_MAX: usize = 10;

#[derive(Args, Debug)]
pub(super) struct Arguments {
    /// Lease file (kea-leases6.csv or dhcpd6.leases), or kea-dhcp6.conf.
    ///
    /// With kea-dhcp6.conf, the leases are read from the file or database that it configures.
    file: PathBuf,
    /// Show what would be imported without changing anything.
    #[arg(long)]
    dry_run: bool,
    /// Replace conflicting leases.
    ///
    /// If a frontend has assigned an imported address to another client, that client loses its lease.
    #[arg(long)]
    replace: bool,
    /// Output format.
    #[arg(long, value_enum, default_value_t = Output::Table)]
    output: Output,
    #[command(flatten)]
    store: StoreArguments,
}

#[derive(Default, Serialize)]
struct Summary {
    sources: Vec<String>,
    dry_run: bool,
    taken: u64,
    known: u64,
    fixed: u64,
    perhaps_fixed: u64,
    ended: u64,
    withdrawn: u64,
    not_leased: u64,
    refused: Vec<Refusal>,
}

#[derive(Serialize)]
struct Refusal {
    place: String,
    lease: Option<String>,
    reason: String,
}

/// Reads a DUID, or the file that has it.
pub(super) fn server_duid(text: &str) -> Result<Duid, String> {
    if !Path::new(text).exists() {
        return parse_duid(text).map_err(|why| format!("neither an existing file nor a valid DUID: {why}"));
    }
    parse_duid(&read_text(Path::new(text))?).or_else(|_| {
        let duid = Found::read(Path::new(text)).ok().and_then(|found| Duid::new(&found.server_duid?).ok());
        duid.ok_or_else(|| {
            "no server DUID found in the file; specify kea-dhcp6-serverid or dhcpd6.leases".to_owned()
        })
    })
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let access = arguments.store.access()?.staying();
    arguments.store.tell_context();
    let found = Found::read(&arguments.file).map_err(|why| Failure::new(ExitKind::Configuration, why))?;
    let summary = crate::cli::runtime()?.block_on(send(arguments, &access, &found))?;
    output::print(arguments.output.whole(&summary, Summary::text)?)?;
    if summary.refused.is_empty() {
        Ok(())
    } else {
        Err(Failure::new(ExitKind::Configuration, summary.refusals()))
    }
}

async fn send(arguments: &Arguments, access: &StoreAccess, found: &Found) -> Result<Summary, Failure> {
    let network =
        access.call(async |mut store| store.show_network(v1::ShowNetworkRequest::default()).await).await?;
    let is_ours = |duid: &&Vec<u8>| network.relationships.iter().any(|ours| ours.server_duid == **duid);
    if let Some(duid) = found.server_duid.as_ref().filter(|duid| !is_ours(duid)) {
        output::tell(format_args!(
            "warning: these leases were assigned under a different server DUID, so their clients will get \
             no response until they rebind; set server_duid = \"{}\" in the [[relationship]]",
            crate::admin::hex(duid)
        ));
    }
    let (dry_run, replace) = (arguments.dry_run, arguments.replace);
    let mut summary = Summary { sources: found.sources.clone(), dry_run, ..Summary::default() };
    let place = |(source, line): Place| format!("{}:{line}", found.sources[source]);
    let unread =
        |(at, why): &(Place, String)| Refusal { place: place(*at), lease: None, reason: why.clone() };
    summary.refused.extend(found.unread.iter().map(unread));
    let bar = ProgressBar::new(found.leases.len() as u64).with_finish(ProgressFinish::AndClear);
    let mut all = found.leases.values().inspect(|_| bar.inc(1));
    // The last piece is not full, even if that makes it empty. So the store knows when to note the import.
    loop {
        let now = jiff::Timestamp::now().as_second();
        let (mut leases, mut origins) = (Vec::new(), Vec::new());
        while leases.len() < HOSTS_AT_ONCE
            && let Some(origin @ (_, lease)) = all.next()
        {
            match lease.at(now) {
                Some(lease) => {
                    leases.push(lease);
                    origins.push(origin);
                }
                None if lease.state == State::NotLeased => summary.not_leased += 1,
                None => summary.ended += 1,
            }
        }
        let request = v1::ImportLeasesRequest { leases, replace, dry_run };
        let answer = access.call(async |mut store| store.import_leases(request.clone()).await).await;
        if answer.is_err() && summary.taken > 0 && !dry_run {
            output::tell(format_args!(
                "{} leases were imported before the error. Run the import again to add the rest.",
                summary.taken
            ));
        }
        for ((at, lease), result) in origins.iter().zip(answer?.results) {
            match result.change() {
                ImportChange::Taken => summary.taken += 1,
                ImportChange::Known => summary.known += 1,
                ImportChange::Fixed => summary.fixed += 1,
                ImportChange::PerhapsFixed => summary.perhaps_fixed += 1,
                ImportChange::Withdrawn => summary.withdrawn += 1,
                ImportChange::Ended => summary.ended += 1,
                ImportChange::Refused | ImportChange::Unspecified => {
                    let lease = Some(lease.prefix.to_string());
                    summary.refused.push(Refusal { place: place(*at), lease, reason: result.refusal });
                }
            }
        }
        if origins.len() < HOSTS_AT_ONCE {
            return Ok(summary);
        }
    }
}

impl Summary {
    fn text(&self) -> String {
        let others = [
            (self.known, "already in the store"),
            (self.fixed, "covered by host reservations"),
            (
                self.perhaps_fixed,
                "possibly covered by host reservations (relay data is needed to match the client)",
            ),
            (self.ended, "expired or released"),
            (self.withdrawn, "ended since an earlier import"),
            (self.not_leased, "skipped (temporary or registered)"),
            (self.refused.len() as u64, "rejected"),
        ];
        let others: String = others
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, what)| format!(", {count} {what}"))
            .collect();
        let sources: Vec<&str> = self.sources.iter().map(|source| source.trim_end_matches(", row")).collect();
        let taken = if self.dry_run { "would be imported" } else { "imported" };
        format!("Read {}.\nLeases: {} {taken}{others}.", sources.join(", "), self.taken)
    }

    fn refusals(&self) -> String {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        let mut lines = Vec::new();
        for Refusal { place, lease, reason } in &self.refused {
            // Rows that cannot be read count as of one reason.
            let count = counts.entry(if lease.is_some() { reason } else { "" }).or_default();
            *count += 1;
            if *count <= TOLD_MAX {
                let lease = lease.as_ref().map(|lease| format!("{lease}: ")).unwrap_or_default();
                lines.push(output::harmless(&format!("{place}: {lease}{reason}")));
            }
        }
        if lines.len() < self.refused.len() {
            lines.push(format!(
                "and {} more; use --output json to list them all",
                self.refused.len() - lines.len()
            ));
        }
        lines.join("\n")
    }
}
