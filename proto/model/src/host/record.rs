//! A host and its Protobuf conversions.

use super::key::{HostKey, KeyField, KeyFields};
use crate::line::IdentifyBy;
use crate::options::{Options, stored_options};
use leasehold_proto::convert::{self, ConvertError};
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::time::Lifetime;
use leasehold_proto::timers::TimerSettings;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use smallvec::SmallVec;
use std::borrow::Cow;

/// The name under which operators manage a host. Short ones need no allocation.
pub type HostName = compact_str::CompactString;

/// A host, defined in the network file or in the store. A typical one needs no further allocation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Host {
    pub name: HostName,
    /// Matched against client messages.
    pub key: HostKey,
    /// Its addresses and delegated prefixes, ending with those that its suffixes currently resolve to.
    pub fixed: SmallVec<Prefix, 1>,
    /// `None` if empty, to save memory with millions of hosts.
    settings: Option<Box<HostSettings>>,
}

/// A host's configuration other than its reserved addresses.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct HostSettings {
    /// Host-specific options (OP-05).
    pub options: Options,
    /// The name sent to the client (RFC 4704), or empty.
    pub hostname: String,
    pub lifetimes: LifetimeHint,
    /// Classes that the host belongs to regardless of their tests.
    pub classes: Vec<String>,
    /// Reserved addresses and prefixes that follow the link when it is renumbered.
    pub suffixes: Vec<Prefix>,
    /// The name of the relay option that identifies the host's line, or empty.
    pub identify_by: String,
    /// Free text for operators.
    pub description: String,
    /// The source from which an import added the host, or empty.
    pub inventory: String,
    /// Set if the host is the answer to a lookup.
    pub answer: Option<Box<v1::HostAnswer>>,
    /// How many of [`Host::fixed`] come from `suffixes`.
    pub(super) resolved: usize,
}

impl HostSettings {
    pub(super) fn lifetimes_from_wire(preferred_secs: u32, valid_secs: u32) -> LifetimeHint {
        let lifetime = |secs: u32| (secs != 0).then(|| Lifetime::from_wire(secs));
        LifetimeHint {
            preferred: lifetime(preferred_secs),
            valid: lifetime(valid_secs),
            ..LifetimeHint::default()
        }
    }
}

static NO_SETTINGS: HostSettings = HostSettings {
    options: Options::NONE,
    hostname: String::new(),
    lifetimes: LifetimeHint {
        preferred: None,
        valid: None,
        timers: TimerSettings::UNSET,
        is_limit: false,
    },
    classes: Vec::new(),
    suffixes: Vec::new(),
    identify_by: String::new(),
    description: String::new(),
    inventory: String::new(),
    answer: None,
    resolved: 0,
};

impl Host {
    /// Set if the host is the answer to a lookup.
    #[must_use]
    #[inline]
    pub fn answer(&self) -> Option<&v1::HostAnswer> {
        self.settings.as_ref()?.answer.as_deref()
    }

    /// Whether it has reserved prefixes that are leased on whichever link the client is.
    #[must_use]
    pub fn is_roaming(&self) -> bool {
        !self.fixed.is_empty() && !KeyField::Link.is_in(self.key.shape())
    }

