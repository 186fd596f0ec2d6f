//! The filters of a request for leases that need only the lease itself.

use crate::v1;

impl v1::ListLeasesRequest {
    /// Whether a lease matches `kind` and `ended`.
    #[must_use]
    pub fn selects(&self, info: &v1::LeaseInfo) -> bool {
        let Some(lease) = &info.lease else {
            return false;
        };

        let kind = lease.binding.as_ref().map(v1::BindingKey::kind);
        (self.kind() == v1::IaKind::Unspecified || kind == Some(self.kind()))
            && !(self.ended && lease.state() == v1::LeaseState::Active)
    }
}
