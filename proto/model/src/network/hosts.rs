//! Network queries for host reservations: lookup, placement of reserved addresses, and lease terms.

use super::auto::configured_name;
use super::defaults;
use super::model::{Link, Network};
use crate::host::{FixedBounds, Host, HostKey, KeyField};
use crate::line::{IdentifyBy, has_pseudo_duid};
use crate::options::Options;
use crate::pool::Pool;
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::time::Lifetime;
use leasehold_proto::timers::TimerSettings;
use leasehold_proto::types::{FrontendId, IaKind, LinkId, Prefix, RelationshipId};
use leasehold_proto::v1;
use std::borrow::Cow;
use std::sync::Arc;

/// Lifetimes and timers of a fixed lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FixedTerms {
    /// The desired preferred lifetime.
    pub preferred: Lifetime,
    /// The desired valid lifetime.
    pub valid: Lifetime,
    /// When the client renews.
    pub timers: TimerSettings,
    /// The bounds that the store must allow for this lease, whatever the client's classes are.
    pub bounds: FixedBounds,
}

/// The hosts of a valid network, with `resolved` filled in.
#[must_use]
pub fn resolved_hosts(wire: &v1::Network) -> Cow<'_, [v1::Host]> {
    let has_suffixes = wire.hosts.iter().any(|host| !host.suffixes.is_empty());
    match has_suffixes.then(|| Network::from_wire(wire)) {
        Some(Ok(network)) => network
            .hosts
            .iter()
            .map(|host| v1::Host::from(host.as_ref()))
            .collect(),
        _ => Cow::Borrowed(&wire.hosts),
    }
}

impl Link {
    /// What identifies the line to which a host's fixed leases belong. `None` if they belong to one client.
    #[must_use]
    pub fn line_setting_of(&self, host: &Host) -> Option<Cow<'_, IdentifyBy>> {
        let of_link = self.identify_by.as_deref();
        if of_link.is_some() && has_pseudo_duid(&host.key) {
            return of_link.map(Cow::Borrowed);
        }

        let inherited = if KeyField::Link.is_in(host.key.shape()) {
            of_link
        } else {
            None
        };
        host.identified_by(inherited)
    }
}

impl Network {
    /// The hosts in the network file with this [`Host::hostname`].
    #[must_use]
    pub fn hosts_with_hostname(&self, hostname: &str) -> &[Arc<Host>] {
        self.indexes
            .by_hostname
            .get(hostname)
            .map_or(&[], Vec::as_slice)
    }

    /// Looks up a host in the network file by name.
    #[must_use]
    pub fn host_named(&self, name: &str) -> Option<&Arc<Host>> {
        self.hosts.get(*self.indexes.host_names.get(name)?)
    }

    /// Looks up a host in the network file by key.
    #[must_use]
    pub fn host_by_key(&self, key: &HostKey) -> Option<&Arc<Host>> {
        self.hosts.get(*self.indexes.host_keys.get(key)?)
    }

    /// The options of every scope other than hosts.
    fn option_scopes(&self) -> impl Iterator<Item = &Options> {
        std::iter::once(&self.options)
            .chain(self.links.iter().map(|link| &link.options))
            .chain(self.pools.iter().map(|pool| &pool.options))
            .chain(self.classes.iter().map(|class| &class.options))
    }

    /// Whether any scope other than a host has a computed option.
    #[must_use]
    pub fn has_computed_options(&self) -> bool {
        self.option_scopes()
            .any(|options| !options.computed.is_empty())
    }

    #[must_use]
    pub fn link_named(&self, name: &str) -> Option<&Link> {
        self.links.get(*self.indexes.link_names.get(name)?)
    }

    /// A link whose on-link prefixes overlap with an address or prefix.
    #[must_use]
    pub fn link_at(&self, prefix: Prefix) -> Option<&Link> {
        let (on_link, at) = self
            .indexes
            .on_link
            .range(..=Prefix::address(prefix.last_bits()))
            .next_back()?;
        if on_link.overlaps(prefix) {
            self.links.get(*at)
        } else {
            None
        }
    }

