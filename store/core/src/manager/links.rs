//! Detects links on which a live frontend is not serving its clients (RFC 7031 §4.7, FO-206, FO-708). Detection
//! relies on heartbeats and may be wrong; it affects only which partner answers, never address ownership.
//!
//! A link is marked down immediately, and marked up only after the cause has been absent for the hold-down. The
//! hold-down doubles with each relapse, up to a limit, which bounds flapping regardless of the heartbeats.
//!
//! Both partners may be marked down on the same link. Callers must then exclude neither.

use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{FrontendId, LinkId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// A frontend is deaf on a link if it receives no client messages for this long while its partner does. Clients
/// retransmit after 0.9 s at the earliest (RFC 9915 §15), and heartbeats arrive every 200 ms.
const DEAF_AFTER: Duration = Duration::from_millis(900);
/// Window for accumulating reports of unanswered clients while the suspected frontend is receiving messages.
const MUTE_WINDOW: Duration = Duration::from_secs(2);
/// The same window while it receives none. Longer because a Renew is retransmitted only after 10 s (RFC 9915 §7.6).
const DEAF_WINDOW: Duration = Duration::from_secs(60);
/// Heartbeats that must report unanswered clients before a link is marked down. One could be a lost packet.
const REPORTS_MIN: u32 = 2;
/// Minimum unanswered messages before a frontend that receives traffic is considered mute.
const MUTE_MIN: u64 = 4;
/// A frontend is mute only if at least one in this many received messages went unanswered. Half of the messages from
/// a mute frontend's clients are retransmissions, and half of the clients may be its partner's.
const MUTE_SHARE: u64 = 4;

/// Timing of link failure detection.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkSettings {
    /// How long the cause must be absent before a link is marked up again.
    pub hold_down: Duration,
    /// Upper limit of the hold-down after repeated relapses.
    pub hold_down_max: Duration,
    /// The hold-down resets to its initial value after this long without a relapse.
    pub reset_after: Duration,
    /// A connected frontend counts as not serving if it reports none of its pending leases for this long (FO-708).
    pub undrained_after: Duration,
}

impl Default for LinkSettings {
    fn default() -> Self {
        Self {
            hold_down: Duration::from_secs(5),
            hold_down_max: Duration::from_secs(300),
            reset_after: Duration::from_secs(600),
            undrained_after: Duration::from_secs(10),
        }
    }
}

/// Why a frontend does not serve a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LinkDownReason {
    /// Every interface on the link is absent, has no carrier, or is otherwise unusable.
    NoCarrier,
    /// The frontend receives no client messages although its partner does, and its clients go unanswered.
    Deaf,
    /// The frontend receives client messages, but they go unanswered.
    Mute,
    /// The frontend is live but is not reporting its leases (FO-708). Applies to all its links.
    NotDraining,
}

impl fmt::Display for LinkDownReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::NoCarrier => "it has no usable interface on the link",
            Self::Deaf => "it receives no client messages there, although its partner does",
            Self::Mute => "it receives messages there, but its clients are getting no responses",
            Self::NotDraining => "it is up but is not reporting its leases to the store",
        })
    }
}

/// A link that a frontend does not serve.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct LinkDown {
    pub frontend: FrontendId,
    pub link: LinkId,
    /// When the link was marked down, on this leader's clock.
    pub since: LocalTime,
    pub reason: LinkDownReason,
}

/// Link health per frontend, as seen by this leader.
#[derive(Debug)]
pub(super) struct Links {
    settings: LinkSettings,
    states: BTreeMap<(FrontendId, LinkId), LinkState>,
    changed: bool,
}

#[derive(Debug, Default)]
struct LinkState {
    down: Option<Down>,
    /// The hold-down of the last mark; zero before the first one.
    last_hold: Duration,
    /// When the last mark was removed.
    up_since: Option<LocalTime>,
    /// Whether an interface on the link has ever been usable. Until then the frontend is starting up, and no
    /// hold-down applies.
    has_served: bool,
    received_at: Option<LocalTime>,
    /// Client messages received in the current [`MUTE_WINDOW`].
    received: u64,
    /// The same for the previous window.
    received_before: u64,
    window_start: LocalTime,
    suspicion: Option<Suspicion>,
}

