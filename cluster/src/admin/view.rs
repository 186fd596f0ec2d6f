//! Structured output of `leasehold admin`. Field names are stable.
//!
//! Data that [`super::table`] also needs in converted form has its own type, and the rest uses [`JsonRecord`].
//! Frontends and store nodes are serialized as received.
//!
//! Times are cluster time in milliseconds, with `null` for never. Durations are relative to the response's cluster
//! time and negative for the past. Client-controlled data is hex or escaped, and Reconfigure keys are omitted
//! (SEC-07).

use std::collections::BTreeMap;
use std::net::Ipv6Addr;

use leasehold_proto::event::event_label;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::v1;
use leasehold_store_formats::history::format_timestamp;
use serde::{Serialize, Serializer};
use serde_json::Value;

use super::hex;

#[derive(Debug, Serialize)]
pub(super) struct StatusView {
    pub(super) cluster: String,
    pub(super) node: String,
    pub(super) leader: Option<String>,
    pub(super) term: u64,
    pub(super) applied_index: u64,
    pub(super) cluster_time_ms: u64,
    pub(super) incarnation: u32,
    /// After a restore, no ranges are granted until this time.
    pub(super) grants_held_until_ms: Option<u64>,
    /// Pools exempt from the hold.
    pub(super) pools_not_held: Vec<String>,
    /// The hold ends early once these frontends have reported their leases.
    pub(super) frontends_awaited: Vec<String>,
    pub(super) network_version: u64,
    pub(super) leases: BTreeMap<String, u64>,
    /// The number of active fixed leases. `leases` counts only leases from pools.
    pub(super) fixed_leases: u64,
    pub(super) reservations: u64,
    pub(super) reservations_waiting: u64,
    pub(super) relationships: Vec<RelationshipView>,
    /// Problems that do not stop service, one sentence each.
    pub(super) warnings: Vec<String>,
}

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
    pub(super) fn new(response: &v1::StatusAnswer) -> Self {
        let leases = response.leases.iter().map(|entry| (state_name(entry.state), entry.count));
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
            node: response.node.clone(),
            leader: non_empty(&response.leader),
            term: response.term,
            applied_index: response.applied_index,
            cluster_time_ms: response.cluster_time_ms,
            incarnation: response.incarnation,
            grants_held_until_ms: (response.grants_held_until_ms > response.cluster_time_ms)
                .then_some(response.grants_held_until_ms),
            frontends_awaited: response.frontends_awaited.clone(),
            pools_not_held: response.pools_not_held.clone(),
            network_version: response.network_version,
            leases: leases.collect(),
            fixed_leases: response.fixed_leases,
            reservations: response.reservations,
            reservations_waiting: response.reservations_waiting,
            relationships: relationships.collect(),
            warnings: response.warnings.clone(),
        }
    }
}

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
    /// If this is set and `quarantine_for_ms` is `null`, the quarantine lasts until an operator ends it.
    pub(super) in_quarantine: bool,
    pub(super) quarantine_for_ms: Option<i64>,
}

impl LeaseView {
    pub(super) fn new(info: &v1::LeaseInfo) -> Self {
        let lease = info.lease.clone().unwrap_or_default();
        let binding = lease.binding.unwrap_or_default();
        let now = info.cluster_time_ms;
        // Without a relay chain, `relay` holds the address of a directly connected client.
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
            valid_until_ms: finite_time(lease.valid_until_ms),
            valid_for_ms: finite_time(lease.valid_until_ms).map(|at| difference(at, now)),
            preferred_lifetime_secs: lifetime(lease.preferred_lifetime_secs),
            valid_lifetime_secs: lifetime(lease.valid_lifetime_secs),
            acked_until_ms: finite_time(lease.acked_until_ms),
            acked_for_ms: finite_time(lease.acked_until_ms).map(|at| difference(at, now)),
            state_since_ms: lease.state_since_ms,
            client_last_contact_ms: lease.client_last_contact_ms,
            frontend: non_empty(&info.frontend),
            epoch: lease.epoch,
            version: lease.version,
            relay_peer_address: relayed.and_then(|relay| address(&relay.peer_address)),
            relay_chain: relayed.map(|relay| hex(&relay.relay_chain)),
            reconfigure: lease.reconfigure,
            fixed: info.fixed,
            host: non_empty(&info.host),
            in_quarantine: info.quarantine_until_ms > 0,
            quarantine_for_ms: finite_time(info.quarantine_until_ms)
                .filter(|at| *at > 0)
                .map(|at| difference(at, now)),
            fqdn: lease.name.as_ref().map(|name| name.fqdn.escape_default().to_string()),
        }
    }
}

