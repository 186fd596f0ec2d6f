//! Validates class expressions.

use std::collections::BTreeSet;

use super::checker::Checker;
use crate::expression::{Expression, SIZE_MAX};
use crate::network::auto::configured_name;
use crate::network::clients::Class;
use crate::network::error::{Item, NetworkError};
use crate::network::model::Network;
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::v1;

/// Parses each class's expression into `classes`.
pub(super) fn parse_all(c: &mut Checker, wire: &v1::Network, classes: &mut [Class]) {
    let names: Vec<&str> = wire
        .classes
        .iter()
        .map(|class| class.name.as_str())
        .collect();

    let mut size = 0;
    for (i, raw) in wire
        .classes
        .iter()
        .enumerate()
        .take(classes.len())
        .filter(|(_, raw)| !raw.test.is_empty())
    {
        match Expression::parse(&raw.test, &names[..i]) {
            Ok(expression) => {
                let uses = &expression.uses;
                size += uses.size;
                classes[i].needs_pools = !uses.pools.is_empty()
                    || uses.classes.iter().any(|at| classes[*at].needs_pools);
                classes[i].expression = Some(expression);
            }
            Err(error) => c.fail(Item::Class(i), "test", error.to_string()),
        }

        if size > SIZE_MAX {
            let message = format!(
                "the expressions exceed the combined limit of {SIZE_MAX} terms; move long lists of values \
                 to a key such as `duid`"
            );
            return c.fail(Item::Class(i), "test", message);
        }
    }

    check_order(c, wire, classes);
}

/// Checks that classes depending on `pool()` affect nothing that is decided before pool selection.
fn check_order(c: &mut Checker, wire: &v1::Network, classes: &[Class]) {
    let mut late = BTreeSet::new();
    for (i, class) in classes
        .iter()
        .enumerate()
        .filter(|(_, class)| class.needs_pools)
    {
        late.insert(&class.name);
        if class.drop || class.limits.is_some() || class.lifetimes != LifetimeHint::default() {
            let message = "a class that depends on pool() is evaluated after leases are chosen, so it can \
             set only `options` and `preference`";
            c.fail(Item::Class(i), "test", message);
        }
    }

    let links = wire
        .links
        .iter()
        .enumerate()
        .map(|(i, link)| (Item::Link(i), &link.classes));
    let pools = wire
        .pools
        .iter()
        .enumerate()
        .map(|(i, pool)| (Item::Pool(i), &pool.classes));
    for (item, names) in links.chain(pools) {
        if let Some(name) = names.iter().find(|name| late.contains(name)) {
            let message = format!(
                "class `{name}` depends on pool(), but no pool has been chosen at this point; remove \
                 pool() from its test"
            );
            c.fail(item, "classes", message);
        }
    }
}

/// Checks that `link()` and `pool()` refer to existing items. Applies only to proposed configurations.
pub(super) fn check_names(c: &mut Checker, network: &Network) {
    let links: BTreeSet<&str> = network
        .wire
        .links
        .iter()
        .map(|link| link.name.as_str())
        .collect();
    let pools: BTreeSet<&str> = network
        .wire
        .pools
        .iter()
        .map(|pool| configured_name(&pool.name))
        .collect();

    for (i, class) in network.classes.iter().enumerate() {
        let Some(expression) = &class.expression else {
            continue;
        };
        for (what, names, known) in [
            ("link", &expression.uses.links, &links),
            ("pool", &expression.uses.pools, &pools),
        ] {
            for name in names.iter().filter(|name| !known.contains(name.as_str())) {
                c.unknown(Item::Class(i), "test", (what, name), known.iter().copied());
            }
        }
    }
}

/// The expression of each class, unless a host in the file is a member regardless of it.
pub(super) fn decisive(network: &Network) -> Vec<Option<&Expression>> {
    let host_classes: BTreeSet<&String> = network
        .hosts
        .iter()
        .flat_map(|host| &host.settings().classes)
        .collect();
    network
        .classes
        .iter()
        .map(|class| {
            if host_classes.contains(&class.name) {
                None
            } else {
                class.expression.as_ref()
            }
        })
        .collect()
}

/// Warns about expressions that can never match.
pub(super) fn warnings(network: &Network) -> Vec<NetworkError> {
    let decisive = decisive(network);
    let mut warnings = Vec::new();
    for (i, class) in network.classes.iter().enumerate() {
        if let Some(expression) = &class.expression
            && let Some(reason) = expression.unsatisfiable_reason(&decisive[..i], &[])
        {
            warnings.push(NetworkError {
                item: Item::Class(i),
                field: "test",
                option: None,
                message: format!("can never match: {reason}"),
            });
        }
    }
    warnings
}
