//! What `leasehold admin` prints, as data: the JSON form, whose field names are stable.
//!
//! Turns the answers of the `Admin` service into what programs read; [`super::table`] lays it out for people. What both
//! need in another form than the answer's has a type here, all else is a [`JsonRecord`]. Frontends and store nodes are
//! written as the answer has them. Times are cluster time in milliseconds, `null` for never. Spans count from the
//! cluster time of the answer, and are negative for the past. What clients control is hexadecimal or escaped, and
//! reconfigure keys are left out (SEC-07).

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use leasehold_proto::event::event_label;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::v1;
use leasehold_store::history::moment_text;
use serde::{Serialize, Serializer};
use serde_json::Value;

use super::hex;

/// The cluster at a glance.
#[derive(Debug, Serialize)]
pub(super) struct StatusView {
    pub(super) cluster: String,
    pub(super) node: String,
    pub(super) leader: Option<String>,
    pub(super) term: u64,
    pub(super) applied_index: u64,
    pub(super) cluster_time_ms: u64,
    pub(super) incarnation: u32,
    /// Until when no range is granted, if the cluster was founded anew from an old one.
    pub(super) grants_held_until_ms: Option<u64>,
    /// Pools that have ranges to grant even while grants are held.
    pub(super) pools_not_held: Vec<String>,
    /// While grants are held: the wait ends once these frontends have handed over what they know.
    pub(super) frontends_awaited: Vec<String>,
    pub(super) network_version: u64,
    pub(super) leases: BTreeMap<String, u64>,
    /// The number of active fixed leases. `leases` counts only leases from pools.
    pub(super) fixed_leases: u64,
    pub(super) reservations: u64,
    pub(super) reservations_waiting: u64,
    pub(super) relationships: Vec<RelationshipView>,
    /// What is wrong although the cluster serves, a sentence each.
    pub(super) warnings: Vec<String>,
}

/// One relationship's state.
#[derive(Debug, Serialize)]
pub(super) struct RelationshipView {
    pub(super) name: String,
    pub(super) state: String,
    pub(super) reason: Option<String>,
    pub(super) since_ms: u64,
    pub(super) primary: String,
    pub(super) primary_live: bool,
    pub(super) secondary: Option<String>,
    pub(super) secondary_live: Option<bool>,
}

impl StatusView {
    pub(super) fn of(answer: &v1::StatusAnswer) -> Self {
        let leases = answer.leases.iter().map(|entry| (state_name(entry.state), entry.count));
        let relationships = answer.relationships.iter().map(|r| RelationshipView {
            name: r.name.clone(),
            state: r.state.clone(),
            reason: some(&r.reason),
            since_ms: r.since_ms,
            primary: r.primary.clone(),
            primary_live: r.primary_live,
            secondary: some(&r.secondary),
            secondary_live: some(&r.secondary).map(|_| r.secondary_live),
        });
        Self {
            cluster: answer.cluster.clone(),
            node: answer.node.clone(),
            leader: some(&answer.leader),
            term: answer.term,
            applied_index: answer.applied_index,
            cluster_time_ms: answer.cluster_time_ms,
            incarnation: answer.incarnation,
            grants_held_until_ms: (answer.grants_held_until_ms > answer.cluster_time_ms)
                .then_some(answer.grants_held_until_ms),
            frontends_awaited: answer.frontends_awaited.clone(),
            pools_not_held: answer.pools_not_held.clone(),
            network_version: answer.network_version,
            leases: leases.collect(),
            fixed_leases: answer.fixed_leases,
            reservations: answer.reservations,
            reservations_waiting: answer.reservations_waiting,
            relationships: relationships.collect(),
            warnings: answer.warnings.clone(),
        }
    }
}

/// One lease.
#[derive(Debug, Serialize)]
pub(super) struct LeaseView {
    pub(super) lease: String,
    pub(super) state: String,
    pub(super) link: String,
    pub(super) pool: String,
    pub(super) duid: String,
    pub(super) ia: &'static str,
    pub(super) iaid: u32,
    pub(super) cluster_time_ms: u64,
    pub(super) valid_until_ms: Option<u64>,
    pub(super) valid_for_ms: Option<i64>,
    pub(super) preferred_lifetime_secs: Option<u32>,
    pub(super) valid_lifetime_secs: Option<u32>,
    pub(super) acked_until_ms: Option<u64>,
    pub(super) acked_for_ms: Option<i64>,
    pub(super) state_since_ms: u64,
    pub(super) client_last_contact_ms: u64,
    pub(super) frontend: Option<String>,
    pub(super) epoch: u64,
    pub(super) version: u64,
    pub(super) relay_peer_address: Option<Ipv6Addr>,
    pub(super) relay_chain: Option<String>,
    /// Whether the client accepted Reconfigure and has its key.
    pub(super) reconfigure: bool,
    pub(super) fqdn: Option<String>,
    /// A fixed lease has no pool.
    pub(super) fixed: bool,
    pub(super) host: Option<String>,
    /// Whether it is in quarantine, and for how long yet. `null` with `true`: until an operator ends it.
    pub(super) in_quarantine: bool,
    pub(super) quarantine_for_ms: Option<i64>,
}

