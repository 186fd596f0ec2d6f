//! Finds the scopes whose responses differ from those of release 0.2.0, which did not merge vendor sub-options.

use crate::host::Host;
use crate::network::error::{Item, NetworkError};
use crate::network::model::{Link, Network};
use crate::options::catalogue::VENDOR_OPTS;
use crate::options::{OptionValue, Options, sub_options};
use leasehold_proto::types::LinkId;
use std::collections::BTreeSet;
use std::sync::Arc;

/// One setting resolves all of these warnings, and there may be one for every host.
const WARNINGS_MAX: usize = 10;

/// Where a sub-option is set. Pools count as their link.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Origin {
    Global,
    Link(LinkId),
    AnyLink,
    Class,
}

/// Visits scopes in ascending precedence.
#[derive(Default)]
struct Scan {
    /// The origin, enterprise and code of each sub-option so far.
    seen: BTreeSet<(Origin, u32, u16)>,
    warnings: Vec<NetworkError>,
}

impl Scan {
    fn of(network: &Network) -> Self {
        let mut scan = Self::default();
        if network.wire.merge_vendor_options.is_some() {
            return scan;
        }

        scan.visit(Item::Global, &network.options, None, &[Origin::Global]);
        for (i, link) in network.links.iter().enumerate() {
            scan.visit(
                Item::Link(i),
                &link.options,
                Some(link),
                &[Origin::Link(link.id), Origin::AnyLink],
            );
        }
        for (i, pool) in network.pools.iter().enumerate().rev() {
            let origins = [Origin::Link(pool.link), Origin::AnyLink];
            scan.visit(
                Item::Pool(i),
                &pool.options,
                network.link(pool.link),
                &origins,
            );
        }
        for (i, class) in network.classes.iter().enumerate().rev() {
            scan.visit(Item::Class(i), &class.options, None, &[Origin::Class]);
        }
        for (i, host) in network.hosts.iter().enumerate() {
            scan.visit(
                Item::Host(i),
                &host.settings().options,
                network.link_named(host.key.link()),
                &[],
            );
        }
        scan
    }

    fn visit(&mut self, item: Item, options: &Options, link: Option<&Link>, origins: &[Origin]) {
        for (at, value) in options
            .values
            .iter()
            .enumerate()
            .filter(|(_, value)| value.code == VENDOR_OPTS)
        {
            if self.warnings.len() < WARNINGS_MAX
                && let Some(message) = self.warning(options, value, link)
            {
                self.warnings.push(NetworkError {
                    item,
                    field: "options",
                    option: Some(at),
                    message,
                });
            }

            for origin in origins {
                self.seen.extend(
                    sub_options(&value.data).map(|(code, _)| (*origin, value.key().1, code)),
                );
            }
        }
    }

    /// Describes the first sub-option that merging adds to `value`, which is one of `options`.
    fn warning(
        &self,
        options: &Options,
        value: &OptionValue,
        link: Option<&Link>,
    ) -> Option<String> {
        let key @ (code, enterprise) = value.key();
        if code != VENDOR_OPTS || options.unsets(key, None) {
            return None;
        }

        let from = |origin| {
            self.seen
                .range((origin, enterprise, 0)..=(origin, enterprise, u16::MAX))
                .map(|(_, _, code)| *code)
        };
        let is_added = |code: &u16| {
            !options.unsets(key, Some(*code))
                && sub_options(&value.data).all(|(own, _)| own != *code)
        };
        let added = from(Origin::Global)
            .filter(|code| link.is_none_or(|link| !link.options.unsets(key, Some(*code))))
            .chain(from(
                link.map_or(Origin::AnyLink, |link| Origin::Link(link.id)),
            ))
            .chain(from(Origin::Class))
            .find(is_added)?;

        Some(format!(
            "vendor options are merged, so unlike in release 0.2.0, clients can also receive sub-option \
             {added} of enterprise {enterprise} from another scope; set `merge_vendor_options = true` under \
             [server] to confirm, or add `unset = [\"vendor_options.{enterprise}\"]` to these options to \
             replace instead"
        ))
    }
}

impl Network {
    /// Warns about scopes in the network file whose vendor options change by merging.
    #[must_use]
    pub fn merge_warnings(&self) -> Vec<NetworkError> {
        Scan::of(self).warnings
    }

    /// Warns about store-managed hosts whose vendor options change by merging.
    pub fn host_warnings<'h>(&self, hosts: impl Iterator<Item = &'h Arc<Host>>) -> Vec<String> {
        let scan = Scan::of(self);
        if scan.seen.is_empty() {
            return Vec::new();
        }

        let warning = |host: &Arc<Host>| {
            let options = &host.settings().options;
            let warning = |value| scan.warning(options, value, self.link_named(host.key.link()));
            Some(format!(
                "warning: host {}: {}",
                host.name,
                options.values.iter().find_map(warning)?
            ))
        };
        hosts.filter_map(warning).take(WARNINGS_MAX).collect()
    }
}
