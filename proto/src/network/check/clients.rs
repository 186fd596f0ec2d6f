//! Rules for classes, and the selectors by which relays choose a link.

use super::options::options;
use super::{Checker, Item, check_name, expressions};
use crate::convert;
use crate::lifetimes::LifetimeWish;
use crate::network::{Class, ClientField, ClientTest, LinkSelector};
use crate::time::Lifetime;
use crate::v1;
use std::collections::BTreeSet;

/// The largest number of classes. Why 1024: every class is tested for every message.
pub(super) const CLASSES_MAX: usize = 1024;
/// The largest number of tests in a class: one for each field that can be tested.
const TESTS_MAX: usize = 10;

/// Checks the classes.
pub(super) fn check_classes(c: &mut Checker, wire: &v1::Network) -> Vec<Class> {
    let mut names = BTreeSet::new();
    let mut out = Vec::new();
    for (i, class) in wire.classes.iter().enumerate() {
        let item = Item::Class(i);
        if i >= CLASSES_MAX {
            c.fail(item, "name", format!("too many classes (the limit is {CLASSES_MAX})"));
            break;
        }
        check_name(c, item, &class.name, &mut names);
        for (n, raw) in class.tests.iter().enumerate().take(TESTS_MAX + 1) {
            if class.tests[..n].iter().any(|other| other.field == raw.field) {
                c.fail(item, "name", "the class tests the same field twice; merge the two tests");
                break;
            }
        }
        let tests = class.tests.iter().filter_map(|raw| test(c, item, raw)).collect();
        let options = options(c, item, class.options.as_ref());
        let said = class.lifetimes.unwrap_or_default();
        let wish = |secs: u32| (secs != 0).then(|| Lifetime::from_wire(secs));
        let lifetimes = LifetimeWish { preferred: wish(said.preferred_secs), valid: wish(said.valid_secs) };
        let preference = class.preference.and_then(|preference| u8::try_from(preference).ok());
        if preference.is_some() != class.preference.is_some() {
            c.fail(item, "preference", "must be from 0 to 255");
        }
        if class.limits.is_some_and(|limits| limits.leases_per_link.is_some()) {
            c.fail(
                item,
                "limits",
                "`leases_per_link` counts all clients and cannot be set on a class; set it on the link",
            );
        }
        out.push(Class {
            name: class.name.clone(),
            tests,
            expression: None,
            needs_pools: false,
            options,
            lifetimes,
            drop: class.drop,
            preference,
            limits: class.limits,
        });
    }
    expressions::read(c, wire, &mut out);
    out
}

fn test(c: &mut Checker, item: Item, raw: &v1::ClientTest) -> Option<ClientTest> {
    let Some(lengths) = lengths(raw.field()) else {
        c.fail(item, "name", "the class tests an unknown field");
        return None;
    };
    if raw.values.is_empty() {
        c.fail(item, "name", "the class has a test with no values, which can never match");
    }
    if raw.values.iter().any(|value| !lengths.contains(&value.len())) {
        let (least, most) = lengths.into_inner();
        let message = format!("a test value can never match: it must be {least} to {most} bytes long");
        c.fail(item, "name", message);
    }
    Some(ClientTest { field: raw.field(), values: raw.values.clone() })
}

/// The possible lengths, in octets, of what a client or a relay says. Identifiers: RFC 9915 §11.1. Numbers and
/// addresses: as the fields are defined. Anything else: the possible lengths of an option. None for an unknown field.
fn lengths(field: ClientField) -> Option<std::ops::RangeInclusive<usize>> {
    const OPTION_MAX: usize = u16::MAX as usize;
    Some(match field {
        ClientField::Unspecified => return None,
        ClientField::Duid | ClientField::RelayId => 3..=130,
        ClientField::VendorClass | ClientField::RemoteId => 4..=OPTION_MAX,
        ClientField::UserClass | ClientField::InterfaceId | ClientField::SubscriberId => 0..=OPTION_MAX,
        ClientField::Architecture => 2..=2,
        ClientField::LinkLayer => 2..=OPTION_MAX,
        ClientField::Relay => 16..=16,
    })
}

/// Checks that each name is that of a class.
pub(super) fn class_names(c: &mut Checker, item: Item, names: &[String]) {
    if names.len() > CLASSES_MAX {
        c.fail(item, "classes", format!("too many classes (the limit is {CLASSES_MAX})"));
        return;
    }
    if names.iter().all(|name| c.classes.contains(name)) {
        return;
    }
    let known = c.classes.clone();
    for name in names.iter().filter(|name| !known.contains(*name)) {
        c.unknown(item, "classes", ("class", name), known.iter().map(String::as_str));
    }
}

/// Checks a link's selector, which is compared with what relays say.
pub(super) fn selector(c: &mut Checker, item: Item, raw: &v1::LinkSelector) -> Option<LinkSelector> {
    let given = |octets: &Vec<u8>| (!octets.is_empty()).then(|| octets.clone());
    let relay = match given(&raw.relay).map(|octets| convert::address(&octets, "relay")).transpose() {
        Ok(relay) => relay,
        Err(error) => {
            c.fail(item, "relay", error.to_string());
            return None;
        }
    };
    let selector = LinkSelector {
        relay,
        relay_id: given(&raw.relay_id),
        interface_id: given(&raw.interface_id),
        remote_id: given(&raw.remote_id),
        subscriber_id: given(&raw.subscriber_id),
    };
    if selector == LinkSelector::default() {
        c.fail(item, "relay", "an empty selector would match every relay");
        return None;
    }
    Some(selector)
}
