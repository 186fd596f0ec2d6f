//! Logs engine state changes: one line per change, and none in steady state.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use leasehold_model::network::Network;
use leasehold_proto::time::{LocalTime, format_millis};
use leasehold_proto::types::{FrontendId, LinkId, PoolId};

use leasehold_frontend_core::codec::Discard;
use leasehold_frontend_core::codec::wire::msg;
use leasehold_frontend_core::engine::Engine;
use leasehold_frontend_core::engine::budget::{StoreReachability, SurvivalBudget};
use leasehold_frontend_core::engine::leases::{LeasesStatus, Notification, PoolStatus, PoolUsage};

/// Maximum exhausted pools logged per call, because counting their addresses blocks the packet thread. The rest are
/// logged on the next call.
const EXHAUSTED_LOGGED_MAX: usize = 8;
/// Maximum newly served pools logged by name.
const SERVED_LOGGED_MAX: usize = 32;
/// The minimum interval between warnings about unserved new clients.
const UNSERVED_LOG_INTERVAL: Duration = Duration::from_secs(600);

/// The last logged state, used to detect changes.
#[derive(Debug, Default)]
pub(super) struct Reporter {
    /// Pools for which this session has autonomy.
    autonomous: BTreeSet<PoolId>,
    /// Pools in which the store has no range to grant.
    exhausted: BTreeSet<PoolId>,
    /// Warnings about this frontend's interfaces.
    warnings: Vec<String>,
    /// The count of omitted options, and the configuration version under which that was last logged.
    options_omitted: u64,
    omitted_logged_version: Option<u64>,
    /// The count of dropped Reconfigure requests.
    reconfigures_dropped: u64,
    /// The count of unanswered new clients, and when that was last logged.
    unserved: u64,
    unserved_logged_at: Option<LocalTime>,
    has_logged_violation: bool,
    /// The serving partners, and how often one of them went down.
    serving: BTreeSet<FrontendId>,
    pub(super) takeovers: u64,
}

impl Reporter {
    /// Logs the notifications caused by the last store message.
    pub(super) fn log_notifications(&mut self, engine: &Engine, now: LocalTime) {
        let me = engine.frontend();
        for notification in engine.notifications() {
            match notification {
                Notification::Network => log_network(engine),
                Notification::Liveness { frontend, live } if frontend == me => {
                    log_own_liveness(engine, now, *live)
                }
                Notification::Liveness { frontend, live } => {
                    self.log_partner_liveness(engine, now, frontend, *live)
                }
                Notification::Links { frontend, down, up } => log_links(engine, frontend, down, up),
                Notification::Loaded => {
                    let leases = engine.status_with(now, Arc::default()).leases.known_leases;
                    tracing::info!(event = "leases_loaded", leases, "all leases are loaded");
                }
                // Log reference: Another process is using this frontend's name, so this process only renews
                // existing leases. Stop one of them, or use a different name and certificate for each.
                Notification::Superseded => tracing::warn!(
                    event = "name_taken",
                    "another process has taken the name {me}. This process will only renew existing leases \
                     until the other exits. Stop one of them, or use a different name and certificate for \
                     each"
                ),
                Notification::SessionOver => log_session_over(engine, now),
                // Log reference: The machine's clocks did not advance while it was suspended, so no leases
                // are assigned until the store responds. Check `leasehold conflicts`, and do not
                // suspend frontend machines.
                Notification::ClocksStalled => tracing::warn!(
                    event = "machine_suspended",
                    "this machine was suspended and its clocks did not advance; not assigning leases until \
                     the store responds again"
                ),
                // Log reference: The frontend's machine was reverted to a snapshot that included its memory, or
                // cloned while running. It reports its leases and opens a new session. Check `leasehold conflicts`.
                Notification::Reverted => tracing::warn!(
                    event = "machine_reverted",
                    "the store has updates from this process that it does not remember, so this machine was \
                     reverted to a snapshot; opening a new session"
                ),
                Notification::ConnectionRefused(refused) => {
                    tracing::debug!(
                        reason = ?refused.reason,
                        detail = %refused.detail,
                        "the store refused the session"
                    );
                }
                Notification::Draining { on: true } => tracing::info!(
                    event = "drained",
                    "{me} is drained: it assigns no new leases and defers its clients to its partners. Run \
                     `leasehold frontend undrain {me}` to resume"
                ),
                Notification::Draining { on: false } => {
                    tracing::info!(
                        event = "undrained",
                        "{me} was undrained and is serving again"
                    )
                }
                Notification::Reconfigure(order) => tracing::info!(
                    event = "reconfigure_ordered",
                    order = order.number,
                    "requesting {} from clients that accept Reconfigure",
                    requested_message(order.message.msg_type())
                ),
                Notification::ReconfigureSecret { .. } => {
                    tracing::debug!("received the secret for Reconfigure keys");
                }
                Notification::RangeGranted(pool) => tracing::debug!(%pool, "a range was granted"),
                Notification::Relays { .. }
                | Notification::Fetched { .. }
                | Notification::MayAdmit { .. }
                | Notification::ReplayComplete
                | Notification::CaughtUp
                | Notification::Decided { .. }
                | Notification::PoolStatus(_)
                | Notification::Welcomed { after_crash: false } => {}
                // Log reference: This frontend's previous process crashed or is still running, and left no
                // usable journal. Some of its ranges stay closed until its session has fully expired. Find out
                // why it exited, and make sure that it is not running elsewhere.
                Notification::Welcomed { after_crash: true } => tracing::warn!(
                    event = "predecessor_crashed",
                    "a previous process of this frontend did not stop cleanly: it crashed or is still \
                     running elsewhere. Ranges that it used stay closed until its session has fully expired; \
                     existing clients keep their leases"
                ),
            }
        }
    }

