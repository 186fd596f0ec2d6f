//! Chooses what to restore, and predicts when new clients will be served.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_model::session::PreviousSession;
use leasehold_proto::sabotage::{Mechanism, is_off};
use leasehold_proto::types::Epoch;
use leasehold_proto::v1;

use super::options::Options;
use super::refusal::Refusal;
use super::source::Source;
use super::survey::Survey;
use super::takeover::Takeover;

/// A node's data is read this much later than the frontends' Hellos, at most.
const SURVEY_TIME_MAX_MS: u64 = 60_000;

#[derive(Debug, PartialEq)]
pub enum Plan {
    Nothing,
    /// End a running cluster's wait.
    Override,
    /// Apply other overrides to a running cluster.
    Amend,
    /// Finish an interrupted recovery.
    Resume(v1::RecoveryPlan),
    /// Continue the cluster on one of its two voters.
    TakeOver(Takeover),
    NewCluster {
        incarnation: u32,
    },
    Restore(Restore),
}

#[derive(Debug, Default, PartialEq)]
pub struct Restore {
    /// An index into the sources. Without one, only frontends contribute data.
    pub source: Option<usize>,
    pub incarnation: u32,
    /// The cluster whose sessions are proof (R11). `None` if it is unknown, or if another cluster has assigned leases
    /// that those sessions cannot know.
    pub lost: Option<u64>,
    /// Every cluster of which there is a trace.
    pub replaced: BTreeSet<u64>,
    /// The newest network version that a surviving frontend has, or 0.
    pub network_version: u64,
    /// The frontends that will hand over their leases.
    pub survivors: BTreeSet<String>,
    /// The frontends that will not.
    pub missing: BTreeSet<String>,
    /// The survivors that can serve new clients from their own ranges during the wait.
    pub serving: BTreeSet<String>,
    /// The handover will end the wait.
    pub is_complete: bool,
    /// The longest that any pool waits. `None` if that depends on a network that has yet to be applied.
    pub wait_ms: Option<u64>,
    /// The wait of each pool that has one. `None` if the frontends have a network that the source lacks.
    pub pool_waits_ms: Option<BTreeMap<String, u64>>,
    /// The source is from a cluster that took the lost one's place, so it says nothing about the lost network.
    pub is_source_accidental: bool,
    /// Whether `--same-network` would confirm reservations, and nothing contradicts it.
    pub could_use_same_network: bool,
}

/// Evidence that a cluster existed. The better candidate for the lost cluster compares greater.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Trace {
    is_configured: bool,
    /// It comes from a node or frontend. A backup could be the wrong file.
    is_first_hand: bool,
    incarnation: u32,
    leases: u64,
    id: u64,
}

fn traces(survey: &Survey, sources: &[Source]) -> Vec<Trace> {
    let recorded = sources.iter().flat_map(|source| {
        source
            .data_loss
            .iter()
            .filter_map(|record| Some((record.session.clone()?, !source.is_backup)))
    });
    let sessions = survey
        .last_sessions()
        .map(|session| (session, true))
        .chain(recorded);
    let sessions = sessions.map(|(session, is_first_hand)| Trace {
        is_configured: session.network_version > 0,
        is_first_hand,
        incarnation: Epoch(session.epoch).incarnation().into(),
        leases: session.leases,
        id: session.cluster_id,
    });

    let sources = sources.iter().map(|source| Trace {
        is_configured: source.network_version > 0,
        is_first_hand: !source.is_backup,
        incarnation: source.header.incarnation,
        leases: source.leases,
        id: source.id(),
    });
    sessions.chain(sources).collect()
}

/// Whether the cluster took the place of another one without being restored from it.
fn is_accidental(sources: &[Source], id: u64) -> bool {
    sources
        .iter()
        .filter(|source| source.id() == id)
        .any(|source| {
            let is_earlier = |backup: &Source| {
                backup.predates(source.header.incarnation, source.header.cluster_time_ms)
                    && backup.id() != id
            };
            source.data_loss.iter().any(|record| !record.rolled_back)
                || !source.is_backup && sources.iter().any(is_earlier)
        })
}

