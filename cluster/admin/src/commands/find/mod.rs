//! `leasehold find`: searches leases, registrations, hosts, unserved clients and the lease history by any identifier.

mod unserved;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use leasehold_client::StoreAccess;
use leasehold_client::find::SearchResults;
use leasehold_client::model::{HostReservation, HostState};
use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_common::table::{or_dash, table, text};
use leasehold_proto::v1;
use leasehold_proto::v1::search_result::Record;
use leasehold_store_formats::lease::ClientLease;

use super::lease::view::{name, state, valid};
use super::{history, hosts, registrations};
use crate::options::GlobalOptions;

#[derive(Args, Debug)]
pub(crate) struct FindArguments {
    /// Address, prefix, MAC address, DUID, DNS name, host name, link name or relay identifier.
    ///
    /// Relay identifiers are the relay's address, Interface-Id, Remote-Id, Subscriber-Id and Relay-Id. Case is
    /// ignored, and MAC addresses and DUIDs can be in any common notation.
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    text: String,
    /// Also match identifiers that contain TEXT (slower; at least three characters or bytes).
    #[arg(long)]
    partial: bool,
    /// Maximum number of results of each kind, up to 1000.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = clap::value_parser!(u32).range(1..=1000))]
    limit: u32,
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    args: &FindArguments,
) -> Result<String, Failure> {
    let request = v1::SearchRequest {
        stale: global.stale,
        text: args.text.clone(),
        partial: args.partial,
        limit: args.limit,
        unserved: true,
    };
    let answer = access
        .call(async |mut store| store.search(request.clone()).await)
        .await?;
    let results = SearchResults::new(access, global.stale, &answer).await?;

    warn(&answer, &results, args.partial);
    global.render(&results, |results| format_sections(&answer, results))
}

/// Explains why results may be missing.
fn warn(answer: &v1::SearchAnswer, results: &SearchResults, is_partial: bool) {
    let mut is_empty = answer.results.is_empty() && results.unserved.is_empty();
    if let Some(found) = &answer.history {
        history::warn_missing(&found.node, &found.missing);
        history::warn_outages(&found.outages);
        history::warn_limited(&found.limited);
        is_empty &= found.holdings.is_empty();
    }

    if let Some(why) = &results.history_error {
        output::eprint(format_args!(
            "warning: cannot search the lease history: {why}"
        ));
    }
    if let Some(why) = &results.unserved_error {
        output::eprint(format_args!(
            "warning: unserved clients may be missing: {why}"
        ));
    }

    if results.more {
        output::eprint(
            "warning: some results are omitted; raise --limit, or use `leasehold leases` or `leasehold history`",
        );
    } else if is_empty && is_partial {
        output::eprint("nothing found; if a client gets no lease, use `leasehold trace`");
    } else if is_empty {
        output::eprint("nothing found; add --partial to match part of an identifier");
    }
}

fn format_sections(answer: &v1::SearchAnswer, results: &SearchResults) -> String {
    let mut leases = Vec::new();
    let mut registered = Vec::new();
    let mut partial_matches = Vec::new();
    for result in &answer.results {
        match &result.record {
            Some(Record::Lease(info)) => leases.push((&**info, result)),
            Some(Record::Registration(info)) => registered.push(&**info),
            Some(Record::Host(_)) | None => {}
        }

        let partial_match = format!(
            "{}: {}",
            result.matched_by,
            output::sanitize(&result.matched_text)
        );
        if !result.matched_text.is_empty() && !partial_matches.contains(&partial_match) {
            partial_matches.push(partial_match);
        }
    }

    let assignments = answer
        .history
        .as_ref()
        .map_or(&[][..], |found| &found.holdings);
    let sections = [
        (
            "Not served",
            results.unserved.len(),
            unserved::format(&results.unserved),
        ),
        ("Leases", leases.len(), format_leases(&leases)),
        (
            "Registered addresses",
            registered.len(),
            registrations::format_table(registered, answer.cluster_time_ms),
        ),
        (
            "Host reservations",
            results.hosts.len(),
            format_hosts(&results.hosts),
        ),
        (
            "Lease history",
            assignments.len(),
            history::format_table(assignments),
        ),
        (
            "Partial matches",
            partial_matches.len(),
            partial_matches.join("\n"),
        ),
    ];

    let shown = sections.into_iter().filter(|(_, len, _)| *len > 0);
    shown
        .map(|(title, _, rows)| format!("{title}:\n{rows}"))
        .collect::<Vec<_>>()
        .join("\n\n")
}

fn format_hosts(found: &[HostReservation]) -> String {
    let mut rows = hosts::format_hosts(found);
    if found
        .iter()
        .any(|host| host.state == Some(HostState::Waiting))
    {
        rows += "\n\n`leasehold hosts --waiting` shows why a reservation waits, and what to do.";
    }
    rows
}

fn format_leases(leases: &[(&v1::LeaseInfo, &v1::SearchResult)]) -> String {
    let mut rows = table([
        "lease",
        "state",
        "valid",
        "link",
        "mac",
        "name",
        "port",
        "duid",
        "matched by",
    ]);
    for (info, result) in leases {
        let lease = ClientLease::from(*info);
        let partial = if result.partial { " (partial)" } else { "" };
        rows.add_row([
            lease.address.clone(),
            state(&lease),
            valid(info),
            lease.link.clone(),
            or_dash(lease.mac.as_ref()),
            or_dash(name(&lease)),
            or_dash(lease.interface_id.as_ref().or(lease.remote_id.as_ref())),
            lease.duid.clone(),
            format!("{}{partial}", result.matched_by),
        ]);
    }

    let declined = leases
        .iter()
        .map(|(info, _)| *info)
        .filter(|info| info.declined);
    text(&rows) + &explain_declines(declined)
}

/// A paragraph about the first declined address, if there is one.
fn explain_declines<'l>(mut declined: impl Iterator<Item = &'l v1::LeaseInfo>) -> String {
    let Some(first) = declined.next() else {
        return String::new();
    };

    let address = ClientLease::from(first).address;
    let others = match declined.count() {
        0 => String::new(),
        count => format!(" and {count} more"),
    };
    let mut paragraph = format!(
        "\n\nThe client sent a Decline for {address}{others}, because something else on the link answers for it."
    );
    if first.quarantine_until_ms > 0 {
        paragraph += &format!(
            "\nIts quarantine ends {}. To end it now, run `leasehold lease unquarantine {address}`.",
            super::pools::when(first.quarantine_until_ms, first.cluster_time_ms)
        );
    }
    paragraph
}