    /// Logs that a partner has started or stopped serving, and counts the takeover.
    fn log_partner_liveness(
        &mut self,
        engine: &Engine,
        now: LocalTime,
        partner: &FrontendId,
        is_live: bool,
    ) {
        let me = engine.frontend();
        if is_live {
            self.serving.insert(partner.clone());
            tracing::info!(
                event = "partner_serving",
                "{me}'s partner {partner} is serving clients"
            );
            return;
        }

        self.takeovers += u64::from(self.serving.remove(partner));
        let status = engine.status_with(now, Arc::default()).leases;
        let consequence = if status.is_draining {
            "this frontend is drained and is not taking over"
        } else {
            "this frontend is taking over"
        };
        // Log reference: The partner has stopped serving clients. This frontend takes over unless
        // it is drained. Restart the partner if the stop was unplanned.
        tracing::warn!(
            event = "partner_lost",
            "{me}'s partner {partner} is not serving clients; {consequence}"
        );
    }

    /// Logs the first violated invariant. The others are only counted.
    pub(super) fn log_violation(&mut self, engine: &Engine) {
        if let Some(violation) = engine.violations().first
            && !self.has_logged_violation
        {
            self.has_logged_violation = true;
            // Log reference: A frontend found an inconsistency in its copy of the leases. It keeps running. Restart it
            // while the store is reachable, and report a bug with this message.
            tracing::error!(
                event = "lease_table_inconsistent",
                "internal error: {violation}"
            );
        }
    }

    /// Warns, once per configuration, that options were omitted from oversized answers (SV-113).
    pub(super) fn log_omitted_options(&mut self, engine: &Engine) {
        let options_omitted = engine.counters().options_omitted;
        let version = engine.network().map(|network| network.version);
        if options_omitted > self.options_omitted && self.omitted_logged_version != version {
            // Log reference: The lowest-priority options were omitted to keep responses within the size
            // limit. Shorten the option values, or raise `answer_octets` under `[server]`.
            tracing::warn!(
                event = "options_left_out",
                "omitted the lowest-priority options from responses that exceeded the size limit. Shorten \
                 the option values, or raise `answer_octets` under [server] in the network file"
            );
            self.omitted_logged_version = version;
        }
        self.options_omitted = options_omitted;
    }

    /// Warns if Reconfigure requests were dropped.
    pub(super) fn log_dropped_reconfigures(&mut self, engine: &Engine) {
        let dropped = engine.counters().reconfigure_requests_dropped;
        if std::mem::replace(&mut self.reconfigures_dropped, dropped) < dropped {
            // Log reference: A `leasehold reconfigure` request was dropped because too many are pending. Retry
            // later.
            tracing::warn!(
                event = "reconfigure_order_dropped",
                "dropped a `leasehold reconfigure` request because too many are pending; retry later"
            );
        }
    }

