//! Converts the state of the machine, the session manager and Raft to `admin.proto` messages.

use std::collections::BTreeMap;
use std::time::Duration;

use leasehold_model::host::DECLINE_BACKOFF;
use leasehold_model::host::Reservation;
use leasehold_model::network::auto::configured_name;
use leasehold_model::session::InterfaceHealth;
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{FrontendId, PoolId};
use leasehold_proto::v1::{self, ProcessInfo};
use leasehold_store_core::machine::{Machine, RangeStatus, RangeView, SessionView};
use leasehold_store_raft::{MemberMetrics, NodeMetrics, NodeRole};

use crate::clock;
use crate::replica::Replica;

/// A frontend can have thousands.
const INTERFACES_LISTED: usize = 16;

/// Processes by their names.
pub(crate) type Processes = BTreeMap<String, ProcessInfo>;

/// The current cluster time and the corresponding Unix time (0 if unknown), in milliseconds.
pub(super) fn now(replica: &Replica) -> (u64, u64) {
    let time = replica.time();
    (
        time.as_millis(),
        replica
            .last_clocks()
            .map_or(0, |clocks| clocks.unix_ms_at(time)),
    )
}

/// A lease for display, with the names of its link, pool, frontend and host.
pub(crate) fn lease(replica: &Replica, lease: &Lease) -> v1::LeaseInfo {
    let machine = &replica.machine;
    let link = machine.network().and_then(|n| n.link(lease.binding.link));
    let fixed = lease.pool == PoolId(0);

    // A lease from before `since` was promised to the reservation's previous host.
    let reservation = machine.reservation(lease.prefix);
    let is_hosts = fixed && reservation.is_some_and(|r| lease.created >= r.since);
    let reserved_for = reservation
        .map(|r| host_name(machine, r))
        .unwrap_or_default();

    let (cluster_time_ms, unix_ms) = now(replica);
    let quarantine = match lease.state {
        LeaseState::Abandoned if fixed => Some(lease.state_since + DECLINE_BACKOFF)
            .filter(|until| until.as_millis() > cluster_time_ms),
        LeaseState::Abandoned => machine.quarantine_until(lease.prefix),
        _ => None,
    };

    let times = [
        lease.state_since,
        lease.client_last_contact,
        lease.valid_until,
        quarantine.unwrap_or(lease.valid_until),
    ];
    v1::LeaseInfo {
        fixed,
        host: if is_hosts {
            reserved_for.clone()
        } else {
            String::new()
        },
        reserved_for,
        declined: machine.is_declined(lease),
        awaits_expiry: machine.awaits_expiry(lease),
        clock: replica
            .wall_clock
            .readings_for(&times.map(ClusterTime::as_millis)),
        lease: Some(v1::Lease::from(lease)),
        link_name: link.map(|l| l.name.clone()).unwrap_or_default(),
        pool_name: machine
            .pool(lease.pool)
            .map(|p| p.name.clone())
            .unwrap_or_default(),
        frontend: machine
            .session(lease.epoch)
            .map(|s| s.frontend.to_string())
            .unwrap_or_default(),
        cluster_time_ms,
        unix_ms,
        quarantine_until_ms: quarantine.map_or(0, |until| until.as_millis()),
    }
}

/// Like [`lease`], for the last active record of a lease that entered `state` at the time `at`.
pub(crate) fn ended_lease(
    replica: &Replica,
    old: &Lease,
    state: LeaseState,
    at: ClusterTime,
) -> v1::LeaseInfo {
    lease(
        replica,
        &Lease {
            state,
            state_since: at,
            valid_until: old.valid_until.min(at),
            ..old.clone()
        },
    )
}