impl LeaseView {
    pub(super) fn of(info: &v1::LeaseInfo) -> Self {
        let lease = info.lease.clone().unwrap_or_default();
        let binding = lease.binding.unwrap_or_default();
        let now = info.cluster_time_ms;
        // Without a relay chain, `relay` has the address of a client that was heard directly.
        let relayed = lease.relay.as_ref().filter(|relay| !relay.relay_chain.is_empty());
        Self {
            lease: lease.prefix.as_ref().map(prefix_text).unwrap_or_default(),
            state: state_name(lease.state),
            link: info.link_name.clone(),
            pool: info.pool_name.clone(),
            duid: hex(&binding.duid),
            ia: match v1::IaKind::try_from(binding.kind) {
                Ok(v1::IaKind::Na) => "na",
                Ok(v1::IaKind::Pd) => "pd",
                _ => "unknown",
            },
            iaid: binding.iaid,
            cluster_time_ms: now,
            valid_until_ms: moment(lease.valid_until_ms),
            valid_for_ms: moment(lease.valid_until_ms).map(|at| difference(at, now)),
            preferred_lifetime_secs: lifetime(lease.preferred_lifetime_secs),
            valid_lifetime_secs: lifetime(lease.valid_lifetime_secs),
            acked_until_ms: moment(lease.acked_until_ms),
            acked_for_ms: moment(lease.acked_until_ms).map(|at| difference(at, now)),
            state_since_ms: lease.state_since_ms,
            client_last_contact_ms: lease.client_last_contact_ms,
            frontend: some(&info.frontend),
            epoch: lease.epoch,
            version: lease.version,
            relay_peer_address: relayed.and_then(|relay| address(&relay.peer_address)),
            relay_chain: relayed.map(|relay| hex(&relay.relay_chain)),
            reconfigure: lease.reconfigure,
            fixed: info.fixed,
            host: some(&info.host),
            in_quarantine: info.quarantine_until_ms > 0,
            quarantine_for_ms: moment(info.quarantine_until_ms)
                .filter(|at| *at > 0)
                .map(|at| difference(at, now)),
            fqdn: lease.name.as_ref().map(|name| name.fqdn.escape_default().to_string()),
        }
    }
}

