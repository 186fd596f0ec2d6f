//! `leasehold find`: searches leases, registrations, hosts, unserved clients and the lease history by any identifier.

mod unserved;

use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use leasehold_client::StoreAccess;
use leasehold_client::find::search;
use leasehold_client::hosts::notation;
use leasehold_client::model::HostReservation;
use leasehold_client::registration::RegistrationView;
use leasehold_client::unserved::{UnservedClient, of_search};
use leasehold_common::exit::Failure;
use leasehold_common::output;
use leasehold_common::table::{or_dash, table, text};
use leasehold_proto::v1;
use leasehold_proto::v1::search_result::Record;
use leasehold_store_formats::wall_clock::WallClock;
use serde::Serialize;

use super::history::{self, AssignmentView};
use super::hosts::{self, HostRow};
use super::lease::view::{LeaseRow, name, valid};
use super::registrations;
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

/// The JSON output. Field names are stable.
#[derive(Default, Serialize)]
struct ResultsView {
    unserved: Vec<UnservedClient>,
    /// Why `unserved` may be incomplete.
    unserved_error: Option<String>,
    /// The identifiers of which only a part matched.
    #[serde(skip)]
    partial_matches: Vec<String>,
    leases: Vec<LeaseMatch>,
    registrations: Vec<RegistrationView>,
    hosts: Vec<HostRow>,
    /// `None` if the history was not searched.
    history: Option<Vec<AssignmentView>>,
    more: bool,
}

#[derive(Serialize)]
struct LeaseMatch {
    #[serde(flatten)]
    row: LeaseRow,
    matched_by: String,
    partial: bool,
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
    let answer = search(access, &request).await?;

    let (unserved, unserved_error) = of_search(&answer);
    let mut view = ResultsView {
        unserved,
        unserved_error,
        more: answer.more || answer.unserved.is_some_and(|found| found.more),
        ..Default::default()
    };
    let mut is_empty = answer.results.is_empty() && view.unserved.is_empty();

    let clock = WallClock::of_response(&answer.clock, answer.cluster_time_ms, 0);
    let mut found_hosts = Vec::new();
    for v1::SearchResult {
        record,
        matched_by,
        partial,
        matched_text,
    } in answer.results
    {
        let partial_match = format!("{matched_by}: {}", output::sanitize(&matched_text));
        if !matched_text.is_empty() && !view.partial_matches.contains(&partial_match) {
            view.partial_matches.push(partial_match);
        }

        match record {
            Some(Record::Lease(info)) => view.leases.push(LeaseMatch {
                row: LeaseRow::new(&info),
                matched_by,
                partial,
            }),
            Some(Record::Registration(info)) => view.registrations.push(RegistrationView::new(
                &info,
                answer.cluster_time_ms,
                &clock,
            )),
            Some(Record::Host(info)) => found_hosts.push(*info),
            None => {}
        }
    }

    if !found_hosts.is_empty() {
        let notation = notation(access, global.stale).await?;
        view.hosts = found_hosts
            .into_iter()
            .map(|info| HostRow(HostReservation::new(&notation, info)))
            .collect();
    }

    if let Some(found) = &answer.history {
        history::warn_missing(&found.node, &found.missing);
        history::warn_outages(&found.outages);
        view.history = Some(found.holdings.iter().map(AssignmentView::new).collect());
        view.more |= found.more;
        is_empty &= found.holdings.is_empty();
    }

    if !answer.history_error.is_empty() {
        output::eprint(format_args!(
            "warning: cannot search the lease history: {}",
            answer.history_error
        ));
    }
    if let Some(why) = &view.unserved_error {
        output::eprint(format_args!(
            "warning: unserved clients may be missing: {why}"
        ));
    }
    if view.more {
        output::eprint(
            "warning: some results are omitted; raise --limit, or use `leasehold leases` or `leasehold history`",
        );
    } else if is_empty && args.partial {
        output::eprint("nothing found; if a client gets no lease, use `leasehold trace`");
    } else if is_empty {
        output::eprint("nothing found; add --partial to match part of an identifier");
    }

    global.render(&view, format_sections)
}

fn format_sections(view: &ResultsView) -> String {
    let assignments = view.history.as_deref().unwrap_or_default();
    let sections = [
        (
            "Not served",
            view.unserved.len(),
            unserved::format(&view.unserved),
        ),
        ("Leases", view.leases.len(), format_leases(&view.leases)),
        (
            "Registered addresses",
            view.registrations.len(),
            registrations::format_table(&view.registrations),
        ),
        (
            "Host reservations",
            view.hosts.len(),
            hosts::format_hosts(&view.hosts),
        ),
        (
            "Lease history",
            assignments.len(),
            history::format_table(assignments),
        ),
        (
            "Partial matches",
            view.partial_matches.len(),
            view.partial_matches.join("\n"),
        ),
    ];

    let shown = sections.into_iter().filter(|(_, len, _)| *len > 0);
    shown
        .map(|(title, _, rows)| format!("{title}:\n{rows}"))
        .collect::<Vec<_>>()
        .join("\n\n")
}

fn format_leases(leases: &[LeaseMatch]) -> String {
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
    for LeaseMatch {
        row,
        matched_by,
        partial,
    } in leases
    {
        let lease = &row.resource;
        rows.add_row([
            lease.address.clone(),
            row.state(),
            valid(row),
            lease.link.clone(),
            or_dash(lease.mac.as_ref()),
            or_dash(name(lease)),
            or_dash(lease.interface_id.as_ref().or(lease.remote_id.as_ref())),
            lease.duid.clone(),
            format!("{matched_by}{}", if *partial { " (partial)" } else { "" }),
        ]);
    }
    text(&rows)
}
