//! A DHCPv6 client as a pure state machine (RFC 9915 §15, §18.2).
//!
//! Time is passed in and randomness is seeded, so both the simulation and the load generator can run it. Call
//! [`Client::poll`] at its deadline and [`Client::handle`] for each server message.
//!
//! The client accepts the first Advertise that offers a lease, which RFC 9915 §18.2.9 allows only for preference 255.
//! Otherwise the load generator would measure the client's own delay.

mod response;

use std::time::Duration;

use leasehold_frontend_core::codec::encode::{EncodeError, Writer};
use leasehold_frontend_core::codec::ia::IaKind;
use leasehold_frontend_core::codec::message::{MessageKind, TransactionId};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::Prefix;
use smallvec::SmallVec;

use crate::message::{ClientDuid, Message, OutgoingIa, write};
use crate::retransmit::{REBIND, RELEASE, RENEW, REQUEST, Rand, Retransmission, SOLICIT, Schedule};
use crate::validation::Fault;

/// How all clients of a run behave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Behaviour {
    /// Whether clients request an address.
    pub addresses: bool,
    /// Whether clients request a delegated prefix.
    pub prefixes: bool,
    /// Whether clients accept a Reply to a Solicit.
    pub rapid_commit: bool,
    /// Renew this long after each Reply instead of at T1, but not later than T2.
    pub renew_after: Option<Duration>,
}

/// The state of a client.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Phase {
    /// No leases and no request outstanding.
    Idle,
    Soliciting,
    Requesting,
    /// Holding leases and waiting for T1.
    Bound,
    Renewing,
    Rebinding,
    Releasing,
}

impl Phase {
    /// Whether the client is awaiting a response.
    #[must_use]
    pub fn is_waiting(self) -> bool {
        !matches!(self, Self::Idle | Self::Bound)
    }

    fn message_kind(self) -> Option<MessageKind> {
        match self {
            Self::Idle | Self::Bound => None,
            Self::Soliciting => Some(MessageKind::Solicit),
            Self::Requesting => Some(MessageKind::Request),
            Self::Renewing => Some(MessageKind::Renew),
            Self::Rebinding => Some(MessageKind::Rebind),
            Self::Releasing => Some(MessageKind::Release),
        }
    }
}

/// A lease that a client holds.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct HeldLease {
    pub prefix: Prefix,
    /// When the client must stop using it.
    pub valid_until: LocalTime,
}

/// A message that [`Client::poll`] has written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Transmission {
    pub kind: MessageKind,
    pub is_retransmission: bool,
}

/// The result of [`Client::poll`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct PollOutcome {
    /// The message written, if there is one to send.
    pub sent: Option<Transmission>,
    /// Leases that expired without being extended.
    pub expired: u32,
}

/// The result of [`Client::handle`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ResponseOutcome {
    /// An offer was accepted. The next [`Client::poll`] produces the Request immediately.
    Offered {
        /// Time since the Solicit was first sent.
        latency: Duration,
    },
    /// Leases were assigned or extended.
    Bound {
        /// The kind of message that was answered.
        request: MessageKind,
        /// Time since that message was first sent.
        latency: Duration,
        /// Time since the client's first Solicit or first Renew.
        waited: Duration,
        /// Previously held leases that the server revoked or did not recognise.
        lost: u32,
    },
    /// The server revoked or did not recognise every lease. The client starts over.
    Lost {
        /// How many leases the client held.
        leases: u32,
        /// The kind of message that was answered.
        request: MessageKind,
        /// Time since that message was first sent.
        latency: Duration,
    },
    /// A Release was answered.
    Released {
        /// Time since the Release was first sent.
        latency: Duration,
    },
    /// The server refused with a status code. The client tries again.
    Refused { status: u16 },
    /// A further response to a message that was already answered.
    Late,
    /// The response matches no outstanding transaction.
    Unexpected,
    /// The response violates the protocol and is ignored.
    Invalid(Fault),
}

#[derive(Clone, Debug)]
struct Association {
    kind: IaKind,
    leases: SmallVec<HeldLease, 1>,
}

