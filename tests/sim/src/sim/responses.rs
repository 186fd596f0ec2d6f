//! Detects transmissions that two frontends of one server both answered. Only used for counters.
//!
//! A response names its exchange but not the transmission, so it is attributed to the last transmission of that
//! exchange that its sender handled.

use super::clock::Nanos;
use leasehold_frontend_core::codec::reply::ServerMessage;
use std::collections::{BTreeMap, BTreeSet};

/// Identifies one transmission of a client's message, in all copies that the network makes of it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Transmission {
    pub(super) client: usize,
    pub(super) xid: [u8; 3],
    pub(super) sent_at: Nanos,
}

#[derive(Debug, Default)]
pub(super) struct Responses {
    /// The last transmission handled, by process slot, client and transaction id.
    handled: BTreeMap<(usize, usize, [u8; 3]), Transmission>,
    /// The frontends that answered, by transmission and server DUID.
    responders: BTreeMap<(Transmission, Vec<u8>), BTreeSet<usize>>,
}

impl Responses {
    pub(super) fn record_handled(&mut self, slot: usize, transmission: Transmission) {
        self.handled
            .insert((slot, transmission.client, transmission.xid), transmission);
    }

    /// Records a response. Returns whether its sender is the server's second frontend to answer the transmission.
    pub(super) fn record_response(
        &mut self,
        slot: usize,
        client: usize,
        response: &ServerMessage<'_>,
    ) -> bool {
        let transmission = self.handled.get(&(slot, client, response.transaction_id.0));
        let (Some(transmission), Some(server)) = (transmission, response.server_id) else {
            return false;
        };
        let responders = self
            .responders
            .entry((*transmission, server.to_vec()))
            .or_default();
        // Each frontend has two slots.
        responders.insert(slot / 2) && responders.len() == 2
    }
}
