//! The connection to a store node: what may be sent on it, and when the next heartbeat is due.
//!
//! A connection begins with Hello, and nothing else is sent before Welcome. Knows nothing of the session that it
//! carries, which may be replaced meanwhile.

use leasehold_proto::session::InterfaceHealth;
use leasehold_proto::time::LocalTime;
use std::time::Duration;

/// Time between heartbeats (docs/design/failover.md#failure-detection).
const HEARTBEAT_EVERY: Duration = Duration::from_millis(200);

/// How far the greeting has come.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    /// There is no connection.
    #[default]
    None,
    /// Hello is to be sent.
    HelloDue,
    /// Hello was sent, and the store has not answered, or has refused.
    Greeting,
    /// The store has answered. Batches in flight are to be sent again before anything else.
    Welcomed,
    /// Everything may be sent.
    Open,
}

/// The present connection, and what its heartbeats say.
#[derive(Debug, Default)]
pub(in crate::engine::leases) struct Connection {
    phase: Phase,
    heartbeat_at: LocalTime,
    /// Whether the last heartbeat said that this frontend serves.
    pub(super) said_serving: bool,
    pub(super) interfaces: Vec<InterfaceHealth>,
    pub(super) relays_heard: Vec<u128>,
}

impl Connection {
    /// Whether the store has answered Hello, so that other messages can be sent.
    pub(in crate::engine::leases) fn is_welcomed(&self) -> bool {
        matches!(self.phase, Phase::Welcomed | Phase::Open)
    }

    pub(super) fn begin(&mut self) {
        self.phase = Phase::HelloDue;
    }

    pub(super) fn end(&mut self) {
        self.phase = Phase::None;
    }

    pub(super) fn is_hello_due(&self) -> bool {
        self.phase == Phase::HelloDue
    }

    /// Whether Hello is to be sent now. The caller sends it.
    pub(super) fn take_hello(&mut self) -> bool {
        let is_due = self.is_hello_due();
        if is_due {
            self.phase = Phase::Greeting;
        }
        is_due
    }

    /// The store has answered Hello. False if the connection is gone.
    pub(super) fn welcome(&mut self, now: LocalTime) -> bool {
        if self.phase == Phase::None {
            return false;
        }
        self.phase = Phase::Welcomed;
        self.heartbeat_at = now;
        true
    }

    /// The store has refused the connection. Nothing more may be sent on it.
    pub(super) fn refuse(&mut self) {
        if self.is_welcomed() {
            self.phase = Phase::Greeting;
        }
    }

    /// Whether batches in flight are to be sent again now. The caller sends them.
    pub(super) fn take_resend(&mut self) -> bool {
        let is_due = self.phase == Phase::Welcomed;
        if is_due {
            self.phase = Phase::Open;
        }
        is_due
    }

    /// When the next heartbeat is due.
    pub(super) fn heartbeat_at(&self) -> LocalTime {
        self.heartbeat_at
    }

    /// Whether a heartbeat is to be sent now: its time has come, or this frontend has begun or ceased to serve. The
    /// caller sends it.
    pub(super) fn take_heartbeat(&mut self, now: LocalTime, is_serving: bool) -> bool {
        let is_due = self.heartbeat_at <= now;
        if is_due {
            self.heartbeat_at = now + HEARTBEAT_EVERY;
        }
        is_due | (std::mem::replace(&mut self.said_serving, is_serving) != is_serving)
    }

    /// Sets what the next heartbeats say of interfaces and relays. If an interface becomes usable or unusable, the next
    /// one is due at once (FO-206).
    pub(super) fn set_health(&mut self, interfaces: Vec<InterfaceHealth>, relays_heard: Vec<u128>) {
        let usable =
            |all: &[InterfaceHealth]| -> Vec<bool> { all.iter().map(|i| i.present && i.carrier).collect() };
        if usable(&interfaces) != usable(&self.interfaces) {
            self.heartbeat_at = LocalTime::ZERO;
        }
        (self.interfaces, self.relays_heard) = (interfaces, relays_heard);
    }
}
