//! Decides whether the store needs a restore, and whether it is safe to replace it.

use leasehold_common::exit::Failure;
use leasehold_proto::v1;

use super::arguments::Options;
use super::plan::{Plan, refusal};
use super::sources::Source;
use super::survey::{Node, Survey};

/// Returns `None` if a new cluster must be planned.
pub(super) fn diagnose(
    survey: &Survey,
    backups: &[Source],
    options: &Options,
) -> Result<Option<Plan>, Failure> {
    let is_unknown = |name: &&String| survey.node(name).is_none() && !survey.unreachable.contains_key(*name);
    if let Some(name) = options.lost.iter().find(is_unknown) {
        return Err(Failure::usage(format!("--lost: there is no store node named `{name}`")));
    }
    let is_foreign =
        |backup: &&Source| survey.nodes.iter().all(|node| node.info.cluster != backup.header.cluster);
    if let Some(Source { name, header, .. }) = backups.iter().find(is_foreign) {
        return Err(refusal(format!("{name} is a backup of another cluster, `{}`.", header.cluster)));
    }
    if let Some(leader) = survey.leader() {
        let has_lost_data = has_lost_data(leader, backups, options);
        if options.without_waiting && (backups.is_empty() || !has_lost_data) {
            return Ok(Some(Plan::Override));
        }
        if !has_lost_data && !adds_option(&leader.status, backups, options) {
            return check_only_cluster(survey, leader, backups).map(|()| Some(Plan::Nothing));
        }
    }
    if let Some(plan) = unfinished_restore(survey) {
        require_lost(survey, options, plan.members.iter().map(|member| &member.name), 1)?;
        return Ok(Some(Plan::Resume(plan.clone())));
    }
    check_quorum_is_lost(survey, options).map(|()| None)
}

/// A restore that one of its members has saved, and whose cluster has left no trace.
fn unfinished_restore(survey: &Survey) -> Option<&v1::RecoveryPlan> {
    let served = survey.frontends().into_values().flatten().map(|session| session.cluster_id);
    let known: Vec<u64> = survey.nodes.iter().map(|node| node.state().cluster_id).chain(served).collect();
    let plans = survey.nodes.iter().filter_map(|Node { info, .. }| {
        info.plan.as_ref().filter(|plan| plan.members.iter().any(|member| member.name == info.name))
    });
    plans
        .filter(|plan| plan.restore.is_some() && !known.contains(&plan.cluster_id))
        .max_by_key(|plan| plan.incarnation)
}

fn has_lost_data(leader: &Node, backups: &[Source], options: &Options) -> bool {
    let state = leader.state();
    // Empty nodes may have bootstrapped a cluster that would assign addresses in use.
    let is_empty = leader.status.network_version == 0 && (state.incarnation == 1 || !backups.is_empty());
    let has_more = |backup: &Source| match backup.id() == state.cluster_id {
        true => backup.header.applied_index > state.last_index,
        false => {
            backup.predates(state.incarnation, leader.status.cluster_time_ms) || backup.was_overlooked(leader)
        }
    };
    !leader.status.data_loss.is_empty() || is_empty && !options.new_cluster || backups.iter().any(has_more)
}

/// Whether the operator is adding an option to a finished restore, which takes another restore.
fn adds_option(status: &v1::StatusAnswer, backups: &[Source], options: &Options) -> bool {
    let is_waiting = status.grants_held_until_ms > status.cluster_time_ms && status.network_version > 0;
    let helps = options.same_network && status.pools_not_held.is_empty()
        || options.trust_renewals && status.unconfirmed_leases > 0;
    is_waiting && helps && backups.is_empty()
}

/// Fails if there is data that an apparently healthy cluster cannot account for.
fn check_only_cluster(survey: &Survey, leader: &Node, backups: &[Source]) -> Result<(), Failure> {
    let is_related = |backup: &Source| {
        backup.id() == leader.state().cluster_id || backup.header.incarnation < leader.state().incarnation
    };
    let node = survey.nodes.iter().find(|node| node.state().cluster_id != 0 && !leader.accounts_for(node));
    let backup = backups.first().filter(|_| !backups.iter().any(is_related));
    let Some(other) = node.map(|node| &node.info.name).or(backup.map(|backup| &backup.name)) else {
        return Ok(());
    };
    Err(refusal(format!(
        "{} leads a running cluster, but {other} has the data of a different one. If either was bootstrapped \
         by mistake, stop its frontends, restart its nodes with empty data directories, and run this command \
         again.",
        leader.info.name
    )))
}

/// Fails if a cluster could regain its quorum, or could be running where this machine cannot reach it.
fn check_quorum_is_lost(survey: &Survey, options: &Options) -> Result<(), Failure> {
    let has_leader =
        |node| survey.nodes.iter().any(|other| other.state().is_leader && other.accounts_for(node));
    for node in survey.nodes.iter().filter(|node| !node.is_empty() && !has_leader(node)) {
        if survey.can_elect(node) {
            return Err(refusal(
                "A quorum of store nodes still has its data, but no leader is reachable. Run `leasehold doctor` \
                 to check their connections.",
            ));
        }
        let needed = (node.voters().count() / 2 + 1).saturating_sub(survey.intact_voters(node));
        require_lost(survey, options, node.voters().map(|voter| &voter.name), needed.max(1))?;
    }
    let quorum = (survey.nodes.len() + survey.unreachable.len()) / 2 + 1;
    require_lost(survey, options, survey.unreachable.keys(), quorum)
}

/// Fails if `limit` or more of these nodes are unreachable without having been confirmed lost.
fn require_lost<'a>(
    survey: &Survey,
    options: &Options,
    names: impl Iterator<Item = &'a String>,
    limit: usize,
) -> Result<(), Failure> {
    let missing = names.filter(|name| survey.node(name).is_none() && !options.lost.contains(name));
    let missing: Vec<&str> = missing.map(String::as_str).collect();
    if missing.len() < limit {
        return Ok(());
    }
    Err(refusal(format!(
        "Unreachable nodes may still have the store's data. Start or reconnect {}, with an empty data directory \
         if the disk is lost, and run this command again. If that is impossible, make sure that they are not \
         running, and add `--lost {}`.",
        missing.join(", "),
        missing.join(",")
    )))
}
