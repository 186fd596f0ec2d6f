//! The state machine and timers of a simulated DHCPv6 client (RFC 9915 §15, §18.2).
//!
//! Each client has its own clock and sees only the servers' messages, which `client_messages` handles. It informs the
//! oracle of every lease that it accepts, gives up or lists as in use. Retransmission times are scaled to the short
//! lifetimes. After a Release, Decline or reboot it stays silent for a while, because DHCPv6 cannot distinguish its
//! delayed messages from new ones.

use super::clock::{DriftClock, Nanos};
use super::oracle::Owner;
use super::quirks::Quirk;
use super::reconfigure_checks::Keys;
use super::waiting::RETRANSMISSION_MAX;
use super::world::{Event, World, trace};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{IaKind, Prefix};
use rand::RngExt;
use std::collections::BTreeSet;
use std::time::Duration;

/// How long a client waits for its old messages to drain: the packet delay plus a partner's hold time.
const QUIET_PERIOD: Duration = Duration::from_secs(15);

/// How a client reaches servers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Attachment {
    /// By multicast on the servers' own link.
    Direct,
    /// Through this many relays.
    Relayed(u8),
}

impl Attachment {
    /// The name of the client's link.
    pub(super) fn link(self) -> &'static str {
        if self == Self::Direct {
            "direct"
        } else {
            "relayed"
        }
    }
}

/// The properties of a client.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ClientPlan {
    pub(super) attachment: Attachment,
    /// Number of IA_NAs.
    pub(super) addresses: u8,
    /// Number of IA_PDs.
    pub(super) prefixes: u8,
    pub(super) rapid_commit: bool,
    /// Percentage of renewals replaced by a Release, Decline, reboot or temporary absence.
    pub(super) churn_percent: u32,
    pub(super) quirk: Quirk,
    pub(super) accepts_reconfigure: bool,
    /// Whether it generates its own addresses and registers them.
    pub(super) registers: bool,
}

/// One IA.
#[derive(Debug, Clone)]
pub(super) struct Association {
    pub(super) kind: IaKind,
    pub(super) iaid: u32,
    /// The leases, each with its expiry on the client's clock.
    pub(super) leases: Vec<(Prefix, LocalTime)>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ClientState {
    /// Inactive until this time.
    Away(LocalTime),
    Soliciting,
    Requesting,
    Bound,
    Renewing,
    Rebinding,
    Confirming,
    Informing,
    Releasing,
    Declining,
}

/// An outstanding message and its retransmission state.
#[derive(Debug, Clone)]
pub(super) struct Exchange {
    pub(super) message: u8,
    pub(super) xid: [u8; 3],
    pub(super) started: LocalTime,
    /// True time of the first transmission.
    pub(super) first_sent_at: Nanos,
    /// The IAs in the message, with the leases that they list.
    pub(super) ias: Vec<(IaKind, u32, Vec<Prefix>)>,
    pub(super) with_server: bool,
    next_at: LocalTime,
    timeout: Duration,
    sent: u32,
}

/// A client that reaches a frontend gets a response within this time, even if the partner must first be marked down.
/// Later responses count as silence.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(3);

/// The initial timeout, maximum timeout and transmission limit (0 for none), scaled from RFC 9915 §7.6.
fn retransmission(message: u8) -> (Duration, Duration, u32) {
    let (first, max_timeout, max_count) = match message {
        msg::SOLICIT => (1, 20, 0),
        msg::REQUEST => (1, 8, 6),
        msg::RENEW => (2, 20, 0),
        msg::REBIND => (2, 20, 0),
        msg::CONFIRM => (1, 4, 4),
        _ => (1, 4, 4),
    };
    (
        Duration::from_secs(first),
        Duration::from_secs(max_timeout),
        max_count,
    )
}

#[derive(Debug)]
pub(super) struct Client {
    pub(super) number: usize,
    pub(super) plan: ClientPlan,
    pub(super) clock: DriftClock,
    pub(super) duid: Vec<u8>,
    pub(super) state: ClientState,
    pub(super) associations: Vec<Association>,
    pub(super) exchange: Option<Exchange>,
    pub(super) server: Option<Vec<u8>>,
    pub(super) t1: LocalTime,
    pub(super) t2: LocalTime,
    /// Leases to request as hints.
    pub(super) hints: Vec<(IaKind, u32, Prefix)>,
    /// Slot of the frontend that answered last.
    pub(super) answered_by: Option<usize>,
    /// Every address that it has declined. Losing one of these again is not a violation.
    pub(super) declined: BTreeSet<Prefix>,
    /// The saved state to restore, for `Quirk::RollsBack`.
    pub(super) saved: Vec<Association>,
    /// When it last accepted a Reply.
    pub(super) last_reply_at: LocalTime,
    pub(super) keys: Keys,
    /// The message type that a Reconfigure requested, until it is answered.
    pub(super) requested_message: Option<u8>,
    generation: u64,
}

impl Client {
    /// A client that has not been on the network before.
    pub(super) fn new(number: usize, plan: ClientPlan, clock: DriftClock) -> Self {
        let identity = if let Quirk::CloneOf(original) = plan.quirk {
            original
        } else {
            number
        };
        let low = u16::try_from(identity)
            .expect("a run has fewer than 65,536 clients")
            .to_be_bytes();
        let duid = vec![0, 3, 0, 1, 2, 0, 0, 0, low[0], low[1]];
        let associations = [(IaKind::Na, plan.addresses), (IaKind::Pd, plan.prefixes)]
            .into_iter()
            .flat_map(|(kind, count)| (1..=u32::from(count)).map(move |iaid| (kind, iaid)))
            .map(|(kind, iaid)| Association {
                kind,
                iaid,
                leases: Vec::new(),
            })
            .collect();
        Self {
            number,
            plan,
            clock,
            duid,
            state: ClientState::Away(LocalTime::ZERO),
            associations,
            exchange: None,
            server: None,
            t1: LocalTime::NEVER,
            t2: LocalTime::NEVER,
            hints: Vec::new(),
            answered_by: None,
            declined: BTreeSet::new(),
            saved: Vec::new(),
            last_reply_at: LocalTime::ZERO,
            keys: Keys::default(),
            requested_message: None,
            generation: 0,
        }
    }

