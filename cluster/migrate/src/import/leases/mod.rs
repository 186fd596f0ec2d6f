//! `leasehold import leases`: sends another server's leases to the store and reports the outcome.

#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::{Path, PathBuf};

use clap::Args;
use indicatif::{ProgressBar, ProgressFinish};
use leasehold_admin::connection::StoreArguments;
use leasehold_client::StoreAccess;
use leasehold_client::selectors::parse_duid;
use leasehold_common::bytes::hex;
use leasehold_common::exit::{ExitKind, Failure};
use leasehold_common::format::Output;
use leasehold_common::{output, runtime};
use leasehold_model::line::PSEUDO_DUID_TYPE;
use leasehold_proto::types::Duid;
use leasehold_proto::v1::{self, ImportChange};
use leasehold_store_core::machine::HOSTS_PER_COMMAND;
use serde::Serialize;

use super::lease_set::{Lease, LeaseSet, Location, State, read_text};
use super::{dhcpd, kea};

/// Maximum number of refused leases printed per reason in text output.
const PER_REASON_MAX: usize = 10;
/// The relay data in one request, in bytes. The rest of the store's limit of 1 MiB is enough for all other fields.
const RELAY_BYTES_MAX: usize = 700 << 10;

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
    /// Includes the unreadable rows that `refused` omits.
    refused_count: usize,
}

#[derive(Serialize)]
struct Refusal {
    place: String,
    lease: Option<String>,
    reason: String,
}

/// Parses a DUID, or reads it from the file of that name.
pub(super) fn server_duid(text: &str) -> Result<Duid, String> {
    if !Path::new(text).exists() {
        return parse_duid(text)
            .map_err(|reason| format!("neither an existing file nor a valid DUID: {reason}"));
    }

    parse_duid(&read_text(Path::new(text))?).or_else(|_| {
        let duid = read_leases(Path::new(text), false)
            .ok()
            .and_then(|set| Duid::new(&set.server_duid?).ok());
        duid.ok_or_else(|| {
            "no server DUID found in the file; specify kea-dhcp6-serverid or dhcpd6.leases"
                .to_owned()
        })
    })
}

pub(super) fn run(arguments: &Arguments) -> Result<(), Failure> {
    let access = arguments.store.access()?.wait_for_start().sticky();
    arguments.store.print_context();

    let set = read_leases(&arguments.file, true)
        .map_err(|reason| Failure::new(ExitKind::Configuration, reason))?;
    if set.leases.is_empty() && set.error_count == 0 {
        output::eprint(
            "warning: no leases found; check that you copied all of the old server's lease files",
        );
    }
    warn_of_unreadable_relays(&set);

    let summary = runtime()?.block_on(send(arguments, &access, &set))?;
    output::print(arguments.output.render(&summary, Summary::text)?)?;
    if summary.refused.is_empty() {
        Ok(())
    } else {
        Err(Failure::new(ExitKind::Configuration, summary.refusals()))
    }
}

fn warn_of_unreadable_relays(set: &LeaseSet) {
    let mut unreadable = set
        .leases
        .values()
        .filter(|(_, lease)| lease.has_unreadable_relay);
    if let Some(((source, line), _)) = unreadable.next() {
        output::eprint(format_args!(
            "warning: {}:{line}: the relay data in `user_context` is malformed or too long (affected leases: {}); \
             leasequery cannot return it until the clients renew",
            set.sources[*source],
            1 + unreadable.count()
        ));
    }
}

/// Warns if the network lacks a setting that the clients of these leases need.
fn warn_of_missing_settings(network: &v1::Network, set: &LeaseSet) {
    let is_ours = |duid: &&Vec<u8>| {
        network
            .relationships
            .iter()
            .any(|ours| ours.server_duid == **duid || ours.former_server_duids.contains(duid))
    };
    if let Some(duid) = set.server_duid.as_ref().filter(|duid| !is_ours(duid)) {
        output::eprint(format_args!(
            "warning: these leases were assigned under a different server DUID, so their clients will get \
             no response until they rebind; add \"{}\" to `former_server_duids` in the [[relationship]]",
            hex(duid)
        ));
    }

    let is_by_line = |(_, lease): &(_, Lease)| {
        lease.duid.starts_with(&PSEUDO_DUID_TYPE) && lease.duid.iter().any(|byte| *byte != 0)
    };
    if network.links.iter().all(|link| link.identify_by.is_empty())
        && set.leases.values().any(is_by_line)
    {
        output::eprint(
            "warning: Kea assigned some of these leases to lines, with flex_id's `replace-client-id`. Their clients will \
             be renumbered unless you set `identify_by` on their links",
        );
    }
}

