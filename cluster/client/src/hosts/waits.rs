//! Queries and describes pending reservation changes: what blocks them and for how long.

use std::time::{Duration, Instant};

use leasehold_common::output;
use leasehold_proto::time::format_millis;
use leasehold_proto::types::Duid;
use leasehold_proto::v1;
use leasehold_store_core::lookups::answer::is_answer_name;
use leasehold_store_core::machine::HOSTS_PER_COMMAND;
use serde::Serialize;

use crate::view::{non_empty, prefix_text};
use crate::{AdminError, StoreAccess};

/// How long a command waits for connected frontends to acknowledge its change.
const TIMEOUT: Duration = Duration::from_secs(3);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// At most this many waits are printed after a change.
const PRINTED_MAX: usize = 20;

/// A pending reservation change.
#[derive(Debug, Serialize)]
pub struct WaitView {
    reserved: String,
    /// `None` if the reservation is being removed.
    host: Option<String>,
    /// The client that has the address. If it is the host, it keeps the address during the wait.
    holder_duid: Option<String>,
    /// Whether that client is known to be the host.
    served: bool,
    /// Another client or interface of the host, which is waiting for the current lease to end.
    contender_duid: Option<String>,
    /// `None`: until an operator acts.
    at_most_ms: Option<u64>,
    waits_for: Vec<ObstacleView>,
}

#[derive(Debug, Serialize)]
struct ObstacleView {
    kind: String,
    who: Option<String>,
    heard: bool,
    at_most_ms: Option<u64>,
}

/// The longest of the waits, or `None` if one of them has no limit.
fn longest<'o>(obstacles: impl IntoIterator<Item = &'o ObstacleView>) -> Option<u64> {
    let mut longest = 0;
    for obstacle in obstacles {
        longest = obstacle.at_most_ms?.max(longest);
    }
    Some(longest)
}

impl WaitView {
    pub fn new(info: v1::WaitInfo) -> Self {
        let waits_for: Vec<_> = info.obstacles.into_iter().map(ObstacleView::new).collect();
        Self {
            reserved: info.prefix.as_ref().map(prefix_text).unwrap_or_default(),
            host: non_empty(&info.host),
            holder_duid: Duid::new(&info.holder_duid)
                .ok()
                .map(|duid| duid.to_string()),
            contender_duid: Duid::new(&info.contender_duid)
                .ok()
                .map(|duid| duid.to_string()),
            served: info.holder_is_host,
            at_most_ms: longest(&waits_for),
            waits_for,
        }
    }

    pub fn line(&self) -> String {
        let (subject, verb) = match &self.host {
            Some(host) if is_answer_name(host) => (
                format!("{} from a lookup", self.reserved),
                "will take effect",
            ),
            Some(host) => (format!("{} for {host}", self.reserved), "will take effect"),
            None => (self.reserved.clone(), "will stop being reserved"),
        };
        let when = match longest(self.waits_for.iter().filter(|obstacle| !obstacle.heard)) {
            Some(0) => "shortly".to_owned(),
            Some(ms) => format!("within {}", format_millis(ms)),
            None => {
                "only after `leasehold frontend declare-down` or `leasehold lease free`".to_owned()
            }
        };

        if let Some(contender) = &self.contender_duid {
            let holder = match self.waits_for.first().and_then(|lease| lease.who.as_ref()) {
                Some(holder) if holder != contender => format!("client {holder}"),
                _ => "another interface".to_owned(),
            };
            return format!(
                "{subject} is leased to {holder}. Client {contender} is waiting for that lease, which ends \
                 {when} unless it is renewed. If the old hardware is disconnected, run `leasehold lease \
                 free {} --i-made-sure`",
                self.reserved
            );
        }

        if self.served {
            let duid = self.holder_duid.as_deref().unwrap_or_default();
            return format!(
                "{subject} is already in effect for its current client, {duid}. If the host uses a \
                 different DUID, it will take effect {when}"
            );
        }

        let mut line = format!("{subject} {verb} {when}");
        let mut reasons: Vec<String> = self.waits_for.iter().map(ObstacleView::describe).collect();
        reasons.dedup();
        if !reasons.is_empty() {
            line += &format!(": waiting for {}", reasons.join(", and for "));
        }

        if self
            .waits_for
            .iter()
            .any(|obstacle| obstacle.kind == "lease")
        {
            line += ". If that client has left permanently, run `leasehold lease free` on its lease \
                     (this risks a duplicate assignment if the lease is still in use)";
        }
        if let Some(duid) = &self.holder_duid {
            line += &format!(
                ". If client {duid} is this host, it is already being served, unless it has moved to another line"
            );
        }
        line
    }
}

impl ObstacleView {
    fn new(info: v1::ObstacleInfo) -> Self {
        Self {
            kind: info.kind,
            who: non_empty(&info.who),
            heard: info.heard,
            at_most_ms: info.at_most_ms,
        }
    }

    fn describe(&self) -> String {
        let who = self.who.as_deref().unwrap_or_default();
        match self.kind.as_str() {
            "lease" => format!("the lease of client {who} to end"),
            "frontend" if self.heard => format!("frontend {who} to acknowledge the change"),
            "frontend" => {
                format!("frontend {who}, which is down or crashed earlier and may have assigned it")
            }
            "reservation" => format!("the reservation of {who} to end"),
            "restore" => "leases assigned before the restore to expire".to_owned(),
            other => format!("{other} {who}"),
        }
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
) -> Option<Vec<WaitView>> {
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
            return Some(waits.into_iter().map(WaitView::new).collect());
        }

        among = waits.into_iter().filter_map(|wait| wait.prefix).collect();
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Describes when a change takes effect.
pub fn summary(waits: &[WaitView]) -> String {
    let mut lines: Vec<String> = waits.iter().take(PRINTED_MAX).map(WaitView::line).collect();
    match waits.len() - lines.len() {
        _ if waits.is_empty() => lines.push("Reservation changes are in effect.".to_owned()),
        0 => {}
        more => lines.push(format!(
            "and {more} more; run `leasehold hosts --waiting` to list them all"
        )),
    }
    lines.join("\n")
}