    /// The on-link prefixes that lie in a prefix, each with its link.
    pub(super) fn on_link_in(&self, prefix: Prefix) -> impl Iterator<Item = (Prefix, &Link)> {
        let inside = self
            .indexes
            .on_link
            .range(prefix..=Prefix::address(prefix.last_bits()));
        inside.filter_map(|(on_link, at)| Some((*on_link, self.links.get(*at)?)))
    }

    /// The pools that overlap with an address or prefix.
    pub fn pools_at(&self, prefix: Prefix) -> impl Iterator<Item = &Pool> {
        let before_end = self
            .indexes
            .pools_starting_up_to(prefix.last_bits())
            .iter()
            .rev();
        before_end
            .filter_map(|(_, at)| self.pools.get(*at))
            .take_while(move |pool| pool.geometry.last_bits() >= prefix.bits())
    }

    /// The link's pool with this name in the network file, or its first shard.
    #[must_use]
    pub fn pool_named(&self, link: LinkId, name: &str) -> Option<&Pool> {
        self.pools_on(link)
            .find(|pool| configured_name(&pool.name) == name)
    }

    /// The pools of a link.
    pub fn pools_on(&self, link: LinkId) -> impl Iterator<Item = &Pool> {
        self.indexes
            .pools_by_link
            .get(&link)
            .into_iter()
            .flatten()
            .filter_map(|at| self.pools.get(*at))
    }

    /// The addresses or the prefix that a suffix stands for on a link. Empty if it fits nowhere.
    #[must_use]
    pub fn resolve_suffix(&self, link: &Link, suffix: Prefix) -> Vec<Prefix> {
        let block = if suffix.is_address() {
            None
        } else {
            self.delegated_block(link.id, suffix.len_bits())
        };
        let bases = if suffix.is_address() {
            &link.prefixes
        } else {
            block.as_slice()
        };

        let fitting = bases
            .iter()
            .filter(|base| suffix.last_bits() <= base.last_bits() - base.bits());
        let mut resolved: Vec<_> = fitting
            .flat_map(|base| Prefix::new(base.bits() | suffix.bits(), suffix.len_bits().into()))
            .collect();
        resolved.sort_unstable();
        resolved.dedup();
        resolved
    }

    /// The smallest prefix that covers the link's first prefix pool. Pools that delegate this length take precedence,
    /// then those that accept new clients, then those without classes.
    fn delegated_block(&self, link: LinkId, length_bits: u8) -> Option<Prefix> {
        let pools = || self.pools_on(link).filter(|pool| pool.kind == IaKind::Pd);
        let pool = pools().min_by_key(|pool| {
            (
                pool.geometry.length_bits() != length_bits,
                pool.renew_only,
                !pool.classes.is_empty(),
            )
        })?;

        let shards =
            || pools().filter(|shard| configured_name(&shard.name) == configured_name(&pool.name));
        let first = shards().map(|shard| shard.geometry.first_bits()).min()?;
        let last = shards().map(|shard| shard.geometry.last_bits()).max()?;
        Prefix::containing(first, (first ^ last).leading_zeros()).ok()
    }

    /// Whether a link exists and has no pool. Its clients get only options and fixed leases.
    #[must_use]
    pub fn is_without_pool(&self, link: LinkId) -> bool {
        self.link(link).is_some() && self.pools_on(link).next().is_none()
    }

    /// Whether the host's reservations belong to a line rather than to one client on it (R10). A host without
    /// a link needs its own setting.
    #[must_use]
    pub fn is_identified_by_line(&self, host: &Host) -> bool {
        if !host.key.is_port() {
            return false;
        }

        let is_by_line = |link: &Link| host.identified_by(link.identify_by.as_deref()).is_some();
        match self.link_named(host.key.link()) {
            Some(link) => is_by_line(link),
            None => host.identified_by(None).is_some(),
        }
    }

