//! Validates client naming settings and DNS zones.

use super::checker::Checker;
use crate::expression::ValueExpression;
use crate::host::Host;
use crate::network::error::{Item, NetworkError};
use crate::network::model::{Link, Network};
use crate::network::names::{NAME_LEN_MAX, Names, check_hostname, ttl_bounds_secs};
use crate::options::encode_name;
use leasehold_proto::v1;
use std::collections::BTreeSet;
use std::sync::Arc;

/// The longest prefix that leaves room in its label for a dash and any address.
const PREFIX_LEN_MAX: usize = 63 - 1 - 39;
/// The longest domain that leaves room for any label.
const DOMAIN_LEN_MAX: usize = NAME_LEN_MAX - 2 - 64;
/// Maximum terms in a naming rule. Each link may have one, which is evaluated for every response.
const RULE_SIZE_MAX: usize = 200;
/// RFC 2181 §8.
const TTL_SECS_MAX: u32 = i32::MAX.cast_unsigned();
/// Maximum hosts named in warnings.
const HOSTS_SHOWN: usize = 5;

pub(super) fn check_names(
    c: &mut Checker,
    item: Item,
    config: Option<&v1::Names>,
    wire: &v1::Network,
) -> Option<Arc<Names>> {
    let config @ v1::Names { domain, prefix, .. } = config?;
    for (field, text) in [("names.domain", domain), ("names.prefix", prefix)] {
        if !text.is_empty()
            && let Err(reason) = encode_name(text)
        {
            c.fail(item, field, reason.to_string());
        }
    }
    if prefix.contains('.') || prefix.len() > PREFIX_LEN_MAX {
        c.fail(
            item,
            "names.prefix",
            format!("must be at most {PREFIX_LEN_MAX} characters long and contain no dots"),
        );
    }

    if let Some(label) = config
        .forbidden
        .iter()
        .find(|label| label.contains('.') || encode_name(label).is_err())
    {
        c.fail(
            item,
            "names.forbidden",
            format!("`{label}` is not a single DNS label, such as \"www\""),
        );
    }

    let names = Names {
        config: config.clone(),
        rule: rule(c, item, &config.rule, wire),
    };
    let (min, max) = ttl_bounds_secs(config);
    if min > max || max > TTL_SECS_MAX {
        c.fail(
            item,
            "names.ttl_max",
            "must be at least `ttl_min` and less than 68 years",
        );
    }

    if names.updates() && wire.zones.is_empty() {
        c.fail(
            item,
            "names.update",
            "requires a [[zone]] to send updates to",
        );
    }
    if config.unasked && !names.updates() {
        c.fail(
            item,
            "names.unasked",
            "requires `update`, because it adds names to DNS",
        );
    }

    Some(Arc::new(names))
}

/// Rejects names that DNS servers would refuse, in a proposed configuration that has zones.
pub(super) fn check_hostnames(c: &mut Checker, wire: &v1::Network) {
    if wire.zones.is_empty() {
        return;
    }

    for (item, names) in names_sections(wire) {
        let Some(v1::Names { domain, prefix, .. }) = names else {
            continue;
        };
        if let Err(reason) = check_hostname(domain) {
            c.fail(item, "names.domain", reason.to_string());
        } else if domain.len() > DOMAIN_LEN_MAX {
            c.fail(
                item,
                "names.domain",
                format!("must be at most {DOMAIN_LEN_MAX} characters long"),
            );
        }
        if prefix.starts_with('-') || prefix.contains('_') {
            c.fail(
                item,
                "names.prefix",
                "cannot contain `_` or start with `-`, because DNS servers refuse such names",
            );
        }
    }

    for (i, host) in wire.hosts.iter().enumerate() {
        if let Err(reason) = check_hostname(&host.hostname) {
            c.fail(Item::Host(i), "hostname", reason.to_string());
        }
    }
}

/// The `names` section of the network, then that of each link.
fn names_sections(wire: &v1::Network) -> impl Iterator<Item = (Item, &Option<v1::Names>)> {
    let links = wire
        .links
        .iter()
        .enumerate()
        .map(|(i, link)| (Item::Link(i), &link.names));
    std::iter::once((Item::Global, &wire.names)).chain(links)
}

/// Warns about domains and hostnames that cannot get address records although updates are enabled.
pub(super) fn warnings(network: &Network) -> Vec<NetworkError> {
    let warning = |item, field, message| NetworkError {
        item,
        field,
        option: None,
        message,
    };

    let mut warnings = Vec::new();
    for (item, names) in names_sections(&network.wire) {
        if let Some(names) = names
            && names.update() != v1::NameUpdates::Unspecified
            && let Some(message) = domain_problem(network, &names.domain)
        {
            warnings.push(warning(item, "names.domain", message));
        }
    }

    let check = hostname_checker(network);
    let hosts = network.hosts.iter().enumerate();
    let hosts =
        hosts.filter_map(|(i, host)| Some(warning(Item::Host(i), "hostname", check(host)?)));
    warnings.extend(hosts.take(HOSTS_SHOWN));
    warnings
}

