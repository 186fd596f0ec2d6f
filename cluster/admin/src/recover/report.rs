//! Describes the findings, the plan and the result.

use std::collections::BTreeMap;

use leasehold_client::json::Wire;
use leasehold_common::table::{table, text};
use leasehold_model::network::auto::configured_name;
use leasehold_proto::time::format_millis;
use leasehold_proto::types::ClusterId;
use leasehold_proto::v1;
use leasehold_store_core::recovery::{
    NoTakeover, Node, Options, Plan, Restore, Source, Survey, Takeover, plan_takeover, remaining,
};
use serde::Serialize;

use super::access;
use super::history::SavedHistory;
use crate::datetime;

const NAMES_MAX: usize = 10;
const UNLIMITED: &str = "indefinitely, because autonomy or a lifetime is unlimited";
const DUPLICATES: &str = "Addresses that are still in use MAY BE ASSIGNED TWICE.";

/// The JSON form, whose field names are stable.
#[derive(Serialize)]
pub(super) struct Report {
    found: Vec<Finding>,
    action: &'static str,
    /// The backup or node whose data is restored.
    source: Option<String>,
    /// The predicted time until all pools serve new clients. `None` if unknown or unlimited.
    wait_ms: Option<u64>,
    pub(super) plan: Vec<String>,
    /// Set once the plan has been carried out.
    pub(super) status: Option<Wire<v1::StatusAnswer>>,
}

#[derive(Serialize)]
struct Finding {
    kind: &'static str,
    name: String,
    cluster_id: Option<String>,
    state: String,
}

fn findings(survey: &Survey, sources: &[Source]) -> Vec<Finding> {
    let finding = |kind, name: &String, id: u64, state: String| Finding {
        kind,
        name: name.clone(),
        cluster_id: (id != 0).then(|| ClusterId(id).to_string()),
        state,
    };

    let mut found = Vec::new();
    for node in &survey.nodes {
        found.push(finding(
            "node",
            &node.info.name,
            node.state().cluster_id,
            node_state(node),
        ));
    }
    for (name, why) in &survey.unreachable {
        found.push(finding("node", name, 0, format!("unreachable: {why}")));
    }

    let mut frontends = BTreeMap::new();
    for (name, session) in survey.frontends() {
        let state = match &session {
            None => "restarted, has no leases".to_owned(),
            Some(v1::PreviousSession {
                log_index,
                network_version,
                leases,
                hosts,
                ..
            }) => {
                format!(
                    "log index {log_index}, network version {network_version}, {leases} leases, {hosts} hosts"
                )
            }
        };
        frontends.insert(
            name,
            (session.map_or(0, |session| session.cluster_id), state),
        );
    }

    if let Some(leader) = survey.leader() {
        for name in leader.connected_frontends() {
            frontends.insert(
                name.clone(),
                (leader.status.cluster_id, "connected".to_owned()),
            );
        }
    }
    found.extend(
        frontends
            .into_iter()
            .map(|(name, (id, state))| finding("frontend", &name, id, state)),
    );

    for backup in sources.iter().filter(|source| source.is_backup) {
        found.push(finding(
            "backup",
            &backup.name,
            backup.id(),
            contents(backup),
        ));
    }
    found
}

fn node_state(node: &Node) -> String {
    if node.info.plan.is_some() {
        return "recovery in progress".to_owned();
    } else if node.is_empty() {
        return "empty".to_owned();
    }

    let role = if node.state().is_leader {
        ", leader"
    } else {
        ""
    };
    let loss = match node.status.data_loss.first() {
        Some(record) if record.rolled_back => ", rolled back",
        Some(_) => ", not the cluster that the frontends have served",
        None if !node.info.election_blocked.is_empty() => ", missing committed entries",
        None => "",
    };
    format!("log index {}{role}{loss}", node.state().last_index)
}

fn contents(source: &Source) -> String {
    let Source {
        header,
        network_version,
        leases,
        ..
    } = source;
    let time = if header.unix_ms == 0 {
        String::new()
    } else {
        format!(", {}", datetime::text(header.unix_ms))
    };
    format!(
        "log index {}, network version {network_version}, {leases} lease records{time}",
        header.applied_index
    )
}