/// All relationships, with their states named as in RFC 8156 §8.
pub(crate) fn relationships(replica: &Replica) -> Vec<v1::RelationshipStatus> {
    let liveness: BTreeMap<FrontendId, bool> = replica.manager.liveness().collect();
    let live = |f: &FrontendId| liveness.get(f).copied().unwrap_or(false);
    let relationships = replica
        .machine
        .network()
        .into_iter()
        .flat_map(|n| n.relationships.iter());
    let status = relationships.map(|r| {
        let primary_live = live(&r.primary);
        let secondary_live = r.secondary.as_ref().is_some_and(live);
        // Only the leader receives heartbeats, so only it knows the states.
        let current = replica.states.get(r.id);
        v1::RelationshipStatus {
            name: r.name.clone(),
            primary: r.primary.to_string(),
            secondary: r
                .secondary
                .as_ref()
                .map(ToString::to_string)
                .unwrap_or_default(),
            primary_live,
            secondary_live,
            state: current.map_or("UNKNOWN", |s| s.state.name()).to_owned(),
            reason: current.map(|s| s.reason.clone()).unwrap_or_default(),
            since_ms: current.map_or(0, |s| s.since.as_millis()),
        }
    });
    status.collect()
}

/// All retained sessions, sorted by name and epoch, followed by the configured frontends that never had one.
pub(crate) fn frontends(replica: &Replica) -> Vec<v1::FrontendInfo> {
    let liveness: BTreeMap<FrontendId, bool> = replica.manager.liveness().collect();

    let mut sessions: Vec<SessionView> = replica.machine.sessions().collect();
    sessions.sort_by(|a, b| (&a.frontend, a.epoch).cmp(&(&b.frontend, b.epoch)));

    let mut frontends: Vec<v1::FrontendInfo> = sessions
        .iter()
        .map(|s| {
            let live = s.current && liveness.get(&s.frontend).copied().unwrap_or(false);
            let (ranges_granted, ranges_closed) = replica.machine.range_counts(s.epoch);
            let heartbeat = replica.manager.heartbeat_of(s.epoch);
            let is_reporting = s.current && heartbeat.is_some();
            let process = if is_reporting {
                replica.frontend_processes.get(&s.frontend)
            } else {
                None
            };

            let interfaces = |is_wanted: fn(&&InterfaceHealth) -> bool| {
                let all = heartbeat.iter().flat_map(|h| h.interfaces.iter());
                let listed = all.filter(is_wanted).take(INTERFACES_LISTED);
                listed.map(|interface| interface.name.clone()).collect()
            };

            v1::FrontendInfo {
                client_interfaces: interfaces(|i| !i.link.is_empty()),
                relay_interfaces: interfaces(|i| i.link.is_empty() || i.open_to_clients),
                name: s.frontend.to_string(),
                epoch: s.epoch.0,
                current: s.current,
                live,
                extended_ms_ago: millis(replica.time().saturating_since(s.extended_at)),
                acked_index: s.acked_index.0,
                applied_sequence: s.applied_sequence.0,
                ranges_granted,
                ranges_closed,
                dirty_leases: heartbeat.map_or(0, |h| h.dirty_leases),
                network_version: heartbeat.map_or(0, |h| h.network_version),
                closed: s.closed,
                draining: s.current && replica.machine.is_draining(&s.frontend),
                declared_down: s.declared_down.is_some(),
                proven_gone: s.proven_terminated.is_some(),
                ended: s.ended,
                removed: s.removed,
                heard: Some(replica.manager.has_recent_heartbeat(clock::now(), s.epoch)),
                version: process
                    .map(|process| process.version.clone())
                    .unwrap_or_default(),
                activity: process.and_then(|process| process.activity.clone()),
                links_down: if s.current {
                    links_down(replica, &s.frontend)
                } else {
                    Vec::new()
                },
            }
        })
        .collect();

    for (frontend, _) in liveness {
        if sessions.iter().all(|s| s.frontend != frontend) {
            frontends.push(v1::FrontendInfo {
                name: frontend.to_string(),
                ..Default::default()
            });
        }
    }
    frontends
}

