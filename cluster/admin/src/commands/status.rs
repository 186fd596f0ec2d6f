//! `leasehold status`: the state of the cluster.

use comfy_table::{Table, presets};
use leasehold_client::StoreAccess;
use leasehold_client::health::Snapshot;
use leasehold_client::model::Status;
use leasehold_common::exit::Failure;
use leasehold_common::table::{dash_if_empty, table, text, yes_no};
use leasehold_model::network::auto::configured_name;
use leasehold_proto::time::format_millis;
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1;

use super::{hooks, lookups};
use crate::options::GlobalOptions;
use crate::view::{ago, lease_counts};

const HELD_POOLS_SHOWN: usize = 10;

pub(super) async fn run(global: &GlobalOptions, access: &StoreAccess) -> Result<String, Failure> {
    let status = Status::from(Snapshot::fetch(access, global.stale).await?);
    global.render(&status, |status| format_table(status, global.wide))
}

pub(crate) fn format_table(status: &Status, wide: bool) -> String {
    let store = &status.store.0;
    let mut sections = vec![format_fields(store, wide)];
    if !store.relationships.is_empty() {
        sections.push(format_relationships(store));
    }
    if !store.hooks.is_empty() {
        sections.push(hooks::format_table(&store.hooks));
    }
    if !store.lookups.is_empty() {
        sections.push(lookups::format_table(&store.lookups));
    }
    for finding in status.findings.iter().filter(|found| found.needs_action()) {
        sections.push(format!("warning: {}", finding.description()));
    }
    sections.join("\n\n")
}

fn format_fields(status: &v1::StatusAnswer, wide: bool) -> String {
    let mut fields = Table::new();
    fields.load_style(presets::NOTHING);

    let leader = match status.leader.as_str() {
        "" => "none; the store cannot accept writes",
        leader => leader,
    };
    for (label, value) in [
        ("cluster", status.cluster.clone()),
        ("leader", leader.to_owned()),
        ("network", format!("version {}", status.network_version)),
        ("leases", lease_counts(&status.leases)),
    ] {
        fields.add_row([label.to_owned(), value]);
    }

    if wide {
        let time = format_millis(status.cluster_time_ms);
        for (label, value) in [
            (
                "cluster ID",
                match status.cluster_id {
                    0 => "-".to_owned(),
                    id => ClusterId(id).to_string(),
                },
            ),
            ("queried node", status.node.clone()),
            (
                "applied",
                format!("log index {} (term {})", status.applied_index, status.term),
            ),
            (
                "cluster time",
                format!("{time} (incarnation {})", status.incarnation),
            ),
        ] {
            fields.add_row([label.to_owned(), value]);
        }
    }

    if status.incarnation > 1 {
        fields.add_row([
            "restored".to_owned(),
            format!("yes (incarnation {})", status.incarnation),
        ]);
    }
    if status.reservations > 0 {
        let v1::StatusAnswer {
            fixed_leases,
            reservations,
            reservations_waiting,
            ..
        } = status;
        fields.add_row([
            "reservations".to_owned(),
            format!(
                "{reservations} ({fixed_leases} with a fixed lease, {reservations_waiting} pending)"
            ),
        ]);
    }
    if status.unconfirmed_leases > 0 || status.unconfirmed_reservations > 0 {
        let v1::StatusAnswer {
            unconfirmed_leases: leases,
            unconfirmed_reservations: reservations,
            ..
        } = status;
        fields.add_row([
            "unconfirmed".to_owned(),
            format!(
                "leases: {leases}, reservations: {reservations} (restored; awaiting a renewal or handover)"
            ),
        ]);
    }
    if status.grants_held_until_ms > status.cluster_time_ms {
        fields.add_row(["closed by restore".to_owned(), restore_hold(status)]);
    }

    text(&fields)
}

fn format_relationships(status: &v1::StatusAnswer) -> String {
    let header = [
        "relationship",
        "state",
        "primary",
        "up",
        "secondary",
        "up",
        "changed",
        "reason",
    ];
    let mut relationships = table(header);
    for r in &status.relationships {
        let up = |live: bool| {
            if r.state == "UNKNOWN" {
                "unknown".to_owned()
            } else {
                yes_no(live)
            }
        };
        relationships.add_row([
            r.name.clone(),
            r.state.clone(),
            r.primary.clone(),
            up(r.primary_live),
            dash_if_empty(&r.secondary),
            if r.secondary.is_empty() {
                "-".to_owned()
            } else {
                up(r.secondary_live)
            },
            if r.since_ms == 0 {
                "-".to_owned()
            } else {
                ago(status.cluster_time_ms, r.since_ms)
            },
            dash_if_empty(&r.reason),
        ]);
    }
    text(&relationships)
}

fn restore_hold(status: &v1::StatusAnswer) -> String {
    let duration = |until: u64| match until {
        u64::MAX => "until an operator opens it".to_owned(),
        until => format!(
            "for another {}",
            format_millis(until.saturating_sub(status.cluster_time_ms))
        ),
    };

    let mut lines = Vec::new();
    for v1::HeldPool { name, until_ms } in status.held_pools.iter().take(HELD_POOLS_SHOWN) {
        let is_partly_open = status
            .pools_not_held
            .iter()
            .any(|pool| configured_name(pool) == name);
        let what = if is_partly_open {
            "is closed, except for the ranges that were handed over,"
        } else {
            "is closed"
        };
        lines.push(format!("pool {name} {what} {}", duration(*until_ms)));
    }
    match status.held_pools.len() {
        0 if status.network_version == 0 => {
            lines.push("each pool's wait is set when a network is applied".to_owned())
        }
        0 => lines.push(format!(
            "all space is closed {}",
            duration(status.grants_held_until_ms)
        )),
        1..=HELD_POOLS_SHOWN => {}
        all => lines.push(format!(
            "{} more pools are closed: see `leasehold pools`",
            all - HELD_POOLS_SHOWN
        )),
    }

    if !status.frontends_awaited.is_empty() {
        lines.push(format!(
            "The pools reopen early once these frontends report their leases, which they cannot do if restarted: {}",
            status.frontends_awaited.join(", ")
        ));
    }
    lines.join("\n")
}
