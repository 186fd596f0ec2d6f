//! Human-readable output of `leasehold admin`. Times are relative, and there are no escape sequences, so the text can
//! be piped.

use comfy_table::{Table, presets};
use leasehold_proto::event::event_label;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::time::format_millis;
use leasehold_proto::v1;

use super::hex;
use super::history::datetime;
use super::view::{ActionView, LeaseView, PoolView, ReconfigureView, StatusView, address, prefix_text};

/// An empty table with these columns.
pub(crate) fn table<const N: usize>(header: [&str; N]) -> Table {
    let mut table = Table::new();
    table.load_preset(presets::NOTHING).set_header(header);
    table
}

/// Renders a table without trailing spaces, wrapped to the terminal if there is one.
pub(crate) fn text(table: &Table) -> String {
    if let Some(fitted) =
        crate::output::terminal_size().and_then(|(width, _)| super::fit::wrap_table(table, width.into()))
    {
        return fitted;
    }
    table.lines().map(|line| line.trim_end().to_owned()).collect::<Vec<_>>().join("\n")
}

fn yes_no(flag: bool) -> String {
    if flag { "yes" } else { "no" }.to_owned()
}

pub(super) fn or_dash(text: Option<&String>) -> String {
    text.cloned().unwrap_or_else(|| "-".to_owned())
}

pub(super) fn dash_if_empty(text: &str) -> String {
    if text.is_empty() { "-" } else { text }.to_owned()
}

/// The remaining validity of an active or expired lease.
fn valid(view: &LeaseView) -> String {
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

fn ago(now: u64, at: u64) -> String {
    format!("{} ago", format_millis(now.saturating_sub(at)))
}

pub(super) fn status(view: &StatusView) -> String {
    let mut fields = Table::new();
    fields.load_preset(presets::NOTHING);
    let leader = view.leader.clone().unwrap_or_else(|| "none; the store cannot accept writes".to_owned());
    let leases: Vec<String> = view.leases.iter().map(|(state, count)| format!("{count} {state}")).collect();
    for (label, value) in [
        ("cluster", view.cluster.clone()),
        ("queried node", view.node.clone()),
        ("leader", format!("{leader} (term {})", view.term)),
        ("applied", format!("log index {}", view.applied_index)),
        (
            "cluster time",
            format!("{} (incarnation {})", format_millis(view.cluster_time_ms), view.incarnation),
        ),
        ("network", format!("version {}", view.network_version)),
        ("leases", if leases.is_empty() { "none".to_owned() } else { leases.join(", ") }),
    ] {
        fields.add_row([label.to_owned(), value]);
    }
    if view.reservations > 0 {
        let StatusView { fixed_leases, reservations, reservations_waiting, .. } = view;
        fields.add_row([
            "reservations".to_owned(),
            format!("{reservations} ({fixed_leases} in use, {reservations_waiting} pending)"),
        ]);
    }
    if let Some(until) = view.grants_held_until_ms {
        let held = match until {
            u64::MAX => {
                "until an operator overrides the hold (a pool has unlimited autonomy or lifetimes)".to_owned()
            }
            until => format!("for another {}", format_millis(until.saturating_sub(view.cluster_time_ms))),
        };
        let exceptions = match view.pools_not_held.as_slice() {
            [] => String::new(),
            pools => format!(", except in {}", pools.join(", ")),
        };
        let earlier = match view.frontends_awaited.as_slice() {
            [] => String::new(),
            names => format!(
                ". The hold ends early once these frontends report their leases, which they cannot do if \
                 restarted: {}",
                names.join(", ")
            ),
        };
        fields.add_row([
            "restore hold".to_owned(),
            format!("no ranges will be granted {held}{exceptions}{earlier}"),
        ]);
    }
    let mut out = text(&fields);
    if !view.relationships.is_empty() {
        let header = ["relationship", "state", "primary", "up", "secondary", "up", "changed", "reason"];
        let mut relationships = table(header);
        for r in &view.relationships {
            let up = |live: bool| if r.state == "UNKNOWN" { "unknown".to_owned() } else { yes_no(live) };
            relationships.add_row([
                r.name.clone(),
                r.state.clone(),
                r.primary.clone(),
                up(r.primary_live),
                or_dash(r.secondary.as_ref()),
                r.secondary_live.map_or_else(|| "-".to_owned(), up),
                if r.since_ms == 0 { "-".to_owned() } else { ago(view.cluster_time_ms, r.since_ms) },
                or_dash(r.reason.as_ref()),
            ]);
        }
        out.push_str("\n\n");
        out.push_str(&text(&relationships));
    }
    for warning in &view.warnings {
        out.push_str("\n\nwarning: ");
        out.push_str(warning);
    }
    out
}

pub(super) fn leases(views: &[LeaseView]) -> String {
    let mut rows = table(["lease", "state", "valid", "link", "pool", "ia", "iaid", "duid", "frontend"]);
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
        ]);
    }
    text(&rows)
}