fn domain_problem(network: &Network, domain: &str) -> Option<String> {
    if domain.is_empty() {
        return Some("is not set, so the names that clients send get no DNS records".to_owned());
    }
    outside_zones(network, domain)
}

fn outside_zones(network: &Network, name: &str) -> Option<String> {
    let name = name.trim_end_matches('.').to_ascii_lowercase();
    (!name.is_empty() && network.forward_zone(&name).is_none()).then(|| {
        format!("`{name}` is in no forward zone, so no AAAA records are added; correct it or add a [[zone]]")
    })
}

/// Returns a function that explains why a host's name cannot get an address record.
fn hostname_checker(network: &Network) -> impl Fn(&Host) -> Option<String> {
    let updates = |link: &Link| link.names.as_ref().is_some_and(|names| names.updates());
    let any_updates = network.links.iter().any(updates);
    move |host: &Host| {
        let name = host.settings().hostname.as_str();
        if network.wire.zones.is_empty() || name.is_empty() {
            return None;
        }

        // A partial name gets the link's domain, which has its own warning.
        let needs_zone = name.contains('.')
            && network
                .link_named(host.key.link())
                .map_or(any_updates, updates);
        match check_hostname(name) {
            Err(error) => Some(error.to_string()),
            Ok(()) if needs_zone => outside_zones(network, name),
            Ok(()) => None,
        }
    }
}

impl Network {
    /// Explains why a host's name cannot get an address record.
    #[must_use]
    pub fn hostname_problem(&self, host: &Host) -> Option<String> {
        let check = hostname_checker(self);
        check(host)
    }

    /// Warns about the first few store-managed hosts whose hostnames cannot get address records.
    pub fn hostname_warnings<'h>(&self, hosts: impl Iterator<Item = &'h Arc<Host>>) -> Vec<String> {
        let check = hostname_checker(self);
        let mut all =
            hosts.filter_map(|host| Some(format!("warning: host {}: {}", host.name, check(host)?)));

        let mut shown: Vec<String> = all.by_ref().take(HOSTS_SHOWN).collect();
        if all.next().is_some() {
            shown.push("warning: more hosts have unusable hostnames".to_owned());
        }
        shown
    }
}

fn rule(c: &mut Checker, item: Item, text: &str, wire: &v1::Network) -> Option<ValueExpression> {
    if text.is_empty() {
        return None;
    }

    let classes: Vec<&str> = wire
        .classes
        .iter()
        .map(|class| class.name.as_str())
        .collect();
    let reason = match ValueExpression::parse(text, &classes) {
        Ok((_, uses)) if uses.size > RULE_SIZE_MAX => {
            format!("has more than {RULE_SIZE_MAX} terms")
        }
        Ok((_, uses)) if !uses.pools.is_empty() => {
            "cannot use pool(); test the pool in a class and use member() here".to_owned()
        }
        Ok((rule, _)) => return Some(rule),
        Err(error) => error.to_string(),
    };

    c.fail(item, "names.rule", reason);
    None
}

pub(super) fn check_zones(c: &mut Checker, zones: &[v1::Zone]) {
    let mut names = BTreeSet::new();
    for (i, v1::Zone { name, servers, key }) in zones.iter().enumerate() {
        let item = Item::Zone(i);
        if let Err(reason) = encode_name(name) {
            c.fail(item, "name", reason.to_string());
        } else if name.ends_with('.') || name.bytes().any(|byte| byte.is_ascii_uppercase()) {
            c.fail(item, "name", "must be lowercase, without a trailing dot");
        } else if !names.insert(name) {
            c.fail(
                item,
                "name",
                format!("duplicate zone `{name}`; list all its servers in one [[zone]]"),
            );
        }

        let has_port = |server: &String| {
            server
                .rsplit_once(':')
                .is_some_and(|(_, port)| port.parse::<u16>().is_ok())
        };
        if servers.is_empty() || !servers.iter().all(has_port) {
            c.fail(
                item,
                "servers",
                "must list the DNS servers that accept updates, such as [\"[2001:db8::53]:53\"]",
            );
        }

        if !key.is_empty() && encode_name(key).is_err() {
            // Do not echo the value, because it may be the secret.
            c.fail(
                item,
                "key",
                "invalid key name; the secret itself belongs in `[dns] keys` on the store nodes",
            );
        }
    }
}
