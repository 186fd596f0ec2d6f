//! Conversions for the state that frontends hand over after a restore.

use super::ConvertError;
use crate::lease::LeaseUpdate;
use crate::session::{Handover, RangeRecord};
use crate::types::Epoch;
use crate::v1;

impl From<&Handover> for v1::Handover {
    fn from(part: &Handover) -> Self {
        Self {
            epoch: part.epoch.0,
            network_version: part.network_version,
            leases: part.leases.iter().map(Into::into).collect(),
            ranges: part.ranges.iter().map(Into::into).collect(),
            last: part.is_last,
        }
    }
}

impl TryFrom<&v1::Handover> for Handover {
    type Error = ConvertError;

    fn try_from(raw: &v1::Handover) -> Result<Self, ConvertError> {
        Ok(Self {
            epoch: Epoch(raw.epoch),
            network_version: raw.network_version,
            leases: raw.leases.iter().map(LeaseUpdate::try_from).collect::<Result<_, _>>()?,
            ranges: raw.ranges.iter().map(RangeRecord::try_from).collect::<Result<_, _>>()?,
            is_last: raw.last,
        })
    }
}