    fn holds_nothing(&self) -> bool {
        self.associations.iter().all(|a| a.leases.is_empty())
    }

    /// Whether every IA has a lease.
    pub(super) fn has_all_leases(&self) -> bool {
        self.associations.iter().all(|a| !a.leases.is_empty())
    }

    /// Every IA with the leases that it holds.
    fn used(&self) -> Vec<(IaKind, u32, Vec<Prefix>)> {
        let used = |a: &Association| (a.kind, a.iaid, a.leases.iter().map(|l| l.0).collect());
        self.associations.iter().map(used).collect()
    }

    /// Every IA with its lease hint, if any.
    fn hinted(&self) -> Vec<(IaKind, u32, Vec<Prefix>)> {
        let hints = |a: &Association| {
            let matching = self.hints.iter().filter(|h| h.0 == a.kind && h.1 == a.iaid);
            matching.map(|h| h.2).take(1).collect()
        };
        self.associations
            .iter()
            .map(|a| (a.kind, a.iaid, hints(a)))
            .collect()
    }

    fn next_deadline(&self) -> LocalTime {
        let expiry = self
            .associations
            .iter()
            .flat_map(|a| &a.leases)
            .map(|l| l.1)
            .min();
        let expiry = expiry.unwrap_or(LocalTime::NEVER);
        let sends = self
            .exchange
            .as_ref()
            .map_or(LocalTime::NEVER, |e| e.next_at);
        match self.state {
            ClientState::Away(until) => until,
            ClientState::Bound => self.t1.min(self.t2).min(expiry),
            ClientState::Renewing => sends.min(self.t2).min(expiry),
            ClientState::Rebinding | ClientState::Confirming | ClientState::Informing => {
                sends.min(expiry)
            }
            ClientState::Soliciting
            | ClientState::Requesting
            | ClientState::Releasing
            | ClientState::Declining => sends,
        }
    }
}

impl World {
    /// Runs a client's timers, unless this wake-up has been superseded.
    pub(super) fn client_wake(&mut self, number: usize, generation: u64) {
        if self.clients[number].generation != generation {
            return;
        }
        let now = self.clients[number].clock.local(self.now);
        self.client_expire(number, now);
        self.client_act(number, now);
        self.client_schedule_wake(number);
    }

    /// Schedules the client's next wake-up, superseding earlier ones.
    pub(super) fn client_schedule_wake(&mut self, number: usize) {
        let client = &mut self.clients[number];
        client.generation += 1;
        let deadline = client.next_deadline();
        if deadline != LocalTime::NEVER {
            let at = client.clock.when(deadline);
            let generation = client.generation;
            self.at(
                at,
                Event::ClientWake {
                    client: number,
                    generation,
                },
            );
        }
    }

    fn client_expire(&mut self, number: usize, now: LocalTime) {
        let client = &mut self.clients[number];
        let mut lost = Vec::new();
        for association in &mut client.associations {
            let expired = association
                .leases
                .iter()
                .filter(|l| l.1 <= now)
                .map(|l| (association.kind, association.iaid, l.0));
            lost.extend(expired);
            association.leases.retain(|l| l.1 > now);
        }
        if lost.is_empty() {
            return;
        }
        client.hints.clone_from(&lost);
        // If the client has only just returned, the response may still be in flight, which does not count as silence.
        let timed_out = client
            .exchange
            .as_ref()
            .is_some_and(|e| now.saturating_since(e.started) >= RESPONSE_TIMEOUT);
        if timed_out && matches!(client.state, ClientState::Renewing | ClientState::Rebinding) {
            self.counts.expired_unanswered += lost.len() as u64;
            trace!(self, "client {number} lost {lost:?}: no response");
            self.check_silence(number, &lost);
        }
    }