/// The links on which a live frontend does not serve its clients, with the reason (RFC 7031 §4.7).
fn links_down(replica: &Replica, frontend: &FrontendId) -> Vec<String> {
    let network = replica.machine.network();
    let name = |link| {
        network
            .and_then(|n| n.link(link))
            .map_or_else(|| link.to_string(), |l| l.name.clone())
    };
    let down = replica
        .manager
        .links()
        .filter(|down| down.frontend == *frontend);
    down.map(|down| format!("{}: {}", name(down.link), down.reason))
        .collect()
}

pub(super) fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Whether `wanted` refers to the pool `name`. With `[auto]`, `lan` matches `lan#0` and all other shards.
pub(super) fn matches_pool(name: &str, wanted: &str) -> bool {
    name.eq_ignore_ascii_case(wanted) || configured_name(name).eq_ignore_ascii_case(wanted)
}

/// Whether any pool generation matches the name, including retired ones that have not been deleted yet.
pub(super) fn has_pool(machine: &Machine, wanted: &str) -> bool {
    machine.pools().any(|pool| matches_pool(&pool.name, wanted))
}

/// Returns `None` if the range's pool has been deleted.
pub(super) fn range(replica: &Replica, range: &RangeView) -> Option<v1::RangeInfo> {
    let pool = replica.machine.pool(range.range.pool)?;
    let (first, last) = pool.geometry.slots_of(range.range.index)?;
    let bytes = |slot| pool.geometry.prefix_at(slot).bits().to_be_bytes().to_vec();
    let (epoch, frontend) = match &range.owner {
        Some((epoch, frontend)) => (epoch.0, frontend.to_string()),
        None => (0, String::new()),
    };
    let state = match range.status {
        RangeStatus::Granted => "granted",
        RangeStatus::Closed => "closed",
        RangeStatus::Free => "free",
    };

    Some(v1::RangeInfo {
        pool: pool.name.clone(),
        slice: range.range.index,
        first: bytes(first),
        last: bytes(last),
        length_bits: u32::from(pool.geometry.length_bits()),
        frontend,
        epoch,
        state: state.to_owned(),
        leases: replica.machine.leases_in(range.range),
    })
}

/// Whether a member is reachable according to these metrics. The leader tracks all members; other nodes know only
/// which of their RPCs failed.
pub(super) fn is_reachable(metrics: &NodeMetrics, member: &MemberMetrics) -> bool {
    member.raft_id == metrics.raft_id
        || match metrics.role {
            NodeRole::Leader => member.is_reachable(),
            _ => !metrics.unreached.contains(&member.node.name),
        }
}

/// The store's nodes as this one sees them, by name.
pub(crate) fn store_nodes(metrics: &NodeMetrics, processes: &Processes) -> Vec<v1::StoreNodeInfo> {
    let mut members: Vec<&MemberMetrics> = metrics.members.iter().collect();
    members.sort_by(|a, b| (&a.node.name, a.raft_id).cmp(&(&b.node.name, b.raft_id)));
    let info = members.into_iter().map(|member| {
        let own = member.raft_id == metrics.raft_id;
        let matched = if own {
            metrics.last_log
        } else {
            member.matched
        };
        let role = if metrics.leader_id == Some(member.raft_id) {
            "leader"
        } else if own && metrics.role == NodeRole::Candidate {
            "candidate"
        } else if member.voter {
            "follower"
        } else {
            "learner"
        };

        v1::StoreNodeInfo {
            name: member.node.name.clone(),
            address: member.node.address.clone(),
            raft_id: member.raft_id,
            role: role.to_owned(),
            matched_index: matched.unwrap_or(0),
            reachable: is_reachable(metrics, member),
            version: processes
                .get(&member.node.name)
                .map(|process| process.version.clone())
                .unwrap_or_default(),
        }
    });
    info.collect()
}

/// Empty if the reservation is being removed.
pub(super) fn host_name(machine: &Machine, reservation: &Reservation) -> String {
    let host = reservation
        .host
        .as_ref()
        .and_then(|key| machine.host_with(key));
    host.map(|host| host.name.to_string()).unwrap_or_default()
}