/// A cluster that has leases is not replaced because of a frontend or backup that shares no address with it.
fn check_same_site(survey: &Survey, sources: &[Source]) -> Result<(), Refusal> {
    let running = survey.leader().map(|leader| leader.state().cluster_id);
    let is_in_use = |s: &&Source| !s.is_backup && Some(s.id()) == running && s.leases > 0;
    let Some(own) = sources.iter().find(is_in_use) else {
        return Ok(());
    };

    let reported = own
        .data_loss
        .iter()
        .filter(|record| !record.rolled_back)
        .filter_map(|record| {
            Some((
                &record.frontend,
                PreviousSession::try_from(record.session.as_ref()?)
                    .ok()?
                    .spans,
            ))
        });

    let is_other =
        |s: &&Source| s.is_backup && s.id() != own.id() && !own.predecessors.contains(&s.id());
    let mut evidence = reported.chain(
        sources
            .iter()
            .filter(is_other)
            .map(|s| (&s.name, s.pools.clone())),
    );
    let overlaps = |(first, last): &(u128, u128)| {
        own.pools
            .iter()
            .any(|pool| pool.0 <= *last && *first <= pool.1)
    };

    let Some((name, _)) =
        evidence.find(|(_, spans)| !spans.is_empty() && !spans.iter().any(overlaps))
    else {
        return Ok(());
    };
    Err(Refusal::OtherSite(name.clone()))
}

/// Plans a new cluster in place of whatever the nodes have.
///
/// # Errors
/// If the sources or options contradict the other evidence.
pub fn plan_restore(
    survey: &Survey,
    sources: &[Source],
    options: &Options,
) -> Result<Plan, Refusal> {
    check_same_site(survey, sources)?;

    let mut traces = traces(survey, sources);
    let newest = traces.iter().map(|trace| trace.incarnation).max();
    let incarnation = newest.unwrap_or(0).saturating_add(1);
    let replaced = replaced_clusters(survey, sources, &traces);

    // A cluster without a network configuration had nothing to lose.
    traces.retain(|trace| trace.is_configured);
    if options.new_cluster {
        if !traces.is_empty() {
            return Err(Refusal::NotNew);
        }
        return Ok(Plan::NewCluster { incarnation });
    }

    let has_successor = |id| {
        sources
            .iter()
            .any(|s| s.network_version > 0 && s.predecessors.contains(&id))
    };
    traces.retain(|trace| trace.id != 0 && !has_successor(trace.id));
    let lost = traces
        .iter()
        .filter(|trace| !is_accidental(sources, trace.id))
        .max()
        .copied();

    let overlooked = survey.leader().and_then(|leader| {
        (0..sources.len())
            .filter(|index| sources[*index].was_overlooked(leader))
            .min_by_key(|index| sources[*index].age)
    });
    let index = if overlooked.is_some() {
        overlooked
    } else {
        choose_source(survey, sources, lost)?
    };
    let source = index.map(|index| &sources[index]);

    // R11: the lost cluster's sessions are proof only if no other cluster or copy has leases that
    // they cannot know.
    let is_reverted = are_sessions_reverted(survey, options);
    let mut restore = Restore {
        source: index,
        // Incarnation 1 is a cluster that was never restored.
        incarnation: incarnation.max(2),
        lost: match lost {
            _ if overlooked.is_some() || is_reverted => None,
            Some(lost) if !is_contested(survey, sources, &traces, lost, source) => Some(lost.id),
            _ => None,
        },
        replaced,
        is_source_accidental: source.is_some_and(|source| is_accidental(sources, source.id())),
        ..Restore::default()
    };
    restore.forecast(survey, source, lost.map_or(0, |lost| lost.id), options);

    let saved_version = source.map_or(0, |source| source.network_version);
    let has_changed = source.is_some() && restore.network_version > saved_version;
    if options.same_network && has_changed {
        return Err(Refusal::NetworkChanged {
            saved: saved_version,
            current: restore.network_version,
        });
    }

    restore.could_use_same_network = !options.same_network
        && !has_changed
        && !restore.is_source_accidental
        && !options.without_waiting
        && !restore.is_complete
        && source.is_some_and(|source| source.unconfirmed_reservations > 0 && !source.was_waiting);
    Ok(Plan::Restore(restore))
}

