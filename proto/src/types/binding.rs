//! Binding keys. A binding is the set of leases in one IA of one client on one link (SV-107, RFC 8987 §4.1 G-4).

use super::duid::Duid;
use super::ids::{Iaid, LinkId};
use siphasher::sip::SipHasher13;

/// The kind of an identity association. The two kinds have separate IAIDs (RFC 9915 §12).
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum IaKind {
    /// IA_NA: addresses.
    Na,
    /// IA_PD: delegated prefixes.
    Pd,
}

/// Identifies a binding. Includes the link, so that roaming clients and cloned DUIDs do not collide.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct BindingKey {
    pub link: LinkId,
    pub duid: Duid,
    pub kind: IaKind,
    pub iaid: Iaid,
}

impl BindingKey {
    /// A hash of the DUID and IAID that is never 0. It is stored in leases, so it must not change.
    #[must_use]
    pub fn id(&self) -> u64 {
        SipHasher13::new_with_keys(self.iaid.0.into(), 0)
            .hash(self.duid.as_bytes())
            .max(1)
    }

    /// Whether two bindings are equal, or are clients of one line between which an assignment has passed. Each comes
    /// with the [first binding](crate::lease::LeaseExtra::first_binding) of its lease.
    #[must_use]
    #[inline]
    pub fn shares_assignment(&self, first: u64, other: &Self, others_first: u64) -> bool {
        let origin = |binding: &Self, first| if first == 0 { binding.id() } else { first };
        self == other
            || (first, others_first) != (0, 0) && origin(self, first) == origin(other, others_first)
    }
}
