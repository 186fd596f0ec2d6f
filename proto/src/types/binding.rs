//! Binding keys. A binding is the set of leases in one IA of one client on one link (SV-107, RFC 8987 §4.1 G-4).

use super::duid::Duid;
use super::ids::{Iaid, LinkId};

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
