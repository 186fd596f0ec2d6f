//! `leasehold admin`: inspects and manages a running cluster.
//!
//! Calls the store's `Admin` service through [`connect`] and formats the responses with [`view`] and [`table`].
//! Client-controlled bytes are printed in hex or escaped. Reconfigure keys are never printed (SEC-07).

mod arguments;
mod audit;
mod backup;
mod check;
mod client;
mod confirm;
pub mod connect;
pub(crate) mod console;
pub(crate) mod dashboard;
mod election;
mod filter;
mod fit;
mod follow;
mod format;
mod history;
mod hosts;
mod kind;
mod leases;
mod members;
mod names;
mod network;
mod overrides;
pub mod pages;
mod quarantine;
mod reconfigure;
mod registrations;
mod retry;
mod store_arguments;
pub(crate) mod table;
mod trace;
mod view;
mod watch;
pub mod watcher;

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
pub(crate) use format::{Output, json};
pub(crate) use hosts::read_hosts;
use kind::CommandKind;
pub(crate) use store_arguments::{ProfileSource, StoreArguments};

/// Runs `leasehold admin`.
pub fn run(command: AdminCommand) -> Result<(), Failure> {
    let kind = CommandKind::of(&command.action);
    kind.check(&command)?;
    if let Action::Backup(backup) = &command.action
        && backup.check
    {
        return output::print(render(&command, &backup.check()?, backup::valid_message)?);
    }
    let access = command.store.access()?;
    let runtime = crate::cli::runtime()?;
    if let Some(interval) = command.watch {
        return runtime.block_on(watch::run(&command, &access, interval));
    }
    if kind == CommandKind::Mutation || matches!(command.action, Action::Backup(_)) {
        command.store.print_context();
    }
    let text = runtime.block_on(execute(&command, &access))?;
    if !text.is_empty() {
        output::print(text.trim_end_matches('\n'))?;
    }
    if matches!(command.action, Action::Status { .. }) {
        runtime.block_on(access.probe_all());
    }
    for (address, why) in access.unreachable() {
        output::eprint(format_args!(
            "warning: store node {address} is unreachable, so another node was used: {why}"
        ));
    }
    Ok(())
}

async fn execute(command: &AdminCommand, access: &StoreAccess) -> Result<String, Failure> {
    overrides::require_confirmation(command)?;
    let stale = command.stale;
    match &command.action {
        Action::History(arguments) => history::run(command, access, arguments).await,
        Action::Backup(backup) => {
            render(command, &backup.take(access, stale).await?, backup::written_message)
        }
        Action::Status { check } => {
            let response =
                access.call(async |mut store| store.status(v1::StatusRequest { stale }).await).await?;
            let mut status = view::StatusView::new(&response);
            status
                .warnings
                .extend(access.security().expiry_warning().map(|warning| format!("this profile: {warning}")));
            if *check { check::report(command, &status) } else { render(command, &status, table::status) }
        }
        Action::Leases(filter) => leases::list(command, access, filter).await,
        Action::Lease { action: Some(LeaseAction::Free { address, .. }), .. } => {
            let request =
                v1::FreeLeaseRequest { address: address.0.octets().to_vec(), prefix_length: address.1 };
            let response = access.call(async |mut store| store.free_lease(request.clone()).await).await?;
            render(command, &view::LeaseView::new(&response), table::lease)
        }
        Action::Lease { action: Some(LeaseAction::Quarantine(action)), .. } => {
            quarantine::run(command, access, action).await
        }
        Action::Follow(target) => follow::run(command, access, target).await,
        Action::Audit { after } => audit::run(command, &access.sticky(), *after).await,
        Action::Lease { address, .. } => {
            let address = address.unwrap_or(Ipv6Addr::UNSPECIFIED);
            let request = v1::FindLeaseRequest { stale, address: address.octets().to_vec() };
            let response = access.call(async |mut store| store.find_lease(request.clone()).await).await?;
            render(command, &view::LeaseView::new(&response), table::lease)
        }
        Action::Registrations(filter) => {
            let request = v1::ListRegistrationsRequest {
                stale,
                link: filter.link.clone().unwrap_or_default(),
                duid: filter.duid.as_ref().map(|duid| duid.as_bytes().to_vec()).unwrap_or_default(),
                after: Vec::new(),
            };
            let views = command.filter.apply(registrations::list(access, request).await?)?;
            hint_if(views.is_empty(), client::hint(filter.duid.as_ref()));
            render(command, &views, |views| registrations::table(views))
        }
        Action::Ranges { pool } => {
            let request = v1::ListRangesRequest { stale, pool: pool.clone().unwrap_or_default() };
            let response = access.call(async |mut store| store.list_ranges(request.clone()).await).await?;
            render_list(command, &response.ranges, view::range, table::ranges)
        }
        Action::Frontends => {
            let request = v1::ListFrontendsRequest { stale };
            let response = access.call(async |mut store| store.list_frontends(request).await).await?;
            render(command, &command.filter.apply(response.frontends)?, |frontends| {
                table::frontends(frontends)
            })
        }
        Action::Frontend(action) => change_frontend(command, access, action).await,
        Action::Pools => {
            let request = v1::ListPoolsRequest { stale };
            let response = access.call(async |mut store| store.list_pools(request).await).await?;
            let views = command.filter.apply(view::pools(&response))?;
            render(command, &views, |views| table::pools(views))
        }
        Action::Conflicts { after } => {
            let request = v1::ListConflictsRequest { stale, after: *after };
            let response = access.call(async |mut store| store.list_conflicts(request).await).await?;
            let now_ms = response.cluster_time_ms;
            let record = |conflict: &_| view::conflict(conflict, now_ms);
            render_list(command, &response.conflicts, record, |conflicts| table::conflicts(conflicts, now_ms))
        }
        Action::Events { after } => {
            let request = v1::ListEventsRequest { after: *after, stale };
            let response = access.call(async |mut store| store.list_events(request).await).await?;
            let (events, now_ms) = (&response.events, response.cluster_time_ms);
            if *after > 0 && events.is_empty() {
                let request = v1::ListEventsRequest { after: *after - 1, stale };
                let inclusive = access.call(async |mut store| store.list_events(request).await).await?;
                let hint = format!(
                    "there is no event {after}; numbering may have restarted, for example after a \
                     restore. Omit --after to list all events"
                );
                hint_if(inclusive.events.is_empty(), Some(hint));
            }
            let record = |event: &_| view::event(event, now_ms);
            render_list(command, events, record, |events| table::events(events, now_ms))
        }
        Action::Reconfigure(arguments) => {
            render(command, &reconfigure::submit(arguments, access).await?, table::reconfigure)
        }
        Action::Trace(arguments) => {
            hint_if(true, arguments.hint());
            trace::run(command.output, access, arguments, &mut std::io::stdout()).await?;
            Ok(String::new())
        }
        Action::Nodes { action: Some(action) } => members::run(command, access, action).await,
        Action::Nodes { action: None } => {
            let request = v1::ListStoreNodesRequest { stale };
            let response = access.call(async |mut store| store.list_store_nodes(request).await).await?;
            let hint = "warning: the responding node has no leader, so this list may be out of date";
            hint_if(response.nodes.iter().all(|node| node.role != "leader"), Some(hint.to_owned()));
            render(command, &command.filter.apply(response.nodes)?, |nodes| table::nodes(nodes))
        }
        Action::Hosts(hosts) => hosts::run(command, &access.sticky(), hosts).await,
        Action::Names(names) => names::run(command, &access.sticky(), names).await,
        Action::Network(action) => network::run(command, access, action).await,
    }
}

