//! Judges the processes of a cluster: who reaches whom, the quorum, clocks, trust and versions.

use std::collections::BTreeSet;

use leasehold_proto::identity::Role;
use leasehold_proto::time::span_words;
use leasehold_proto::v1;

use super::survey::{Answer, Silent, Survey};
use crate::doctor::report::{Verdict, finding};
use crate::exit::ExitKind;

/// As in the alert `LeaseholdClockWrong`. What a frontend said may be a few seconds old.
const CLOCK_OFF_MAX_MS: u64 = 10_000;

fn listed<'n>(names: impl IntoIterator<Item = &'n str>) -> String {
    names.into_iter().collect::<Vec<_>>().join(", ")
}

/// The ways from this machine to each store node, and from the nodes that call others.
pub(super) fn reach(survey: &Survey) -> Vec<Verdict> {
    let names = listed(survey.answers.iter().map(|answer| answer.status.node.as_str()));
    let mut verdicts = vec![Verdict::Well(format!("this machine and the leader can reach {names}"))];
    verdicts.extend(survey.silent.iter().map(|silent| unanswered(survey, silent)));
    // A follower calls nobody, so it knows nothing of its ways.
    for from in survey.answers.iter().filter(|answer| answer.leads() || answer.status.leader.is_empty()) {
        let caller = &from.status.node;
        for to in from.nodes.iter().filter(|to| !to.reachable && survey.answer_of(&to.name).is_some()) {
            verdicts.push(finding(
                format!("{caller} cannot reach {} at {}, although this machine can", to.name, to.address),
                format!(
                    "allow TCP from {caller} to {} in your firewalls. Run `leasehold doctor` on \
                     {caller}'s machine to see the connection error",
                    to.address
                ),
            ));
        }
    }
    if survey.leader().is_none() {
        verdicts.push(Verdict::Unchecked("connections from the leader: no leader is reachable".to_owned()));
    }
    verdicts
}

fn unanswered(survey: &Survey, Silent { address, why, remedy, kind }: &Silent) -> Verdict {
    if *kind == ExitKind::Refused {
        return finding(why, "use a profile with a certificate from `leasehold certs issue --role viewer`");
    }
    let member = survey.best().and_then(|best| best.nodes.iter().find(|node| node.address == *address));
    match member {
        Some(node) if node.reachable && survey.leader().is_some() => finding(
            format!("this machine cannot reach {} at {address}, although the leader can: {why}", node.name),
            remedy,
        ),
        Some(node) => finding(format!("{} is unreachable at {address}: {why}", node.name), remedy),
        None if survey.answers.is_empty() => finding(format!("{address} is unreachable: {why}"), remedy),
        None => finding(
            format!("{address} is unreachable and is not the address of any member: {why}"),
            "set `store` in the profile to the addresses from `leasehold admin nodes`",
        ),
    }
}

/// How many more store nodes may fail.
pub(super) fn quorum(survey: &Survey) -> Vec<Verdict> {
    let Some(best) = survey.best() else { return Vec::new() };
    let voters: Vec<&v1::StoreNodeInfo> = best.nodes.iter().filter(|node| node.role != "learner").collect();
    let (all, majority, leads) = (voters.len(), voters.len() / 2 + 1, survey.leader().is_some());
    let is_lost = |node: &v1::StoreNodeInfo| {
        if leads { !node.reachable } else { survey.answer_of(&node.name).is_none() }
    };
    let lost: Vec<&str> = voters.iter().filter(|node| is_lost(node)).map(|node| node.name.as_str()).collect();
    let bring_back = format!(
        "bring back {}: run `systemctl start leasehold-store` on stopped nodes, and fix any `reach` \
         problems",
        if lost.is_empty() { "connectivity between the nodes".to_owned() } else { lost.join(", ") }
    );
    let count = format!("{} of {all} store nodes are up", all - lost.len());
    if !leads && survey.answers.iter().any(|answer| follows_unseen(survey, answer)) {
        return vec![Verdict::Unchecked("the last known leader is unreachable from this machine".to_owned())];
    }
    vec![match (all - lost.len()).checked_sub(majority) {
        None => finding(
            format!("the store has no quorum: {count}, and {majority} are needed"),
            format!(
                "leave the frontends running, and {bring_back}. If the disks are lost, see \
                 docs/guides/recovery.md"
            ),
        ),
        _ if !leads => finding(format!("there is no leader, although {count}"), bring_back),
        Some(0) if !lost.is_empty() => {
            finding(format!("{count}: one more failure will lose quorum"), bring_back)
        }
        Some(margin) if !lost.is_empty() => {
            finding(format!("{count}: the store can lose {margin} more"), bring_back)
        }
        _ if all == 2 => finding(
            "the store has two nodes and loses quorum if either fails",
            "add a third node; see docs/guides/maintenance.md",
        ),
        Some(margin) => Verdict::Well(format!("{count}; the store can lose {margin}")),
    }]
}

/// Whether a node follows a leader that this machine does not reach, and has not missed that leader itself.
fn follows_unseen(survey: &Survey, answer: &Answer) -> bool {
    let leader = &answer.status.leader;
    survey.answer_of(leader).is_none()
        && answer.nodes.iter().any(|node| node.name == *leader && node.reachable)
}

