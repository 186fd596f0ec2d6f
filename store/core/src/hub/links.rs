//! On which links a live frontend does not serve its clients (RFC 7031 §4.7, FO-206, FO-708). The leader judges this
//! from heartbeats, and may be wrong: the judgement decides who answers, never who may have an address.
//!
//! Owns: one judgement for each frontend and link, the evidence for it, and the hold-down that keeps it from flapping.
//! Does not know: connections, sessions, which frontends are partners, and what follows from a judgement. Inputs: what
//! heartbeats say, and time.
//!
//! Invariants: a link is marked as down at once. The mark is removed only when its cause has been gone for the
//! hold-down. The hold-down doubles with each relapse, up to a bound. So the number of marks in any span of time is
//! bounded, whatever the heartbeats report.
//!
//! Both partners may be marked on one link. Whoever uses the marks must then exclude neither.

use leasehold_proto::time::LocalTime;
use leasehold_proto::words::{FrontendId, LinkId};
use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::time::Duration;

/// A frontend that heard no client on a link for this long counts as deaf there, if its partner hears clients. Why 900
/// ms: a client sends its message again after 0.9 s at the earliest (RFC 9915 §15), and heartbeats come every 200 ms.
const DEAF_AFTER: Duration = Duration::from_millis(900);
/// Reports of unanswered clients within this span count as one fault, when the accused frontend hears clients.
const MUTE_WINDOW: Duration = Duration::from_secs(2);
/// The same span when the accused frontend hears no client. Why longer: a client repeats a Renew only after 10 s (RFC
/// 9915 §7.6).
const DEAF_WINDOW: Duration = Duration::from_secs(60);
/// The number of heartbeats that must report unanswered clients before a link is marked. One may be due to a lost
/// packet.
const REPORTS_MIN: u32 = 2;
/// The number of messages that must stay unanswered before a frontend that hears its clients is called mute.
const MUTE_MIN: u64 = 4;
/// A frontend is mute only if at least one in this many of the messages that it heard stayed unanswered. Why 4: half of
/// the messages of a mute frontend's clients are retransmissions, and half of the clients may be its partner's.
const MUTE_SHARE: u64 = 4;

/// The time spans by which links are judged.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct LinkSettings {
    /// How long the cause must be gone before a frontend is trusted with a link again.
    pub hold_down: Duration,
    /// The longest hold-down, which is reached after many relapses.
    pub hold_down_max: Duration,
    /// After this long without a relapse, the next hold-down is as short as the first.
    pub forgiven_after: Duration,
    /// A connected frontend does not serve if it has told the store nothing of its dirty leases for this long (FO-708).
    pub undrained_after: Duration,
}

impl Default for LinkSettings {
    /// Hold-down: 5 s, doubling up to 5 min, and reset after 10 min. A frontend must drain its dirty leases within 10
    /// s.
    fn default() -> Self {
        Self {
            hold_down: Duration::from_secs(5),
            hold_down_max: Duration::from_secs(300),
            forgiven_after: Duration::from_secs(600),
            undrained_after: Duration::from_secs(10),
        }
    }
}

/// Why a frontend does not serve a link.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum LinkDownReason {
    /// No interface of the link can be used: each is absent, has no carrier, or lacks something that serving needs.
    NoCarrier,
    /// The frontend hears no client there, its partner does, and the frontend's own clients stay unanswered.
    Deaf,
    /// It hears its clients and they stay unanswered.
    Mute,
    /// The frontend lives but does not tell the store what it promised (FO-708). All its links are marked.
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
    /// The frontend.
    pub frontend: FrontendId,
    /// The link that it does not serve.
    pub link: LinkId,
    /// Since when, by this leader's clock.
    pub since: LocalTime,
    /// The cause.
    pub reason: LinkDownReason,
}

/// All judgements of one leader.
#[derive(Debug)]
pub(super) struct Links {
    settings: LinkSettings,
    judged: BTreeMap<(FrontendId, LinkId), LinkJudgement>,
    changed: bool,
}