pub(super) fn lease(view: &LeaseView) -> String {
    let mut fields = Table::new();
    fields.load_preset(presets::NOTHING);
    let now = view.cluster_time_ms;
    let secs = |secs: Option<u32>| {
        secs.map_or_else(|| "infinite".to_owned(), |secs| format_millis(u64::from(secs) * 1000))
    };
    let changed_by = match (&view.frontend, view.epoch) {
        (Some(frontend), epoch) => format!("{frontend}, epoch {epoch}"),
        (None, 0) => "the store or an operator".to_owned(),
        (None, epoch) => format!("an earlier frontend session, epoch {epoch}"),
    };
    let mut rows = vec![
        ("lease", view.lease.clone()),
        ("state", format!("{}, changed {}", view.state, ago(now, view.state_since_ms))),
        ("valid", valid(view)),
        (
            "acknowledged",
            if view.fixed || view.acked_until_ms == Some(0) {
                "-".to_owned()
            } else {
                format!("by the store as valid {}", remaining(view.acked_for_ms))
            },
        ),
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
        ("version", view.version.to_string()),
    ];
    if view.in_quarantine {
        let left = remaining(view.quarantine_for_ms);
        rows.insert(2, ("quarantine", format!("{left} (cannot end before the old lease expires)")));
    }
    if let Some(peer) = view.relay_peer_address {
        rows.push(("peer-address", peer.to_string()));
    }
    if let Some(fqdn) = &view.fqdn {
        rows.push(("DNS name", fqdn.clone()));
    }
    for (label, value) in rows {
        fields.add_row([label.to_owned(), value]);
    }
    text(&fields)
}

pub(super) fn ranges(ranges: &[v1::RangeInfo]) -> String {
    let mut rows = table(["pool", "index", "first", "last", "state", "frontend", "epoch", "leases"]);
    for range in ranges {
        let bound = |bytes: &[u8]| match (address(bytes), range.length_bits) {
            (None, _) => "-".to_owned(),
            (Some(address), 128) => address.to_string(),
            (Some(address), length) => format!("{address}/{length}"),
        };
        rows.add_row([
            range.pool.clone(),
            range.slice.to_string(),
            bound(&range.first),
            bound(&range.last),
            range.state.clone(),
            dash_if_empty(&range.frontend),
            range.epoch.to_string(),
            range.leases.to_string(),
        ]);
    }
    text(&rows)
}

/// A short label for the session's state.
pub(super) fn session(info: &v1::FrontendInfo) -> &'static str {
    match info {
        _ if info.epoch == 0 => "never seen",
        v1::FrontendInfo { removed: true, .. } => "removed",
        v1::FrontendInfo { closed: true, .. } => "closed",
        v1::FrontendInfo { declared_down: true, .. } => "declared down",
        v1::FrontendInfo { proven_gone: true, .. } => "proven gone",
        v1::FrontendInfo { current: false, .. } => "superseded",
        v1::FrontendInfo { ended: true, .. } => "ended",
        v1::FrontendInfo { draining: true, .. } => "draining",
        _ => "current",
    }
}

/// The label that tables show for a frontend or session state. The console's JSON keeps the original value.
pub(crate) fn state_label(state: &str) -> &str {
    match state {
        "live" => "up",
        "not heard" => "down",
        "closed" => "stopped",
        "proven gone" => "terminated",
        other => other,
    }
}

/// The human-readable form of the JSON field `done`, whose values are stable.
pub(super) fn done_label(done: &str) -> &str {
    match done {
        "votes" => "is a voter",
        "leads" => "is the leader",
        "serves again" => "back in service",
        "was draining already" => "already draining",
        "was added already" => "already added",
        "was retired already" => "already retired",
        "not down after all" => "no longer declared down",
        other => other,
    }
}

pub(super) fn frontends(sessions: &[v1::FrontendInfo]) -> String {
    let mut rows = table([
        "frontend",
        "epoch",
        "session",
        "up",
        "autonomy renewed",
        "ranges",
        "closed",
        "unreported",
        "sequence",
        "acked index",
        "network",
        "version",
        "links down",
    ]);
    for info in sessions {
        let was_seen = info.epoch != 0;
        rows.add_row([
            info.name.clone(),
            info.epoch.to_string(),
            state_label(session(info)).to_owned(),
            yes_no(info.live),
            if was_seen { format!("{} ago", format_millis(info.extended_ms_ago)) } else { "-".to_owned() },
            info.ranges_granted.to_string(),
            info.ranges_closed.to_string(),
            info.dirty_leases.to_string(),
            info.applied_sequence.to_string(),
            info.acked_index.to_string(),
            info.network_version.to_string(),
            dash_if_empty(&info.version),
            dash_if_empty(&info.links_down.join("; ")),
        ]);
    }
    text(&rows)
}