/// An ad hoc JSON object with ordered fields.
#[derive(Debug)]
pub(super) struct JsonRecord(pub(super) Vec<(&'static str, Value)>);

impl Serialize for JsonRecord {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_map(self.0.iter().map(|(name, value)| (name, value)))
    }
}

pub(super) fn range(info: &v1::RangeInfo) -> JsonRecord {
    JsonRecord(vec![
        ("pool", info.pool.as_str().into()),
        ("slice", info.slice.into()),
        ("first", address(&info.first).map(|first| first.to_string()).into()),
        ("last", address(&info.last).map(|last| last.to_string()).into()),
        ("length_bits", info.length_bits.into()),
        ("state", info.state.as_str().into()),
        ("frontend", non_empty(&info.frontend).into()),
        ("epoch", info.epoch.into()),
        ("leases", info.leases.into()),
    ])
}

pub(super) fn conflict(info: &v1::ConflictInfo, now_ms: u64) -> JsonRecord {
    let lost_duid = non_empty_hex(&info.lost_duid);
    let lost_until = finite_time(info.lost_valid_until_ms).filter(|_| lost_duid.is_some());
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

pub(super) fn event(info: &v1::EventInfo, now_ms: u64) -> JsonRecord {
    JsonRecord(vec![
        ("number", info.number.into()),
        ("at_ms", info.at_ms.into()),
        ("ago_ms", now_ms.saturating_sub(info.at_ms).into()),
        ("subject", info.subject.as_str().into()),
        ("what", info.what.as_str().into()),
        ("label", event_label(&info.what).into()),
        ("reason", info.reason.as_str().into()),
        ("time", (info.unix_ms > 0).then(|| format_timestamp(info.unix_ms)).flatten().into()),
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
    /// Time until the first and the last closed range reopen. An inner `null` means that operator action is required.
    pub(super) closed_for_ms: Option<(Option<i64>, Option<i64>)>,
    pub(super) leases: BTreeMap<String, u64>,
    /// Reserved, registered or anycast, and without a lease.
    pub(super) set_aside: u64,
    /// Each frontend's reserve. Empty for pools larger than 65,536.
    pub(super) shares: Vec<PoolShareView>,
}

/// A frontend's share of a pool.
#[derive(Debug, Serialize)]
pub(super) struct PoolShareView {
    pub(super) frontend: String,
    pub(super) granted: u64,
    pub(super) free: u64,
}

/// Pools, by name.
pub(super) fn pools(response: &v1::ListPoolsAnswer) -> Vec<PoolView> {
    let count = |bytes: &[u8]| {
        <[u8; 16]>::try_from(bytes).map_or_else(|_| hex(bytes), |o| u128::from_be_bytes(o).to_string())
    };
    let until = |ms| finite_time(ms).map(|at| difference(at, response.cluster_time_ms));
    let share = |share: &v1::PoolShare| PoolShareView {
        frontend: share.frontend.clone(),
        granted: share.granted,
        free: share.free,
    };
    let view = |info: &v1::PoolInfo| PoolView {
        pool: info.name.clone(),
        id: info.id,
        relationship: non_empty(&info.relationship),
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
    response.pools.iter().map(view).collect()
}

/// The result of an `admin frontend` command.
#[derive(Debug, Serialize)]
pub(super) struct ActionView {
    pub(super) frontend: String,
    pub(super) done: String,
    /// Epochs of the affected sessions.
    pub(super) sessions: Vec<u64>,
}

/// The outcome of `reconfigure`.
#[derive(Debug, Serialize)]
pub(super) struct ReconfigureView {
    /// The request's sequence number, counted since bootstrap.
    pub(super) number: u64,
    /// The number of leases whose clients accept Reconfigure.
    pub(super) leases: u64,
    pub(super) message: &'static str,
}

pub(super) fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

fn non_empty_hex(bytes: &[u8]) -> Option<String> {
    (!bytes.is_empty()).then(|| hex(bytes))
}

fn finite_time(ms: u64) -> Option<u64> {
    (ms != u64::MAX).then_some(ms)
}

fn lifetime(secs: u32) -> Option<u32> {
    (secs != u32::MAX).then_some(secs)
}

fn difference(at: u64, now: u64) -> i64 {
    i64::try_from(i128::from(at) - i128::from(now)).unwrap_or(i64::MAX)
}

pub(super) fn address(bytes: &[u8]) -> Option<Ipv6Addr> {
    <[u8; 16]>::try_from(bytes).ok().map(Ipv6Addr::from)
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