#[derive(Debug, Default)]
struct LinkJudgement {
    down: Option<Down>,
    /// The hold-down of the last mark; zero before the first one.
    last_hold: Duration,
    /// When the last mark was removed.
    up_since: Option<LocalTime>,
    /// An interface of the link could be used at some time. Until then the frontend has only started, and its link gets
    /// no hold-down.
    has_served: bool,
    heard_at: Option<LocalTime>,
    /// Client messages heard, in this window of [`MUTE_WINDOW`] and the one before.
    heard: [u64; 2],
    heard_window: LocalTime,
    accused: Option<Accused>,
}

#[derive(Debug)]
struct Down {
    since: LocalTime,
    reason: LinkDownReason,
    /// The cause was last seen.
    cause_at: LocalTime,
    hold: Duration,
}

/// What a partner has reported about clients that this frontend left unanswered.
#[derive(Debug)]
struct Accused {
    first: LocalTime,
    reports: u32,
    unanswered: u64,
}

impl Links {
    pub(super) fn new(settings: LinkSettings) -> Self {
        Self { settings, judged: BTreeMap::new(), changed: false }
    }

    /// Forgets all judgements: every frontend is presumed to serve.
    pub(super) fn clear(&mut self) {
        self.judged.clear();
        self.changed = true;
    }

    /// Forgets frontends and links that the configuration does not name any more.
    pub(super) fn retain(&mut self, frontends: &BTreeSet<FrontendId>, links: &BTreeSet<LinkId>) {
        self.judged.retain(|(frontend, link), _| frontends.contains(frontend) && links.contains(link));
        self.changed = true;
    }

    /// A frontend reports whether any of its interfaces of a link can be used.
    pub(super) fn carrier(&mut self, frontend: &FrontendId, link: LinkId, usable: bool, now: LocalTime) {
        if !usable {
            self.mark(frontend, link, LinkDownReason::NoCarrier, now);
            return;
        }
        let judgement = self.judged.entry((frontend.clone(), link)).or_default();
        if !std::mem::replace(&mut judgement.has_served, true)
            && judgement.down.take_if(|d| d.reason == LinkDownReason::NoCarrier).is_some()
        {
            judgement.last_hold = Duration::ZERO;
            self.changed = true;
        }
    }

    /// Takes the number of client messages that a frontend heard on a link since its last report.
    pub(super) fn heard(&mut self, frontend: &FrontendId, link: LinkId, messages: u64, now: LocalTime) {
        let judgement = self.judged.entry((frontend.clone(), link)).or_default();
        judgement.slide(now);
        judgement.heard[0] = judgement.heard[0].saturating_add(messages);
        judgement.heard_at = Some(now);
    }

    /// Takes a partner's report of clients of this frontend that stayed unanswered on a link.
    ///
    /// Limitation: reports are per link, not per relationship. If the reporter has several partners on the link,
    /// only those that receive no traffic there are marked.
    pub(super) fn accuse(&mut self, frontend: &FrontendId, link: LinkId, unanswered: u64, now: LocalTime) {
        let judgement = self.judged.entry((frontend.clone(), link)).or_default();
        judgement.slide(now);
        let is_deaf = judgement.is_deaf(now);
        let window = if is_deaf { DEAF_WINDOW } else { MUTE_WINDOW };
        let recent = judgement.accused.take().filter(|a| now.saturating_since(a.first) <= window);
        let mut accused = recent.unwrap_or(Accused { first: now, reports: 0, unanswered: 0 });
        accused.reports += 1;
        accused.unanswered = accused.unanswered.saturating_add(unanswered);
        let heard = judgement.heard[0].saturating_add(judgement.heard[1]);
        let is_mute =
            accused.unanswered >= MUTE_MIN && accused.unanswered.saturating_mul(MUTE_SHARE) >= heard;
        let reported = accused.reports >= REPORTS_MIN;
        judgement.accused = Some(accused);
        match (reported, is_deaf, is_mute) {
            (true, true, _) => self.mark(frontend, link, LinkDownReason::Deaf, now),
            (true, false, true) => self.mark(frontend, link, LinkDownReason::Mute, now),
            _ => {}
        }
    }

