//! Queries and describes pending reservation changes: what blocks them and for how long.

use std::time::{Duration, Instant};

use leasehold_common::output;
use leasehold_proto::time::format_millis;
use leasehold_proto::types::Duid;
use leasehold_proto::v1;
use leasehold_store_core::lookups::answer::is_answer_name;
use leasehold_store_core::machine::HOSTS_PER_COMMAND;

use crate::json::Wire;
use crate::view::{non_empty, prefix_text};
use crate::{AdminError, StoreAccess};

/// How long a command waits for connected frontends to acknowledge its change.
const TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// At most this many waits are printed after a change.
const PRINTED_MAX: usize = 20;

/// The longest of the waits, or `None` if one of them has no limit.
fn longest<'o>(obstacles: impl IntoIterator<Item = &'o v1::ObstacleInfo>) -> Option<u64> {
    let mut longest = 0;
    for obstacle in obstacles {
        longest = obstacle.at_most_ms?.max(longest);
    }
    Some(longest)
}

fn duid_text(bytes: &[u8]) -> Option<String> {
    Duid::new(bytes).ok().map(|duid| duid.to_string())
}

/// Describes a pending reservation change.
pub fn line(wait: &v1::WaitInfo) -> String {
    let reserved = wait.prefix.as_ref().map(prefix_text).unwrap_or_default();
    let (subject, verb) = match wait.host.as_str() {
        "" => (reserved.clone(), "will stop being reserved"),
        host if is_answer_name(host) => (format!("{reserved} from a lookup"), "will take effect"),
        host => (format!("{reserved} for {host}"), "will take effect"),
    };
    let at_most_ms = longest(wait.obstacles.iter().filter(|obstacle| !obstacle.heard));
    if let Some(obstacle) = wait.obstacles.iter().find(|o| o.kind == "unconfirmed") {
        return unconfirmed_line(&subject, obstacle, at_most_ms);
    }

    let when = match at_most_ms {
        Some(0) => "shortly".to_owned(),
        Some(ms) => format!("within {}", format_millis(ms)),
        None => "only after `leasehold frontend declare-down` or `leasehold lease free`".to_owned(),
    };

    if let Some(contender) = duid_text(&wait.contender_duid) {
        let holder = match wait
            .obstacles
            .first()
            .and_then(|lease| non_empty(&lease.who))
        {
            Some(holder) if holder != contender => format!("client {holder}"),
            _ => "another interface".to_owned(),
        };
        return format!(
            "{subject} is leased to {holder}. Client {contender} is waiting for that lease, which ends \
             {when} unless it is renewed. If the old hardware is disconnected, run `leasehold lease \
             free {reserved} --i-made-sure`"
        );
    }

    let holder = duid_text(&wait.holder_duid);
    if wait.holder_is_host {
        let duid = holder.unwrap_or_default();
        return format!(
            "{subject} is already in effect for its current client, {duid}. If the host uses a \
             different DUID, it will take effect {when}"
        );
    }

    let mut line = format!("{subject} {verb} {when}");
    let mut reasons: Vec<String> = wait.obstacles.iter().map(describe).collect();
    reasons.dedup();
    if !reasons.is_empty() {
        line += &format!(": waiting for {}", reasons.join(", and for "));
    }

    let leases = wait
        .obstacles
        .iter()
        .filter(|it| it.kind == "lease")
        .count();
    if leases > 1 {
        line += &format!(". There may be more; `leasehold find {reserved}` lists the leases");
    }
    if leases > 0 {
        line += ". If such a client has left permanently, run `leasehold lease free` on its lease \
                 (this risks a duplicate assignment if the lease is still in use)";
    }
    if let Some(duid) = holder {
        line += &format!(
            ". If client {duid} is this host, it is already being served, unless it has moved to another line"
        );
    }
    line
}