/// A client. It has the same IAID for IA_NA and IA_PD, which is allowed, since their number spaces are separate.
#[derive(Clone, Debug)]
pub struct Client {
    duid: ClientDuid,
    iaid: u32,
    phase: Phase,
    /// When [`Client::poll`] is next due.
    deadline: LocalTime,
    transaction: TransactionId,
    answered_transaction: Option<TransactionId>,
    /// Retransmission state of the outstanding message. `None` until its first transmission.
    retry: Option<Retransmission>,
    waiting_since: LocalTime,
    server: SmallVec<u8, 24>,
    associations: SmallVec<Association, 1>,
    t2_at: LocalTime,
    random: u64,
}

impl Client {
    /// Creates an idle client.
    #[must_use]
    pub fn new(duid: ClientDuid, iaid: u32, behaviour: &Behaviour, seed: u64) -> Self {
        let kinds = [
            (behaviour.addresses, IaKind::Na),
            (behaviour.prefixes, IaKind::Pd),
        ];
        let associations = kinds
            .into_iter()
            .filter(|(enabled, _)| *enabled)
            .map(|(_, kind)| Association {
                kind,
                leases: SmallVec::new(),
            })
            .collect();

        Self {
            duid,
            iaid,
            phase: Phase::Idle,
            deadline: LocalTime::NEVER,
            transaction: TransactionId([0; 3]),
            answered_transaction: None,
            retry: None,
            waiting_since: LocalTime::ZERO,
            server: SmallVec::new(),
            associations,
            t2_at: LocalTime::NEVER,
            random: seed,
        }
    }

    #[must_use]
    pub fn phase(&self) -> Phase {
        self.phase
    }

    #[must_use]
    pub fn duid(&self) -> &ClientDuid {
        &self.duid
    }

    /// The IAID of all the client's IAs.
    #[must_use]
    pub fn iaid(&self) -> u32 {
        self.iaid
    }

    /// When to call [`Client::poll`] next, or `NEVER`.
    #[must_use]
    pub fn next_deadline(&self) -> LocalTime {
        self.deadline
    }

    /// When the client started waiting for new leases or an extension.
    #[must_use]
    pub fn waiting_since(&self) -> Option<LocalTime> {
        (self.phase.is_waiting() && self.phase != Phase::Releasing).then_some(self.waiting_since)
    }

    /// The leases that the client holds. Expired ones are included until the next poll.
    pub fn leases(&self) -> impl Iterator<Item = (IaKind, HeldLease)> {
        self.associations
            .iter()
            .flat_map(|ia| ia.leases.iter().map(|lease| (ia.kind, *lease)))
    }

    /// Starts soliciting, from any state.
    pub fn start(&mut self, now: LocalTime) {
        self.enter(now, Phase::Soliciting);
        self.waiting_since = now;
    }

    /// Starts releasing the leases. The client stops using them immediately.
    pub fn release(&mut self, now: LocalTime) {
        self.enter(now, Phase::Releasing);
    }

    /// Starts a Renew or Rebind regardless of T1 and T2, as clients do after an outage. Does nothing unless the
    /// client is bound.
    pub fn extend(&mut self, now: LocalTime, rebind: bool) {
        if self.phase == Phase::Bound {
            self.waiting_since = now;
            self.enter(
                now,
                if rebind {
                    Phase::Rebinding
                } else {
                    Phase::Renewing
                },
            );
        }
    }

    fn enter(&mut self, now: LocalTime, phase: Phase) {
        self.phase = phase;
        self.retry = None;
        self.deadline = now;
    }

    fn reset(&mut self) {
        self.phase = Phase::Idle;
        self.retry = None;
        self.deadline = LocalTime::NEVER;
        self.drop_leases();
    }

    fn drop_leases(&mut self) -> u32 {
        let mut dropped = 0;
        for ia in &mut self.associations {
            dropped += ia.leases.len();
            ia.leases.clear();
        }
        u32::try_from(dropped).unwrap_or(u32::MAX)
    }