/// A record without a type of its own: fields with stable names, in order.
#[derive(Debug)]
pub(super) struct JsonRecord(pub(super) Vec<(&'static str, Value)>);

impl Serialize for JsonRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

/// One range.
pub(super) fn range(info: &v1::RangeInfo) -> JsonRecord {
    JsonRecord(vec![
        ("pool", info.pool.as_str().into()),
        ("slice", info.slice.into()),
        ("first", address(&info.first).map(|first| first.to_string()).into()),
        ("last", address(&info.last).map(|last| last.to_string()).into()),
        ("length_bits", info.length_bits.into()),
        ("state", info.state.as_str().into()),
        ("frontend", some(&info.frontend).into()),
        ("epoch", info.epoch.into()),
        ("leases", info.leases.into()),
    ])
}

/// One conflict that reconciliation found.
pub(super) fn conflict(info: &v1::ConflictInfo, now_ms: u64) -> JsonRecord {
    let lost_duid = octets(&info.lost_duid);
    let lost_until = moment(info.lost_valid_until_ms).filter(|_| lost_duid.is_some());
    JsonRecord(vec![
        ("number", info.number.into()),
        ("at_ms", info.at_ms.into()),
        ("ago_ms", now_ms.saturating_sub(info.at_ms).into()),
        ("kind", info.kind.as_str().into()),
        ("lease", info.prefix.as_ref().map(prefix_text).unwrap_or_default().into()),
        ("other_lease", info.other_prefix.as_ref().map(prefix_text).into()),
        ("kept_duid", hex(&info.kept_duid).into()),
        ("lost_duid", lost_duid.into()),
        ("lost_valid_until_ms", lost_until.into()),
        ("frontend", info.frontend.as_str().into()),
    ])
}

/// One event that the leader noted.
pub(super) fn event(info: &v1::EventInfo, now_ms: u64) -> JsonRecord {
    JsonRecord(vec![
        ("number", info.number.into()),
        ("at_ms", info.at_ms.into()),
        ("ago_ms", now_ms.saturating_sub(info.at_ms).into()),
        ("subject", info.subject.as_str().into()),
        ("what", info.what.as_str().into()),
        ("label", event_label(&info.what).into()),
        ("reason", info.reason.as_str().into()),
        ("time", (info.unix_ms > 0).then(|| moment_text(info.unix_ms)).flatten().into()),
        ("alarm", info.alarm.into()),
    ])
}

/// One generation of a pool. Counts are addresses or delegated prefixes, as decimal text, since a pool may have 2^64.
#[derive(Debug, Serialize)]
pub(super) struct PoolView {
    pub(super) pool: String,
    pub(super) id: u32,
    pub(super) relationship: Option<String>,
    pub(super) retired: bool,
    pub(super) shrinking: bool,
    pub(super) renew_only: bool,
    pub(super) waits_after_restore: bool,
    pub(super) slots: String,
    pub(super) granted: String,
    pub(super) closed: String,
    pub(super) free: String,
    /// Time until the first and until the last closed range opens. `null` inside: only an operator can open it.
    pub(super) closed_for_ms: Option<(Option<i64>, Option<i64>)>,
    pub(super) leases: BTreeMap<String, u64>,
    /// Reserved, registered or anycast, and without a lease.
    pub(super) set_aside: u64,
    /// What each frontend could give by itself. Empty for pools of more than 65,536.
    pub(super) shares: Vec<PoolShareView>,
}

/// What a frontend owns of a pool.
#[derive(Debug, Serialize)]
pub(super) struct PoolShareView {
    pub(super) frontend: String,
    pub(super) granted: u64,
    pub(super) free: u64,
}

/// Pools, by name.
pub(super) fn pools(answer: &v1::ListPoolsAnswer) -> Vec<PoolView> {
    let count = |octets: &[u8]| {
        <[u8; 16]>::try_from(octets).map_or_else(|_| hex(octets), |o| u128::from_be_bytes(o).to_string())
    };
    let until = |ms| moment(ms).map(|at| difference(at, answer.cluster_time_ms));
    let share = |share: &v1::PoolShare| PoolShareView {
        frontend: share.frontend.clone(),
        granted: share.granted,
        free: share.free,
    };
    let view = |info: &v1::PoolInfo| PoolView {
        pool: info.name.clone(),
        id: info.id,
        relationship: some(&info.relationship),
        retired: info.retired,
        shrinking: info.shrinking,
        renew_only: info.renew_only,
        waits_after_restore: info.waits_after_restore,
        slots: count(&info.slots),
        granted: count(&info.granted),
        closed: count(&info.closed),
        free: count(&info.free),
        closed_for_ms: (info.closed_first_ms > 0)
            .then(|| (until(info.closed_first_ms), until(info.closed_last_ms))),
        leases: info.leases.iter().map(|entry| (state_name(entry.state), entry.count)).collect(),
        set_aside: info.set_aside,
        shares: info.shares.iter().map(share).collect(),
    };
    answer.pools.iter().map(view).collect()
}

/// The outcome of draining a frontend, declaring it down, or taking either back.
#[derive(Debug, Serialize)]
pub(super) struct ActView {
    pub(super) frontend: String,
    pub(super) done: String,
    /// Epochs of the sessions that it concerns.
    pub(super) sessions: Vec<u64>,
}

/// The outcome of `reconfigure`.
#[derive(Debug, Serialize)]
pub(super) struct ReconfigureView {
    /// The number of the order; orders are counted from the founding of the cluster.
    pub(super) number: u64,
    /// How many leases have clients that can be asked.
    pub(super) leases: u64,
    pub(super) message: &'static str,
}

pub(super) fn some(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

fn octets(octets: &[u8]) -> Option<String> {
    (!octets.is_empty()).then(|| hex(octets))
}

fn moment(ms: u64) -> Option<u64> {
    (ms != u64::MAX).then_some(ms)
}

fn lifetime(secs: u32) -> Option<u32> {
    (secs != u32::MAX).then_some(secs)
}

fn difference(at: u64, now: u64) -> i64 {
    i64::try_from(i128::from(at) - i128::from(now)).unwrap_or(i64::MAX)
}

pub(super) fn address(octets: &[u8]) -> Option<Ipv6Addr> {
    <[u8; 16]>::try_from(octets).ok().map(Ipv6Addr::from)
}

pub(super) fn prefix_text(prefix: &v1::Prefix) -> String {
    match address(&prefix.address) {
        Some(address) if prefix.length_bits == 128 => address.to_string(),
        Some(address) => format!("{address}/{}", prefix.length_bits),
        None => hex(&prefix.address),
    }
}

/// The name of a state in RFC 8156.
fn state_name(raw: i32) -> String {
    LeaseState::try_from(raw).map_or_else(|_| format!("UNKNOWN-{raw}"), |state| state.name().to_owned())
}
