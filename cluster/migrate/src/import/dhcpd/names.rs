//! Converts dhcpd's settings for DNS names and updates, with its zones and keys.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_model::network::names::{correct_hostname, is_within};
use leasehold_proto::types::Prefix;

use super::expression;
use super::options::Definitions;
use super::syntax::{Statement, Token, number};
use crate::import::dns::{self, Keys};
use crate::import::draft::{Table, lifetime};
use crate::import::report::HasVerdict;

const PARAMETERS: [&str; 15] = [
    "ddns-update-style",
    "ddns-updates",
    "ddns-domainname",
    "ddns-hostname",
    "ddns-ttl",
    "ddns-guard-id-must-match",
    "ddns-dual-stack-mixed-mode",
    "update-conflict-detection",
    "update-static-leases",
    "do-forward-updates",
    "do-reverse-updates",
    "client-updates",
    "domain-name",
    "host-name",
    "fqdn.fqdn",
];
/// Parameters are evaluated for each link and host, so larger ones are not converted.
const SIZE_MAX: usize = 2048;

/// The naming parameters of a block, including inherited ones. Reading one marks it as converted.
#[derive(Clone, Default)]
pub(super) struct Naming<'s>([Option<&'s Statement>; PARAMETERS.len()]);

impl<'s> Naming<'s> {
    pub(super) fn child(&self, block: &'s Statement) -> Self {
        let mut own = Self::default().0;
        for statement in block
            .children()
            .iter()
            .filter(|statement| statement.size() <= SIZE_MAX)
        {
            // In these statements, the parameter's name is the second word.
            let is_second = ["option", "allow", "deny", "ignore"]
                .iter()
                .any(|word| statement.is(word));
            let key = statement
                .tokens
                .get(usize::from(is_second))
                .map_or("", Token::word);

            if let Some(at) = PARAMETERS
                .iter()
                .position(|known| known.eq_ignore_ascii_case(key))
            {
                own[at]
                    .replace(statement)
                    .inspect(|earlier| earlier.mark_unneeded("overridden below"));
            }
        }

        Self(std::array::from_fn(|at| own[at].or(self.0[at])))
    }

    fn get(&self, key: &str) -> Option<&'s Statement> {
        self.0[PARAMETERS.iter().position(|known| *known == key)?]
            .inspect(|statement| statement.mark_converted())
    }

    fn flag(&self, key: &str) -> Option<bool> {
        let statement = self.get(key)?;
        match statement
            .words()
            .iter()
            .map(String::as_str)
            .collect::<Vec<_>>()[..]
        {
            ["allow", _] | [_, "on" | "true"] => Some(true),
            ["deny" | "ignore", _] | [_, "off" | "false"] => Some(false),
            _ => statement.refuse("expected `on` or `off`"),
        }
    }
}

/// The tokens after a parameter's name and optional `=`.
fn value(statement: &Statement) -> &[Token] {
    match &statement.tokens[1 + usize::from(statement.is("option"))..] {
        [equals, rest @ ..] if equals.word() == "=" => rest,
        all => all,
    }
}

/// The constant name that a parameter sets.
fn constant(statement: &Statement) -> Option<String> {
    match value(statement) {
        [only] if only.word().is_empty() || statement.tokens.len() == 2 => {
            corrected(&only.unquoted(), statement)
        }
        _ => statement.refuse("only a constant name is supported here"),
    }
}

fn corrected(name: &str, statement: &Statement) -> Option<String> {
    let name = name.trim_matches('.');
    let valid = correct_hostname(name).or_else(|| statement.refuse("not a valid DNS name"))?;
    if valid != name {
        statement.mark_changed(format!("corrected to `{valid}`, which DNS servers accept"));
    }
    Some(valid)
}

/// The global state of DNS updates.
#[derive(Default)]
pub(super) struct Updates<'s> {
    /// The statement that enables them.
    pub(super) style: Option<&'s Statement>,
    global: Naming<'s>,
    zones: BTreeSet<String>,
}