    /// Notes that a partner hears clients on a link. If this frontend is marked as deaf there, it stays marked until it
    /// hears clients too.
    pub(super) fn partner_hears(&mut self, frontend: &FrontendId, link: LinkId, now: LocalTime) {
        let Some(judgement) = self.judged.get_mut(&(frontend.clone(), link)) else { return };
        let is_deaf = judgement.is_deaf(now);
        if let Some(down) = judgement.down.as_mut().filter(|d| is_deaf && d.reason == LinkDownReason::Deaf) {
            down.cause_at = now;
        }
    }

    /// Whether a frontend hears nobody on a link.
    pub(super) fn is_deaf(&self, frontend: &FrontendId, link: LinkId, now: LocalTime) -> bool {
        self.judged.get(&(frontend.clone(), link)).is_none_or(|j| j.is_deaf(now))
    }

    /// Marks all these links of a frontend that does not drain its dirty leases (FO-708).
    pub(super) fn not_draining(&mut self, frontend: &FrontendId, links: &[LinkId], now: LocalTime) {
        for link in links {
            self.mark(frontend, *link, LinkDownReason::NotDraining, now);
        }
    }

    /// Marks a link as down. If it is marked already, notes that the cause is still there.
    fn mark(&mut self, frontend: &FrontendId, link: LinkId, reason: LinkDownReason, now: LocalTime) {
        let settings = self.settings;
        let judgement = self.judged.entry((frontend.clone(), link)).or_default();
        if let Some(down) = &mut judgement.down {
            down.cause_at = now;
            return;
        }
        let relapse = judgement.up_since.is_some_and(|up| now.saturating_since(up) < settings.forgiven_after);
        let hold = if relapse { judgement.last_hold * 2 } else { Duration::ZERO };
        let hold = hold.clamp(settings.hold_down, settings.hold_down_max);
        judgement.last_hold = hold;
        judgement.accused = None;
        judgement.down = Some(Down { since: now, reason, cause_at: now, hold });
        self.changed = true;
    }

    /// Takes off the marks whose hold-down is over.
    pub(super) fn turn(&mut self, now: LocalTime) {
        for judgement in self.judged.values_mut() {
            if judgement.down.take_if(|d| d.ends() <= now).is_some() {
                judgement.up_since = Some(now);
                self.changed = true;
            }
        }
    }

    /// When [`Links::turn`] next has something to do, if no cause is seen again before.
    pub(super) fn next_deadline(&self) -> Option<LocalTime> {
        self.judged.values().filter_map(|j| j.down.as_ref()).map(Down::ends).min()
    }

    /// Whether marks changed since this was asked last.
    pub(super) fn take_changed(&mut self) -> bool {
        std::mem::take(&mut self.changed)
    }

    /// The links that a frontend does not serve, sorted.
    pub(super) fn down_of(&self, frontend: &FrontendId) -> Vec<LinkId> {
        self.all().filter(|d| d.frontend == *frontend).map(|d| d.link).collect()
    }

    /// All marks, by frontend and link.
    pub(super) fn all(&self) -> impl Iterator<Item = LinkDown> {
        self.judged.iter().filter_map(|((frontend, link), judgement)| {
            let down = judgement.down.as_ref()?;
            Some(LinkDown { frontend: frontend.clone(), link: *link, since: down.since, reason: down.reason })
        })
    }
}

impl LinkJudgement {
    fn is_deaf(&self, now: LocalTime) -> bool {
        self.heard_at.is_none_or(|at| now.saturating_since(at) >= DEAF_AFTER)
    }

    /// Moves the windows of heard messages on to `now`.
    fn slide(&mut self, now: LocalTime) {
        let past = now.saturating_since(self.heard_window);
        if past < MUTE_WINDOW {
            return;
        }
        self.heard = [0, if past < MUTE_WINDOW * 2 { self.heard[0] } else { 0 }];
        self.heard_window = now;
    }
}

impl Down {
    fn ends(&self) -> LocalTime {
        self.cause_at + self.hold
    }
}