pub(super) fn findings_table(survey: &Survey, sources: &[Source]) -> String {
    let mut rows = table(["found", "name", "cluster ID", "state"]);
    for Finding {
        kind,
        name,
        cluster_id,
        state,
    } in findings(survey, sources)
    {
        rows.add_row([kind, &name, cluster_id.as_deref().unwrap_or("-"), &state]);
    }
    text(&rows) + "\n"
}

impl Report {
    pub(super) fn new(
        survey: &Survey,
        sources: &[Source],
        plan: &Plan,
        options: &Options,
        history: &SavedHistory,
    ) -> Self {
        let nodes = list(survey.nodes.iter().map(|node| &node.info.name));
        let mut source = None;
        let mut wait_ms = None;

        let (action, mut lines) = match plan {
            Plan::Nothing => ("none", describe_nothing(survey, options)),
            Plan::Override => {
                let effect = "Plan: stop waiting for lost leases to expire, and dismiss any reports of data loss.";
                let mut lines = vec![format!("{effect} {DUPLICATES}")];
                if survey
                    .leader()
                    .is_some_and(|leader| !leader.status.data_loss.is_empty())
                {
                    lines.push(
                        "Frontends will discard their leases. To keep those, omit --without-waiting.".into(),
                    );
                }
                ("override", lines)
            }
            Plan::Amend => {
                let plan = "Plan: apply the options to the running cluster. No wait is restarted."
                    .to_owned();
                (
                    "override",
                    [plan].into_iter().chain(risks(options)).collect(),
                )
            }
            Plan::TakeOver(takeover) => {
                if !survey.nodes[takeover.survivor].is_waiting() {
                    wait_ms = Some(0);
                }
                ("takeover", describe_takeover(survey, takeover, options))
            }
            Plan::Resume(_) => (
                "resume",
                vec![
                    "Plan: finish the interrupted recovery, with its original data and options."
                        .into(),
                ],
            ),
            Plan::NewCluster { .. } => (
                "new-cluster",
                vec![format!(
                    "Plan: bootstrap an empty cluster on {nodes}. {DUPLICATES}"
                )],
            ),
            Plan::Restore(restore) => {
                source = restore.source.map(|index| &sources[index]);
                // Without the waits of individual pools, the figure is only an upper bound.
                wait_ms = restore
                    .wait_ms
                    .filter(|ms| *ms == 0 || restore.pool_waits_ms.is_some());
                (
                    "restore",
                    describe_restore(survey, sources, restore, options, history),
                )
            }
        };

        if !survey.unreachable.is_empty() {
            let advice = match plan {
                Plan::Nothing | Plan::Override | Plan::Amend => "Start or replace these nodes.",
                Plan::TakeOver(_) => "They rejoin when they return.",
                _ => {
                    "They may have newer data: start them first, or run `leasehold store-export` on them and pass the \
                     file. After the restore, EMPTY THEIR DATA DIRECTORIES before they start again: if they form a quorum \
                     with their old data, they assign the same addresses."
                }
            };
            lines.push(format!(
                "Unreachable nodes: {}. {advice}",
                list(survey.unreachable.keys())
            ));
        }

        Self {
            found: findings(survey, sources),
            action,
            source: source.map(|source| source.name.clone()),
            wait_ms: wait_ms.filter(|ms| *ms != u64::MAX),
            plan: lines,
            status: None,
        }
    }
}

fn describe_nothing(survey: &Survey, options: &Options) -> Vec<String> {
    let mut lines =
        vec!["Nothing to recover: the store has a quorum and no sign of data loss.".to_owned()];
    if options.has_override() {
        lines.push("The options were not applied, because no restore is waiting.".to_owned());
    } else {
        lines.push("If its machines were reverted to a snapshot, add --reverted.".to_owned());
    }

    if let Some(leader) = survey.leader() {
        lines.extend(service(&leader.status));
    }
    lines
}

