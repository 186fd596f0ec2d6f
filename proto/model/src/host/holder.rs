//! The subscriber that has a reservation (R10).

use leasehold_proto::convert::{ConvertError, required};
use leasehold_proto::lease::{LeaseExtra, RelayData};
use leasehold_proto::types::{BindingKey, LinkId};
use leasehold_proto::v1;

use crate::identity::Identity;
use crate::line::{IdentifyBy, port_of};

/// A line, given by the router that was last heard on it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Holder {
    pub binding: BindingKey,
    /// Only the relay data.
    extra: Option<LeaseExtra>,
}

impl Holder {
    /// The client of a lease or an update.
    #[must_use]
    pub fn new(binding: &BindingKey, extra: Option<&LeaseExtra>) -> Self {
        Self::with_relay(binding.clone(), extra.and_then(LeaseExtra::relay))
    }

    fn with_relay(binding: BindingKey, relay: Option<RelayData<'_>>) -> Self {
        Self {
            binding,
            extra: relay.map(|relay| LeaseExtra::new(Some(relay), false, None)),
        }
    }

    #[must_use]
    pub fn identity(&self) -> Identity<'_> {
        Identity::of(&self.binding, self.extra.as_ref())
    }

    /// Whether a client on this link is on the holder's line.
    #[must_use]
    pub fn includes(
        &self,
        link: LinkId,
        client: Identity<'_>,
        setting: Option<&IdentifyBy>,
    ) -> bool {
        let own = self.identity();

        // The setting may have gone with a former host, while frontends that missed the change still serve its line.
        let port = |identity: Identity<'_>| identity.relay.map(|relay| port_of(relay.relay_chain));
        if setting.is_none() && own.relay.is_some() && port(own) != port(client) {
            return false;
        }
        link == self.binding.link && client.is_same_subscriber(own, setting)
    }
}

impl From<&Holder> for v1::ReservationHolder {
    fn from(holder: &Holder) -> Self {
        Self {
            binding: Some((&holder.binding).into()),
            relay: holder.identity().relay.map(Into::into),
        }
    }
}

impl TryFrom<&v1::ReservationHolder> for Holder {
    type Error = ConvertError;

    fn try_from(raw: &v1::ReservationHolder) -> Result<Self, ConvertError> {
        let binding = required(raw.binding.as_ref(), "holder.binding")?.try_into()?;
        let relay = raw.relay.as_ref().map(RelayData::try_from).transpose()?;
        Ok(Self::with_relay(binding, relay))
    }
}
