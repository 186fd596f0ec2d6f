//! Completes a row with the fields of its stored host for which the file has no column.

use leasehold_model::network::Network;
use leasehold_proto::{convert, v1};

use super::columns::COLUMNS;
use super::merge::implied_link;

/// Infoblox has a column for this one option.
const DNS_SERVERS_KEY: &str = "dns_servers";
const DNS_SERVERS_CODE: u32 = 23;

/// The host keys for which a row has a cell, which may be empty.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct GivenKeys(u32);

impl GivenKeys {
    /// 0 for a key that sets no field.
    fn bit(key: &str) -> u32 {
        let mut keys = COLUMNS.iter().map(|(key, _)| *key).chain([DNS_SERVERS_KEY]);
        keys.position(|known| known == key).map_or(0, |at| 1 << at)
    }

    pub(super) fn insert(&mut self, key: &str) {
        self.0 |= Self::bit(key);
    }

    pub(super) fn remove(&mut self, key: &str) {
        self.0 &= !Self::bit(key);
    }

    pub(super) fn add_all(&mut self, other: Self) {
        self.0 |= other.0;
    }

    fn has(self, key: &str) -> bool {
        self.0 & Self::bit(key) != 0
    }

    /// A field without a column is still set if it was derived from another cell.
    fn keep<T: Clone + Default + PartialEq>(self, key: &str, field: &mut T, old: &T) {
        if !self.has(key) && *field == T::default() {
            field.clone_from(old);
        }
    }
}

pub(super) fn keep_fields(
    host: &mut v1::Host,
    given: GivenKeys,
    old: &v1::Host,
    network: &Network,
) {
    let v1::Host {
        name: _,
        resolved: _,
        answer: _,
        link,
        duid,
        link_layer,
        other_link_layers,
        interface_id,
        remote_id,
        subscriber_id,
        relay,
        iaid,
        identify_by,
        fixed,
        suffixes,
        hostname,
        preferred_lifetime_secs,
        valid_lifetime_secs,
        classes,
        options,
        description,
        inventory,
    } = old;

    // Most links were inferred from an address, so a new address on another link moves the host.
    let added = host.fixed.iter().filter(|new| !fixed.contains(new));
    let link = implied_link(added, network).map_or(link, |implied| &implied.name);
    given.keep("link", &mut host.link, link);

    // A host cannot have both a DUID and a hardware address, so each replaces the other.
    if host.duid.is_empty() && host.link_layer.is_empty() {
        given.keep("duid", &mut host.duid, duid);
        given.keep("link_layer", &mut host.link_layer, link_layer);
        given.keep("link_layer", &mut host.other_link_layers, other_link_layers);
    }
    given.keep("interface_id", &mut host.interface_id, interface_id);
    given.keep("remote_id", &mut host.remote_id, remote_id);
    given.keep("subscriber_id", &mut host.subscriber_id, subscriber_id);
    given.keep("relay", &mut host.relay, relay);
    given.keep("iaid", &mut host.iaid, iaid);
    given.keep("identify_by", &mut host.identify_by, identify_by);

    let is_kept = |reserved: &&v1::Prefix| !given.has(column_of(reserved));
    host.fixed.extend(fixed.iter().filter(is_kept).cloned());
    host.suffixes
        .extend(suffixes.iter().filter(is_kept).cloned());

    given.keep("hostname", &mut host.hostname, hostname);
    given.keep(
        "preferred_lifetime",
        &mut host.preferred_lifetime_secs,
        preferred_lifetime_secs,
    );
    given.keep(
        "valid_lifetime",
        &mut host.valid_lifetime_secs,
        valid_lifetime_secs,
    );
    given.keep("classes", &mut host.classes, classes);
    given.keep("description", &mut host.description, description);
    host.inventory.clone_from(inventory);

    if given.has(DNS_SERVERS_KEY) && !given.has("options") {
        host.options = with_dns_servers(options.clone(), host.options.take());
    } else {
        given.keep("options", &mut host.options, options);
    }
}

fn column_of(reserved: &v1::Prefix) -> &'static str {
    if convert::prefix(reserved).is_ok_and(|prefix| prefix.is_address()) {
        "addresses"
    } else {
        "prefixes"
    }
}

/// `old`, with the DNS servers of `new` in place of its own.
fn with_dns_servers(
    old: Option<v1::DhcpOptions>,
    new: Option<v1::DhcpOptions>,
) -> Option<v1::DhcpOptions> {
    let mut all = old.unwrap_or_default();
    let is_servers = |option: &v1::DhcpOption| option.code == DNS_SERVERS_CODE;

    match new.and_then(|mut new| new.options.pop()) {
        None => all.options.retain(|option| !is_servers(option)),
        Some(servers) => {
            all.unset.retain(|path| path.code != DNS_SERVERS_CODE);
            all.computed
                .retain(|option| option.path.is_none_or(|path| path.code != DNS_SERVERS_CODE));
            match all.options.iter_mut().find(|option| is_servers(option)) {
                Some(option) => option.data = servers.data,
                None => all.options.push(servers),
            }
        }
    }
    (all != v1::DhcpOptions::default()).then_some(all)
}