    /// Warns if new clients go unanswered because the store has granted no ranges.
    pub(super) fn log_unserved(&mut self, engine: &Engine, budget: &SurvivalBudget) {
        let unserved = engine.counters().discarded(Discard::RangesDry);
        let is_due = self
            .unserved_logged_at
            .is_none_or(|at| budget.as_of >= at + UNSERVED_LOG_INTERVAL);
        if unserved > self.unserved
            && is_due
            && budget.store == StoreReachability::Reachable
            && budget.has_no_ranges()
        {
            // Log reference: New clients cannot be served because the store has granted this frontend no
            // ranges. Check `leasehold pools`. Ranges can be closed temporarily after a crash or a
            // restore.
            tracing::warn!(event = "nothing_granted", "{}", budget.why_no_new_clients());
            self.unserved_logged_at = Some(budget.as_of);
        }
        self.unserved = unserved;
    }

    /// Logs pool changes since the last call.
    pub(super) fn log_pools(&mut self, engine: &Engine, now: LocalTime, pools: &[PoolStatus]) {
        let status = engine.status_with(now, Arc::default()).leases;
        let network: Option<&Network> = engine.network().map(AsRef::as_ref);
        self.log_exhaustion(engine, now, pools);

        // While the store is reachable, autonomy ends only if this frontend is drained or leaves the relationship,
        // which is logged separately.
        let is_outage = !status.is_connected && engine.is_configured();
        self.log_autonomy(network, pools, is_outage);
    }

    /// Logs the pools that have become exhausted, and those that no longer are.
    fn log_exhaustion(&mut self, engine: &Engine, now: LocalTime, pools: &[PoolStatus]) {
        let network: Option<&Network> = engine.network().map(AsRef::as_ref);
        let exhausted = pools_where(pools, |pool| pool.is_exhausted);

        // Skip pools that were removed from the configuration.
        for pool in self
            .exhausted
            .difference(&exhausted)
            .filter_map(|id| network?.pool(*id))
        {
            tracing::info!(
                event = "pool_has_room",
                "pool {} has free capacity again",
                pool.name
            );
        }
        self.exhausted.retain(|pool| exhausted.contains(pool));

        let newly_exhausted: Vec<PoolId> = exhausted
            .difference(&self.exhausted)
            .copied()
            .take(EXHAUSTED_LOGGED_MAX)
            .collect();
        for pool in newly_exhausted {
            if let Some(usage) = engine.pool_usage(now, pool) {
                // Log reference: This frontend cannot serve new clients from a pool. The pool is full, or its
                // free addresses are granted to the partner or closed until earlier leases expire. Check
                // `leasehold pools`, and enlarge the pool or add another if it is full.
                tracing::warn!(
                    event = "pool_dry",
                    "{}",
                    exhaustion_message(&pool_name(network, pool), usage)
                );
            }
            self.exhausted.insert(pool);
        }
    }

    /// Logs the pools whose autonomy has ended in an outage, and those that are newly served.
    fn log_autonomy(&mut self, network: Option<&Network>, pools: &[PoolStatus], is_outage: bool) {
        let autonomous = pools_where(pools, |pool| !pool.autonomy_left.is_zero());

        let ended = if is_outage {
            autonomy_ended(&self.autonomous, &autonomous, network)
        } else {
            Vec::new()
        };
        for pool in ended {
            // Log reference: A pool's autonomy has expired. No new leases are assigned, and renewals are
            // limited to the lifetime acknowledged by the store. Bring the store back, or run
            // `leasehold recover` if its data is lost.
            tracing::warn!(
                event = "autonomy_over",
                "pool {}: `autonomy` has expired. Until the store is reachable again, no new leases are \
                 assigned and renewals are limited to the lifetime acknowledged by the store",
                pool_name(network, pool)
            );
        }

        let mut served = autonomous.difference(&self.autonomous);
        for pool in served.by_ref().take(SERVED_LOGGED_MAX) {
            tracing::info!(
                event = "pool_served",
                "serving pool {}",
                pool_name(network, *pool)
            );
        }
        let more = served.count();
        if more > 0 {
            tracing::info!(event = "pool_served", "serving {more} more pools");
        }

        self.autonomous = autonomous;
    }

