//! `leasehold admin`: looks into a running cluster and changes its network configuration.
//!
//! Asks the store, and prints the answers of its `Admin` service for people and for programs ([`view`],
//! [`table`]). [`connect`] finds a node that answers, and the leader. Octets that clients control are printed as
//! hexadecimal digits or escaped. Reconfigure keys are never printed (SEC-07).

mod arguments;
mod audit;
mod backup;
pub(crate) mod board;
mod check;
mod client;
mod confirm;
pub mod connect;
pub(crate) mod console;
mod election;
mod filter;
mod fit;
mod follow;
pub mod following;
mod form;
mod history;
mod hosts;
mod leases;
mod members;
mod names;
mod network;
mod overrides;
pub mod pages;
mod patience;
mod purpose;
mod quarantine;
mod reconfigure;
mod registrations;
mod store_arguments;
pub(crate) mod table;
mod trace;
mod view;
mod watch;

#[cfg(test)]
mod tests;

use std::net::Ipv6Addr;

use leasehold_proto::v1;
use serde::Serialize;

use crate::exit::{ExitKind, Failure};
use crate::output;
pub use arguments::AdminCommand;
use arguments::{Action, FrontendAction, LeaseAction};
pub(crate) use client::parse_duid;
use connect::{AdminError, StoreAccess};
pub(crate) use form::{Output, json};
pub(crate) use hosts::read_hosts;
use purpose::Purpose;
pub(crate) use store_arguments::{ProfileSource, StoreArguments};

/// Runs `leasehold admin`.
///
/// # Errors
/// What is in the way, with the exit code of its kind.
pub fn run(command: AdminCommand) -> Result<(), Failure> {
    let purpose = Purpose::of(&command.action);
    purpose.check(&command)?;
    if let Action::Backup(backup) = &command.action
        && backup.check
    {
        return output::print(print(&command, &backup.check()?, backup::words)?);
    }
    let access = command.store.access()?;
    let runtime = crate::cli::runtime()?;
    if let Some(pause) = command.watch {
        return runtime.block_on(watch::run(&command, &access, pause));
    }
    if purpose == Purpose::Acts || matches!(command.action, Action::Backup(_)) {
        command.store.tell_context();
    }
    let text = runtime.block_on(act(&command, &access))?;
    if !text.is_empty() {
        output::print(text.trim_end_matches('\n'))?;
    }
    if matches!(command.action, Action::Status { .. }) {
        runtime.block_on(access.try_all());
    }
    for (address, why) in access.silent() {
        output::tell(format_args!(
            "warning: store node {address} is unreachable, so another node was used: {why}"
        ));
    }
    Ok(())
}

