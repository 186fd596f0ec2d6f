//! Fast Protobuf codec for hosts and reservations, all of which a node or frontend reads before it serves.
//!
//! Like `lease/direct`, it writes exactly the bytes that prost writes, and leaves anything unusual to prost.

use super::KeyField;

#[cfg(test)]
mod tests;

use super::key::HostKey;
use super::record::{Host, HostSettings};
use super::reservation::{Access, FixedBounds, HostEvent, Reservation};
use crate::options::stored_options;
use leasehold_proto::convert::ConvertError;
use leasehold_proto::lease::Lease;
use leasehold_proto::lease::direct::decode_with_prost;
use leasehold_proto::lease::direct::fields::{Reader, Writer};
use leasehold_proto::time::Lifetime;
use leasehold_proto::types::{Duid, LogIndex, Prefix};
use leasehold_proto::v1;
use prost::Message;
use smallvec::SmallVec;
use std::sync::Arc;

/// Buffer capacity that fits most hosts, and most reservations without a lease.
const TYPICAL_LEN: usize = 128;

impl Host {
    /// Returns the [`v1::Host`] encoding.
    #[must_use]
    pub fn encode_to_vec(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(TYPICAL_LEN);
        self.write(&mut Writer(&mut bytes));
        bytes
    }

    fn write(&self, out: &mut Writer<'_>) {
        let HostSettings {
            options,
            hostname,
            lifetimes,
            classes,
            description,
            inventory,
            resolved,
            identify_by,
            answer,
            suffixes,
        } = self.settings();

        // Only prost writes the fields that the code below leaves out.
        if self.key.iaid().is_some()
            || KeyField::OtherLinkLayersOrRelay.is_in(self.key.shape())
            || !suffixes.is_empty()
            || !identify_by.is_empty()
            || answer.is_some()
            || *resolved > 0
            || !description.is_empty()
            || !inventory.is_empty()
        {
            return out.0.extend(v1::Host::from(self).encode_to_vec());
        }

        let [
            link,
            interface_id,
            remote_id,
            subscriber_id,
            link_layer,
            duid,
            ..,
        ] = self.key.fields();
        let options = options
            .to_wire()
            .map(|options| options.encode_to_vec())
            .unwrap_or_default();
        let values = [
            self.name.as_bytes(),
            duid,
            &options,
            link,
            link_layer,
            interface_id,
            remote_id,
            subscriber_id,
        ];
        for (field, value) in (1..).zip(values).filter(|(_, value)| !value.is_empty()) {
            out.bytes(field, value);
        }

        for prefix in self.fixed.iter() {
            out.prefix(9, *prefix);
        }
        if !hostname.is_empty() {
            out.bytes(10, hostname.as_bytes());
        }
        out.number(11, lifetimes.preferred.map_or(0, Lifetime::to_wire));
        out.number(12, lifetimes.valid.map_or(0, Lifetime::to_wire));
        for class in classes.iter() {
            out.bytes(13, class.as_bytes());
        }
    }

    /// Decodes a stored [`v1::Host`].
    pub fn decode(bytes: &[u8]) -> Result<Self, ConvertError> {
        match Self::decode_fast(bytes) {
            Some(host) => Ok(host),
            None => Self::try_from(&decode_with_prost::<v1::Host>(bytes, "host")?),
        }
    }

    fn decode_fast(bytes: &[u8]) -> Option<Self> {
        let text = |bytes| str::from_utf8(bytes).ok();
        let mut reader = Reader(bytes);
        let [
            name,
            duid,
            options,
            link,
            link_layer,
            interface_id,
            remote_id,
            subscriber_id,
        ] = [1, 2, 3, 4, 5, 6, 7, 8].map(|field| reader.bytes(field).unwrap_or_default());
        let options = (!options.is_empty())
            .then(|| v1::DhcpOptions::decode(options))
            .transpose()
            .ok()?;

        let mut fixed = SmallVec::<Prefix, 4>::new();
        while Reader(reader.0).bytes(9).is_some() {
            fixed.push(reader.prefix(9)?);
        }

        let mut settings = HostSettings {
            options: stored_options(options.as_ref()),
            hostname: text(reader.bytes(10).unwrap_or_default())?.to_owned(),
            lifetimes: HostSettings::lifetimes_from_wire(reader.number(11)?, reader.number(12)?),
            classes: Vec::new(),
            suffixes: Vec::new(),
            identify_by: String::new(),
            description: String::new(),
            inventory: String::new(),
            answer: None,
            resolved: 0,
        };
        while let Some(class) = reader.bytes(13) {
            settings.classes.push(text(class)?.to_owned());
        }
        settings.classes.shrink_to_fit();
        reader.end(())?;

        let fields = [
            text(link)?.as_bytes(),
            interface_id,
            remote_id,
            subscriber_id,
            link_layer,
            duid,
            &[],
            &[],
        ];
        Some(Self::new(text(name)?, &fields, &fixed, settings))
    }
}