fn describe_restore(
    survey: &Survey,
    sources: &[Source],
    restore: &Restore,
    options: &Options,
    history: &SavedHistory,
) -> Vec<String> {
    let nodes = list(survey.nodes.iter().map(|node| &node.info.name));
    let source = restore.source.map(|index| &sources[index]);
    let from = match source {
        Some(source) => format!("from {} ({})", source.name, contents(source)),
        None if restore.survivors.is_empty() => "without any data".to_owned(),
        None => "from the running frontends".to_owned(),
    };
    let mut lines = vec![format!("Plan: restore the cluster on {nodes} {from}.")];

    match plan_takeover(survey, sources, options) {
        Ok(_) | Err(NoTakeover::NoSurvivor | NoTakeover::Running) => {}
        Err(why) => lines.push(format!(
            "No takeover, which would avoid the restore: {why}."
        )),
    }

    if survey.is_split() {
        lines.extend(describe_split(source));
    } else if survey.is_reverted(options) && !options.reverted {
        lines.push(
            "Clients are renewing leases that the store does not know. Continue if it was reverted \
             to a snapshot or image. A few such clients after a frontend crash or a migration need \
             no restore."
                .into(),
        );
    }

    if survey.nodes.iter().any(|node| !node.is_empty()) {
        lines.push(
            "Each node's current data is moved to `replaced-N` in its data directory.".into(),
        );
    }
    lines.extend(losses(restore, source, options));
    lines.push(access::describe(survey, options));
    lines.extend(history.describe(survey));
    lines.extend(risks(options));
    lines.extend(forecast(restore, source, options));
    lines
}

fn describe_takeover(survey: &Survey, takeover: &Takeover, options: &Options) -> Vec<String> {
    let info = &survey.nodes[takeover.survivor].info;
    let survivor = &info.name;
    let lost = &takeover.lost;

    let condition = if info.has_witness && !options.without_witness {
        format!("The witness must confirm that {lost} has not taken over.")
    } else {
        format!(
            "If {lost} has taken over before, or this machine was reverted to a snapshot, add --reverted to restore \
             instead. Otherwise addresses could be assigned twice."
        )
    };
    let mut lines = vec![
        format!(
            "Plan: make {survivor} the only voter. It keeps all its data, and no pool has to wait."
        ),
        condition,
    ];

    let warnings = &survey.nodes[takeover.survivor].status.coded_warnings;
    let failing = warnings
        .iter()
        .filter(|warning| warning.code() == v1::WarningCode::WitnessFailing);
    lines.extend(failing.map(|warning| format!("Warning: {}.", warning.text)));

    if options.has_override() {
        lines.push(
            "The other options are not applied, because a takeover starts no wait.".to_owned(),
        );
    }
    lines
}

fn describe_split(source: Option<&Source>) -> Vec<String> {
    let mut lines = vec![
        "Two nodes have committed different entries. The other node's pool leases are added if it is reachable, but not its changes \
         to the network configuration and host reservations."
            .to_owned(),
    ];

    let clashes: Vec<String> = source
        .iter()
        .flat_map(|source| &source.clashes)
        .map(ToString::to_string)
        .collect();
    if !clashes.is_empty() {
        lines.push(format!(
            "The two sides have assigned or reserved these differently, so the other node's clients lose them: {}.",
            list(&clashes)
        ));
    }
    lines
}