    fn client_act(&mut self, number: usize, now: LocalTime) {
        let client = &self.clients[number];
        let sends = client.exchange.as_ref().is_some_and(|e| e.next_at <= now);
        match client.state {
            ClientState::Away(until) if until <= now => self.client_attach(number, now),
            ClientState::Away(_) => {}
            ClientState::Bound
            | ClientState::Renewing
            | ClientState::Rebinding
            | ClientState::Confirming
            | ClientState::Informing
                if client.holds_nothing() =>
            {
                self.client_solicit(number, now);
            }
            ClientState::Bound if client.t2 <= now => {
                self.client_start_exchange(number, now, msg::REBIND)
            }
            ClientState::Bound if client.t1 <= now => self.client_at_t1(number, now),
            ClientState::Renewing if client.t2 <= now => {
                self.client_start_exchange(number, now, msg::REBIND)
            }
            _ if sends => self.client_try_transmit(number, now),
            _ => {}
        }
    }

    /// Attaches a new or returning client, which revalidates any leases it has.
    fn client_attach(&mut self, number: usize, now: LocalTime) {
        let client = &self.clients[number];
        if client.holds_nothing() {
            self.client_solicit(number, now);
            return;
        }
        self.counts.client_returns += 1;
        // Confirm covers only addresses (RFC 9915 §18.2.3), so a client with prefixes rebinds (§18.2.12).
        let with_prefixes = client
            .associations
            .iter()
            .any(|a| a.kind == IaKind::Pd && !a.leases.is_empty());
        self.client_start_exchange(
            number,
            now,
            if with_prefixes {
                msg::REBIND
            } else {
                msg::CONFIRM
            },
        );
    }

    pub(super) fn client_solicit(&mut self, number: usize, now: LocalTime) {
        self.clients[number].server = None;
        self.client_start_exchange(number, now, msg::SOLICIT);
    }

    /// Renews at T1 or, during the fault phase, sometimes does something else.
    fn client_at_t1(&mut self, number: usize, now: LocalTime) {
        let churn_percent = self.clients[number].plan.churn_percent;
        if self.healed_at.is_some() || self.rng.random_range(0..100) >= churn_percent {
            self.client_start_exchange(number, now, msg::RENEW);
            return;
        }
        if self.client_run_quirk(number, now) {
            return;
        }
        // Clones must not release a lease, because the other clone may be using it.
        let shared = self.is_shared(number);
        let away = Duration::from_millis(self.rng.random_range(15_000..300_000));
        match self.rng.random_range(0..4) {
            0 if !shared => {
                self.counts.releases += 1;
                self.client_start_exchange(number, now, msg::RELEASE);
            }
            1 if !shared
                && self.clients[number]
                    .associations
                    .iter()
                    .any(|a| a.kind == IaKind::Na && !a.leases.is_empty()) =>
            {
                self.counts.declines += 1;
                self.client_start_exchange(number, now, msg::DECLINE);
            }
            2 => {
                // The client forgets everything, as after a reboot, or as another machine with the same DUID would.
                self.counts.client_reboots += 1;
                trace!(self, "client {number} reboots");
                let client = &mut self.clients[number];
                for a in &mut client.associations {
                    a.leases.clear();
                }
                client.keys.clear();
                client.exchange = None;
                client.state = ClientState::Away(now + away);
            }
            _ => {
                // The client goes away with its leases and comes back later.
                trace!(self, "client {number} goes away");
                let client = &mut self.clients[number];
                client.exchange = None;
                client.state = ClientState::Away(now + away);
            }
        }
    }

