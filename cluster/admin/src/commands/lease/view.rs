//! A lease as a table row and in detail.

use comfy_table::{Table, presets};
use leasehold_common::table::{or_dash, table, text};
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;
use leasehold_store_core::lookups::answer::is_answer_name;
use leasehold_store_formats::lease::{ClientLease, last_contact_unix_ms};
use leasehold_store_formats::wall_clock::WallClock;

use crate::view::{ago, time_until};

/// The state as RFC 8156 writes it.
pub(crate) fn state(lease: &ClientLease) -> String {
    lease.state.to_uppercase().replace('_', "-")
}

pub(crate) fn format_table(leases: &[v1::LeaseInfo]) -> String {
    let mut rows = table([
        "lease", "state", "valid", "link", "pool", "ia", "iaid", "duid", "frontend", "name", "mac",
    ]);
    for info in leases {
        let lease = ClientLease::from(info);
        rows.add_row([
            lease.address.clone(),
            state(&lease),
            valid(info),
            lease.link.clone(),
            origin(&lease),
            lease.ia.to_owned(),
            lease.iaid.to_string(),
            lease.duid.clone(),
            or_dash(lease.frontend.as_ref()),
            or_dash(name(&lease)),
            or_dash(lease.mac.as_ref()),
        ]);
    }
    text(&rows)
}

pub(crate) fn format_details(info: &v1::LeaseInfo, wide: bool) -> String {
    let lease = ClientLease::from(info);
    let record = info.lease.clone().unwrap_or_default();
    let now = info.cluster_time_ms;
    // Cluster time omits outages, so times in the past are compared on the wall clock.
    let clock = WallClock::of_response(&info.clock, now, info.unix_ms);
    let now_unix_ms = clock.unix_ms(now).unwrap_or(0).max(info.unix_ms);
    let since = |unix_ms: Option<u64>| ago(now_unix_ms, unix_ms.unwrap_or(now_unix_ms));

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
                state(&lease),
                since(clock.unix_ms(record.state_since_ms))
            ),
        ),
        ("valid", valid(info)),
        (
            "lifetimes",
            format!(
                "preferred {}, valid {}",
                lifetime(lease.preferred_lifetime_secs),
                lifetime(lease.valid_lifetime_secs)
            ),
        ),
        (
            "client",
            format!("duid {}, ia_{} {}", lease.duid, lease.ia, lease.iaid),
        ),
        ("last contact", since(last_contact_unix_ms(info))),
        ("link", lease.link.clone()),
        ("pool", origin(&lease)),
        ("changed by", changed_by),
    ];

    if lease.in_quarantine {
        let left = remaining(info.quarantine_until_ms, now);
        let reason = if info.declined {
            "declined by the client"
        } else {
            "cannot end before the old lease expires"
        };
        rows.insert(2, ("quarantine", format!("{left} ({reason})")));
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

    rows.extend(identifiers(&lease));

    if wide {
        rows.extend([
            (
                "acknowledged",
                if lease.fixed || record.acked_until_ms == 0 {
                    "-".to_owned()
                } else {
                    format!(
                        "by the store as valid {}",
                        remaining(record.acked_until_ms, now)
                    )
                },
            ),
            ("epoch", record.epoch.to_string()),
            ("version", record.version.to_string()),
        ]);
    }

    let mut fields = Table::new();
    fields.load_style(presets::NOTHING);
    for (label, value) in rows {
        fields.add_row([label.to_owned(), value]);
    }
    text(&fields)
}

/// The client's identifiers that are known, each with its label.
fn identifiers(lease: &ClientLease) -> Vec<(&'static str, String)> {
    let peer_address = lease.peer_address.map(|peer| peer.to_string());
    let reserved_for = lease.reserved_for.as_ref().filter(|_| !lease.fixed);

    [
        ("peer-address", peer_address.as_ref()),
        ("reserved for", reserved_for),
        ("name", lease.fqdn.as_ref()),
        ("mac", lease.mac.as_ref()),
        ("relay", lease.relay.as_ref()),
        ("interface-id", lease.interface_id.as_ref()),
        ("remote-id", lease.remote_id.as_ref()),
        ("subscriber-id", lease.subscriber_id.as_ref()),
    ]
    .into_iter()
    .filter_map(|(label, value)| Some((label, value?.clone())))
    .collect()
}

fn lifetime(secs: Option<u32>) -> String {
    match secs {
        Some(secs) => format_millis(u64::from(secs) * 1000),
        None => "infinite".to_owned(),
    }
}

/// The remaining validity of an active or expired lease.
pub(crate) fn valid(info: &v1::LeaseInfo) -> String {
    match &info.lease {
        Some(lease)
            if matches!(
                lease.state(),
                v1::LeaseState::Active | v1::LeaseState::Expired
            ) =>
        {
            remaining(lease.valid_until_ms, info.cluster_time_ms)
        }
        _ => "-".to_owned(),
    }
}

/// `for 1h 3m`, `forever`, `until 5m ago`.
fn remaining(until_ms: u64, now_ms: u64) -> String {
    match time_until(until_ms, now_ms) {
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
