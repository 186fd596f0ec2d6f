//! `leasehold status`: the state of the cluster.

use std::collections::BTreeMap;

use comfy_table::{Table, presets};
use leasehold_client::StoreAccess;
use leasehold_client::health::{self, Finding, Snapshot};
use leasehold_client::view::non_empty;
use leasehold_common::exit::Failure;
use leasehold_common::format::Output;
use leasehold_common::table::{or_dash, table, text, yes_no};
use leasehold_model::network::auto::configured_name;
use leasehold_proto::time::format_millis;
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1;
use serde::Serialize;

use super::hooks::{self, HookView};
use super::lookups::{self, LookupView};
use crate::options::GlobalOptions;
use crate::view::{ago, state_name};

const HELD_POOLS_SHOWN: usize = 10;

#[derive(Debug, Serialize)]
pub struct StatusView {
    pub cluster: String,
    /// `None` if the store runs release 0.2.0 or earlier.
    pub cluster_id: Option<String>,
    /// The store has lost data. `warnings` has the details.
    pub data_lost: bool,
    pub node: String,
    pub leader: Option<String>,
    pub term: u64,
    pub applied_index: u64,
    pub cluster_time_ms: u64,
    pub incarnation: u32,
    /// After a restore, the last pool's wait ends at this time.
    pub grants_held_until_ms: Option<u64>,
    /// The end of each waiting pool's wait.
    pub pools_held_until_ms: BTreeMap<String, u64>,
    /// Pools exempt from the hold.
    pub pools_not_held: Vec<String>,
    /// The hold ends early once these frontends have reported their leases.
    pub frontends_awaited: Vec<String>,
    pub network_version: u64,
    pub leases: BTreeMap<String, u64>,
    /// The number of active fixed leases. `leases` counts only leases from pools.
    pub fixed_leases: u64,
    pub reservations: u64,
    pub reservations_waiting: u64,
    /// Restored active leases that may since have passed to other clients.
    pub unconfirmed_leases: u64,
    pub unconfirmed_reservations: u64,
    pub relationships: Vec<RelationshipView>,
    pub hooks: Vec<HookView>,
    pub lookups: Vec<LookupView>,
    /// Problems that do not stop service, one sentence each.
    pub warnings: Vec<String>,
}

impl StatusView {
    pub fn new(response: &v1::StatusAnswer) -> Self {
        let leases = response
            .leases
            .iter()
            .map(|entry| (state_name(entry.state), entry.count));
        let relationships = response.relationships.iter().map(|r| RelationshipView {
            name: r.name.clone(),
            state: r.state.clone(),
            reason: non_empty(&r.reason),
            since_ms: r.since_ms,
            primary: r.primary.clone(),
            primary_live: r.primary_live,
            secondary: non_empty(&r.secondary),
            secondary_live: non_empty(&r.secondary).map(|_| r.secondary_live),
        });

        Self {
            cluster: response.cluster.clone(),
            cluster_id: (response.cluster_id != 0)
                .then(|| ClusterId(response.cluster_id).to_string()),
            data_lost: !response.data_loss.is_empty(),
            node: response.node.clone(),
            leader: non_empty(&response.leader),
            term: response.term,
            applied_index: response.applied_index,
            cluster_time_ms: response.cluster_time_ms,
            incarnation: response.incarnation,
            grants_held_until_ms: (response.grants_held_until_ms > response.cluster_time_ms)
                .then_some(response.grants_held_until_ms),
            pools_held_until_ms: response
                .held_pools
                .iter()
                .map(|p| (p.name.clone(), p.until_ms))
                .collect(),
            frontends_awaited: response.frontends_awaited.clone(),
            pools_not_held: response.pools_not_held.clone(),
            network_version: response.network_version,
            leases: leases.collect(),
            fixed_leases: response.fixed_leases,
            reservations: response.reservations,
            reservations_waiting: response.reservations_waiting,
            unconfirmed_leases: response.unconfirmed_leases,
            unconfirmed_reservations: response.unconfirmed_reservations,
            relationships: relationships.collect(),
            hooks: response.hooks.iter().map(HookView::new).collect(),
            lookups: response.lookups.iter().map(LookupView::new).collect(),
            warnings: response.warnings.clone(),
        }
    }
}

#[derive(Debug, Serialize)]
pub struct RelationshipView {
    pub name: String,
    pub state: String,
    pub reason: Option<String>,
    pub since_ms: u64,
    pub primary: String,
    pub primary_live: bool,
    pub secondary: Option<String>,
    pub secondary_live: Option<bool>,
}

pub(super) async fn run(global: &GlobalOptions, access: &StoreAccess) -> Result<String, Failure> {
    // People get the grouped findings, and scripts the store's individual warnings.
    let status = if global.output == Output::Table {
        let cluster = Snapshot::fetch(access, global.stale).await?;
        let findings = health::assess(&cluster)
            .into_iter()
            .filter(Finding::needs_action);
        StatusView {
            warnings: findings.map(|found| found.description()).collect(),
            ..StatusView::new(&cluster.status)
        }
    } else {
        let request = v1::StatusRequest {
            stale: global.stale,
        };
        let mut status = StatusView::new(
            &access
                .call(async |mut store| store.status(request).await)
                .await?,
        );
        let own = access.security().warnings();
        status.warnings.extend(
            own.iter()
                .map(|warning| format!("this profile: {}", warning.text)),
        );
        status
    };

    global.render(&status, |status| format_table(status, global.wide))
}

