//! A lease as JSON, as a table row and in detail.

use comfy_table::{Table, presets};
use leasehold_common::bytes::hex;
use leasehold_common::table::{or_dash, table, text};
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;
use leasehold_store_core::lookups::answer::is_answer_name;
use leasehold_store_formats::lease::ClientLease;
use serde::Serialize;
use serde::ser::{SerializeMap, Serializer};

use crate::view::{ago, difference, finite_time};

/// A lease with the store's own timestamps and versions.
#[derive(Debug)]
pub(crate) struct LeaseRow {
    pub(crate) resource: ClientLease,
    record: Record,
}

#[derive(Debug)]
struct Record {
    cluster_time_ms: u64,
    valid_until_ms: Option<u64>,
    valid_for_ms: Option<i64>,
    acked_until_ms: Option<u64>,
    acked_for_ms: Option<i64>,
    state_since_ms: u64,
    client_last_contact_ms: u64,
    epoch: u64,
    version: u64,
    relay_chain: Option<String>,
    quarantine_for_ms: Option<i64>,
}

impl LeaseRow {
    pub(crate) fn new(info: &v1::LeaseInfo) -> Self {
        let lease = info.lease.clone().unwrap_or_default();
        let now = info.cluster_time_ms;
        let from_now = |at_ms| finite_time(at_ms).map(|at| difference(at, now));
        let relay_chain = lease
            .relay
            .map(|relay| hex(&relay.relay_chain))
            .filter(|chain| !chain.is_empty());

        let record = Record {
            cluster_time_ms: now,
            valid_until_ms: finite_time(lease.valid_until_ms),
            valid_for_ms: from_now(lease.valid_until_ms),
            acked_until_ms: finite_time(lease.acked_until_ms),
            acked_for_ms: from_now(lease.acked_until_ms),
            state_since_ms: lease.state_since_ms,
            client_last_contact_ms: lease.client_last_contact_ms,
            epoch: lease.epoch,
            version: lease.version,
            relay_chain,
            quarantine_for_ms: if info.quarantine_until_ms > 0 {
                from_now(info.quarantine_until_ms)
            } else {
                None
            },
        };
        Self {
            resource: info.into(),
            record,
        }
    }

    /// The state as RFC 8156 writes it.
    pub(crate) fn state(&self) -> String {
        self.resource.state.to_uppercase().replace('_', "-")
    }
}

/// The fields of earlier releases, followed by the resource.
impl Serialize for LeaseRow {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let lease = &self.resource;
        let mut map = serializer.serialize_map(None)?;
        macro_rules! copy {
            ($from:expr; $($field:ident)+) => { $(map.serialize_entry(stringify!($field), &$from.$field)?;)+ };
        }

        map.serialize_entry("lease", &lease.address)?;
        map.serialize_entry("state", &self.state())?;
        copy!(lease; link);
        map.serialize_entry("pool", lease.pool.as_deref().unwrap_or_default())?;
        copy!(lease; duid ia iaid);
        copy!(self.record; cluster_time_ms valid_until_ms valid_for_ms);
        copy!(lease; preferred_lifetime_secs valid_lifetime_secs);
        copy!(self.record; acked_until_ms acked_for_ms state_since_ms client_last_contact_ms);
        copy!(lease; frontend);
        copy!(self.record; epoch version);
        map.serialize_entry("relay_peer_address", &lease.peer_address)?;
        copy!(self.record; relay_chain);
        copy!(lease; reconfigure fqdn fixed host in_quarantine);
        copy!(self.record; quarantine_for_ms);
        copy!(lease; unconfirmed mac valid_until state_since client_last_contact quarantine_until);
        copy!(lease; relay link_address interface_id remote_id subscriber_id);
        map.serialize_entry("resource", lease)?;
        map.end()
    }
}

pub(crate) fn format_table(leases: &[LeaseRow]) -> String {
    let mut rows = table([
        "lease", "state", "valid", "link", "pool", "ia", "iaid", "duid", "frontend", "name", "mac",
    ]);
    for row in leases {
        let lease = &row.resource;
        rows.add_row([
            lease.address.clone(),
            row.state(),
            valid(row),
            lease.link.clone(),
            origin(lease),
            lease.ia.to_owned(),
            lease.iaid.to_string(),
            lease.duid.clone(),
            or_dash(lease.frontend.as_ref()),
            or_dash(name(lease)),
            or_dash(lease.mac.as_ref()),
        ]);
    }
    text(&rows)
}