    pub(super) fn client_start_exchange(&mut self, number: usize, now: LocalTime, message: u8) {
        let xid: [u8; 3] = self.rng.random();
        let (first, _, _) = retransmission(message);
        self.record_asking(number);
        let client = &mut self.clients[number];
        let with_server = !matches!(
            message,
            msg::SOLICIT | msg::REBIND | msg::CONFIRM | msg::INFORMATION_REQUEST
        );
        let (state, ias) = match message {
            msg::SOLICIT => (ClientState::Soliciting, client.hinted()),
            msg::REQUEST => (ClientState::Requesting, client.hinted()),
            msg::RENEW => (ClientState::Renewing, client.used()),
            msg::REBIND => (ClientState::Rebinding, client.used()),
            msg::CONFIRM => (
                ClientState::Confirming,
                client
                    .used()
                    .into_iter()
                    .filter(|i| i.0 == IaKind::Na && !i.2.is_empty())
                    .collect(),
            ),
            msg::INFORMATION_REQUEST => (ClientState::Informing, Vec::new()),
            msg::RELEASE => (
                ClientState::Releasing,
                client
                    .used()
                    .into_iter()
                    .filter(|i| !i.2.is_empty())
                    .collect(),
            ),
            _ => {
                let held = client
                    .used()
                    .into_iter()
                    .filter(|i| i.0 == IaKind::Na && !i.2.is_empty());
                (ClientState::Declining, held.take(1).collect::<Vec<_>>())
            }
        };
        client.state = state;
        client.exchange = Some(Exchange {
            message,
            xid,
            started: now,
            first_sent_at: self.now,
            ias: ias.clone(),
            with_server,
            next_at: now,
            timeout: first,
            sent: 0,
        });
        match message {
            msg::RELEASE | msg::DECLINE => {
                // The client stops using a lease before it sends the Release or Decline (RFC 9915 §18.2.7, §18.2.8).
                for (kind, iaid, prefixes) in ias {
                    self.exempt_while_paused(
                        Owner {
                            client: number,
                            kind,
                            iaid,
                        },
                        &prefixes,
                    );
                    for prefix in prefixes {
                        if message == msg::DECLINE {
                            self.clients[number].declined.insert(prefix);
                        }
                        self.client_drop_lease(number, kind, iaid, prefix);
                    }
                }
            }
            msg::RENEW | msg::REBIND => {
                let client = self.identity(number);
                for (kind, iaid, prefixes) in ias {
                    self.oracle
                        .retain_used(Owner { client, kind, iaid }, &prefixes);
                }
            }
            _ => {}
        }
        self.client_try_transmit(number, now);
    }

    pub(super) fn client_drop_lease(
        &mut self,
        number: usize,
        kind: IaKind,
        iaid: u32,
        prefix: Prefix,
    ) {
        let associations = &mut self.clients[number].associations;
        for association in associations
            .iter_mut()
            .filter(|a| a.kind == kind && a.iaid == iaid)
        {
            association.leases.retain(|l| l.0 != prefix);
        }
        let client = self.identity(number);
        self.oracle.record_release(client, prefix);
        self.record_dropped(prefix);
    }

    /// Transmits or retransmits the current message, or gives up at the limit.
    fn client_try_transmit(&mut self, number: usize, now: LocalTime) {
        let jitter = self.rng.random_range(90..=110u32);
        let client = &mut self.clients[number];
        let Some(exchange) = client.exchange.as_mut() else {
            return;
        };
        let (_, max_timeout, max_count) = retransmission(exchange.message);
        let max_timeout = if self.plan.waiting.is_some() {
            RETRANSMISSION_MAX
        } else {
            max_timeout
        };
        if max_count > 0 && exchange.sent >= max_count {
            self.client_give_up(number, now);
            return;
        }
        if exchange.sent > 0 {
            self.counts.retransmissions += 1;
            exchange.timeout = (exchange.timeout * 2).min(max_timeout);
        }
        exchange.timeout = exchange.timeout * jitter / 100;
        exchange.next_at = now + exchange.timeout;
        exchange.sent += 1;
        self.client_transmit(number, now);
    }

    fn client_give_up(&mut self, number: usize, now: LocalTime) {
        match self.clients[number].state {
            // Without a response, the leases stay valid (RFC 9915 §18.2.3).
            ClientState::Confirming | ClientState::Informing => {
                let client = &mut self.clients[number];
                client.exchange = None;
                client.state = ClientState::Bound;
            }
            ClientState::Releasing | ClientState::Declining => {
                self.client_finish_release(number, now)
            }
            _ => self.client_solicit(number, now),
        }
    }

    /// Ends a Release or Decline, whether it was answered or not.
    pub(super) fn client_finish_release(&mut self, number: usize, now: LocalTime) {
        let more = if self.healed_at.is_none() {
            self.rng.random_range(0..120)
        } else {
            0
        };
        let pause = if self.reconnects_at_once(number) {
            Duration::from_millis(100)
        } else {
            QUIET_PERIOD + Duration::from_secs(more)
        };
        let client = &mut self.clients[number];
        client.exchange = None;
        client.hints.clear();
        client.state = ClientState::Away(now + pause);
    }

    /// The end of a lifetime that starts now on the client's clock, in local and in true time.
    pub(super) fn client_expiry(
        &self,
        number: usize,
        now: LocalTime,
        secs: u32,
    ) -> (LocalTime, Nanos) {
        let until = now + Duration::from_secs(u64::from(secs));
        (until, self.clients[number].clock.when(until))
    }
}