async fn send(
    arguments: &Arguments,
    access: &StoreAccess,
    set: &LeaseSet,
) -> Result<Summary, Failure> {
    let network = access
        .call(async |mut store| store.show_network(v1::ShowNetworkRequest::default()).await)
        .await?;
    warn_of_missing_settings(&network, set);

    let dry_run = arguments.dry_run;
    let mut summary = Summary {
        sources: set.sources.clone(),
        dry_run,
        ..Summary::default()
    };
    let location = |(source, line): Location| format!("{}:{line}", set.sources[source]);
    let to_refusal = |(at, reason): &(Location, String)| Refusal {
        place: location(*at),
        lease: None,
        reason: reason.clone(),
    };
    summary.refused.extend(set.errors.iter().map(to_refusal));

    let bar = ProgressBar::new(set.leases.len() as u64).with_finish(ProgressFinish::AndClear);
    let mut all = set.leases.values().inspect(|_| bar.inc(1));
    // The last chunk is never full, and may be empty. This signals the store to record the import.
    loop {
        let now = jiff::Timestamp::now().as_second();
        let mut leases = Vec::new();
        let mut origins = Vec::new();
        let mut relay_bytes = 0;
        while leases.len() < HOSTS_PER_COMMAND
            && relay_bytes < RELAY_BYTES_MAX
            && let Some(origin @ (_, lease)) = all.next()
        {
            match lease.to_wire(now) {
                Some(lease) => {
                    relay_bytes += lease
                        .relay
                        .as_ref()
                        .map_or(0, |relay| relay.relay_chain.len());
                    leases.push(lease);
                    origins.push(origin);
                }
                None if lease.state == State::NotLeased => summary.not_leased += 1,
                None => summary.ended += 1,
            }
        }

        let request = v1::ImportLeasesRequest {
            leases,
            replace: arguments.replace,
            dry_run,
        };
        let response = access
            .call(async |mut store| store.import_leases(request.clone()).await)
            .await;
        if response.is_err() && summary.taken > 0 && !dry_run {
            output::eprint(format_args!(
                "{} leases were imported before the error. Run the import again to add the rest.",
                summary.taken
            ));
        }

        for ((at, lease), result) in origins.iter().zip(response?.results) {
            match result.change() {
                ImportChange::Taken => summary.taken += 1,
                ImportChange::Known => summary.known += 1,
                ImportChange::Fixed => summary.fixed += 1,
                ImportChange::PerhapsFixed => summary.perhaps_fixed += 1,
                ImportChange::Withdrawn => summary.withdrawn += 1,
                ImportChange::Ended => summary.ended += 1,
                ImportChange::Refused | ImportChange::Unspecified => {
                    let lease = Some(lease.prefix.to_string());
                    summary.refused.push(Refusal {
                        place: location(*at),
                        lease,
                        reason: result.refusal,
                    });
                }
            }
        }

        if origins.len() < HOSTS_PER_COMMAND && relay_bytes < RELAY_BYTES_MAX {
            summary.refused_count = summary.refused.len() + set.error_count - set.errors.len();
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
            (self.refused_count as u64, "rejected"),
        ];
        let others: String = others
            .iter()
            .filter(|(count, _)| *count > 0)
            .map(|(count, label)| format!(", {count} {label}"))
            .collect();

        let sources: Vec<&str> = self
            .sources
            .iter()
            .map(|source| source.trim_end_matches(", row"))
            .collect();
        let verb = if self.dry_run {
            "would be imported"
        } else {
            "imported"
        };
        format!(
            "Read {}.\nLeases: {} {verb}{others}.",
            sources.join(", "),
            self.taken
        )
    }

    fn refusals(&self) -> String {
        let mut counts: BTreeMap<&str, usize> = BTreeMap::new();
        let mut lines = Vec::new();
        for Refusal {
            place,
            lease,
            reason,
        } in &self.refused
        {
            // Unreadable rows were printed while reading.
            let Some(lease) = lease else { continue };
            let count = counts.entry(reason).or_default();
            *count += 1;
            if *count <= PER_REASON_MAX && lines.len() < output::PRINTED_MAX {
                lines.push(format!("{place}: {lease}: {reason}"));
            }
        }

        let unreadable = self.refused_count - counts.values().sum::<usize>();
        lines.push(output::rejected_rows(
            self.refused_count,
            lines.len() + unreadable.min(output::PRINTED_MAX),
        ));
        lines.join("\n")
    }
}

/// Reads a Kea configuration, Kea lease file or dhcpd lease file, detecting the format from the first lines.
fn read_leases(file: &Path, prints_errors: bool) -> Result<LeaseSet, String> {
    let mut text = kea::leases::read_memfile_text(file)?;
    let is_memfile = kea::leases::is_memfile(&text);

    // Blank any title above dhcpd's first statement, keeping the line numbers.
    let head = if is_memfile {
        ""
    } else {
        text.split('{').next().unwrap_or_default()
    };
    let statements = ["authoring-byte-order ", "server-duid ", "ia-na ", "ia-pd "];
    let found = statements
        .iter()
        .flat_map(|statement| head.match_indices(*statement))
        .map(|(at, _)| at);
    let start = found
        .filter(|at| *at == 0 || head[..*at].ends_with('\n'))
        .min();
    if let Some(start) = start {
        let blank = "\n".repeat(head[..start].lines().count());
        text.replace_range(..start, &blank);
    }

    let mut set = LeaseSet {
        prints_errors,
        ..LeaseSet::default()
    };

    let first = text
        .lines()
        .map(str::trim)
        .find(|line| !line.is_empty() && !line.starts_with('#'));
    // A title row may start like either of the other formats.
    match first {
        Some(line) if !is_memfile && line.starts_with(['{', '[', '/', '<']) => {
            kea::leases::load_from_config(file, &mut set)?
        }
        Some(line) if !is_memfile && dhcpd::leases::matches_first_line(line) => {
            dhcpd::leases::read(file, &text, &mut set)?
        }
        _ => kea::leases::load_memfile(file, &text, &mut set)?,
    }
    Ok(set)
}
