//! Handshake state and heartbeat timing of the connection to a store node.
//!
//! A connection starts with Hello, and nothing else is sent before Welcome. Its state is independent of the session,
//! which may be replaced in the meantime.

use leasehold_model::session::InterfaceHealth;
use leasehold_proto::time::LocalTime;
use std::time::Duration;

/// Time between heartbeats (docs/design/failover.md#failure-detection).
const HEARTBEAT_INTERVAL: Duration = Duration::from_millis(200);

/// Progress of the handshake.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Phase {
    /// There is no connection.
    #[default]
    None,
    /// Hello must be sent.
    HelloDue,
    /// Hello was sent, and the store has not answered, or has refused.
    HelloSent,
    /// Welcome has arrived. In-flight batches must be resent before anything else.
    Welcomed,
    /// Everything may be sent.
    Open,
}

/// The current connection and the contents of its heartbeats.
#[derive(Debug, Default)]
pub(super) struct Connection {
    phase: Phase,
    heartbeat_at: LocalTime,
    /// The `serving` flag of the last heartbeat.
    pub(super) reported_serving: bool,
    pub(super) interfaces: Vec<InterfaceHealth>,
    pub(super) relays_seen: Vec<u128>,
}

impl Connection {
    /// Whether the store has answered Hello, so that other messages can be sent.
    pub(super) fn is_welcomed(&self) -> bool {
        matches!(self.phase, Phase::Welcomed | Phase::Open)
    }

    pub(super) fn open(&mut self) {
        self.phase = Phase::HelloDue;
    }

    pub(super) fn close(&mut self) {
        self.phase = Phase::None;
    }

    pub(super) fn is_hello_due(&self) -> bool {
        self.phase == Phase::HelloDue
    }

    /// Returns whether the caller must send Hello now.
    pub(super) fn take_hello(&mut self) -> bool {
        let is_due = self.is_hello_due();
        if is_due {
            self.phase = Phase::HelloSent;
        }
        is_due
    }

    /// Handles Welcome. Returns false if the connection has closed.
    pub(super) fn welcome(&mut self, now: LocalTime) -> bool {
        if self.phase == Phase::None {
            return false;
        }
        self.phase = Phase::Welcomed;
        self.heartbeat_at = now;
        true
    }

    /// Handles a refusal, after which nothing more may be sent.
    pub(super) fn refuse(&mut self) {
        if self.is_welcomed() {
            self.phase = Phase::HelloSent;
        }
    }

    /// Returns whether the caller must resend the in-flight batches now.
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

    /// Returns whether the caller must send a heartbeat now, because it is due or `is_serving` has changed.
    pub(super) fn take_heartbeat(&mut self, now: LocalTime, is_serving: bool) -> bool {
        let is_due = self.heartbeat_at <= now;
        if is_due {
            self.heartbeat_at = now + HEARTBEAT_INTERVAL;
        }

        let has_changed = self.reported_serving != is_serving;
        self.reported_serving = is_serving;
        is_due || has_changed
    }

    /// Sets the interfaces and relays for future heartbeats. A change in an interface's usability makes one due
    /// immediately (FO-206).
    pub(super) fn set_health(&mut self, interfaces: Vec<InterfaceHealth>, relays_seen: Vec<u128>) {
        let usable = |all: &[InterfaceHealth]| -> Vec<bool> {
            all.iter().map(|i| i.present && i.carrier).collect()
        };
        if usable(&interfaces) != usable(&self.interfaces) {
            self.heartbeat_at = LocalTime::ZERO;
        }

        self.interfaces = interfaces;
        self.relays_seen = relays_seen;
    }
}