#[derive(Debug)]
struct Down {
    since: LocalTime,
    reason: LinkDownReason,
    /// When the cause was last observed.
    cause_at: LocalTime,
    hold: Duration,
}

/// What a partner has reported about clients that this frontend left unanswered.
#[derive(Debug)]
struct Suspicion {
    first: LocalTime,
    reports: u32,
    unanswered: u64,
}

impl Links {
    pub(super) fn new(settings: LinkSettings) -> Self {
        Self {
            settings,
            states: BTreeMap::new(),
            changed: false,
        }
    }

    /// Resets all state, so every link is presumed up.
    pub(super) fn clear(&mut self) {
        self.states.clear();
        self.changed = true;
    }

    /// Drops frontends and links that are no longer configured.
    pub(super) fn retain(
        &mut self,
        frontends: &BTreeSet<FrontendId>,
        has_link: impl Fn(LinkId) -> bool,
    ) {
        self.states
            .retain(|(frontend, link), _| frontends.contains(frontend) && has_link(*link));
        self.changed = true;
    }

    /// Records whether a frontend has a usable interface on a link.
    pub(super) fn record_carrier(
        &mut self,
        frontend: &FrontendId,
        link: LinkId,
        usable: bool,
        now: LocalTime,
    ) {
        if !usable {
            self.mark_down(frontend, link, LinkDownReason::NoCarrier, now);
            return;
        }

        let state = self.states.entry((frontend.clone(), link)).or_default();
        if state.has_served {
            return;
        }
        state.has_served = true;

        // The frontend was only starting up, so the link is marked up without a hold-down.
        let mark = state
            .down
            .take_if(|d| d.reason == LinkDownReason::NoCarrier);
        if mark.is_some() {
            state.last_hold = Duration::ZERO;
            self.changed = true;
        }
    }

    /// Records how many client messages a frontend received on a link since its last report.
    pub(super) fn record_received(
        &mut self,
        frontend: &FrontendId,
        link: LinkId,
        messages: u64,
        now: LocalTime,
    ) {
        let state = self.states.entry((frontend.clone(), link)).or_default();
        state.slide(now);
        state.received = state.received.saturating_add(messages);
        state.received_at = Some(now);
    }

    /// Records a partner's report that this frontend's clients went unanswered on a link.
    ///
    /// Limitation: reports are per link, not per relationship. If the reporter has several partners on the link, only
    /// those that receive no traffic there are marked.
    pub(super) fn record_unanswered(
        &mut self,
        frontend: &FrontendId,
        link: LinkId,
        unanswered: u64,
        now: LocalTime,
    ) {
        let state = self.states.entry((frontend.clone(), link)).or_default();
        state.slide(now);

        let is_deaf = state.is_deaf(now);
        let window = if is_deaf { DEAF_WINDOW } else { MUTE_WINDOW };
        let recent = state
            .suspicion
            .take()
            .filter(|a| now.saturating_since(a.first) <= window);
        let mut suspicion = recent.unwrap_or(Suspicion {
            first: now,
            reports: 0,
            unanswered: 0,
        });
        suspicion.reports += 1;
        suspicion.unanswered = suspicion.unanswered.saturating_add(unanswered);

        let received = state.received.saturating_add(state.received_before);
        let is_mute = suspicion.unanswered >= MUTE_MIN
            && suspicion.unanswered.saturating_mul(MUTE_SHARE) >= received;
        let has_enough_reports = suspicion.reports >= REPORTS_MIN;
        state.suspicion = Some(suspicion);

        if !has_enough_reports {
            return;
        }
        if is_deaf {
            self.mark_down(frontend, link, LinkDownReason::Deaf, now);
        } else if is_mute {
            self.mark_down(frontend, link, LinkDownReason::Mute, now);
        }
    }

