//! Withholds a partial response, because the partner may still have a reserve
//! (docs/design/failover.md#ranges-and-free-addresses).
//!
//! A hold cannot do this: the wait spans several transmissions, and must not recur at each of a client's renewals.

use super::selection::{Selection, is_preferred};
use crate::codec::{ClientMessage, MessageKind};
use crate::engine::leases::{Leases, ServiceStatus};
use hashbrown::HashMap;
use leasehold_model::network::Answering;
use leasehold_proto::time::LocalTime;
use std::time::Duration;

/// How long a Solicit is deferred. It is retransmitted after about one and three seconds (RFC 9915 §15), and the
/// partner answers the first retransmission.
const SOLICIT_DEFERRAL: Duration = Duration::from_millis(2500);

/// How long a renewal is deferred. It is retransmitted after about ten and thirty seconds.
const RENEWAL_DEFERRAL: Duration = Duration::from_secs(20);

/// Renewals, and Solicits whose Elapsed Time stays 0, are deferred at most once in this period.
const DEFERRAL_COOLDOWN: Duration = Duration::from_secs(300);

/// Clients beyond this limit get the partial response.
const CLIENTS_MAX: usize = 16_384;

/// When each client was first deferred, by client hash.
#[derive(Debug, Default)]
pub(crate) struct DeferredClients {
    since: HashMap<u64, LocalTime>,
    next_sweep: LocalTime,
}

impl DeferredClients {
    /// Only the preferred responder withholds its response, which leaves the other partner to answer.
    #[cold]
    pub(crate) fn withholds(
        &mut self,
        now: LocalTime,
        leases: &Leases,
        selection: &Selection<'_>,
        client: u64,
        message: &ClientMessage<'_>,
    ) -> bool {
        let timeout = match message.kind {
            MessageKind::Solicit => SOLICIT_DEFERRAL,
            // Without the store, the partner's status is unknown, and the client has a lease to lose.
            MessageKind::Renew | MessageKind::Rebind if leases.session().is_connected() => {
                RENEWAL_DEFERRAL
            }
            _ => return false,
        };

        selection.partner.is_some()
            && selection.partner_status == ServiceStatus::HEALTHY
            && selection.relationship.answering != Answering::Any
            && is_preferred(selection)
            && selection.attempt.waited() < timeout
            && self.waited(now, client, message) < timeout
    }

    /// How long a client has been deferred. Starts counting if it was not, unless too many clients are.
    fn waited(&mut self, now: LocalTime, mut client: u64, message: &ClientMessage<'_>) -> Duration {
        // A client that reports Elapsed Time is deferred in every new transaction, because the partner may have its
        // leases.
        if message.kind == MessageKind::Solicit && message.elapsed_ms() > 0 {
            self.since.remove(&client);
            client ^= message
                .transaction_id
                .0
                .iter()
                .fold(1, |id, byte| id << 8 | u64::from(*byte));
        }

        if now >= self.next_sweep {
            #[expect(
                clippy::disallowed_methods,
                reason = "the result does not depend on the order"
            )]
            self.since
                .retain(|_, since| now < *since + DEFERRAL_COOLDOWN);
            self.next_sweep = now + RENEWAL_DEFERRAL;
        }

        if self.since.len() >= CLIENTS_MAX && !self.since.contains_key(&client) {
            return Duration::MAX;
        }
        now.saturating_since(*self.since.entry(client).or_insert(now))
    }
}
