//! A lease as JSON, as a table row and in detail.

use std::net::Ipv6Addr;

use comfy_table::{Table, presets};
use leasehold_common::bytes::hex;
use leasehold_common::table::{or_dash, table, text};
use leasehold_proto::lease::{Lease, LeaseState};
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;
use leasehold_store_formats::history::ClientView;
use leasehold_store_formats::relay_path;
use leasehold_store_formats::search::Identifiers;
use serde::Serialize;

use crate::view::{
    WallClock, address, ago, difference, finite_time, mac_text, non_empty, prefix_text, state_name,
};

#[derive(Debug, Serialize)]
pub struct LeaseView {
    pub lease: String,
    pub state: String,
    pub link: String,
    pub pool: String,
    pub duid: String,
    pub ia: &'static str,
    pub iaid: u32,
    pub cluster_time_ms: u64,
    pub valid_until_ms: Option<u64>,
    pub valid_for_ms: Option<i64>,
    pub preferred_lifetime_secs: Option<u32>,
    pub valid_lifetime_secs: Option<u32>,
    pub acked_until_ms: Option<u64>,
    pub acked_for_ms: Option<i64>,
    pub state_since_ms: u64,
    pub client_last_contact_ms: u64,
    pub frontend: Option<String>,
    pub epoch: u64,
    pub version: u64,
    pub relay_peer_address: Option<Ipv6Addr>,
    pub relay_chain: Option<String>,
    /// Whether the client accepted Reconfigure and has its key.
    pub reconfigure: bool,
    pub fqdn: Option<String>,
    /// A fixed lease has no pool.
    pub fixed: bool,
    pub host: Option<String>,
    /// If this is set and `quarantine_for_ms` is `null`, the quarantine lasts until an operator ends it.
    pub in_quarantine: bool,
    pub quarantine_for_ms: Option<i64>,
    /// After a restore, why the lease is not known to be current.
    pub unconfirmed: Option<&'static str>,
    pub mac: Option<String>,
    /// This and the next three fields are RFC 3339 times.
    pub valid_until: Option<String>,
    pub state_since: Option<String>,
    pub client_last_contact: Option<String>,
    pub quarantine_until: Option<String>,
    /// This and the remaining fields are decoded from the relay data, as in the lease history.
    pub relay: Option<String>,
    pub link_address: Option<String>,
    pub interface_id: Option<String>,
    pub remote_id: Option<String>,
    pub subscriber_id: Option<String>,
}

/// The relay and port through which the client was last seen. The other fields are empty.
fn path_of(info: &v1::LeaseInfo) -> ClientView {
    let path = || relay_path::parse(Lease::try_from(info.lease.as_ref()?).ok()?.extra?.relay()?);
    ClientView::from(&v1::Holder { path: path(), ..Default::default() })
}

impl LeaseView {
    pub fn new(info: &v1::LeaseInfo) -> Self {
        let lease = info.lease.clone().unwrap_or_default();
        let unconfirmed = match lease.confirmation() {
            v1::Confirmation::Confirmed => None,
            v1::Confirmation::HandedOver | v1::Confirmation::Restored => Some("awaiting-renewal"),
            v1::Confirmation::Outdated => Some("outdated"),
            v1::Confirmation::Disputed => Some("disputed"),
        };
        let binding = lease.binding.unwrap_or_default();
        let now = info.cluster_time_ms;
        // Without a relay chain, `relay` holds the address of a directly connected client.
        let relayed = lease.relay.as_ref().filter(|relay| !relay.relay_chain.is_empty());
        let ClientView { relay, link_address, interface_id, remote_id, subscriber_id, .. } = path_of(info);
        let clock = WallClock::new(now, Some(info.unix_ms).filter(|ms| *ms > 0));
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
            unconfirmed,
            fixed: info.fixed,
            host: non_empty(&info.host),
            in_quarantine: info.quarantine_until_ms > 0,
            quarantine_for_ms: finite_time(info.quarantine_until_ms)
                .filter(|at| *at > 0)
                .map(|at| difference(at, now)),
            fqdn: lease
                .name
                .as_ref()
                .filter(|name| !name.is_cleared())
                .map(|name| name.fqdn.escape_default().to_string()),
            mac: mac_text(&Identifiers::of_info(info)),
            valid_until: clock.text(lease.valid_until_ms),
            state_since: clock.text(lease.state_since_ms),
            client_last_contact: clock.text(lease.client_last_contact_ms),
            quarantine_until: Some(info.quarantine_until_ms)
                .filter(|at| *at > 0)
                .and_then(|at| clock.text(at)),
            relay,
            link_address,
            interface_id,
            remote_id,
            subscriber_id,
        }
    }
}