fn losses(restore: &Restore, source: Option<&Source>, options: &Options) -> Vec<String> {
    let Restore {
        survivors,
        missing,
        network_version,
        ..
    } = restore;
    let mut lines = Vec::new();
    if !survivors.is_empty() && restore.lost.is_none() {
        lines.push(format!(
            "Leases will be handed over by {}. Repeat any changes to the network configuration and host reservations \
             that are newer than the restored data.", list(survivors)));
    } else if !survivors.is_empty() {
        lines.push(format!(
            "Leases and host reservations will be handed over by {}.",
            list(survivors)
        ));
    }

    if let Some(source) = source
        && *network_version > 0
        && restore.lost.is_some()
    {
        if restore.is_source_accidental {
            lines.push(
                "They have served another cluster, whose network configuration WILL REPLACE the current one. If \
                 they belong to another site, stop them first."
                    .into(),
            );
        } else if Some(source.id()) != restore.lost {
            lines.push(
                "They have served a later cluster, whose network configuration and host reservations WILL \
                 REPLACE those in the restored data."
                    .into(),
            );
        } else if source.network_version < *network_version {
            lines.push(format!(
                "The network configuration has changed. The frontends' version {network_version} will be used."
            ));
        } else {
            lines.push("The network configuration is unchanged.".to_owned());
        }
    }

    let has_old_data = source.is_some() && !restore.is_source_accidental;
    let lost = match (has_old_data, survivors.is_empty()) {
        (true, false) => "any events and audit records that are newer than the restored data.",
        (true, true) => {
            "any leases, host reservations and other changes that are newer than the restored data."
        }
        (false, false) => {
            "events, the audit log and earlier network versions. If you have a backup, pass it."
        }
        (false, true) => {
            "the old cluster's leases, host reservations and configuration. If you have a backup, pass it."
        }
    };
    lines.push(format!("Lost: {lost}"));

    if !missing.is_empty() {
        lines.push(format!(
            "Also lost: any leases known only to {}. If a frontend is merely disconnected, reconnect it without \
             restarting it.",
            list(missing)
        ));
    }

    let outdated = source.map_or(0, |source| source.outdated_leases);
    if outdated > 0 && !restore.is_complete && !options.trust_renewals && !options.without_waiting {
        lines.push(format!(
            "{outdated} leases may have expired since the data was saved. They cannot be renewed unless a \
             frontend hands them over."
        ));
    }
    lines
}

fn risks(options: &Options) -> Vec<String> {
    let mut lines = Vec::new();
    if options.trust_renewals {
        lines.push(format!(
            "Clients can renew restored leases that may have changed hands. {DUPLICATES}"
        ));
    }
    if !options.open_pools.is_empty() {
        lines.push(format!(
            "These pools stop waiting: {}. {DUPLICATES}",
            list(&options.open_pools)
        ));
    }
    if !options.unused_pools.is_empty() {
        lines.push(format!(
            "These pools are declared unused, and stop waiting: {}.",
            list(&options.unused_pools)
        ));
    }
    lines
}

fn forecast(restore: &Restore, source: Option<&Source>, options: &Options) -> Vec<String> {
    if options.without_waiting {
        return vec![format!("New clients: served immediately. {DUPLICATES}")];
    } else if restore.is_complete {
        let caveat =
            ", but only from the frontends' own ranges if an earlier restore is still waiting";
        let caveat = if restore.incarnation > 2 { caveat } else { "" };
        return vec![format!(
            "New clients: served after the handover, normally within seconds{caveat}."
        )];
    }

    let mut lines = match (&restore.pool_waits_ms, restore.wait_ms) {
        (Some(waits), _) => waiting(waits, source.is_some_and(|source| source.has_open_pools)),
        (None, Some(wait_ms)) => vec![format!(
            "New clients: served immediately in hashed address pools of /68 or larger. Other pools wait until \
             their lost leases have expired ({}).",
            if wait_ms == u64::MAX { UNLIMITED.to_owned() } else { format!("up to {}", format_millis(wait_ms)) }
        )],
        (None, None) => vec![
            "New clients: served once you have applied a network file. Except for hashed address pools of /68 or \
             larger, each pool then waits until its lost leases have expired, which takes days by default. If no \
             client has ever had a lease, use --new-cluster."
                .to_owned(),
        ],
    };

    if !restore.serving.is_empty() && restore.wait_ms != Some(0) {
        lines.push(format!(
            "Meanwhile, they are served from the remaining ranges of {}.",
            list(&restore.serving)
        ));
    }
    if restore.could_use_same_network {
        lines.push(
            "If the network configuration and host reservations have not changed since the data was saved, \
             --same-network makes the reservations work immediately."
                .to_owned(),
        );
    }
    lines
}

