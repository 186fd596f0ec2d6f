//! `leasehold names`: lists DNS names and the status of their updates.

use std::net::Ipv6Addr;

use clap::{Args, Subcommand};
use leasehold_client::StoreAccess;
use leasehold_common::bytes::hex;
use leasehold_common::exit::Failure;
use leasehold_common::output::{self, sanitize};
use leasehold_common::progress::Counter;
use leasehold_common::table::{table, text};
use leasehold_proto::v1::{self, UpdateState};
use leasehold_store_core::machine::NAMES_PER_BATCH;
use serde::Serialize;

use crate::options::GlobalOptions;

#[derive(Args, Debug)]
pub(crate) struct NamesCommand {
    /// Select only names whose updates are pending, were refused, or found the name in use.
    #[arg(long, global = true)]
    unfinished: bool,
    /// Select only this DNS name, such as pc.example.com.
    #[arg(long, global = true, visible_alias = "fqdn")]
    name: Option<String>,
    /// Select only the DNS name of this address.
    #[arg(long, global = true)]
    address: Option<Ipv6Addr>,
    #[command(subcommand)]
    action: Option<Action>,
}

impl NamesCommand {
    pub(super) fn is_list(&self) -> bool {
        self.action.is_none()
    }
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Resend DNS updates.
    ///
    /// Resends all updates unless you select some with --name, --address or --unfinished. Use this to
    /// repopulate a zone that has lost its data.
    Repeat,
    /// Cancel pending removals, leaving their records in the DNS.
    Forget,
}

/// The JSON form, whose field names are stable.
#[derive(Serialize)]
struct NameView {
    name: String,
    address: Option<Ipv6Addr>,
    duid: String,
    ttl_secs: u32,
    removing: bool,
    forward: Option<UpdateView>,
    reverse: Option<UpdateView>,
}

#[derive(Serialize)]
struct UpdateView {
    zone: String,
    state: &'static str,
    problem: Option<String>,
}

#[derive(Serialize)]
struct ChangeCount {
    changed: u64,
}

fn view(row: &v1::NameRow) -> NameView {
    let update = |update: &v1::ZoneUpdate| UpdateView {
        zone: update.zone.clone(),
        state: match update.state() {
            UpdateState::Done => "done",
            UpdateState::Taken => "taken",
            UpdateState::Refused => "refused",
            UpdateState::Waiting | UpdateState::Unspecified => "waiting",
        },
        problem: match (update.state(), row.claim()) {
            (UpdateState::Taken, v1::NameClaim::Denied) => Some("reserved for a host".to_owned()),
            _ => Some(update.problem.clone()).filter(|problem| !problem.is_empty()),
        },
    };

    NameView {
        name: row.fqdn.clone(),
        address: <[u8; 16]>::try_from(&row.address[..])
            .ok()
            .map(Ipv6Addr::from),
        duid: hex(&row.duid),
        ttl_secs: row.ttl_secs,
        removing: row.removing,
        forward: row.forward.as_ref().map(update),
        reverse: row.reverse.as_ref().map(update),
    }
}

fn format_table(views: &[NameView]) -> String {
    let mut rows = table([
        "name", "address", "duid", "action", "AAAA", "PTR", "problem",
    ]);
    for view in views {
        let updates = [&view.forward, &view.reverse];
        let [forward, reverse] = updates.map(|update| {
            update
                .as_ref()
                .map_or("-", |update| update.state)
                .to_owned()
        });
        let problem = updates
            .into_iter()
            .flatten()
            .find_map(|update| update.problem.as_deref())
            .unwrap_or("-");
        let address = view
            .address
            .map(|address| address.to_string())
            .unwrap_or_default();
        let action = if view.removing { "remove" } else { "add" }.to_owned();

        rows.add_row([
            sanitize(&view.name),
            address,
            view.duid.clone(),
            action,
            forward,
            reverse,
            sanitize(problem),
        ]);
    }
    text(&rows)
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    names: &NamesCommand,
) -> Result<String, Failure> {
    let mut request = v1::ListNamesRequest {
        stale: global.stale,
        after: Vec::new(),
        unfinished: names.unfinished,
        fqdn: names.name.clone().unwrap_or_default(),
        address: names
            .address
            .map(|address| address.octets().to_vec())
            .unwrap_or_default(),
    };
    if let Some(name) = global.selection.name() {
        match name.parse::<Ipv6Addr>() {
            Ok(address) => request.address = address.octets().to_vec(),
            Err(_) => name.clone_into(&mut request.fqdn),
        }
    }

    let mut rows = Vec::new();
    let counter = Counter::new("names read");
    let zones = loop {
        let response = access
            .call(async |mut store| store.list_names(request.clone()).await)
            .await?;
        rows.extend(response.names);
        counter.set(rows.len() as u64);
        if response.next.is_empty() {
            break response.zones;
        }
        request.after = response.next;
    };
    drop(counter);

    for v1::ZoneUpdate { zone, problem, .. } in zones {
        output::eprint(sanitize(&format!(
            "warning: updates to zone {zone} are pending: {problem}"
        )));
    }
    let Some(action) = &names.action else {
        return global.render_rows(rows.iter().map(view), format_table);
    };

    let forget = matches!(action, Action::Forget);
    let mut changed = 0;
    let counter = Counter::new("names changed");
    for chunk in rows.chunks(NAMES_PER_BATCH) {
        let repeat = v1::RepeatNames {
            addresses: chunk.iter().map(|row| row.address.clone()).collect(),
            forget,
        };
        let response = access
            .call(async |mut store| store.repeat_names(repeat.clone()).await)
            .await?;
        changed += u64::from(response.changed);
        counter.set(changed);
    }

    let label = if forget {
        "Removals cancelled"
    } else {
        "DNS names queued for update"
    };
    global.render(&ChangeCount { changed }, |done| {
        format!("{label}: {}", done.changed)
    })
}