fn lifetime(secs: u32) -> Option<u32> {
    (secs != u32::MAX).then_some(secs)
}

pub(crate) fn format_table(views: &[LeaseView]) -> String {
    let mut rows =
        table(["lease", "state", "valid", "link", "pool", "ia", "iaid", "duid", "frontend", "name", "mac"]);
    for view in views {
        rows.add_row([
            view.lease.clone(),
            view.state.clone(),
            valid(view),
            view.link.clone(),
            origin(view),
            view.ia.to_owned(),
            view.iaid.to_string(),
            view.duid.clone(),
            or_dash(view.frontend.as_ref()),
            or_dash(view.fqdn.as_ref().or(view.host.as_ref())),
            or_dash(view.mac.as_ref()),
        ]);
    }
    text(&rows)
}

pub(crate) fn format_details(view: &LeaseView, wide: bool) -> String {
    let mut fields = Table::new();
    fields.load_preset(presets::NOTHING);
    let now = view.cluster_time_ms;
    let secs = |secs: Option<u32>| {
        secs.map_or_else(|| "infinite".to_owned(), |secs| format_millis(u64::from(secs) * 1000))
    };
    let changed_by = match (&view.frontend, view.epoch) {
        (Some(frontend), _) => frontend.clone(),
        (None, 0) => "the store or an operator".to_owned(),
        (None, _) => "an earlier frontend session".to_owned(),
    };
    let mut rows = vec![
        ("lease", view.lease.clone()),
        ("state", format!("{}, changed {}", view.state, ago(now, view.state_since_ms))),
        ("valid", valid(view)),
        (
            "lifetimes",
            format!(
                "preferred {}, valid {}",
                secs(view.preferred_lifetime_secs),
                secs(view.valid_lifetime_secs)
            ),
        ),
        ("client", format!("duid {}, ia_{} {}", view.duid, view.ia, view.iaid)),
        ("last contact", ago(now, view.client_last_contact_ms)),
        ("link", view.link.clone()),
        ("pool", origin(view)),
        ("changed by", changed_by),
    ];
    if view.in_quarantine {
        let left = remaining(view.quarantine_for_ms);
        rows.insert(2, ("quarantine", format!("{left} (cannot end before the old lease expires)")));
    }
    if let Some(reason) = view.unconfirmed {
        rows.insert(2, ("unconfirmed", format!("{reason} (restored; another client may be using it)")));
    }
    if let Some(peer) = view.relay_peer_address {
        rows.push(("peer-address", peer.to_string()));
    }
    let known = [
        ("name", &view.fqdn),
        ("mac", &view.mac),
        ("relay", &view.relay),
        ("interface-id", &view.interface_id),
        ("remote-id", &view.remote_id),
        ("subscriber-id", &view.subscriber_id),
    ];
    rows.extend(known.into_iter().filter_map(|(label, value)| Some((label, value.clone()?))));
    if wide {
        rows.extend([
            (
                "acknowledged",
                if view.fixed || view.acked_until_ms == Some(0) {
                    "-".to_owned()
                } else {
                    format!("by the store as valid {}", remaining(view.acked_for_ms))
                },
            ),
            ("epoch", view.epoch.to_string()),
            ("version", view.version.to_string()),
        ]);
    }
    for (label, value) in rows {
        fields.add_row([label.to_owned(), value]);
    }
    text(&fields)
}

/// The remaining validity of an active or expired lease.
pub(crate) fn valid(view: &LeaseView) -> String {
    let is_assigned =
        [LeaseState::Active, LeaseState::Expired].iter().any(|state| state.name() == view.state);
    if is_assigned { remaining(view.valid_for_ms) } else { "-".to_owned() }
}

/// `for 1h 3m`, `forever`, `until 5m ago`.
fn remaining(duration_ms: Option<i64>) -> String {
    match duration_ms {
        None => "forever".to_owned(),
        Some(ms) if ms >= 0 => format!("for {}", format_millis(ms.unsigned_abs())),
        Some(ms) => format!("until {} ago", format_millis(ms.unsigned_abs())),
    }
}

/// The pool of a lease, or the host of a fixed one.
fn origin(view: &LeaseView) -> String {
    match &view.host {
        Some(host) => format!("fixed:{host}"),
        None if view.fixed => "fixed".to_owned(),
        None => view.pool.clone(),
    }
}