    /// What identifies the host's line, if any client on that line may take over its fixed leases. `inherited` is the
    /// setting of the client's link.
    #[must_use]
    pub fn identified_by<'l>(
        &self,
        inherited: Option<&'l IdentifyBy>,
    ) -> Option<Cow<'l, IdentifyBy>> {
        if let Some(own) = IdentifyBy::named(&self.settings().identify_by) {
            return Some(Cow::Owned(own));
        }
        inherited
            .filter(|setting| setting.covers(&self.key))
            .map(Cow::Borrowed)
    }

    /// Its `hostname` in lower case and without the trailing dot, if it has one.
    #[must_use]
    pub fn hostname(&self) -> Option<String> {
        let name = self.settings().hostname.trim_end_matches('.');
        (!name.is_empty()).then(|| name.to_ascii_lowercase())
    }

    #[must_use]
    pub fn settings(&self) -> &HostSettings {
        self.settings.as_deref().unwrap_or(&NO_SETTINGS)
    }

    /// Converts `raw`, with this link and these reservations instead of its own.
    pub(crate) fn on_link(
        raw: &v1::Host,
        link: &str,
        absolute: &[Prefix],
        suffixes: Vec<Prefix>,
        resolved: &[Prefix],
    ) -> Self {
        let mut lifetimes =
            HostSettings::lifetimes_from_wire(raw.preferred_lifetime_secs, raw.valid_lifetime_secs);
        lifetimes.is_limit = raw.answer.is_some() && lifetimes != LifetimeHint::default();
        let settings = HostSettings {
            options: stored_options(raw.options.as_ref()),
            hostname: raw.hostname.clone(),
            lifetimes,
            classes: raw.classes.clone(),
            suffixes,
            identify_by: raw.identify_by.clone(),
            description: raw.description.clone(),
            inventory: raw.inventory.clone(),
            answer: raw.answer.clone(),
            resolved: resolved.len(),
        };

        let iaid = raw.iaid.map(u32::to_be_bytes);
        let last_field = if raw.link_layer.is_empty() {
            raw.relay.clone()
        } else {
            raw.other_link_layers.concat()
        };
        let fields: KeyFields<'_> = [
            link.as_bytes(),
            &raw.interface_id,
            &raw.remote_id,
            &raw.subscriber_id,
            &raw.link_layer,
            &raw.duid,
            iaid.as_slice().as_flattened(),
            &last_field,
        ];
        Self::new(&raw.name, &fields, &[absolute, resolved].concat(), settings)
    }

    #[inline]
    pub(super) fn new(
        name: &str,
        fields: &KeyFields<'_>,
        fixed: &[Prefix],
        settings: HostSettings,
    ) -> Self {
        let settings = (settings != NO_SETTINGS).then(|| Box::new(settings));
        Self {
            name: name.into(),
            key: HostKey::new(fields),
            fixed: SmallVec::from(fixed),
            settings,
        }
    }
}

/// Converts a stored host. Validate new ones with [`Network::check_hosts`](crate::network::Network::check_hosts).
impl TryFrom<&v1::Host> for Host {
    type Error = ConvertError;

    fn try_from(raw: &v1::Host) -> Result<Self, ConvertError> {
        let prefixes = |list: &[v1::Prefix]| {
            list.iter()
                .map(convert::prefix)
                .collect::<Result<Vec<_>, _>>()
        };
        Ok(Self::on_link(
            raw,
            &raw.link,
            &prefixes(&raw.fixed)?,
            prefixes(&raw.suffixes)?,
            &prefixes(&raw.resolved)?,
        ))
    }
}

impl From<&Host> for v1::Host {
    fn from(host: &Host) -> Self {
        let HostSettings {
            options,
            hostname,
            lifetimes,
            classes,
            suffixes,
            identify_by,
            description,
            inventory,
            answer,
            resolved,
        } = host.settings();
        let (fixed, resolved) = host.fixed.split_at(host.fixed.len() - resolved);
        let to_wire =
            |prefixes: &[Prefix]| prefixes.iter().map(|prefix| (*prefix).into()).collect();
        let [
            _,
            interface_id,
            remote_id,
            subscriber_id,
            link_layer,
            duid,
            ..,
        ] = host.key.fields().map(<[u8]>::to_vec);

        Self {
            name: host.name.to_string(),
            link: host.key.link().to_owned(),
            duid,
            link_layer,
            interface_id,
            remote_id,
            subscriber_id,
            relay: host.key.relay().to_vec(),
            iaid: host.key.iaid(),
            other_link_layers: host.key.link_layers().skip(1).map(<[u8]>::to_vec).collect(),
            fixed: to_wire(fixed),
            suffixes: to_wire(suffixes),
            resolved: to_wire(resolved),
            options: options.to_wire(),
            hostname: hostname.clone(),
            preferred_lifetime_secs: lifetimes.preferred.map_or(0, Lifetime::to_wire),
            valid_lifetime_secs: lifetimes.valid.map_or(0, Lifetime::to_wire),
            classes: classes.clone(),
            identify_by: identify_by.clone(),
            description: description.clone(),
            inventory: inventory.clone(),
            answer: answer.clone(),
        }
    }
}
