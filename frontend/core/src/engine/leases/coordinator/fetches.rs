//! Gets a client's hosts and leases ahead of the others, while a load or a handover is in progress.

use super::Leases;
use crate::engine::leases::api::Owner;
use crate::engine::leases::handover::{HandoverState, client_of};
use leasehold_model::host::HostKey;
use leasehold_proto::types::{LinkId, Prefix};
use leasehold_proto::v1::QueryTag;

impl Leases {
    /// Requests hosts ahead of the load. Returns whether a `Notification::MayAdmit` will follow.
    pub(crate) fn request_hosts(&mut self, tag: QueryTag, keys: Vec<HostKey>) -> bool {
        self.session.is_connected() && self.fixed.requests.add(tag, keys)
    }

    /// Whether a client that lists these leases can be answered during a handover. If not, and `message` is the key of
    /// a message that can be held, its leases are handed over next.
    #[cold]
    pub(crate) fn admit_during_handover(
        &mut self,
        duid: &[u8],
        listed: impl Iterator<Item = Prefix>,
        message: Option<u64>,
    ) -> HandoverState {
        let table = &self.table;
        let session = &self.session;

        // The store already has the reservations, and has granted the ranges itself.
        let unknown = listed.filter(|prefix| {
            !table.records().is_reserved(*prefix) && table.owner_of(session, *prefix) != Owner::Me
        });
        let client = client_of(table.records(), duid);

        let may_wait =
            session.is_connected() && self.handover.waiting() < self.limits.held_messages_max;
        self.handover
            .admit(client, unknown, if may_wait { message } else { None })
    }

    /// See `Fetches::awaits_fetch`.
    pub(crate) fn awaits_fetch(&mut self, link: LinkId, duid: &[u8]) -> bool {
        self.fetches.awaits_fetch(
            &self.session,
            self.table.records(),
            &self.limits,
            link,
            duid,
        )
    }
}
