//! Routes referrals to the session that owns the range, and their completions back.
//!
//! Unlike an inquiry, a referral need not wait for a commit, because no lease is withdrawn on its result.

use super::connection::ConnectionId;
use super::state::{ManagerOutput, SessionManager};
use crate::machine::Machine;
use leasehold_model::session::{FromStore, Inquiry, Referral};
use leasehold_proto::types::{Epoch, PoolId};

impl SessionManager {
    /// Drops a referral that cannot be delivered. The client's retransmission causes another.
    pub(super) fn forward_referral(
        &mut self,
        by: ConnectionId,
        mut referral: Referral,
        machine: &Machine,
    ) {
        let pool = referral.inquiry.pool;
        let Some(sender) = self.session_serving(by, pool, machine) else {
            return;
        };

        let recipient = if referral.is_complete {
            referral.inquiry.requester
        } else {
            // A range that was just returned or closed has nobody to ask.
            let owner = range_owner(&referral.inquiry, machine);
            referral.inquiry.requester = sender;
            referral.is_complete = owner.is_none();
            owner.unwrap_or(sender)
        };

        if let Some(&id) = self.by_epoch.get(&recipient)
            && self.session_serving(id, pool, machine).is_some()
        {
            self.out
                .push(ManagerOutput::Send(id, FromStore::Referral(referral)));
        }
    }

    /// A connection's session, if it serves the pool and has been sent every event. A completion must not overtake the
    /// records that it refers to.
    fn session_serving(&self, id: ConnectionId, pool: PoolId, machine: &Machine) -> Option<Epoch> {
        let connection = self.connections.get(&id)?;
        let stream = connection.stream.as_ref()?;
        let is_serving =
            stream.is_up_to_date() && machine.pool_concerns(pool, &connection.frontend);
        is_serving.then_some(stream.epoch)
    }
}

fn range_owner(inquiry: &Inquiry, machine: &Machine) -> Option<Epoch> {
    let range = machine
        .network()?
        .pool(inquiry.pool)?
        .range_of(inquiry.prefix)?;
    machine.open_range_owner(range)
}