pub(crate) fn format_details(row: &LeaseRow, wide: bool) -> String {
    let LeaseRow {
        resource: lease,
        record,
    } = row;
    let now = record.cluster_time_ms;
    let secs = |secs: Option<u32>| {
        secs.map_or_else(
            || "infinite".to_owned(),
            |secs| format_millis(u64::from(secs) * 1000),
        )
    };
    let changed_by = match (&lease.frontend, record.epoch) {
        (Some(frontend), _) => frontend.clone(),
        (None, 0) => "the store or an operator".to_owned(),
        (None, _) => "an earlier frontend session".to_owned(),
    };

    let mut rows = vec![
        ("lease", lease.address.clone()),
        (
            "state",
            format!(
                "{}, changed {}",
                row.state(),
                ago(now, record.state_since_ms)
            ),
        ),
        ("valid", valid(row)),
        (
            "lifetimes",
            format!(
                "preferred {}, valid {}",
                secs(lease.preferred_lifetime_secs),
                secs(lease.valid_lifetime_secs)
            ),
        ),
        (
            "client",
            format!("duid {}, ia_{} {}", lease.duid, lease.ia, lease.iaid),
        ),
        ("last contact", ago(now, record.client_last_contact_ms)),
        ("link", lease.link.clone()),
        ("pool", origin(lease)),
        ("changed by", changed_by),
    ];

    if lease.in_quarantine {
        let left = remaining(record.quarantine_for_ms);
        rows.insert(
            2,
            (
                "quarantine",
                format!("{left} (cannot end before the old lease expires)"),
            ),
        );
    }
    if let Some(reason) = lease.unconfirmed {
        rows.insert(
            2,
            (
                "unconfirmed",
                format!("{reason} (restored; another client may be using it)"),
            ),
        );
    }

    if let Some(peer) = lease.peer_address {
        rows.push(("peer-address", peer.to_string()));
    }
    let known = [
        (
            "reserved for",
            if lease.fixed {
                &None
            } else {
                &lease.reserved_for
            },
        ),
        ("name", &lease.fqdn),
        ("mac", &lease.mac),
        ("relay", &lease.relay),
        ("interface-id", &lease.interface_id),
        ("remote-id", &lease.remote_id),
        ("subscriber-id", &lease.subscriber_id),
    ];
    rows.extend(
        known
            .into_iter()
            .filter_map(|(label, value)| Some((label, value.clone()?))),
    );

    if wide {
        rows.extend([
            (
                "acknowledged",
                if lease.fixed || record.acked_until_ms == Some(0) {
                    "-".to_owned()
                } else {
                    format!("by the store as valid {}", remaining(record.acked_for_ms))
                },
            ),
            ("epoch", record.epoch.to_string()),
            ("version", record.version.to_string()),
        ]);
    }

    let mut fields = Table::new();
    fields.load_preset(presets::NOTHING);
    for (label, value) in rows {
        fields.add_row([label.to_owned(), value]);
    }
    text(&fields)
}

/// The remaining validity of an active or expired lease.
pub(crate) fn valid(row: &LeaseRow) -> String {
    let is_assigned = ["active", "expired"].contains(&row.resource.state.as_str());
    if is_assigned {
        remaining(row.record.valid_for_ms)
    } else {
        "-".to_owned()
    }
}

/// `for 1h 3m`, `forever`, `until 5m ago`.
fn remaining(duration_ms: Option<i64>) -> String {
    match duration_ms {
        None => "forever".to_owned(),
        Some(ms) if ms >= 0 => format!("for {}", format_millis(ms.unsigned_abs())),
        Some(ms) => format!("until {} ago", format_millis(ms.unsigned_abs())),
    }
}

/// A lookup's answer has no name worth showing, so the client's line takes its place.
pub(crate) fn name(lease: &ClientLease) -> Option<&String> {
    let host = match &lease.host {
        Some(host) if is_answer_name(host) => {
            [&lease.subscriber_id, &lease.interface_id, &lease.remote_id]
                .into_iter()
                .find_map(Option::as_ref)
        }
        host => host.as_ref(),
    };
    lease.fqdn.as_ref().or(host)
}

/// The pool of a lease, or the host of a fixed one.
fn origin(lease: &ClientLease) -> String {
    match &lease.host {
        Some(host) if is_answer_name(host) => "fixed:lookup".to_owned(),
        Some(host) => format!("fixed:{host}"),
        None if lease.fixed => "fixed".to_owned(),
        None => lease.pool.clone().unwrap_or_default(),
    }
}
