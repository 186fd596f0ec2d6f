//! The identifiers by which changes can be found.

use leasehold_model::search::{Field, Identifiers};
use leasehold_proto::v1::{Change, ChangeKind, Prefix};

#[derive(Debug, Clone, Copy)]
pub(crate) enum Subject<'a> {
    /// An address or a delegated prefix.
    Prefix(&'a Prefix),
    /// A DUID.
    Client(&'a [u8]),
    /// A MAC address or port, ignoring case.
    Alias(&'a [u8]),
}

impl Subject<'_> {
    /// FNV-1a, as stored in the index. A collision only makes a lookup read another block.
    pub(super) fn hash(self) -> u32 {
        let step = |hash: u32, byte: u8| (hash ^ u32::from(byte)).wrapping_mul(0x0100_0193);
        let start = |kind: u8| step(0x811c_9dc5, kind);
        match self {
            Self::Prefix(prefix) => prefix
                .address
                .iter()
                .copied()
                .fold(start(1) ^ prefix.length_bits, step),
            Self::Client(duid) => duid.iter().copied().fold(start(2), step),
            Self::Alias(alias) => alias
                .iter()
                .map(u8::to_ascii_lowercase)
                .fold(start(3), step),
        }
    }

    pub(super) fn matches(self, change: &Change) -> bool {
        let mut found = false;
        for_each(change, |other| {
            found |= match (self, other) {
                (Subject::Prefix(one), Subject::Prefix(other)) => one == other,
                (Subject::Client(one), Subject::Client(other)) => one == other,
                (Subject::Alias(one), Subject::Alias(other)) => one.eq_ignore_ascii_case(other),
                _ => false,
            };
        });
        found
    }
}

/// Visits the subjects of a change. Renewals have no aliases, which keeps them cheap: the end of an assignment has
/// them, and until then the lease itself can be found.
pub(super) fn for_each(change: &Change, mut visit: impl FnMut(Subject<'_>)) {
    let Some(holder) = &change.holder else { return };
    if let Some(prefix) = &holder.prefix {
        visit(Subject::Prefix(prefix));
    }
    visit(Subject::Client(&holder.duid));

    if change.kind() != ChangeKind::Renewed {
        for (field, term) in Identifiers::of_holder(holder).terms() {
            if matches!(
                field,
                Field::Mac | Field::InterfaceId | Field::RemoteId | Field::SubscriberId
            ) {
                visit(Subject::Alias(term));
            }
        }
    }
}