    /// The relationships that serve a link, possibly with repetitions.
    pub fn relationships_on(&self, link: LinkId) -> impl Iterator<Item = RelationshipId> {
        let all = if self.is_without_pool(link) {
            &self.relationships[..]
        } else {
            &[]
        };
        self.pools_on(link)
            .map(|pool| pool.relationship)
            .chain(all.iter().map(|r| r.id))
    }

    /// Whether a frontend answers clients of a link. All relationships serve a link without pools.
    #[must_use]
    pub fn serves(&self, frontend: &FrontendId, link: LinkId) -> bool {
        let is_served = |pool: &Pool| {
            self.relationship(pool.relationship)
                .is_some_and(|r| r.has_partner(frontend))
        };
        self.pools_on(link).next().is_none() || self.pools_on(link).any(is_served)
    }

    /// The terms of a fixed lease. Values that the host does not set come from the enclosing pool, then the link's
    /// first pool of that kind, then the link's inherited and default values.
    #[must_use]
    pub fn fixed_terms(
        &self,
        host: &Host,
        link: LinkId,
        prefix: Prefix,
        class_hint: LifetimeHint,
    ) -> FixedTerms {
        let mut pools = self.pools_at(prefix).chain(self.pools_on(link));
        let mut terms = match pools.find(|pool| pool.link == link && pool.kind == prefix.kind()) {
            Some(pool) => {
                let (preferred, valid) = pool.desired(class_hint);
                let bounds = FixedBounds {
                    autonomy: pool.autonomy,
                    valid: pool.valid.max(pool.valid_bounds.1),
                };
                FixedTerms {
                    preferred,
                    valid,
                    timers: pool.timers_for(class_hint),
                    bounds,
                }
            }
            None => self.terms_without_pool(link, prefix, class_hint),
        };

        let mut own = host.settings().lifetimes;
        // Session-Timeout can only shorten a lease.
        if host.answer().is_some_and(|answer| answer.radius.is_some()) {
            own.valid.take_if(|valid| *valid >= terms.valid);
        }

        terms.valid = own
            .valid
            .unwrap_or(terms.valid.max(own.preferred.unwrap_or(Lifetime::ZERO)));
        terms.preferred = own.preferred.unwrap_or(terms.preferred).min(terms.valid);
        terms.bounds.valid = own.valid.unwrap_or(terms.bounds.valid.max(terms.valid));
        terms
    }

    fn terms_without_pool(&self, link: LinkId, prefix: Prefix, hint: LifetimeHint) -> FixedTerms {
        let link_lifetimes = self
            .indexes
            .links
            .get(&link)
            .and_then(|at| self.wire.links.get(*at)?.lifetimes);
        let pool = defaults::default_pool(prefix.kind(), [link_lifetimes, self.wire.lifetimes]);
        let lifetimes = pool.lifetimes.unwrap_or_default();

        let clamp = |hint: Option<Lifetime>, secs, min, max| {
            let (min, max) = defaults::lifetime_bounds(secs, min, max);
            hint.map_or(Lifetime::from_wire(secs), |hint| hint.max(min).min(max))
        };
        FixedTerms {
            preferred: clamp(
                hint.preferred,
                pool.preferred_lifetime_secs,
                lifetimes.preferred_min_secs,
                lifetimes.preferred_max_secs,
            ),
            valid: clamp(
                hint.valid,
                pool.valid_lifetime_secs,
                lifetimes.valid_min_secs,
                lifetimes.valid_max_secs,
            ),
            timers: hint.timers.or(TimerSettings::from_wire(&lifetimes)),
            bounds: FixedBounds::from_wire(
                pool.autonomy_ms,
                pool.valid_lifetime_secs.max(lifetimes.valid_max_secs),
            ),
        }
    }
}