/// Prints the hint if there was nothing to show.
fn hint_if(is_empty: bool, hint: Option<String>) {
    if let Some(hint) = hint.filter(|_| is_empty) {
        output::eprint(hint);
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
            let response = access.call(async |mut store| store.drain_frontend(request.clone()).await).await?;
            if !response.warnings.is_empty() {
                output::eprint(response.warnings.join("\n"));
            }
            let done = match (on, response.changed) {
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
            let response =
                access.call(async |mut store| store.remove_frontend(request.clone()).await).await?;
            (frontend, "removed", response.epochs)
        }
        FrontendAction::DeclareDown { frontend, .. } | FrontendAction::WithdrawDown { frontend } => {
            let withdraw = matches!(action, FrontendAction::WithdrawDown { .. });
            let request = v1::DeclareFrontendDownRequest { frontend: frontend.clone(), withdraw };
            let response =
                access.call(async |mut store| store.declare_frontend_down(request.clone()).await).await?;
            (frontend, if withdraw { "not down after all" } else { "declared down" }, response.epochs)
        }
    };
    let view = view::ActionView { frontend: frontend.clone(), done: done.to_owned(), sessions };
    render(command, &view, table::action)
}

/// Renders a result in the selected format. Lists must already be filtered.
fn render<V: Serialize>(
    command: &AdminCommand,
    view: &V,
    table: impl FnOnce(&V) -> String,
) -> Result<String, Failure> {
    match command.watch {
        None => command.output.render(view, table),
        Some(_) => command.output.render_item(view, table),
    }
}

/// Filters a list and renders it as records or as a table.
fn render_list<T: Clone>(
    command: &AdminCommand,
    items: &[T],
    record: impl Fn(&T) -> view::JsonRecord,
    table: impl FnOnce(&[T]) -> String,
) -> Result<String, Failure> {
    let (mut kept, mut records) = (Vec::new(), Vec::new());
    for item in items {
        let record = record(item);
        if command.filter.matches(&record)? {
            kept.push(item.clone());
            records.push(record);
        }
    }
    render(command, &records, |_| table(&kept))
}

impl From<AdminError> for Failure {
    fn from(error: AdminError) -> Self {
        let kind = match &error {
            AdminError::Unreachable { .. } | AdminError::Unavailable { .. } => ExitKind::Unreachable,
            AdminError::Refused { .. } => ExitKind::Refused,
            AdminError::NotFound { .. } => ExitKind::Other,
        };
        Self::new(kind, error)
    }
}

pub(crate) fn hex(bytes: &[u8]) -> String {
    use std::fmt::Write;
    bytes.iter().fold(String::with_capacity(bytes.len() * 2), |mut text, byte| {
        // Writing into a String cannot fail.
        let _ = write!(text, "{byte:02x}");
        text
    })
}