async fn act(command: &AdminCommand, access: &StoreAccess) -> Result<String, Failure> {
    overrides::need_confirmation(command)?;
    let stale = command.stale;
    match &command.action {
        Action::History(asked) => history::act(command, access, asked).await,
        Action::Backup(backup) => print(command, &backup.take(access, stale).await?, backup::written),
        Action::Status { check } => {
            let answer =
                access.call(async |mut store| store.status(v1::StatusRequest { stale }).await).await?;
            let mut status = view::StatusView::of(&answer);
            status
                .warnings
                .extend(access.security().expiry_warning().map(|warning| format!("this profile: {warning}")));
            if *check { check::report(command, &status) } else { print(command, &status, table::status) }
        }
        Action::Leases(filter) => leases::list(command, access, filter).await,
        Action::Lease { action: Some(LeaseAction::Free { address, .. }), .. } => {
            let request =
                v1::FreeLeaseRequest { address: address.0.octets().to_vec(), prefix_length: address.1 };
            let answer = access.call(async |mut store| store.free_lease(request.clone()).await).await?;
            print(command, &view::LeaseView::of(&answer), table::lease)
        }
        Action::Lease { action: Some(LeaseAction::Quarantine(action)), .. } => {
            quarantine::act(command, access, action).await
        }
        Action::Follow(what) => follow::run(command, access, what).await,
        Action::Audit { after } => audit::act(command, &access.staying(), *after).await,
        Action::Lease { address, .. } => {
            let address = address.unwrap_or(Ipv6Addr::UNSPECIFIED);
            let request = v1::FindLeaseRequest { stale, address: address.octets().to_vec() };
            let answer = access.call(async |mut store| store.find_lease(request.clone()).await).await?;
            print(command, &view::LeaseView::of(&answer), table::lease)
        }
        Action::Registrations(filter) => {
            let request = v1::ListRegistrationsRequest {
                stale,
                link: filter.link.clone().unwrap_or_default(),
                duid: filter.duid.as_ref().map(|duid| duid.as_bytes().to_vec()).unwrap_or_default(),
                after: Vec::new(),
            };
            let views = command.filter.kept(registrations::list(access, request).await?)?;
            tell_if(views.is_empty(), client::hint(filter.duid.as_ref()));
            print(command, &views, |views| registrations::table(views))
        }
        Action::Ranges { pool } => {
            let request = v1::ListRangesRequest { stale, pool: pool.clone().unwrap_or_default() };
            let answer = access.call(async |mut store| store.list_ranges(request.clone()).await).await?;
            print_all(command, &answer.ranges, view::range, table::ranges)
        }
        Action::Frontends => {
            let request = v1::ListFrontendsRequest { stale };
            let answer = access.call(async |mut store| store.list_frontends(request).await).await?;
            print(command, &command.filter.kept(answer.frontends)?, |frontends| table::frontends(frontends))
        }
        Action::Frontend(action) => change_frontend(command, access, action).await,
        Action::Pools => {
            let request = v1::ListPoolsRequest { stale };
            let answer = access.call(async |mut store| store.list_pools(request).await).await?;
            let views = command.filter.kept(view::pools(&answer))?;
            print(command, &views, |views| table::pools(views))
        }
        Action::Conflicts { after } => {
            let request = v1::ListConflictsRequest { stale, after: *after };
            let answer = access.call(async |mut store| store.list_conflicts(request).await).await?;
            let now_ms = answer.cluster_time_ms;
            let record = |conflict: &_| view::conflict(conflict, now_ms);
            print_all(command, &answer.conflicts, record, |conflicts| table::conflicts(conflicts, now_ms))
        }
        Action::Events { after } => {
            let request = v1::ListEventsRequest { after: *after, stale };
            let answer = access.call(async |mut store| store.list_events(request).await).await?;
            let (events, now_ms) = (&answer.events, answer.cluster_time_ms);
            if *after > 0 && events.is_empty() {
                let request = v1::ListEventsRequest { after: *after - 1, stale };
                let with_it = access.call(async |mut store| store.list_events(request).await).await?;
                let hint = format!(
                    "there is no event {after}; numbering may have restarted, for example after a \
                     restore. Omit --after to list all events"
                );
                tell_if(with_it.events.is_empty(), Some(hint));
            }
            let record = |event: &_| view::event(event, now_ms);
            print_all(command, events, record, |events| table::events(events, now_ms))
        }
        Action::Reconfigure(order) => {
            print(command, &reconfigure::order(order, access).await?, table::reconfigure)
        }
        Action::Trace(arguments) => {
            tell_if(true, arguments.hint());
            trace::run(command.output, access, arguments, &mut std::io::stdout()).await?;
            Ok(String::new())
        }
        Action::Nodes { action: Some(action) } => members::act(command, access, action).await,
        Action::Nodes { action: None } => {
            let request = v1::ListStoreNodesRequest { stale };
            let answer = access.call(async |mut store| store.list_store_nodes(request).await).await?;
            let hint = "warning: the responding node has no leader, so this list may be out of date";
            tell_if(answer.nodes.iter().all(|node| node.role != "leader"), Some(hint.to_owned()));
            print(command, &command.filter.kept(answer.nodes)?, |nodes| table::nodes(nodes))
        }
        Action::Hosts(hosts) => hosts::act(command, &access.staying(), hosts).await,
        Action::Names(names) => names::act(command, &access.staying(), names).await,
        Action::Network(action) => network::act(command, access, action).await,
    }
}

