//! Tracks how long each client has been denied a partial response in favour of another server.

use crate::codec::{ClientMessage, MessageKind};
use hashbrown::HashMap;
use leasehold_proto::time::LocalTime;
use std::time::Duration;

/// How long a Solicit is deferred. It is retransmitted after about one and three seconds (RFC 9915 §15), and the
/// partner answers the first retransmission.
pub(crate) const SOLICIT_DEFERRAL: Duration = Duration::from_millis(2500);

/// How long a renewal is deferred. It is retransmitted after about ten and thirty seconds.
pub(crate) const RENEWAL_DEFERRAL: Duration = Duration::from_secs(20);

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
    pub(crate) fn waited(
        &mut self,
        now: LocalTime,
        mut client: u64,
        message: &ClientMessage<'_>,
    ) -> Duration {
        // A client that reports Elapsed Time is deferred in every new transaction, because the partner may have its
        // leases.
        if message.kind == MessageKind::Solicit && message.elapsed_ms() > 0 {
            self.since.remove(&client);
            client ^= message.transaction_id.0.iter().fold(1, |id, byte| id << 8 | u64::from(*byte));
        }
        if now >= self.next_sweep {
            #[expect(clippy::disallowed_methods, reason = "each entry expires independently of the others")]
            self.since.retain(|_, since| now < *since + DEFERRAL_COOLDOWN);
            self.next_sweep = now + RENEWAL_DEFERRAL;
        }
        if self.since.len() >= CLIENTS_MAX && !self.since.contains_key(&client) {
            return Duration::MAX;
        }
        now.saturating_since(*self.since.entry(client).or_insert(now))
    }
}
