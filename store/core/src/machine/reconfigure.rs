//! Asking clients to send a message (RFC 9915 §18.3.11): the secret from which their keys are derived, and numbered
//! orders.
//!
//! Makes sure that a cluster has only one secret in its life. Owns the number and replay value of each order (SV-405).
//! Does not know which clients are asked and when: each frontend asks those that it would answer. The secret is in the
//! cluster's row and in what sessions are told, and nowhere else (SEC-07).

use super::Machine;
use super::outcome::{Applied, Audience, Outcome};
use leasehold_proto::reconfigure::{
    ReconfigureMessage, ReconfigureOrder, ReconfigureSecret, ReconfigureWhom, replay_of_order,
};
use leasehold_proto::session::StoreEvent;
use std::sync::Arc;

/// The part of the machine's state that concerns Reconfigure.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Reconfigure {
    pub(super) secret: Option<ReconfigureSecret>,
    /// The number of orders since the cluster was founded.
    pub(super) orders: u64,
}

/// Why clients are not asked.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub enum ReconfigureRefusal {
    /// No link ever had `reconfigure`, so no client has a key.
    #[error("no client has a Reconfigure key: `reconfigure` has never been enabled on a link")]
    NoKeys,
    /// The configuration has no such link or pool.
    #[error("the link or pool has been removed from the configuration")]
    Unknown,
}

impl Machine {
    /// Stores a secret if there is none yet. A stored one is never replaced, because clients have keys that were
    /// derived from it.
    ///
    /// Rotation would require keeping both secrets and recording in each lease which one applies, because a client
    /// that only renews never receives a new key.
    pub(super) fn keep_secret(&mut self, secret: &ReconfigureSecret, out: &mut Applied) -> Outcome {
        if self.cluster.is_none() {
            return Outcome::NotFounded;
        }
        let kept = self.reconfigure.secret.is_none();
        if kept {
            self.reconfigure.secret = Some(secret.clone());
            out.tell(Audience::Everyone, StoreEvent::ReconfigureSecret(secret.clone()));
        }
        Outcome::SecretKept { kept }
    }

    /// Gives an order its number, and tells it to the sessions that may know such clients.
    pub(super) fn order_reconfigure(
        &mut self,
        whom: &ReconfigureWhom,
        message: ReconfigureMessage,
        out: &mut Applied,
    ) -> Outcome {
        let Some(incarnation) = self.cluster.as_ref().map(|c| c.incarnation) else {
            return Outcome::NotFounded;
        };
        if self.reconfigure.secret.is_none() {
            return Outcome::ReconfigureRefused(ReconfigureRefusal::NoKeys);
        }
        let has_link = |id| self.network.as_ref().is_some_and(|n| n.link(id).is_some());
        let audience = match whom {
            ReconfigureWhom::Client(_) | ReconfigureWhom::Everyone => Some(Audience::Everyone),
            ReconfigureWhom::Link(id) => has_link(*id).then_some(Audience::Everyone),
            ReconfigureWhom::Pool(id) => {
                self.pools.get(id).map(|state| Audience::Relationship(state.pool.relationship))
            }
        };
        let Some(audience) = audience else {
            return Outcome::ReconfigureRefused(ReconfigureRefusal::Unknown);
        };
        self.reconfigure.orders += 1;
        let number = self.reconfigure.orders;
        let replay = replay_of_order(incarnation, number, self.time);
        let order = ReconfigureOrder { whom: whom.clone(), message, number, replay };
        out.tell(audience, StoreEvent::Reconfigure(Arc::new(order)));
        Outcome::ReconfigureOrdered { number }
    }

    /// The secret from which clients' keys are derived. None until a link needs it.
    #[must_use]
    pub fn reconfigure_secret(&self) -> Option<&ReconfigureSecret> {
        self.reconfigure.secret.as_ref()
    }

    /// The number of orders to ask clients since the cluster was founded.
    #[must_use]
    pub fn reconfigure_orders(&self) -> u64 {
        self.reconfigure.orders
    }
}