pub(super) fn nodes(nodes: &[v1::StoreNodeInfo]) -> String {
    let mut rows = table(["node", "address", "raft id", "role", "reachable", "matched index", "version"]);
    for node in nodes {
        rows.add_row([
            node.name.clone(),
            node.address.clone(),
            node.raft_id.to_string(),
            node.role.clone(),
            yes_no(node.reachable),
            node.matched_index.to_string(),
            dash_if_empty(&node.version),
        ]);
    }
    text(&rows)
}

pub(super) fn conflicts(conflicts: &[v1::ConflictInfo], now_ms: u64) -> String {
    let mut rows =
        table(["number", "detected", "kind", "lease", "kept by", "lost by", "other lease", "frontend"]);
    for conflict in conflicts {
        rows.add_row([
            conflict.number.to_string(),
            ago(now_ms, conflict.at_ms),
            conflict.kind.clone(),
            conflict.prefix.as_ref().map(prefix_text).unwrap_or_default(),
            hex(&conflict.kept_duid),
            dash_if_empty(&hex(&conflict.lost_duid)),
            or_dash(conflict.other_prefix.as_ref().map(prefix_text).as_ref()),
            conflict.frontend.clone(),
        ]);
    }
    text(&rows)
}

pub(super) fn events(events: &[v1::EventInfo], now_ms: u64) -> String {
    let mut rows = table(["number", "time", "subject", "event", "reason"]);
    for event in events {
        rows.add_row([
            event.number.to_string(),
            if event.unix_ms == 0 { ago(now_ms, event.at_ms) } else { datetime::text(event.unix_ms) },
            event.subject.clone(),
            event_label(&event.what),
            event.reason.clone(),
        ]);
    }
    text(&rows)
}

pub(super) fn reconfigure(view: &ReconfigureView) -> String {
    let ReconfigureView { number, leases, message } = view;
    format!("Reconfigure request {number}: asking the clients of {leases} leases to send {message}")
}

pub(super) fn action(view: &ActionView) -> String {
    let sessions: Vec<String> = view.sessions.iter().map(ToString::to_string).collect();
    match sessions[..] {
        [] => format!("{}: {}", view.frontend, done_label(&view.done)),
        _ => format!("{}: {} (sessions {})", view.frontend, done_label(&view.done), sessions.join(", ")),
    }
}

pub(super) fn pools(views: &[PoolView]) -> String {
    let header = [
        "pool",
        "relationship",
        "size",
        "granted",
        "not granted",
        "closed",
        "reopens",
        "leases",
        "reserve",
        "",
    ];
    let mut rows = table(header);
    for view in views {
        let reopens = |ms: Option<i64>| {
            ms.map_or_else(
                || "after operator action".to_owned(),
                |ms| format!("in {}", format_millis(ms.max(0).unsigned_abs())),
            )
        };
        let until = match view.closed_for_ms {
            None => "-".to_owned(),
            Some((first, last)) if first == last => reopens(last),
            Some((first, last)) => format!("first {}, last {}", reopens(first), reopens(last)),
        };
        let leases: Vec<String> =
            view.leases.iter().map(|(state, count)| format!("{count} {state}")).collect();
        let reserves: Vec<String> =
            view.shares.iter().map(|share| format!("{} {}", share.frontend, share.free)).collect();
        let notes: Vec<&str> = [
            (view.retired, "retired"),
            (view.shrinking, "shrinking"),
            (view.renew_only, "no new clients (renew_only)"),
            (view.waits_after_restore, "on hold after a restore"),
        ]
        .into_iter()
        .filter_map(|(is, label)| is.then_some(label))
        .collect();
        rows.add_row([
            view.pool.clone(),
            or_dash(view.relationship.as_ref()),
            view.slots.clone(),
            view.granted.clone(),
            view.free.clone(),
            view.closed.clone(),
            until,
            if leases.is_empty() { "none".to_owned() } else { leases.join(", ") },
            // The store counts the reserve only in small pools.
            if reserves.is_empty() && view.granted != "0" {
                "not counted".to_owned()
            } else {
                dash_if_empty(&reserves.join(", "))
            },
            notes.join(", "),
        ]);
    }
    text(&rows)
}