impl<'s> Updates<'s> {
    pub(super) fn new(global: &Naming<'s>) -> Self {
        let style = global.get("ddns-update-style").and_then(|style| {
            match style.words()[1..].concat().as_str() {
                "interim" | "standard" => Some(style),
                "none" => None,
                _ => style.refuse("expected `standard`, `interim` or `none`"),
            }
        });
        Self {
            style,
            global: global.clone(),
            zones: BTreeSet::new(),
        }
    }

    /// Zones and keys are global, wherever they are declared.
    pub(super) fn zones_and_keys(&mut self, root: &Statement) -> (Vec<Table>, Keys) {
        let [zones, declared_keys] = ["zone", "key"].map(|keyword| {
            let mut found = Vec::new();
            root.find_all(keyword, &mut found);
            found.retain(|statement| statement.block.is_some() && self.style.is_some());
            found
        });

        let field = |block: &Statement, key| {
            let statement = block
                .children()
                .iter()
                .rfind(|statement| statement.is(key))?;
            statement.mark_converted();
            Some(statement.joined(1))
        };

        let [forward, reverse] =
            ["do-forward-updates", "do-reverse-updates"].map(|key| self.global.flag(key));
        let mut tables = BTreeMap::new();
        let mut used = BTreeSet::new();
        for zone in zones {
            let name = dns::normalise(&zone.joined(1));
            let key = field(zone, "key");
            let lists =
                ["primary", "primary6", "secondary", "secondary6"].map(|key| field(zone, key));
            let servers = lists
                .iter()
                .flatten()
                .flat_map(|list| list.split(','))
                .map(dns::normalise)
                .collect();

            let is_enabled = if is_within(&name, "ip6.arpa") {
                reverse
            } else {
                forward
            };
            if is_enabled == Some(false) {
                zone.mark_unneeded("updates in this direction are disabled");
            } else if let Some(mut table) = dns::zone(zone, &name, servers, key.as_deref()) {
                table.comments = zone.take_comments();
                tables.insert(name.clone(), table);
                used.extend(key.as_deref().map(dns::normalise));
            }
            self.zones.insert(name);
        }

        let mut keys = Keys::default();
        for key in declared_keys {
            let [algorithm, secret] =
                ["algorithm", "secret"].map(|name| field(key, name).unwrap_or_default());
            if used.contains(&dns::normalise(&key.joined(1))) {
                keys.add(key, &key.joined(1), &algorithm, &secret);
            } else {
                key.mark_unneeded(dns::UNUSED_KEY);
            }
        }
        (tables.into_values().collect(), keys)
    }

    fn domain(&self, naming: &Naming<'s>) -> Option<(String, &'s Statement)> {
        let statement = match naming.get("ddns-domainname") {
            Some(statement) => statement,
            None if self.style.is_some() => naming.get("domain-name")?,
            None => return None,
        };
        Some((constant(statement)?, statement))
    }

    pub(super) fn table(
        &self,
        header: &'static str,
        naming: &Naming<'s>,
        definitions: &Definitions,
    ) -> Table {
        let mut table = Table::new(header);

        // These are read before any early return, because reading a parameter marks it as converted.
        let domain = self.domain(naming);
        let is_on = naming.flag("ddns-updates") != Some(false);
        let by_client = naming.flag("client-updates");
        let for_hosts = naming.flag("update-static-leases");
        let conflicts = [
            "update-conflict-detection",
            "ddns-guard-id-must-match",
            "ddns-dual-stack-mixed-mode",
        ]
        .map(|key| self.global.flag(key));

        let Some((domain, statement)) = domain else {
            return table;
        };
        table.set("domain", domain.as_str());
        if !is_on {
            return table;
        }
        let Some(style) = self.style else {
            return table;
        };

        let domain = dns::normalise(&domain);
        if !std::iter::successors(Some(&*domain), |name| Some(name.split_once('.')?.1))
            .any(|name| self.zones.contains(name))
        {
            statement.mark_skipped(
                "the domain's DNS server is not looked up; add a [[zone]] to update it",
            );
        }

        table.set(
            "update",
            if by_client == Some(false) {
                "always"
            } else {
                "unless-qualified"
            },
        );
        if for_hosts != Some(true) {
            style.mark_changed(
                "reserved addresses get DNS records too, as with `update-static-leases`",
            );
        }

        if let Some(name) = naming
            .get("ddns-hostname")
            .filter(|name| !is_declared_name(name))
            && let Some(rule) = expression::value(value(name), definitions)
                .map_or_else(|reason| name.refuse(reason), Some)
        {
            table.set("rule", rule);
            table.set("unasked", true);
        }

        if let Some(ttl) = naming.get("ddns-ttl") {
            match number(ttl.joined(1).trim_start_matches('='))
                .and_then(|secs| u32::try_from(secs).ok())
            {
                Some(secs) => {
                    for key in ["ttl_min", "ttl_max"] {
                        table.set(key, lifetime(secs.max(1)));
                    }
                }
                None => {
                    ttl.mark_skipped("only a constant is supported; set `ttl_min` and `ttl_max`")
                }
            }
        }

        match conflicts {
            [Some(false), ..] => table.set("conflict_resolution", "no-check-with-dhcid"),
            [_, Some(false), _] => table.set("conflict_resolution", "check-exists-with-dhcid"),
            [.., Some(true)] => {
                style.mark_changed(
                    "in dual-stack mixed mode, a client can take over another DHCPv6 client's name",
                );
                table.set("conflict_resolution", "check-exists-with-dhcid");
            }
            _ => {}
        }
        table
    }