    /// Logs the interface warnings that are new since the last call.
    pub(super) fn log_warnings(&mut self, budget: &SurvivalBudget) {
        for warning in budget
            .warnings
            .iter()
            .filter(|warning| !self.warnings.contains(warning))
        {
            // Log reference: An interface's `link` is not defined in the network file, or clients on the
            // interface can pose as relays. In the first case, correct the link name. In the second, move
            // relays to a separate interface or list them under `[server] relays`.
            tracing::warn!(event = "interface_misconfigured", "{warning}");
        }
        self.warnings.clone_from(&budget.warnings);
    }
}

/// Logs a new network configuration, and its problems for this frontend.
fn log_network(engine: &Engine) {
    let Some(network) = engine.network() else {
        return;
    };
    tracing::info!(
        event = "network_in_use",
        version = network.version,
        pools = network.pools.len(),
        "loaded the network configuration"
    );

    let me = engine.frontend();
    if !is_in_relationship(network, me) {
        // Log reference: This frontend is not in any relationship and cannot serve clients.
        // Add it to a `[[relationship]]` or to `[auto]`, or correct its name.
        tracing::warn!(
            event = "in_no_relationship",
            "{me} is not in any relationship and cannot serve clients; add it to a \
             [[relationship]] or to [auto] in the network file, or correct `name` in its \
             node file"
        );
    }
}

/// Logs whether the store regards this frontend as serving.
fn log_own_liveness(engine: &Engine, now: LocalTime, is_live: bool) {
    let me = engine.frontend();
    if is_live {
        tracing::info!(event = "serving", "{me} is serving clients");
    } else {
        let status = engine.status_with(now, Arc::default()).leases;
        tracing::info!(
            event = "not_serving",
            "{me} is not serving clients: {}",
            why_not_serving(engine, &status)
        );
    }
}

/// Logs the end of the session, with its most likely cause.
fn log_session_over(engine: &Engine, now: LocalTime) {
    let me = engine.frontend();
    if engine.status_with(now, Arc::default()).leases.is_superseded {
        // Log reference: The other process with this frontend's name has stopped, and this process is
        // resuming service. No action is needed.
        tracing::warn!(
            event = "name_back",
            "the other process named {me} has stopped serving; this process is resuming service"
        );
    } else if !engine.is_configured() {
        // Log reference: This frontend was removed from the network configuration. Stop it if that
        // was intended. Otherwise, roll back the configuration.
        tracing::warn!(
            event = "not_named_any_more",
            "{me} was removed from the network configuration and cannot serve clients until it is \
             added back"
        );
    } else {
        // Log reference: The store was unreachable for longer than the autonomy period, or the
        // frontend was declared down. The frontend loses its ranges and starts a new session
        // automatically. Raise the pools' `autonomy` to tolerate longer outages.
        tracing::warn!(
            event = "session_over",
            "the session has ended: the store was unreachable for longer than `autonomy`, or this \
             frontend was declared down. It has lost its ranges and is starting a new session"
        );
    }
}

/// Logs the links that this frontend or its partner has stopped or resumed serving.
fn log_links(engine: &Engine, frontend: &FrontendId, down: &[LinkId], up: &[LinkId]) {
    let me = engine.frontend();
    let network: Option<&Network> = engine.network().map(AsRef::as_ref);
    let who = if frontend == me {
        "this frontend"
    } else {
        "the partner"
    };
    let relationships = network.map_or(&[][..], |network| &network.relationships);
    let consequence = if frontend != me {
        "this frontend is taking over those clients"
    } else if relationships.iter().any(|r| r.partner_of(me).is_some()) {
        "those clients are deferred to the partner"
    } else {
        "there is no partner to take over those clients"
    };

    if !down.is_empty() {
        // Log reference: This frontend or its partner is not serving some links. Run
        // `leasehold frontends` for the reason, and check cables, switch ports and
        // relays.
        tracing::warn!(
            event = "link_down",
            "{frontend} ({who}) is not serving on {}; {consequence}. Run `leasehold \
             frontends` for the reason",
            link_names(network, down)
        );
    }
    if !up.is_empty() {
        tracing::info!(
            event = "link_up",
            "{frontend} ({who}) is serving again on {}",
            link_names(network, up)
        );
    }
}

fn pools_where(pools: &[PoolStatus], predicate: fn(&PoolStatus) -> bool) -> BTreeSet<PoolId> {
    pools
        .iter()
        .filter(|pool| predicate(pool))
        .map(|pool| pool.pool)
        .collect()
}