pub(crate) fn format_table(view: &StatusView, wide: bool) -> String {
    let mut sections = vec![format_fields(view, wide)];
    if !view.relationships.is_empty() {
        sections.push(format_relationships(view));
    }
    if !view.hooks.is_empty() {
        sections.push(hooks::format_table(&view.hooks));
    }
    if !view.lookups.is_empty() {
        sections.push(lookups::format_table(&view.lookups));
    }
    for warning in &view.warnings {
        sections.push(format!("warning: {warning}"));
    }
    sections.join("\n\n")
}

fn format_fields(view: &StatusView, wide: bool) -> String {
    let mut fields = Table::new();
    fields.load_preset(presets::NOTHING);

    let leader = view
        .leader
        .clone()
        .unwrap_or_else(|| "none; the store cannot accept writes".to_owned());
    let leases = view.leases.iter().filter(|(_, count)| **count > 0);
    let leases: Vec<String> = leases
        .map(|(state, count)| format!("{count} {state}"))
        .collect();
    for (label, value) in [
        ("cluster", view.cluster.clone()),
        ("leader", leader),
        ("network", format!("version {}", view.network_version)),
        (
            "leases",
            if leases.is_empty() {
                "none".to_owned()
            } else {
                leases.join(", ")
            },
        ),
    ] {
        fields.add_row([label.to_owned(), value]);
    }

    if wide {
        let time = format_millis(view.cluster_time_ms);
        for (label, value) in [
            ("cluster ID", or_dash(view.cluster_id.as_ref())),
            ("queried node", view.node.clone()),
            (
                "applied",
                format!("log index {} (term {})", view.applied_index, view.term),
            ),
            (
                "cluster time",
                format!("{time} (incarnation {})", view.incarnation),
            ),
        ] {
            fields.add_row([label.to_owned(), value]);
        }
    }

    if view.incarnation > 1 {
        fields.add_row([
            "restored".to_owned(),
            format!("yes (incarnation {})", view.incarnation),
        ]);
    }
    if view.reservations > 0 {
        let StatusView {
            fixed_leases,
            reservations,
            reservations_waiting,
            ..
        } = view;
        fields.add_row([
            "reservations".to_owned(),
            format!("{reservations} ({fixed_leases} in use, {reservations_waiting} pending)"),
        ]);
    }
    if view.unconfirmed_leases > 0 || view.unconfirmed_reservations > 0 {
        let StatusView {
            unconfirmed_leases: leases,
            unconfirmed_reservations: reservations,
            ..
        } = view;
        fields.add_row([
            "unconfirmed".to_owned(),
            format!(
                "leases: {leases}, reservations: {reservations} (restored; awaiting a renewal or handover)"
            ),
        ]);
    }
    if let Some(until) = view.grants_held_until_ms {
        fields.add_row(["restore hold".to_owned(), restore_hold(view, until)]);
    }

    text(&fields)
}

fn format_relationships(view: &StatusView) -> String {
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
    for r in &view.relationships {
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
            or_dash(r.secondary.as_ref()),
            r.secondary_live.map_or_else(|| "-".to_owned(), up),
            if r.since_ms == 0 {
                "-".to_owned()
            } else {
                ago(view.cluster_time_ms, r.since_ms)
            },
            or_dash(r.reason.as_ref()),
        ]);
    }
    text(&relationships)
}

fn restore_hold(view: &StatusView, last_ms: u64) -> String {
    let duration = |until: u64| match until {
        u64::MAX => "until an operator overrides the hold".to_owned(),
        until => format!(
            "for another {}",
            format_millis(until.saturating_sub(view.cluster_time_ms))
        ),
    };

    let mut lines = Vec::new();
    for (name, until) in view.pools_held_until_ms.iter().take(HELD_POOLS_SHOWN) {
        let is_partly_open = view
            .pools_not_held
            .iter()
            .any(|pool| configured_name(pool) == name);
        let what = if is_partly_open {
            "grants only the ranges that were handed over"
        } else {
            "grants no ranges"
        };
        lines.push(format!("pool {name} {what} {}", duration(*until)));
    }
    match view.pools_held_until_ms.len() {
        0 if view.network_version == 0 => {
            lines.push("each pool's wait is set when a network is applied".to_owned())
        }
        0 => lines.push(format!("no ranges will be granted {}", duration(last_ms))),
        1..=HELD_POOLS_SHOWN => {}
        all => lines.push(format!(
            "{} more pools are waiting: see `leasehold pools`",
            all - HELD_POOLS_SHOWN
        )),
    }

    if !view.frontends_awaited.is_empty() {
        lines.push(format!(
            "The hold ends early once these frontends report their leases, which they cannot do if restarted: {}",
            view.frontends_awaited.join(", ")
        ));
    }
    lines.join("\n")
}