    fn rand(&mut self) -> u64 {
        // SplitMix64.
        self.random = self.random.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut z = self.random;
        z = (z ^ (z >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        z = (z ^ (z >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        z ^ (z >> 31)
    }

    /// Runs due timers and writes any message to send into `out`.
    ///
    /// # Errors
    ///
    /// Fails if the message exceeds the writer's limit.
    pub fn poll(
        &mut self,
        now: LocalTime,
        behaviour: &Behaviour,
        out: &mut Writer<'_>,
    ) -> Result<PollOutcome, EncodeError> {
        let mut polled = PollOutcome::default();
        if now < self.deadline {
            return Ok(polled);
        }

        self.advance(now, &mut polled);
        let Some(kind) = self.phase.message_kind() else {
            return Ok(polled);
        };

        let is_retransmission = match self.retry {
            None => {
                self.send_first(now, kind);
                false
            }
            Some(mut retry) => {
                let rand = Rand::new(self.rand());
                if !retry.on_timeout(now, rand) {
                    self.give_up(now);
                    return Ok(polled);
                }
                self.retry = Some(retry);
                true
            }
        };

        self.deadline = self.wake_at();
        self.write(now, kind, behaviour, out)?;
        polled.sent = Some(Transmission {
            kind,
            is_retransmission,
        });
        Ok(polled)
    }

    /// Applies the state transitions for T1, T2 and lease expiry.
    fn advance(&mut self, now: LocalTime, polled: &mut PollOutcome) {
        if !matches!(
            self.phase,
            Phase::Bound | Phase::Renewing | Phase::Rebinding
        ) {
            return;
        }

        for ia in &mut self.associations {
            let before = ia.leases.len();
            ia.leases.retain(|lease| lease.valid_until > now);
            polled.expired += u32::try_from(before - ia.leases.len()).unwrap_or(u32::MAX);
        }

        if self.associations.iter().all(|ia| ia.leases.is_empty()) {
            self.start(now);
        } else if self.phase == Phase::Bound {
            self.waiting_since = now;
            self.enter(
                now,
                if now >= self.t2_at {
                    Phase::Rebinding
                } else {
                    Phase::Renewing
                },
            );
        } else if self.phase == Phase::Renewing && now >= self.t2_at {
            self.enter(now, Phase::Rebinding);
        }
    }

    fn send_first(&mut self, now: LocalTime, kind: MessageKind) {
        let random = self.rand();
        let [x0, x1, x2, ..] = random.to_be_bytes();
        self.transaction = TransactionId([x0, x1, x2]);

        let random = self.rand();
        let (schedule, rand): (Schedule, Rand) = match kind {
            MessageKind::Solicit => (SOLICIT, Rand::above_zero(random)),
            MessageKind::Request => (REQUEST, Rand::new(random)),
            MessageKind::Renew => (RENEW, Rand::new(random)),
            MessageKind::Rebind => (REBIND, Rand::new(random)),
            _ => (RELEASE, Rand::new(random)),
        };
        self.retry = Some(Retransmission::start(schedule, now, rand));
    }

    /// Called when a message has been sent as often as the RFC allows (MRC).
    fn give_up(&mut self, now: LocalTime) {
        match self.phase {
            // The client's wait still counts from its first Solicit.
            Phase::Requesting => {
                self.drop_leases();
                self.enter(now, Phase::Soliciting);
            }
            _ => self.reset(),
        }
    }

    /// The next deadline while awaiting a response.
    fn wake_at(&self) -> LocalTime {
        let resend = self.retry.map_or(LocalTime::NEVER, |retry| retry.next_at());
        match self.phase {
            Phase::Renewing => resend.min(self.t2_at).min(self.first_expiry()),
            Phase::Rebinding => resend.min(self.first_expiry()),
            _ => resend,
        }
    }

    fn first_expiry(&self) -> LocalTime {
        self.leases()
            .map(|(_, lease)| lease.valid_until)
            .min()
            .unwrap_or(LocalTime::NEVER)
    }

    fn write(
        &self,
        now: LocalTime,
        kind: MessageKind,
        behaviour: &Behaviour,
        out: &mut Writer<'_>,
    ) -> Result<(), EncodeError> {
        let to_one_server = matches!(
            self.phase,
            Phase::Requesting | Phase::Renewing | Phase::Releasing
        );
        let message = Message {
            kind,
            transaction: self.transaction,
            client: &self.duid,
            server: to_one_server.then_some(self.server.as_slice()),
            elapsed_centisecs: self.retry.map_or(0, |retry| retry.elapsed_centisecs(now)),
            rapid_commit: self.phase == Phase::Soliciting && behaviour.rapid_commit,
        };

        let ias = self
            .associations
            .iter()
            .filter(|ia| self.phase != Phase::Releasing || !ia.leases.is_empty());
        let ias = ias.map(|ia| OutgoingIa {
            kind: ia.kind,
            iaid: self.iaid,
            leases: ia.leases.iter().map(|lease| lease.prefix),
        });
        write(out, &message, ias)
    }
}