/// The pool's name, or its ID if it is no longer configured.
fn pool_name(network: Option<&Network>, id: PoolId) -> String {
    network
        .and_then(|network| network.pool(id))
        .map_or_else(|| id.to_string(), |pool| pool.name.clone())
}

fn is_in_relationship(network: &Network, frontend: &FrontendId) -> bool {
    network
        .relationships
        .iter()
        .any(|relationship| relationship.has_partner(frontend))
}

/// Why the store has marked this frontend as not serving.
fn why_not_serving(engine: &Engine, status: &LeasesStatus) -> &'static str {
    match engine.network() {
        Some(network) if !is_in_relationship(network, engine.frontend()) => {
            "it is not in any relationship"
        }
        _ if status.is_stopping => "it is shutting down",
        _ if status.is_draining => "it is drained",
        _ if status.is_superseded => "a newer process is running under its name",
        _ if !status.is_loaded => "it is still loading leases",
        _ => "the store missed its heartbeats",
    }
}

fn link_names(network: Option<&Network>, links: &[LinkId]) -> String {
    let name = |id: &LinkId| {
        let link = network.and_then(|network| network.link(*id));
        link.map_or_else(
            || format!("removed link {}", id.0),
            |link| link.name.clone(),
        )
    };
    links.iter().map(name).collect::<Vec<_>>().join(", ")
}

/// Describes the message type that a Reconfigure requests.
fn requested_message(message_type: u8) -> &'static str {
    match message_type {
        msg::RENEW => "a Renew",
        msg::REBIND => "a Rebind",
        _ => "an Information-request",
    }
}

/// Explains why no range is available: the pool is full, or its free ranges are temporarily unavailable.
fn exhaustion_message(pool: &str, usage: PoolUsage) -> String {
    let PoolUsage {
        taken,
        ended,
        size,
        retry_in,
    } = usage;
    if usage.is_full() && ended > 0 {
        return format!(
            "pool {pool} is exhausted ({taken} of {size}) and cannot serve new clients: {ended} leases \
             have ended, but cannot be reassigned until every lifetime promised for them has expired"
        );
    }
    if usage.is_full() {
        return format!(
            "pool {pool} is full ({taken} of {size}) and cannot serve new clients until a lease ends. Make \
             the pool larger or shorten its lifetimes"
        );
    }

    let retry_in = format_millis(
        u64::try_from(retry_in.as_millis())
            .unwrap_or(u64::MAX)
            .max(1000),
    );
    format!(
        "pool {pool} has no range available for this frontend yet ({taken} of {size} in use): the rest is \
         granted to the partner or closed until earlier leases expire. Retrying in {retry_in} if a client \
         needs a lease; see `leasehold pools`"
    )
}

/// The pools whose autonomy has ended, excluding those removed from the configuration.
fn autonomy_ended(
    before: &BTreeSet<PoolId>,
    now: &BTreeSet<PoolId>,
    network: Option<&Network>,
) -> Vec<PoolId> {
    let is_configured = |id: &PoolId| network.is_some_and(|network| network.pool(*id).is_some());
    before
        .difference(now)
        .copied()
        .filter(is_configured)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn distinguishes_full_pool_from_unavailable_ranges() {
        let usage = |taken| PoolUsage {
            taken,
            ended: 0,
            size: 6,
            retry_in: Duration::from_secs(5),
        };
        assert!(exhaustion_message("homes", usage(6)).starts_with("pool homes is full (6 of 6)"));
        let closed = exhaustion_message(
            "homes",
            PoolUsage {
                ended: 4,
                ..usage(6)
            },
        );
        assert!(
            closed.contains("4 leases have ended") && !closed.contains("larger"),
            "{closed}"
        );
        let waiting = exhaustion_message("homes", usage(2));
        assert!(
            waiting.contains("Retrying in 5s") && !waiting.contains("full"),
            "{waiting}"
        );
    }

    #[test]
    fn autonomy_end_is_logged_only_for_configured_pools() {
        let mut network = (*crate::process::tests::store::network()).clone();
        let pool = network.pools[0].id;
        let before = BTreeSet::from([pool, PoolId(77)]);
        let now = BTreeSet::new();
        assert_eq!(autonomy_ended(&before, &now, Some(&network)), [pool]);
        network.pools.clear();
        assert_eq!(autonomy_ended(&before, &now, Some(&network)), []);
    }
}
