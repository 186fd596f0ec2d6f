//! Decides whether the store needs a restore, and whether it is safe to replace it.

use leasehold_proto::v1;

use super::options::Options;
use super::plan::Plan;
use super::refusal::Refusal;
use super::source::Source;
use super::survey::{Node, Survey};
use super::takeover::plan_takeover;

/// Returns `None` if a new cluster must be planned.
///
/// # Errors
/// If replacing the cluster could leave two running, or the arguments contradict the survey.
pub fn diagnose(
    survey: &Survey,
    backups: &[Source],
    options: &Options,
) -> Result<Option<Plan>, Refusal> {
    let is_unknown =
        |name: &&String| survey.node(name).is_none() && !survey.unreachable.contains_key(*name);
    if let Some(name) = options.lost.iter().find(is_unknown) {
        return Err(Refusal::UnknownNode(name.clone()));
    }

    let is_foreign = |backup: &&Source| {
        survey
            .nodes
            .iter()
            .all(|node| node.info.cluster != backup.header.cluster)
    };
    if let Some(Source { name, header, .. }) = backups.iter().find(is_foreign) {
        return Err(Refusal::ForeignBackup {
            name: name.clone(),
            cluster: header.cluster.clone(),
        });
    }

    if let Some(leader) = survey.leader() {
        let has_lost_data = has_lost_data(leader, backups, options) || survey.is_reverted(options);
        if options.without_waiting && !survey.is_split() && (backups.is_empty() || !has_lost_data) {
            return Ok(Some(Plan::Override));
        }
        if !has_lost_data {
            check_only_cluster(survey, leader, backups)?;
            let adds_option =
                options.opens_pools() || (options.has_override() && leader.is_waiting());
            return Ok(Some(if adds_option {
                Plan::Amend
            } else {
                Plan::Nothing
            }));
        }
    }

    if let Some(plan) = unfinished_restore(survey) {
        require_lost(
            survey,
            options,
            plan.members.iter().map(|member| &member.name),
            1,
        )?;
        return Ok(Some(Plan::Resume(plan.clone())));
    }

    check_quorum_is_lost(survey, options)?;

    match plan_takeover(survey, backups, options) {
        _ if !options.asks_for_takeover() => Ok(None),
        Ok(takeover) => Ok(Some(Plan::TakeOver(takeover))),
        // A restore can stop new clients for days, so it never stands in for a takeover.
        Err(why) if survey.nodes.iter().any(Node::is_one_of_two) => Err(Refusal::NoTakeover(why)),
        Err(_) => Ok(None),
    }
}

/// A restore that one of its members has saved, and whose cluster has left no trace.
fn unfinished_restore(survey: &Survey) -> Option<&v1::RecoveryPlan> {
    let served = survey
        .frontends()
        .into_values()
        .flatten()
        .map(|session| session.cluster_id);
    let known: Vec<u64> = survey
        .nodes
        .iter()
        .map(|node| node.state().cluster_id)
        .chain(served)
        .collect();

    let plans = survey.nodes.iter().filter_map(|Node { info, .. }| {
        info.plan
            .as_ref()
            .filter(|plan| plan.members.iter().any(|member| member.name == info.name))
    });
    plans
        .filter(|plan| plan.restore.is_some() && !known.contains(&plan.cluster_id))
        .max_by_key(|plan| plan.incarnation)
}

/// The same plan or, if a member has been lost since, an equivalent one for the remaining members.
pub fn resumed(survey: &Survey, plan: &v1::RecoveryPlan, new_id: u64) -> v1::RecoveryPlan {
    let export = plan
        .restore
        .as_ref()
        .map(|restore| &restore.export)
        .filter(|digest| !digest.is_empty());
    let is_ready = |node: &Node| export.is_none_or(|digest| node.info.exports.contains(digest));

    let mut resumed = plan.clone();
    resumed
        .members
        .retain(|member| survey.node(&member.name).is_some_and(is_ready));

    if resumed.members != plan.members {
        resumed.cluster_id = new_id;
        resumed.incarnation = plan.incarnation.saturating_add(1);
        if let Some(restore) = &mut resumed.restore {
            restore.predecessors.push(plan.cluster_id);
        }
    }
    resumed
}

fn has_lost_data(leader: &Node, backups: &[Source], options: &Options) -> bool {
    let state = leader.state();
    // Empty nodes may have bootstrapped a cluster that would assign addresses in use.
    let is_empty =
        leader.status.network_version == 0 && (state.incarnation == 1 || !backups.is_empty());

    !leader.status.data_loss.is_empty()
        || (is_empty && !options.new_cluster)
        || backups.iter().any(|backup| has_more_data(backup, leader))
}

/// Whether a backup has data that the running cluster lacks.
fn has_more_data(backup: &Source, leader: &Node) -> bool {
    let state = leader.state();
    if backup.id() == state.cluster_id {
        backup.header.applied_index > state.last_index
    } else {
        backup.predates(state.incarnation, leader.status.cluster_time_ms)
            || backup.was_overlooked(leader)
    }
}

/// Fails if there is data that an apparently healthy cluster cannot account for.
fn check_only_cluster(survey: &Survey, leader: &Node, backups: &[Source]) -> Result<(), Refusal> {
    let is_related = |backup: &Source| {
        backup.id() == leader.state().cluster_id
            || backup.header.incarnation < leader.state().incarnation
    };

    let node = survey
        .nodes
        .iter()
        .find(|node| node.state().cluster_id != 0 && !leader.accounts_for(node));
    let backup = if backups.iter().any(is_related) {
        None
    } else {
        backups.first()
    };

    let Some(other) = node
        .map(|node| &node.info.name)
        .or(backup.map(|backup| &backup.name))
    else {
        return Ok(());
    };
    Err(Refusal::TwoClusters {
        leader: leader.info.name.clone(),
        other: other.clone(),
    })
}

/// Fails if a cluster could regain its quorum, or could be running where this machine cannot reach it.
fn check_quorum_is_lost(survey: &Survey, options: &Options) -> Result<(), Refusal> {
    let has_leader = |node| {
        survey
            .nodes
            .iter()
            .any(|other| other.state().is_leader && other.accounts_for(node))
    };

    for node in survey
        .nodes
        .iter()
        .filter(|node| !node.is_empty() && !has_leader(node))
    {
        if survey.can_elect(node) {
            return Err(Refusal::QuorumIntact);
        }

        let needed = (node.voters().count() / 2 + 1).saturating_sub(survey.intact_voters(node));
        require_lost(
            survey,
            options,
            node.voters().map(|voter| &voter.name),
            needed.max(1),
        )?;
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
) -> Result<(), Refusal> {
    let missing = names.filter(|name| survey.node(name).is_none() && !options.lost.contains(name));
    let missing: Vec<String> = missing.cloned().collect();
    if missing.len() < limit {
        Ok(())
    } else {
        Err(Refusal::NodesUnreachable(missing))
    }
}