/// Compares each clock with the middle one of all, so that a wrong clock on this machine blames no other.
pub(super) fn clocks(survey: &Survey) -> Vec<Verdict> {
    let ahead = |asked: &Answer, said: Option<&v1::ProcessInfo>| {
        let (time, (before, after)) = (said?.unix_ms, asked.between_unix_ms);
        (time > 0).then(|| i128::from(time) - i128::from(time.min(after).max(before)))
    };
    let mut clocks = vec![("this machine", Some(0))];
    let Some(best) = survey.best() else { return Vec::new() };
    for node in &best.nodes {
        let own = survey.answer_of(&node.name);
        clocks
            .push((node.name.as_str(), own.and_then(|own| ahead(own, own.said_by(Role::Store, &node.name)))));
    }
    let partners = best.status.relationships.iter().flat_map(|r| [&r.primary, &r.secondary]);
    for name in partners.filter(|name| !name.is_empty()).collect::<BTreeSet<_>>() {
        clocks.push((name.as_str(), ahead(best, best.said_by(Role::Frontend, name))));
    }
    let mut known: Vec<i128> = clocks.iter().filter_map(|(_, ahead)| *ahead).collect();
    known.sort_unstable();
    let middle = known[known.len() / 2];
    let agree = format!("{} clocks agree within {}", known.len(), span_words(CLOCK_OFF_MAX_MS));
    let mut verdicts = vec![Verdict::Well(agree)];
    for (name, off) in clocks.iter().filter_map(|(name, ahead)| Some((name, (*ahead)? - middle))) {
        let off_ms = u64::try_from(off.unsigned_abs()).unwrap_or(u64::MAX);
        if off_ms > CLOCK_OFF_MAX_MS {
            verdicts.push(finding(
                format!(
                    "the clock of {name} is {} {} most others",
                    span_words(off_ms),
                    if off > 0 { "ahead of" } else { "behind" }
                ),
                "run `timedatectl set-ntp true` there. If NTP is already on, check `timedatectl \
                 timesync-status` or `chronyc sources`",
            ));
        }
    }
    verdicts.extend(untold(clocks.iter().filter(|(_, ahead)| ahead.is_none()).map(|(name, _)| *name)));
    verdicts
}

fn untold<'n>(names: impl Iterator<Item = &'n str>) -> Option<Verdict> {
    let names = listed(names);
    (!names.is_empty())
        .then(|| Verdict::Unchecked(format!("no report from {names} (down, or running an older release)")))
}

/// For what the store warns of by itself: it can do that only for the processes that tell it of themselves.
pub(super) fn told_by_all(leader: &Answer, with_frontends: bool, seen: &str) -> Vec<Verdict> {
    let processes = leader.processes(with_frontends);
    let silent = processes.iter().filter(|(_, said)| said.is_none_or(|said| said.unix_ms == 0));
    std::iter::once(Verdict::Well(seen.to_owned())).chain(untold(silent.map(|(name, _)| *name))).collect()
}

/// Whether each process accepts those with which it may have to speak. Between followers a gap shows only after an election.
pub(super) fn trust(leader: &Answer) -> Vec<Verdict> {
    let mut verdicts =
        told_by_all(leader, true, "no certificate expires soon, and all nodes trust each other");
    let told =
        || leader.status.processes.iter().filter_map(|process| Some((process, process.info.as_ref()?)));
    let told = || told().filter(|(_, said)| !said.authority.is_empty());
    let is_store = |process: &v1::HeardProcess| process.role == Role::Store.as_str();
    for (process, said) in told() {
        let refused = told().filter(|(other, its)| {
            (is_store(process) || is_store(other)) && !said.trusted.contains(&its.authority)
        });
        let refused = listed(refused.map(|(other, _)| other.name.as_str()));
        if !refused.is_empty() {
            verdicts.push(finding(
                format!("{} does not trust the CA of {refused}", process.name),
                format!("copy the CA's ca.pem and crl.pem to {}", process.name),
            ));
        }
        // After a rotation, the old key still opens such a node.
        for unused in said.trusted.iter().filter(|name| told().all(|(_, its)| its.authority != **name)) {
            verdicts.push(finding(
                format!("{} also trusts {unused}, which no node uses", process.name),
                format!(
                    "complete the rotation with `leasehold certs rotate`. After `finish`, copy the CA's \
                     ca.pem and crl.pem to {}",
                    process.name
                ),
            ));
        }
    }
    verdicts
}

/// The store warns of a mix, and knows which process is next.
pub(super) fn versions(leader: &Answer) -> Vec<Verdict> {
    let processes = leader.processes(true);
    let versions: BTreeSet<&str> =
        processes.iter().filter_map(|(_, said)| Some((*said)?.version.as_str())).collect();
    let silent = processes.iter().filter(|(_, said)| said.is_none()).map(|(name, _)| *name);
    std::iter::once(Verdict::Well(format!("all processes run {}", listed(versions))))
        .chain(untold(silent))
        .collect()
}