/// Every cluster of which there is a trace, and those that they replaced.
fn replaced_clusters(survey: &Survey, sources: &[Source], traces: &[Trace]) -> BTreeSet<u64> {
    let ancestors = sources
        .iter()
        .flat_map(|source| source.predecessors.iter().copied());
    let pending = survey
        .frontends()
        .into_values()
        .flatten()
        .map(|session| session.handover_from);

    traces
        .iter()
        .map(|trace| trace.id)
        .chain(ancestors)
        .chain(pending)
        .filter(|id| *id != 0)
        .collect()
}

/// The sessions of a reverted store know nothing of the leases that it has lost.
fn are_sessions_reverted(survey: &Survey, options: &Options) -> bool {
    survey.is_reverted(options) && !is_off(Mechanism::RevertedSessions)
}

/// Picks the newest data of the lost cluster or of an ancestor.
fn choose_source(
    survey: &Survey,
    sources: &[Source],
    lost: Option<Trace>,
) -> Result<Option<usize>, Refusal> {
    let configured = sources
        .iter()
        .enumerate()
        .filter(|(_, source)| source.network_version > 0);
    let (accidental, genuine): (Vec<_>, Vec<_>) =
        configured.partition(|(_, s)| is_accidental(sources, s.id()));
    let (related, unrelated): (Vec<_>, Vec<_>) = genuine.into_iter().partition(|(_, source)| {
        lost.is_none_or(|lost| {
            source.id() == lost.id || source.header.incarnation < lost.incarnation
        })
    });

    let best = related
        .into_iter()
        .max_by_key(|(_, s)| (s.header.incarnation, s.header.applied_index));
    match (best, unrelated.iter().find(|(_, source)| source.is_backup)) {
        (None, Some((_, other))) => Err(Refusal::UnrelatedBackup(other.name.clone())),
        (Some((_, one)), Some((_, other))) if lost.is_some_and(|lost| !lost.is_first_hand) => {
            Err(Refusal::TwoBackups(one.name.clone(), other.name.clone()))
        }
        _ => {
            // An accidental cluster's data is used only if it has more leases, or the only copy of the network.
            let mut sessions = survey.frontends().into_values().flatten();
            let has_survivor = sessions.any(|s| lost.is_some_and(|lost| lost.id == s.cluster_id));
            let to_beat = best
                .map(|(_, source)| source.leases)
                .or(has_survivor.then_some(0));
            let accidental = accidental
                .into_iter()
                .max_by_key(|(_, source)| source.leases);
            Ok(accidental
                .filter(|(_, source)| Some(source.leases) > to_beat)
                .or(best)
                .map(|(index, _)| index))
        }
    }
}

/// Whether a second cluster, or a rolled-back copy of the lost one, may have assigned leases that are not restored.
fn is_contested(
    survey: &Survey,
    sources: &[Source],
    traces: &[Trace],
    lost: Trace,
    source: Option<&Source>,
) -> bool {
    let is_rival = |other: &Trace| {
        other.is_first_hand
            && other.leases > 0
            && other.id != lost.id
            && source.is_none_or(|source| source.id() != other.id)
            && (other.incarnation >= lost.incarnation || is_accidental(sources, other.id))
    };
    if traces.iter().any(is_rival) {
        return true;
    }

    let Some(source) = source else {
        return false;
    };
    is_older_than_sessions(survey, source, lost.id)
        || (source.is_backup
            && sources
                .iter()
                .any(|copy| has_own_sessions(survey, copy, lost.id)))
}

