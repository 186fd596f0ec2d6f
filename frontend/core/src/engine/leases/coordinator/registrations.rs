//! Registers the addresses that clients have assigned themselves.

use super::Leases;
use crate::engine::leases::RegistrationOutcome;
use crate::engine::leases::api::NoRegistration;
use leasehold_model::network::Limits;
use leasehold_proto::lease::LeaseExtra;
use leasehold_proto::time::{Lifetime, LocalTime};
use leasehold_proto::types::LinkId;

impl Leases {
    /// Registers a self-assigned address for its valid lifetime. A zero lifetime ends the registration. The caller
    /// must have checked that the address is on the link or in one of the client's prefixes.
    ///
    /// # Errors
    /// See [`NoRegistration`].
    pub(crate) fn register(
        &mut self,
        now: LocalTime,
        link: (LinkId, &Limits),
        duid: &[u8],
        address: u128,
        valid: Lifetime,
        extra: Option<LeaseExtra>,
    ) -> Result<(), NoRegistration> {
        // A clean shutdown waits until everything is reported, and new registrations must not delay it.
        if !self.session.is_loaded() || self.session.is_stopping() {
            return Err(NoRegistration::Unavailable);
        }

        if self.handover.once_reserved.contains(now, address) {
            self.registration_log()
                .push(RegistrationOutcome::Leased, address, link.0);
            return Err(NoRegistration::Leased);
        }

        let now = self
            .session
            .cluster_time_at_most(now)
            .ok_or(NoRegistration::Unavailable)?;
        self.table.register(now, link, duid, address, valid, extra)
    }
}
