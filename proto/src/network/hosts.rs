//! What a network says about hosts: which ones it has, where a reserved address lies, and on which terms it is leased.

use super::{Link, Network, NetworkError, check, defaults};
use crate::host::{FixedBounds, Host, HostKey};
use crate::lifetimes::LifetimeWish;
use crate::pool::{Pool, Timers};
use crate::time::Lifetime;
use crate::v1;
use crate::words::{FrontendId, LinkId, Prefix};
use std::sync::Arc;

/// The times of a fixed lease.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct FixedTerms {
    /// The desired preferred lifetime.
    pub preferred: Lifetime,
    /// The desired valid lifetime.
    pub valid: Lifetime,
    /// When the client renews.
    pub timers: Timers,
    /// The bounds that the store must allow for this lease, whatever the client's classes are.
    pub bounds: FixedBounds,
}

impl Network {
    /// Checks hosts of the store against this network, each by itself, and fills in their links.
    #[must_use]
    pub fn check_hosts(&self, hosts: &[v1::Host]) -> Vec<Result<Host, Vec<NetworkError>>> {
        check::hosts::check_each(self, hosts)
    }

    /// Why a host of this link cannot have an address or prefix.
    #[must_use]
    pub fn misfit(&self, link: &Link, prefix: Prefix) -> Option<String> {
        check::hosts::misfit(self, link, prefix)
    }

    /// A host of the network file.
    #[must_use]
    pub fn host_named(&self, name: &str) -> Option<&Arc<Host>> {
        self.hosts.get(*self.positions.host_names.get(name)?)
    }

    /// The host of the network file that has this key.
    #[must_use]
    pub fn host_with(&self, key: &HostKey) -> Option<&Arc<Host>> {
        self.hosts.get(*self.positions.host_keys.get(key)?)
    }

    /// Whether frontends of the first release would misread this network. They know only hosts with a DUID and options,
    /// and only classes that test fields, without a preference or limits.
    #[must_use]
    pub fn needs_hosts(&self) -> bool {
        let plain = |host: &v1::Host| {
            let v1::Host { name, duid, options, .. } = host.clone();
            v1::Host { name, duid, options, ..Default::default() }
        };
        self.wire.hosts.iter().any(|host| *host != plain(host))
            || self.classes.iter().any(|class| {
                class.tests.is_empty()
                    || class.expression.is_some()
                    || class.preference.is_some()
                    || class.limits.is_some()
            })
    }

    /// A link by its name.
    #[must_use]
    pub fn link_named(&self, name: &str) -> Option<&Link> {
        self.links.get(*self.positions.link_names.get(name)?)
    }

    /// A link whose on-link prefixes overlap with an address or prefix.
    #[must_use]
    pub fn link_at(&self, prefix: Prefix) -> Option<&Link> {
        let (on_link, at) =
            self.positions.on_link.range(..=Prefix::address(prefix.last_bits())).next_back()?;
        self.links.get(*at).filter(|_| on_link.overlaps(prefix))
    }

    /// The on-link prefixes that lie in a prefix, each with its link.
    pub(super) fn on_link_in(&self, prefix: Prefix) -> impl Iterator<Item = (Prefix, &Link)> {
        let inside = self.positions.on_link.range(prefix..=Prefix::address(prefix.last_bits()));
        inside.filter_map(|(on_link, at)| Some((*on_link, self.links.get(*at)?)))
    }

    /// The pools that overlap with an address or prefix.
    pub fn pools_at(&self, prefix: Prefix) -> impl Iterator<Item = &Pool> {
        let before_end = self.positions.pool_starts.range(..=prefix.last_bits()).rev();
        before_end
            .filter_map(|(_, at)| self.pools.get(*at))
            .take_while(move |pool| pool.geometry.last_bits() >= prefix.bits())
    }

    fn pools_on(&self, link: LinkId) -> impl Iterator<Item = &Pool> {
        self.positions.pools_of_links.get(&link).into_iter().flatten().filter_map(|at| self.pools.get(*at))
    }

    /// Whether a frontend answers clients of a link. All relationships serve a link without pools.
    #[must_use]
    pub fn serves(&self, frontend: &FrontendId, link: LinkId) -> bool {
        let is_its =
            |pool: &Pool| self.relationship(pool.relationship).is_some_and(|r| r.has_partner(frontend));
        self.pools_on(link).next().is_none() || self.pools_on(link).any(is_its)
    }

    /// The times of one of a host's fixed leases. Values that the host does not set come from the pool in which the
    /// lease lies, else from the link's first pool of that kind, else from the link's inherited and default values.
    #[must_use]
    pub fn fixed_terms(
        &self,
        host: &Host,
        link: LinkId,
        prefix: Prefix,
        of_classes: LifetimeWish,
    ) -> FixedTerms {
        let mut pools = self.pools_at(prefix).chain(self.pools_on(link));
        let mut terms = match pools.find(|pool| pool.link == link && pool.kind == prefix.kind()) {
            Some(pool) => {
                let (preferred, valid) = pool.desired(of_classes);
                let bounds =
                    FixedBounds { autonomy: pool.autonomy, valid: pool.valid.max(pool.valid_bounds.1) };
                FixedTerms { preferred, valid, timers: pool.timers, bounds }
            }
            None => self.terms_without_pool(link, prefix, of_classes),
        };
        let own = host.settings().lifetimes;
        terms.valid = own.valid.unwrap_or(terms.valid.max(own.preferred.unwrap_or(Lifetime::ZERO)));
        terms.preferred = own.preferred.unwrap_or(terms.preferred).min(terms.valid);
        terms.bounds.valid = own.valid.unwrap_or(terms.bounds.valid.max(terms.valid));
        terms
    }

    fn terms_without_pool(&self, link: LinkId, prefix: Prefix, wish: LifetimeWish) -> FixedTerms {
        let of_link = self.positions.links.get(&link).and_then(|at| self.wire.links.get(*at)?.lifetimes);
        let pool = defaults::silent_pool(prefix.kind(), [of_link, self.wire.lifetimes]);
        let said = pool.lifetimes.unwrap_or_default();
        let within = |wish: Option<Lifetime>, secs, min, max| {
            let (min, max) = check::pools::bounds(secs, min, max);
            wish.map_or(Lifetime::from_wire(secs), |wish| wish.max(min).min(max))
        };
        FixedTerms {
            preferred: within(
                wish.preferred,
                pool.preferred_lifetime_secs,
                said.preferred_min_secs,
                said.preferred_max_secs,
            ),
            valid: within(wish.valid, pool.valid_lifetime_secs, said.valid_min_secs, said.valid_max_secs),
            timers: Timers::from_permille(said.t1_permille, said.t2_permille),
            bounds: FixedBounds::from_wire(
                pool.autonomy_ms,
                pool.valid_lifetime_secs.max(said.valid_max_secs),
            ),
        }
    }
}
