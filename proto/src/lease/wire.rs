//! Conversions of leases and updates to and from the generated Protobuf types.

use super::extra::{LeaseExtra, RelayData};
use super::record::{Confirmation, Lease, LeaseState, LeaseUpdate, UpdateKind};
use crate::convert::{ConvertError, address, convert_enum, prefix, required};
use crate::time::{ClusterTime, Lifetime};
use crate::types::{BindingKey, Epoch, LogIndex, PoolId};
use crate::v1;
use std::net::Ipv6Addr;

convert_enum!(LeaseState: Active, Expired, Released, PendingFree, Free, FreeBackup, Abandoned, Reset);
convert_enum!(Confirmation: Confirmed, HandedOver, Restored, Outdated, Disputed);
convert_enum!(UpdateKind: Promise, Release, Decline, Adopt);

pub(crate) fn extra_from_wire(
    relay: Option<&v1::RelayData>,
    reconfigure: bool,
    name: Option<&v1::NameState>,
) -> Result<Option<LeaseExtra>, ConvertError> {
    if relay.is_none() && !reconfigure && name.is_none() {
        return Ok(None);
    }

    Ok(Some(LeaseExtra::new(
        relay.map(RelayData::try_from).transpose()?,
        reconfigure,
        name,
    )))
}

impl<'a> TryFrom<&'a v1::RelayData> for RelayData<'a> {
    type Error = ConvertError;

    fn try_from(raw: &'a v1::RelayData) -> Result<Self, ConvertError> {
        Ok(Self {
            peer_address: address(&raw.peer_address, "peer_address")?.into(),
            relay_chain: &raw.relay_chain,
            relay_source: relay_source(raw)?,
        })
    }
}

impl From<RelayData<'_>> for v1::RelayData {
    fn from(
        RelayData {
            peer_address,
            relay_chain,
            relay_source,
        }: RelayData<'_>,
    ) -> Self {
        Self {
            peer_address: peer_address.octets().to_vec(),
            relay_chain: relay_chain.to_vec(),
            source_address: relay_source
                .map(|(address, _)| address.octets().to_vec())
                .unwrap_or_default(),
            source_port: relay_source.map_or(0, |(_, port)| u32::from(port)),
        }
    }
}

/// Adds the fields from 30 on.
#[inline]
pub(super) fn with_later_fields(
    extra: Option<LeaseExtra>,
    client_interface: u64,
    first_binding: u64,
    server_interface: &str,
) -> Option<LeaseExtra> {
    let extra = LeaseExtra::with_interface(extra, client_interface);
    let extra = LeaseExtra::with_first_binding(extra, first_binding);
    LeaseExtra::with_server_interface(extra, server_interface)
}

fn relay_source(raw: &v1::RelayData) -> Result<Option<(Ipv6Addr, u16)>, ConvertError> {
    if raw.source_address.is_empty() {
        return Ok(None);
    }

    let port = u16::try_from(raw.source_port)
        .map_err(|_| ConvertError::Unknown("source_port", i64::from(raw.source_port)))?;
    Ok(Some((
        address(&raw.source_address, "source_address")?.into(),
        port,
    )))
}

pub(crate) fn relay_to_wire(extra: Option<&LeaseExtra>) -> Option<v1::RelayData> {
    extra?.relay().map(Into::into)
}

impl From<&Lease> for v1::Lease {
    fn from(lease: &Lease) -> Self {
        let extra = lease.extra.as_ref();
        Self {
            prefix: Some(lease.prefix.into()),
            pool: lease.pool.0,
            client_interface: LeaseExtra::interface(extra),
            first_binding_id: LeaseExtra::first_binding(extra),
            server_interface: LeaseExtra::server_interface(extra).to_owned(),
            binding: Some((&lease.binding).into()),
            state: v1::LeaseState::from(lease.state).into(),
            state_since_ms: lease.state_since.as_millis(),
            valid_until_ms: lease.valid_until.as_millis(),
            preferred_lifetime_secs: lease.preferred.to_wire(),
            valid_lifetime_secs: lease.valid.to_wire(),
            acked_until_ms: lease.acked_until.as_millis(),
            client_last_contact_ms: lease.client_last_contact.as_millis(),
            contact_unix_ms: lease.contact_unix_ms,
            epoch: lease.epoch.0,
            version: lease.version.0,
            others_version: lease.others_version.0,
            born: lease.created.0,
            confirmation: v1::Confirmation::from(lease.confirmation).into(),
            relay: relay_to_wire(extra),
            reconfigure: extra.is_some_and(LeaseExtra::reconfigure),
            name: extra.and_then(LeaseExtra::name),
        }
    }
}