    /// Returns a table if the settings of the link's first subnet with a domain differ from the global ones.
    pub(super) fn link_table(
        &self,
        link: &Statement,
        subnets: &[(&'s Statement, Prefix)],
        naming: &Naming<'s>,
        definitions: &Definitions,
    ) -> Option<Table> {
        let table = |naming: &Naming<'s>| self.table("[link.names]", naming, definitions);
        let tables: Vec<Table> = subnets
            .iter()
            .map(|(subnet, _)| table(&naming.child(subnet)))
            .collect();
        if tables
            .windows(2)
            .any(|pair| pair[0].text() != pair[1].text())
        {
            link.mark_changed(
                "the DNS settings of the first subnet with a domain apply to the whole link",
            );
        }

        let first = tables.into_iter().find(|table| !table.text().is_empty());
        if let (None, Some(style)) = (&first, self.style) {
            style.mark_changed("DNS is updated only on links with a `ddns-domainname`");
        }
        first.filter(|first| first.text() != table(&self.global).text())
    }

    /// The `hostname` of a host that is declared in a scope with these parameters.
    pub(super) fn hostname(&self, host: &'s Statement, outer: &Naming<'s>) -> Option<String> {
        let own = Naming::default().child(host);
        let naming = outer.child(host);
        let declared = naming
            .0
            .into_iter()
            .flatten()
            .find(|statement| is_declared_name(statement));
        let name = match declared.inspect(|statement| statement.mark_converted()) {
            Some(_) => corrected(&host.joined(1), host)?,
            None => match own.get("ddns-hostname") {
                Some(statement) => constant(statement)?,
                None => match own.get("fqdn.fqdn") {
                    // The name is complete, even if it is a single label.
                    Some(statement) => {
                        return constant(statement)
                            .map(|name| if name.contains('.') { name } else { name + "." });
                    }
                    None if self.style.is_some() => constant(own.get("host-name")?)?,
                    None => return None,
                },
            },
        };

        // A single label gets the domain of the host's link.
        let [domain, global] =
            [&naming, &self.global].map(|naming| self.domain(naming).map(|(domain, _)| domain));
        Some(match domain {
            Some(domain) if name.contains('.') || global.as_ref() != Some(&domain) => {
                format!("{name}.{domain}")
            }
            _ => name,
        })
    }
}

/// Whether dhcpd tells hosts their names, which it does even if they send no Client FQDN.
pub(super) fn names_hosts(root: &Statement) -> bool {
    let mut options = Vec::new();
    root.find_all("option", &mut options);
    options.iter().any(|option| {
        option
            .words()
            .get(1)
            .is_some_and(|name| name == "fqdn.fqdn")
    })
}

fn is_declared_name(statement: &Statement) -> bool {
    statement.is("ddns-hostname") && statement.joined(1) == "=host-decl-name"
}