impl Reservation {
    /// Returns the [`v1::Reservation`] encoding.
    #[must_use]
    pub fn encode_to_vec(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(TYPICAL_LEN);
        self.write(&mut Writer(&mut bytes));
        bytes
    }

    fn write(&self, out: &mut Writer<'_>) {
        let Self {
            prefix,
            host,
            access,
            confirmation,
            since,
            bounds,
            lease,
            holder,
        } = self;
        if holder.is_some() {
            return out.0.extend(v1::Reservation::from(self).encode_to_vec());
        }

        out.prefix(1, *prefix);
        if let Some(key) = host {
            out.bytes(2, key.as_bytes());
        }

        match access {
            Access::Nobody => {}
            Access::Open => out.number(3, true),
            Access::Only(duid) => out.bytes(4, duid.as_bytes()),
            Access::Paused(duid) => out.bytes(5, duid.as_bytes()),
        }

        out.number(6, since.0);
        let (autonomy_ms, valid_secs) = bounds.to_wire();
        out.number(7, autonomy_ms);
        out.number(8, valid_secs);
        if let Some(lease) = lease {
            out.message(9, |out| lease.encode(out.0));
        }
        out.number(55, v1::Confirmation::from(*confirmation) as u64);
    }

    /// Decodes and validates a [`v1::Reservation`].
    pub fn decode(bytes: &[u8]) -> Result<Self, ConvertError> {
        match Self::decode_fast(bytes) {
            Some(reservation) => Ok(reservation),
            None => Self::try_from(&decode_with_prost::<v1::Reservation>(bytes, "reservation")?),
        }
    }

    fn decode_fast(bytes: &[u8]) -> Option<Self> {
        /// Field 3 with the value `true`.
        const OPEN: &[u8] = &[3 << 3, 1];

        let mut reader = Reader(bytes);
        let reservation = Self {
            prefix: reader.prefix(1)?,
            host: reader.bytes(2).and_then(HostKey::from_bytes),
            access: if let Some(rest) = reader.0.strip_prefix(OPEN) {
                reader.0 = rest;
                Access::Open
            } else {
                reader
                    .bytes(4)
                    .map(Duid::new)
                    .transpose()
                    .ok()?
                    .map_or(Access::Nobody, Access::Only)
            },
            since: LogIndex(reader.number(6)?),
            bounds: FixedBounds::from_wire(reader.number(7)?, reader.number(8)?),
            lease: reader
                .bytes(9)
                .map(|lease| Lease::decode(lease).map(Arc::new))
                .transpose()
                .ok()?,
            holder: None,
            confirmation: reader.number::<i32>(55)?.try_into().ok()?,
        };
        reader.end(reservation)
    }
}

impl HostEvent {
    /// Appends the [`v1::HostEvent`] encoding.
    pub(crate) fn encode(&self, bytes: &mut Vec<u8>) {
        let mut out = Writer(bytes);
        match self {
            Self::Host(host) => out.message(1, |out| host.write(out)),
            Self::HostRemoved(key) => out.bytes(2, key.as_bytes()),
            Self::Reservation(reservation) => out.message(3, |out| reservation.write(out)),
            Self::ReservationEnded(prefix) => out.prefix(4, *prefix),
        }
    }

    pub(crate) fn encode_to_vec(&self) -> Vec<u8> {
        let mut bytes = Vec::with_capacity(TYPICAL_LEN);
        self.encode(&mut bytes);
        bytes
    }

    pub(crate) fn decode(bytes: &[u8]) -> Result<Self, ConvertError> {
        let mut reader = Reader(bytes);
        match (reader.bytes(1), reader.bytes(3), reader.0) {
            (Some(host), None, []) => Ok(Self::Host(Arc::new(Host::decode(host)?))),
            (None, Some(reservation), []) => Ok(Self::Reservation(Arc::new(Reservation::decode(
                reservation,
            )?))),
            _ => Self::try_from(&decode_with_prost::<v1::HostEvent>(bytes, "host event")?),
        }
    }
}