/// Prints the hint if there was nothing to show.
fn tell_if(is_empty: bool, hint: Option<String>) {
    if let Some(hint) = hint.filter(|_| is_empty) {
        output::tell(hint);
    }
}

async fn change_frontend(
    command: &AdminCommand,
    access: &StoreAccess,
    action: &FrontendAction,
) -> Result<String, Failure> {
    let (frontend, done, sessions) = match action {
        FrontendAction::Drain { frontend } | FrontendAction::Undrain { frontend } => {
            let on = matches!(action, FrontendAction::Drain { .. });
            let request = v1::DrainFrontendRequest { frontend: frontend.clone(), on };
            let answer = access.call(async |mut store| store.drain_frontend(request.clone()).await).await?;
            if !answer.warnings.is_empty() {
                output::tell(answer.warnings.join("\n"));
            }
            let done = match (on, answer.changed) {
                (true, true) => "draining",
                (true, false) => "was draining already",
                (false, true) => "serves again",
                (false, false) => "was not draining",
            };
            (frontend, done, Vec::new())
        }
        FrontendAction::Add { frontend, relationship } => {
            (frontend, network::frontends::add(access, frontend, relationship).await?, Vec::new())
        }
        FrontendAction::Retire { frontend, yes } => {
            (frontend, network::frontends::retire(access, frontend, *yes).await?, Vec::new())
        }
        FrontendAction::Remove { frontend, .. } => {
            let request = v1::RemoveFrontendRequest { frontend: frontend.clone() };
            let answer = access.call(async |mut store| store.remove_frontend(request.clone()).await).await?;
            (frontend, "removed", answer.epochs)
        }
        FrontendAction::DeclareDown { frontend, .. } | FrontendAction::WithdrawDown { frontend } => {
            let withdraw = matches!(action, FrontendAction::WithdrawDown { .. });
            let request = v1::DeclareFrontendDownRequest { frontend: frontend.clone(), withdraw };
            let answer =
                access.call(async |mut store| store.declare_frontend_down(request.clone()).await).await?;
            (frontend, if withdraw { "not down after all" } else { "declared down" }, answer.epochs)
        }
    };
    let view = view::ActView { frontend: frontend.clone(), done: done.to_owned(), sessions };
    print(command, &view, table::act)
}

/// The text of an answer. The rows of a list go through `command.filter.kept` first.
fn print<V: Serialize>(
    command: &AdminCommand,
    view: &V,
    table: impl FnOnce(&V) -> String,
) -> Result<String, Failure> {
    match command.watch {
        None => command.output.whole(view, table),
        Some(_) => command.output.one_of_many(view, table),
    }
}

/// Prints the items of a list that the filter keeps: a record for each, or one table.
fn print_all<T: Clone>(
    command: &AdminCommand,
    items: &[T],
    record: impl Fn(&T) -> view::JsonRecord,
    table: impl FnOnce(&[T]) -> String,
) -> Result<String, Failure> {
    let (mut kept, mut records) = (Vec::new(), Vec::new());
    for item in items {
        let record = record(item);
        if command.filter.keeps(&record)? {
            kept.push(item.clone());
            records.push(record);
        }
    }
    print(command, &records, |_| table(&kept))
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        let kind = match &error {
            AdminError::Unreachable { .. } | AdminError::Unable { .. } => ExitKind::Unreachable,
            AdminError::Refused { .. } => ExitKind::Refused,
            AdminError::NotFound { .. } => ExitKind::Other,
        };
        Self::new(kind, error)
    }
}

/// Octets as pairs of hexadecimal digits.
pub(crate) fn hex(octets: &[u8]) -> String {
    use std::fmt::Write;
    octets.iter().fold(String::with_capacity(octets.len() * 2), |mut text, octet| {
        // Writing into a String cannot fail.
        let _ = write!(text, "{octet:02x}");
        text
    })
}