/// Whether a node's data is a rolled-back copy of the lost cluster that may have opened sessions.
/// Only its own records tell those from the original ones.
fn has_own_sessions(survey: &Survey, copy: &Source, lost: u64) -> bool {
    let is_running = survey
        .leader()
        .is_some_and(|leader| leader.state().cluster_id == lost);
    let is_recorded = |name: &String| copy.data_loss.iter().any(|record| record.frontend == *name);

    !copy.is_backup
        && copy.id() == lost
        && (is_running || !copy.data_loss.is_empty())
        && !copy.frontends.iter().all(is_recorded)
}

/// Whether data that looks accidental is older than the cluster that it seems to have replaced. It may then be the
/// original, brought back from a snapshot, and that cluster's sessions know nothing of its leases.
fn is_older_than_sessions(survey: &Survey, source: &Source, lost: u64) -> bool {
    let sessions = survey.frontends().into_values().flatten();
    let age_ms = sessions
        .filter(|session| session.cluster_id == lost)
        .map(|session| session.cluster_time_ms)
        .max()
        .unwrap_or(0);

    source.data_loss.iter().any(|record| !record.rolled_back)
        && age_ms > 0
        && age_ms.saturating_add(SURVEY_TIME_MAX_MS) < source.header.cluster_time_ms
}

impl Restore {
    /// The clusters that the new one replaces, starting with the lost one. `unused_id` takes its place if no session is
    /// proof.
    #[must_use]
    pub fn predecessors(&self, unused_id: u64) -> Vec<u64> {
        let lost = self.lost.unwrap_or(unused_id);
        std::iter::once(lost)
            .chain(self.replaced.iter().copied().filter(|id| *id != lost))
            .collect()
    }

    /// Predicts the result of the handover. The store decides, so a mistake here cannot cause a duplicate.
    fn forecast(&mut self, survey: &Survey, source: Option<&Source>, lost: u64, options: &Options) {
        let records = source.map_or(&[][..], |source| &source.data_loss);
        let frontends = survey.frontends();

        // The version and the frontends of the newest known network.
        let mut expected = source.map_or((0, &[][..]), |source| {
            (source.network_version, &source.frontends)
        });
        let mut is_complete = source.is_none_or(|source| !source.was_waiting);

        self.pool_waits_ms = source.map(|source| source.pool_waits_ms.clone());
        if let Some(waits) = &mut self.pool_waits_ms {
            for name in options.open_pools.iter().chain(&options.unused_pools) {
                waits.remove(name);
            }
        }
        self.wait_ms = self
            .pool_waits_ms
            .as_ref()
            .map(|waits| waits.values().copied().max().unwrap_or(0));

        let saved_version = source
            .filter(|source| source.id() == lost)
            .map_or(0, |s| s.network_version);
        for (name, session) in frontends
            .iter()
            .filter_map(|(name, session)| Some((name, session.as_ref()?)))
        {
            if session.cluster_id != lost || session.network_version == 0 {
                continue;
            }

            self.survivors.insert(name.clone());
            self.network_version = self.network_version.max(session.network_version);
            if session.network_version > saved_version {
                self.wait_ms = self.wait_ms.max(Some(session.wait_ms));
                self.pool_waits_ms = None;
            }
            expected = expected.max((session.network_version, &session.frontends));

            let is_proof = self.lost.is_some()
                && session.handover_from == 0
                && (records.is_empty() || records.iter().any(|record| record.frontend == *name));
            is_complete &= is_proof;
            if is_proof && session.autonomous {
                self.serving.insert(name.clone());
            }
        }

        if let Some(leader) = survey
            .leader()
            .filter(|leader| leader.state().cluster_id == lost)
        {
            self.survivors.extend(leader.connected_frontends().cloned());
            is_complete &= self.lost.is_some();
        }

        let (version, listed) = expected;
        let expected = if version == 0 {
            frontends.keys().cloned().collect()
        } else {
            listed.to_vec()
        };
        self.missing = expected
            .into_iter()
            .filter(|name| !self.survivors.contains(name))
            .collect();

        self.is_complete = is_complete && self.missing.is_empty() && !self.survivors.is_empty();
        if options.without_waiting || self.is_complete {
            self.wait_ms = Some(0);
        }
    }
}
