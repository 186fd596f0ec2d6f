//! Inquiries and referrals. They are sent inside the `Lookup` messages that fetch a client.

use crate::session::{Inquiry, Referral};
use leasehold_proto::convert::{ConvertError, prefix, required};
use leasehold_proto::lease::{LeaseExtra, RelayData};
use leasehold_proto::types::{Epoch, PoolId};
use leasehold_proto::v1;

pub(super) fn inquiry_as_lookup(inquiry: &Inquiry, denied: bool) -> v1::Lookup {
    v1::Lookup {
        link: inquiry.binding.link.0,
        duid: inquiry.binding.duid.as_bytes().to_vec(),
        inquiry: Some(inquiry_to_wire(inquiry, denied)),
    }
}

pub(super) fn inquiry_as_lookup_answer(inquiry: &Inquiry, denied: bool) -> v1::LookupAnswer {
    v1::LookupAnswer {
        link: inquiry.binding.link.0,
        duid: inquiry.binding.duid.as_bytes().to_vec(),
        leases: Vec::new(),
        index: 0,
        inquiry: Some(inquiry_to_wire(inquiry, denied)),
    }
}

fn inquiry_to_wire(inquiry: &Inquiry, denied: bool) -> v1::Inquiry {
    v1::Inquiry {
        binding: Some((&inquiry.binding).into()),
        prefix: Some(inquiry.prefix.into()),
        pool: inquiry.pool.0,
        may_give: inquiry.may_assign,
        returning: inquiry.is_returning,
        relay: inquiry
            .extra
            .as_ref()
            .and_then(LeaseExtra::relay)
            .map(Into::into),
        server_interface: LeaseExtra::server_interface(inquiry.extra.as_ref()).to_owned(),
        asker: inquiry.requester.0,
        denied,
        referral: None,
    }
}

impl TryFrom<&v1::Inquiry> for Inquiry {
    type Error = ConvertError;

    fn try_from(raw: &v1::Inquiry) -> Result<Self, ConvertError> {
        let relay = raw.relay.as_ref().map(RelayData::try_from).transpose()?;
        let extra = relay.map(|relay| LeaseExtra::new(Some(relay), false, None));
        Ok(Self {
            binding: required(raw.binding.as_ref(), "inquiry.binding")?.try_into()?,
            prefix: prefix(required(raw.prefix.as_ref(), "inquiry.prefix")?)?,
            pool: PoolId(raw.pool),
            may_assign: raw.may_give,
            is_returning: raw.returning,
            extra: LeaseExtra::with_server_interface(extra, &raw.server_interface),
            requester: Epoch(raw.asker),
        })
    }
}

impl From<&Referral> for v1::Inquiry {
    fn from(referral: &Referral) -> Self {
        Self {
            referral: Some(Box::new(v1::Referral {
                hint: referral.is_hint,
            })),
            ..inquiry_to_wire(&referral.inquiry, referral.is_complete)
        }
    }
}

impl TryFrom<&v1::Inquiry> for Referral {
    type Error = ConvertError;

    fn try_from(raw: &v1::Inquiry) -> Result<Self, ConvertError> {
        let referral = required(raw.referral.as_deref(), "inquiry.referral")?;

        Ok(Self {
            inquiry: raw.try_into()?,
            is_hint: referral.hint,
            is_complete: raw.denied,
        })
    }
}
