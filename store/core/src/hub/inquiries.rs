//! Inquiries: who can have promised a lease of which the store has no record? (R7)
//!
//! Owns the way of an inquiry from the session that asks to the session that owns the range, and the way of the answer
//! back. Where nobody can have promised the lease, the store answers for itself. Does not know leases:
//! `machine::promiser_of` or the owner of the range judges.
//!
//! The order makes the answer true. The asker sends a batch after its inquiry, and the hub judges the inquiry only when
//! that batch is committed. The commit proves that this node still led when it was asked (FO-905). By then the asker
//! has also been sent everything on which the judgement rests. If nobody can answer now, the hub sends no answer: the
//! asker does not wait for long.
//!
//! Inquiries go through the store because a relay may reach only one partner. They are encoded as lookups so that
//! older releases can parse them; with such a release on the path, the client gets no response.

use super::connection::Connection;
use super::{ConnectionId, Hub, HubOutput, Token};
use crate::machine::{Machine, Promiser};
use leasehold_proto::session::{FromStore, Inquiry};
use leasehold_proto::words::Epoch;

/// The largest number of inquiries of one connection that wait for a commit. A frontend has no more outstanding.
const WAITING_MAX: usize = 256;

impl Hub {
    /// Queues an inquiry of a session.
    pub(super) fn inquire(&mut self, id: ConnectionId, inquiry: Inquiry) {
        let after = Token(self.last_token);
        if let Some(connection) = self.connections.get_mut(&id)
            && connection.inquiries.len() < WAITING_MAX
        {
            connection.inquiries.push_back((after, inquiry));
        }
    }

    /// Judges the inquiries that a connection sent before the batch that is now committed.
    pub(super) fn judge_inquiries(&mut self, id: ConnectionId, committed: Token, machine: &Machine) {
        while let Some(connection) = self.connections.get_mut(&id)
            && connection.inquiries.front().is_some_and(|(after, _)| *after < committed)
            && let Some((_, inquiry)) = connection.inquiries.pop_front()
        {
            let Some(stream) = connection.stream.as_ref().filter(|s| s.is_up_to_date()) else { continue };
            let inquiry = Inquiry { asker: stream.epoch, ..inquiry };
            if !machine.pool_concerns(inquiry.pool, &connection.frontend) {
                continue;
            }
            match machine.promiser_of(&inquiry) {
                Promiser::Unknown => {}
                // If the asker itself owns the range, nobody else is asked. It has told the store of no such lease, so
                // it has not promised one.
                Promiser::Owner(owner) if owner != inquiry.asker => self.ask_owner(owner, inquiry),
                Promiser::Owner(_) | Promiser::Nobody => {
                    self.out.push(HubOutput::Send(id, FromStore::Denied(inquiry)));
                }
            }
        }
    }

    fn ask_owner(&mut self, owner: Epoch, inquiry: Inquiry) {
        let Some(id) = self.by_epoch.get(&owner) else { return };
        let stream = self.connections.get(id).and_then(|c| c.stream.as_ref());
        if stream.is_some_and(|s| s.is_up_to_date()) {
            self.out.push(HubOutput::Send(*id, FromStore::Inquire(inquiry)));
        }
    }

    /// The owner of the range says that the lease does not belong to this client. Passes that on to the asker.
    pub(super) fn denied(&mut self, by: ConnectionId, inquiry: Inquiry, machine: &Machine) {
        let may_speak = |c: &Connection| machine.pool_concerns(inquiry.pool, &c.frontend);
        let Some(asker) = self.by_epoch.get(&inquiry.asker) else { return };
        if self.connections.get(&by).is_some_and(may_speak)
            && self.connections.get(asker).is_some_and(may_speak)
        {
            self.out.push(HubOutput::Send(*asker, FromStore::Denied(inquiry)));
        }
    }
}