    /// Records that a partner receives traffic on a link. A frontend marked deaf there stays marked until it does
    /// too.
    pub(super) fn record_partner_traffic(
        &mut self,
        frontend: &FrontendId,
        link: LinkId,
        now: LocalTime,
    ) {
        let Some(state) = self.states.get_mut(&(frontend.clone(), link)) else {
            return;
        };

        let is_deaf = state.is_deaf(now);
        if let Some(down) = state
            .down
            .as_mut()
            .filter(|d| is_deaf && d.reason == LinkDownReason::Deaf)
        {
            down.cause_at = now;
        }
    }

    /// Whether a frontend is receiving no client messages on a link.
    pub(super) fn is_deaf(&self, frontend: &FrontendId, link: LinkId, now: LocalTime) -> bool {
        self.states
            .get(&(frontend.clone(), link))
            .is_none_or(|s| s.is_deaf(now))
    }

    /// Marks `links` down for a frontend that is not reporting its leases (FO-708).
    pub(super) fn mark_not_draining(
        &mut self,
        frontend: &FrontendId,
        links: &[LinkId],
        now: LocalTime,
    ) {
        for link in links {
            self.mark_down(frontend, *link, LinkDownReason::NotDraining, now);
        }
    }

    /// Marks a link down, or restarts the hold-down if it is already down.
    fn mark_down(
        &mut self,
        frontend: &FrontendId,
        link: LinkId,
        reason: LinkDownReason,
        now: LocalTime,
    ) {
        let settings = self.settings;
        let state = self.states.entry((frontend.clone(), link)).or_default();
        if let Some(down) = &mut state.down {
            down.cause_at = now;
            return;
        }

        let relapse = state
            .up_since
            .is_some_and(|up| now.saturating_since(up) < settings.reset_after);
        let hold = if relapse {
            state.last_hold * 2
        } else {
            Duration::ZERO
        };
        let hold = hold.clamp(settings.hold_down, settings.hold_down_max);

        state.last_hold = hold;
        state.suspicion = None;
        state.down = Some(Down {
            since: now,
            reason,
            cause_at: now,
            hold,
        });
        self.changed = true;
    }

    /// Clears marks whose hold-down has elapsed.
    pub(super) fn tick(&mut self, now: LocalTime) {
        for state in self.states.values_mut() {
            if state.down.take_if(|d| d.expires_at() <= now).is_some() {
                state.up_since = Some(now);
                self.changed = true;
            }
        }
    }

    /// When the next hold-down ends, unless its cause recurs.
    pub(super) fn next_deadline(&self) -> Option<LocalTime> {
        self.states
            .values()
            .filter_map(|s| s.down.as_ref())
            .map(Down::expires_at)
            .min()
    }

    /// Whether any mark changed since the last call.
    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// The links that a frontend does not serve, sorted.
    pub(super) fn down_links(&self, frontend: &FrontendId) -> Vec<LinkId> {
        self.all()
            .filter(|d| d.frontend == *frontend)
            .map(|d| d.link)
            .collect()
    }

    /// All marks, by frontend and link.
    pub(super) fn all(&self) -> impl Iterator<Item = LinkDown> {
        self.states.iter().filter_map(|((frontend, link), state)| {
            let down = state.down.as_ref()?;
            Some(LinkDown {
                frontend: frontend.clone(),
                link: *link,
                since: down.since,
                reason: down.reason,
            })
        })
    }
}

impl LinkState {
    fn is_deaf(&self, now: LocalTime) -> bool {
        self.received_at
            .is_none_or(|at| now.saturating_since(at) >= DEAF_AFTER)
    }

    /// Advances the message count windows to `now`.
    fn slide(&mut self, now: LocalTime) {
        let elapsed = now.saturating_since(self.window_start);
        if elapsed < MUTE_WINDOW {
            return;
        }

        self.received_before = if elapsed < MUTE_WINDOW * 2 {
            self.received
        } else {
            0
        };
        self.received = 0;
        self.window_start = now;
    }
}

impl Down {
    fn expires_at(&self) -> LocalTime {
        self.cause_at + self.hold
    }
}