impl TryFrom<&v1::Lease> for Lease {
    type Error = ConvertError;

    fn try_from(raw: &v1::Lease) -> Result<Self, ConvertError> {
        Ok(Self {
            prefix: prefix(required(raw.prefix.as_ref(), "lease.prefix")?)?,
            pool: PoolId(raw.pool),
            binding: BindingKey::try_from(required(raw.binding.as_ref(), "lease.binding")?)?,
            state: raw.state.try_into()?,
            state_since: ClusterTime::from_millis(raw.state_since_ms),
            valid_until: ClusterTime::from_millis(raw.valid_until_ms),
            preferred: Lifetime::from_wire(raw.preferred_lifetime_secs),
            valid: Lifetime::from_wire(raw.valid_lifetime_secs),
            acked_until: ClusterTime::from_millis(raw.acked_until_ms),
            client_last_contact: ClusterTime::from_millis(raw.client_last_contact_ms),
            contact_unix_ms: raw.contact_unix_ms,
            epoch: Epoch(raw.epoch),
            version: LogIndex(raw.version),
            others_version: LogIndex(raw.others_version),
            created: LogIndex(raw.born),
            confirmation: raw.confirmation.try_into()?,
            extra: with_later_fields(
                extra_from_wire(raw.relay.as_ref(), raw.reconfigure, raw.name.as_ref())?,
                raw.client_interface,
                raw.first_binding_id,
                &raw.server_interface,
            ),
        })
    }
}

impl From<&LeaseUpdate> for v1::LeaseUpdate {
    fn from(update: &LeaseUpdate) -> Self {
        let extra = update.extra.as_ref();
        Self {
            kind: v1::UpdateKind::from(update.kind).into(),
            prefix: Some(update.prefix.into()),
            pool: update.pool.0,
            client_interface: LeaseExtra::interface(extra),
            first_binding_id: LeaseExtra::first_binding(extra),
            server_interface: LeaseExtra::server_interface(extra).to_owned(),
            binding: Some((&update.binding).into()),
            valid_until_ms: update.valid_until.as_millis(),
            preferred_lifetime_secs: update.preferred.to_wire(),
            valid_lifetime_secs: update.valid.to_wire(),
            ack_until_ms: update.ack_until.as_millis(),
            client_last_contact_ms: update.client_last_contact.as_millis(),
            contact_unix_ms: update.contact_unix_ms,
            base_version: update.base_version.0,
            requested: update.requested,
            unix_secs: update.unix_secs,
            relay: relay_to_wire(extra),
            reconfigure: extra.is_some_and(LeaseExtra::reconfigure),
            name: extra.and_then(LeaseExtra::name),
        }
    }
}

impl TryFrom<&v1::LeaseUpdate> for LeaseUpdate {
    type Error = ConvertError;

    fn try_from(raw: &v1::LeaseUpdate) -> Result<Self, ConvertError> {
        Ok(Self {
            kind: raw.kind.try_into()?,
            prefix: prefix(required(raw.prefix.as_ref(), "update.prefix")?)?,
            pool: PoolId(raw.pool),
            binding: BindingKey::try_from(required(raw.binding.as_ref(), "update.binding")?)?,
            valid_until: ClusterTime::from_millis(raw.valid_until_ms),
            preferred: Lifetime::from_wire(raw.preferred_lifetime_secs),
            valid: Lifetime::from_wire(raw.valid_lifetime_secs),
            ack_until: ClusterTime::from_millis(raw.ack_until_ms),
            client_last_contact: ClusterTime::from_millis(raw.client_last_contact_ms),
            contact_unix_ms: raw.contact_unix_ms,
            base_version: LogIndex(raw.base_version),
            requested: raw.requested,
            unix_secs: raw.unix_secs,
            extra: with_later_fields(
                extra_from_wire(raw.relay.as_ref(), raw.reconfigure, raw.name.as_ref())?,
                raw.client_interface,
                raw.first_binding_id,
                &raw.server_interface,
            ),
        })
    }
}
