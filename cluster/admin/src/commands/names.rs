//! `leasehold names`: lists DNS names and the status of their updates.

use std::net::Ipv6Addr;

use clap::{Args, Subcommand};
use leasehold_client::StoreAccess;
use leasehold_client::view::address;
use leasehold_common::bytes::hex;
use leasehold_common::exit::Failure;
use leasehold_common::output::{self, sanitize};
use leasehold_common::progress::Counter;
use leasehold_common::table::{table, text};
use leasehold_proto::v1::{self, UpdateState};
use leasehold_store_core::machine::NAMES_PER_BATCH;
use serde_json::json;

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

fn state(update: Option<&v1::ZoneUpdate>) -> &'static str {
    match update.map(v1::ZoneUpdate::state) {
        None => "-",
        Some(UpdateState::Done) => "done",
        Some(UpdateState::Taken) => "taken",
        Some(UpdateState::Refused) => "refused",
        Some(UpdateState::Waiting | UpdateState::Unspecified) => "waiting",
    }
}

fn problem(name: &v1::NameRow) -> &str {
    for update in name.forward.iter().chain(&name.reverse) {
        if update.state() == UpdateState::Taken && name.claim() == v1::NameClaim::Denied {
            return "reserved for a host";
        }
        if !update.problem.is_empty() {
            return &update.problem;
        }
    }
    "-"
}

fn format_table(names: &[v1::NameRow]) -> String {
    let mut rows = table([
        "name", "address", "duid", "action", "AAAA", "PTR", "problem",
    ]);
    for name in names {
        rows.add_row([
            sanitize(&name.fqdn),
            address(&name.address)
                .map(|address| address.to_string())
                .unwrap_or_default(),
            hex(&name.duid),
            if name.removing { "remove" } else { "add" }.to_owned(),
            state(name.forward.as_ref()).to_owned(),
            state(name.reverse.as_ref()).to_owned(),
            sanitize(problem(name)),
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
        return global.render_messages(&rows, format_table);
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
    global.render(&json!({ "changed": changed }), |_| {
        format!("{label}: {changed}")
    })
}
