//! Holds a message while a new session lacks what it needs to know about the client: its host during a load, or its
//! leases during a handover.

use super::Handler;
use super::trigger::Trigger;
use crate::codec::Discard;
use crate::engine::exchange::admit::host;
use crate::engine::exchange::message::{Sender, listed_prefixes};
use crate::engine::exchange::responder::attempt::message_key;
use crate::engine::exchange::responder::hold_queue::WaitReason;
use crate::engine::exchange::responder::selection::ClientIdentity;
use crate::engine::leases::HandoverState;
use leasehold_model::network::Link;
use leasehold_proto::v1::QueryTag;

impl Handler<'_> {
    /// Returns whether the message is held until the store has responded. A message is held at most once for this.
    #[inline]
    pub(super) fn hold_while_starting(
        &mut self,
        link: &Link,
        sender: Sender<'_, '_>,
        identity: &ClientIdentity<'_>,
        trigger: Trigger<'_>,
    ) -> Result<bool, Discard> {
        if self.leases.fixed().requests_while_loading().is_none() && !self.leases.is_handing_over()
        {
            return Ok(false);
        }

        let message = sender.message;
        let is_new = trigger == Trigger::Arrived;
        let key = message_key(identity.hash, message);

        // `None` if the message can be handled now. Otherwise, whether a notification will follow
        // that resumes it.
        let mut will_follow = None;
        if let Some(requests) = self.leases.fixed().requests_while_loading() {
            let keys = host::keys_of(self.leases, link, sender, identity.line);
            // The keys need no separators, because each is delimited by its first byte and its lengths.
            let bytes: Vec<u8> = keys
                .iter()
                .flat_map(|key| key.as_bytes())
                .copied()
                .collect();
            let tag = QueryTag {
                client: self.leases.records().client_hash(link.id, &bytes),
                message: key,
            };
            if !keys.is_empty() && !requests.is_answered(tag.client) {
                will_follow = Some(is_new && self.leases.request_hosts(tag, keys));
            }
        }

        if will_follow.is_none() && self.leases.is_handing_over() {
            let duid = message.client_id.unwrap_or_default();
            let listed = message.ias.iter().flat_map(listed_prefixes);
            let state = self
                .leases
                .admit_during_handover(duid, listed, is_new.then_some(key));
            will_follow = match state {
                HandoverState::Ready => None,
                HandoverState::Soon => Some(true),
                HandoverState::Later => Some(false),
            };
        }

        match will_follow {
            None => Ok(false),
            Some(true) if self.hold(key, WaitReason::Store, sender.packet) => Ok(true),
            Some(_) => Err(Discard::NoConfiguration),
        }
    }
}