fn unconfirmed_line(subject: &str, obstacle: &v1::ObstacleInfo, at_most_ms: Option<u64>) -> String {
    let v1::ObstacleInfo {
        who,
        recover_option,
        ..
    } = obstacle;

    let mut line = format!("{subject} is unconfirmed after the restore, so it is not offered");
    if let Some(ms) = at_most_ms {
        line += &format!(" for up to {}", format_millis(ms));
    }
    if !who.is_empty() {
        line += &format!(", unless client {who} renews it");
    }

    let condition = if recover_option == "--same-network" {
        "If the network and the reservations have not changed since the data was saved"
    } else {
        "If serving the host outweighs the risk of duplicate assignments"
    };
    format!("{line}. {condition}, run `leasehold recover {recover_option}`")
}

fn describe(obstacle: &v1::ObstacleInfo) -> String {
    let who = &obstacle.who;
    match obstacle.kind.as_str() {
        "lease" => format!("the lease of client {who} to end"),
        "frontend" if obstacle.heard => format!("frontend {who} to acknowledge the change"),
        "frontend" => {
            format!("frontend {who}, which is down or crashed earlier and may have assigned it")
        }
        "reservation" => format!("the reservation of {who} to end"),
        "restore" => "leases assigned before the restore to expire".to_owned(),
        other => format!("{other} {who}"),
    }
}

/// Fetches all pending reservation changes.
pub async fn all(access: &StoreAccess, stale: bool) -> Result<Vec<v1::WaitInfo>, AdminError> {
    let mut request = v1::ListReservationWaitsRequest {
        stale,
        ..Default::default()
    };
    let mut waits = Vec::new();
    loop {
        let chunk = access
            .call(async |mut store| store.list_reservation_waits(request.clone()).await)
            .await?;
        waits.extend(chunk.waits);
        request.after = chunk.next;
        if request.after.is_none() {
            return Ok(waits);
        }
    }
}

/// Waits briefly for the frontends to acknowledge, then returns the reservations in `among` that are still pending. A
/// failed query returns `None` rather than an error, since the change itself succeeded.
pub async fn after_change(
    access: &StoreAccess,
    mut among: Vec<v1::Prefix>,
) -> Option<Vec<Wire<v1::WaitInfo>>> {
    among.sort_by(|a, b| (&a.address, a.length_bits).cmp(&(&b.address, b.length_bits)));
    among.dedup();

    let start = Instant::now();
    loop {
        let mut waits = Vec::new();
        for chunk in among.chunks(HOSTS_PER_COMMAND) {
            let request = v1::ListReservationWaitsRequest {
                among: chunk.to_vec(),
                ..Default::default()
            };
            let response = access
                .call(async |mut store| store.list_reservation_waits(request.clone()).await)
                .await;
            if let Err(error) = &response
                && access.is_interactive()
            {
                output::eprint(format_args!(
                    "run `leasehold hosts --waiting` to see when the change takes effect; the check \
                     failed: {error}"
                ));
            }
            waits.extend(response.ok()?.waits);
        }

        // Polling again helps only with waits that end soon, as for a connected frontend's
        // acknowledgement.
        let is_brief = |wait: &v1::WaitInfo| {
            wait.obstacles.is_empty() || wait.obstacles.iter().any(|o| o.heard)
        };
        if !waits.iter().any(is_brief) || start.elapsed() >= TIMEOUT {
            return Some(waits.into_iter().map(Wire).collect());
        }

        among = waits.into_iter().filter_map(|wait| wait.prefix).collect();
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Describes when a change takes effect.
pub fn summary(waits: &[Wire<v1::WaitInfo>]) -> String {
    let mut lines: Vec<String> = waits
        .iter()
        .take(PRINTED_MAX)
        .map(|Wire(wait)| line(wait))
        .collect();
    match waits.len() - lines.len() {
        _ if waits.is_empty() => lines.push("Reservation changes are in effect.".to_owned()),
        0 => {}
        more => lines.push(format!(
            "and {more} more; run `leasehold hosts --waiting` to list them all"
        )),
    }
    lines.join("\n")
}
