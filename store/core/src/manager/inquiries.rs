//! Routes inquiries about unrecorded leases (R7) to the session that owns the range, and denials back. If
//! `machine::promiser_of` finds that no session can have assigned the lease, the store denies it directly.
//!
//! Correctness depends on ordering. The requester sends a batch after its inquiry, and the inquiry is resolved only
//! once that batch commits. The commit proves that this node was still the leader when the inquiry arrived (FO-905),
//! and by then the requester has been sent every event that the result depends on. An inquiry that cannot be resolved
//! is dropped; the requester soon times out.
//!
//! Inquiries go through the store because a relay may reach only one partner.

use super::connection::{Connection, ConnectionId, Token};
use super::state::{ManagerOutput, SessionManager};
use crate::machine::{Machine, Promiser};
use leasehold_model::session::{FromStore, Inquiry};
use leasehold_proto::types::Epoch;

/// Maximum inquiries awaiting a commit per connection. A frontend never has more outstanding.
const PENDING_MAX: usize = 256;

impl SessionManager {
    pub(super) fn queue_inquiry(&mut self, id: ConnectionId, inquiry: Inquiry) {
        let after = Token(self.last_token);
        if let Some(connection) = self.connections.get_mut(&id)
            && connection.inquiries.len() < PENDING_MAX
        {
            connection.inquiries.push_back((after, inquiry));
        }
    }

    /// Resolves the inquiries that a connection sent before the batch that just committed.
    pub(super) fn resolve_inquiries(
        &mut self,
        id: ConnectionId,
        committed: Token,
        machine: &Machine,
    ) {
        while let Some(connection) = self.connections.get_mut(&id)
            && connection
                .inquiries
                .front()
                .is_some_and(|(after, _)| *after < committed)
            && let Some((_, inquiry)) = connection.inquiries.pop_front()
        {
            let Some(stream) = connection.stream.as_ref().filter(|s| s.is_up_to_date()) else {
                continue;
            };

            let inquiry = Inquiry {
                requester: stream.epoch,
                ..inquiry
            };
            if !machine.pool_concerns(inquiry.pool, &connection.frontend) {
                continue;
            }

            match machine.promiser_of(&inquiry) {
                Promiser::Unknown => {}
                // If the requester owns the range, deny directly: it has reported no such lease, so it has not
                // assigned one.
                Promiser::Owner(owner) if owner != inquiry.requester => {
                    self.forward_to_owner(owner, inquiry)
                }
                Promiser::Owner(_) | Promiser::Nobody => {
                    self.out
                        .push(ManagerOutput::Send(id, FromStore::Denied(inquiry)));
                }
            }
        }
    }

    fn forward_to_owner(&mut self, owner: Epoch, inquiry: Inquiry) {
        let Some(id) = self.by_epoch.get(&owner) else {
            return;
        };

        if self.stream(*id).is_some_and(|s| s.is_up_to_date()) {
            self.out
                .push(ManagerOutput::Send(*id, FromStore::Inquire(inquiry)));
        }
    }

    /// Forwards to the requester the range owner's denial that the client holds the lease.
    pub(super) fn forward_denial(&mut self, by: ConnectionId, inquiry: Inquiry, machine: &Machine) {
        let serves_pool = |c: &Connection| machine.pool_concerns(inquiry.pool, &c.frontend);
        let Some(requester) = self.by_epoch.get(&inquiry.requester) else {
            return;
        };
        if self.connections.get(&by).is_some_and(serves_pool)
            && self.connections.get(requester).is_some_and(serves_pool)
        {
            self.out
                .push(ManagerOutput::Send(*requester, FromStore::Denied(inquiry)));
        }
    }
}
