//! The record of a conflict (R8, R9, R11), and its row.

use leasehold_proto::convert::{self, ConvertError};
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{BindingKey, Epoch, FrontendId, Prefix};
use leasehold_proto::v1;

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ConflictKind {
    /// One address was promised to two clients (R8). The lease committed first wins.
    TwoClients {
        /// The binding that loses the address.
        lost: BindingKey,
        /// The end of the lifetime that this binding was promised.
        valid_until: ClusterTime,
    },
    /// Two sessions assigned different addresses to one binding (R9).
    TwoAddresses {
        /// The address recorded first.
        earlier: Prefix,
    },
    /// A client claimed another's unconfirmed lease (R11). Nothing was assigned twice.
    Disputed { claimant: BindingKey },
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Conflict {
    /// When the store detected it.
    pub at: ClusterTime,
    /// The address in conflict. If one binding has two, the later one.
    pub prefix: Prefix,
    /// The binding recorded for the address.
    pub kept: BindingKey,
    /// The frontend whose update revealed the conflict.
    pub frontend: FrontendId,
    /// The session of that frontend.
    pub epoch: Epoch,
    pub kind: ConflictKind,
}

impl Conflict {
    pub(crate) fn to_row(&self, number: u64) -> v1::ConflictRow {
        let (kind, other_prefix, lost, valid_until) = match &self.kind {
            ConflictKind::TwoClients { lost, valid_until } => (
                v1::ConflictKind::TwoClients,
                None,
                Some(lost.into()),
                *valid_until,
            ),
            ConflictKind::Disputed { claimant } => (
                v1::ConflictKind::Disputed,
                None,
                Some(claimant.into()),
                ClusterTime::ZERO,
            ),
            ConflictKind::TwoAddresses { earlier } => (
                v1::ConflictKind::TwoAddresses,
                Some((*earlier).into()),
                None,
                ClusterTime::ZERO,
            ),
        };

        v1::ConflictRow {
            number,
            at_ms: self.at.as_millis(),
            kind: kind.into(),
            prefix: Some(self.prefix.into()),
            other_prefix,
            kept: Some((&self.kept).into()),
            lost,
            frontend: self.frontend.as_str().to_owned(),
            epoch: self.epoch.0,
            valid_until_ms: valid_until.as_millis(),
        }
    }

    pub(crate) fn from_row(row: &v1::ConflictRow) -> Result<Self, ConvertError> {
        let missing = |name| ConvertError::Missing(name);
        let kind = match v1::ConflictKind::try_from(row.kind) {
            Ok(v1::ConflictKind::TwoClients) => ConflictKind::TwoClients {
                lost: BindingKey::try_from(row.lost.as_ref().ok_or(missing("lost"))?)?,
                valid_until: ClusterTime::from_millis(row.valid_until_ms),
            },
            Ok(v1::ConflictKind::TwoAddresses) => ConflictKind::TwoAddresses {
                earlier: convert::prefix(
                    row.other_prefix.as_ref().ok_or(missing("other_prefix"))?,
                )?,
            },
            Ok(v1::ConflictKind::Disputed) => ConflictKind::Disputed {
                claimant: BindingKey::try_from(row.lost.as_ref().ok_or(missing("lost"))?)?,
            },
            _ => return Err(ConvertError::Unknown("ConflictKind", i64::from(row.kind))),
        };

        Ok(Self {
            at: ClusterTime::from_millis(row.at_ms),
            prefix: convert::prefix(row.prefix.as_ref().ok_or(missing("prefix"))?)?,
            kept: BindingKey::try_from(row.kept.as_ref().ok_or(missing("kept"))?)?,
            frontend: FrontendId::new(&row.frontend)?,
            epoch: Epoch(row.epoch),
            kind,
        })
    }
}