/// Whether a running cluster serves new clients.
pub(super) fn service(status: &v1::StatusAnswer) -> Vec<String> {
    let wait_ms = |until_ms| remaining(until_ms, status.cluster_time_ms);
    if status.network_version == 0 {
        return vec![
            "There is no network configuration; run `leasehold network apply FILE`.".to_owned(),
        ];
    } else if wait_ms(status.grants_held_until_ms) == 0 {
        return vec!["All pools are open to new clients.".to_owned()];
    }

    let waits: BTreeMap<_, _> = status
        .held_pools
        .iter()
        .map(|p| (p.name.clone(), wait_ms(p.until_ms)))
        .collect();

    let is_held = |name: &&String| waits.contains_key(configured_name(name));
    let (partly, open): (Vec<_>, Vec<_>) = status.pools_not_held.iter().partition(is_held);
    let mut lines = waiting(&waits, !open.is_empty());
    if !partly.is_empty() {
        lines.push(format!(
            "Meanwhile, they are served from parts of pools {}.",
            list(partly)
        ));
    }

    if !status.frontends_awaited.is_empty() {
        lines.push(format!(
            "No leases have been handed over by {}. If they are merely disconnected, reconnecting them without a \
             restart ends the wait.", list(&status.frontends_awaited)));
    }
    if status
        .relationships
        .iter()
        .any(|pair| !pair.primary_live && !pair.secondary_live)
    {
        lines.push(
            "Start any frontends that are not running, so that clients can renew.".to_owned(),
        );
    }
    lines
}

fn waiting(waits_ms: &BTreeMap<String, u64>, has_open_pools: bool) -> Vec<String> {
    if waits_ms.is_empty() {
        return vec!["New clients: served immediately.".to_owned()];
    }

    let describe = |(name, ms): (&String, &u64)| match *ms {
        u64::MAX => format!("{name} ({UNLIMITED})"),
        ms => format!("{name} ({})", format_millis(ms)),
    };
    let pools = list(&waits_ms.iter().map(describe).collect::<Vec<_>>());
    let others = if has_open_pools {
        " The other pools are open."
    } else {
        ""
    };
    vec![
        format!("New clients: not served in these pools until their lost leases have expired: {pools}.{others}"),
        "To end one pool's wait at the risk of duplicates, run `leasehold recover --open-pool POOL`. If it is new \
         and no client has a lease in it, use --unused-pool."
            .to_owned(),
    ]
}

fn list<'a>(names: impl IntoIterator<Item = &'a String>) -> String {
    let names: Vec<&str> = names.into_iter().map(String::as_str).collect();
    match names.split_at_checked(NAMES_MAX) {
        Some((shown, rest)) if !rest.is_empty() => {
            format!("{} and {} more", shown.join(", "), rest.len())
        }
        _ => names.join(", "),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn forecast_names_each_wait_and_never_suggests_ending_all() {
        let waits = BTreeMap::from([
            ("pd".to_owned(), 3_600_000),
            ("small".to_owned(), 86_400_000),
        ]);
        let held = || Restore {
            wait_ms: Some(86_400_000),
            pool_waits_ms: Some(waits.clone()),
            ..Restore::default()
        };
        for (restore, expected) in [
            (
                Restore {
                    is_complete: true,
                    ..held()
                },
                "within seconds",
            ),
            (
                Restore {
                    serving: ["fe-a".to_owned()].into(),
                    ..held()
                },
                "remaining ranges of fe-a",
            ),
            (held(), "expired: pd (1h), small (1d)."),
            (
                Restore {
                    pool_waits_ms: None,
                    ..held()
                },
                "(up to 1d)",
            ),
            (
                Restore {
                    pool_waits_ms: Some(BTreeMap::new()),
                    ..held()
                },
                "served immediately",
            ),
            (
                Restore {
                    could_use_same_network: true,
                    ..held()
                },
                "--same-network",
            ),
        ] {
            let text = forecast(&restore, None, &Options::default()).concat();
            assert!(
                text.contains(expected) && !text.contains("--without-waiting"),
                "{text}"
            );
        }
    }
}
