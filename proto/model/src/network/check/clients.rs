//! Validates classes and link selectors.

use super::checker::{Checker, check_name};
use super::expressions;
use super::options::options;
use crate::network::clients::{Class, ClientTest, LinkSelector};
use crate::network::error::Item;
use hashbrown::HashSet;
use leasehold_proto::convert;
use leasehold_proto::lifetimes::LifetimeHint;
use leasehold_proto::time::Lifetime;
use leasehold_proto::timers::TimerSettings;
use leasehold_proto::v1::{self, ClientField};

/// Limited because every class is evaluated for every message.
pub(super) const CLASSES_MAX: usize = 1024;
/// One test per testable field.
const TESTS_MAX: usize = 10;

pub(super) fn check_classes(c: &mut Checker, wire: &v1::Network) -> Vec<Class> {
    let mut names = HashSet::with_capacity(wire.classes.len());
    let mut out = Vec::new();
    for (i, class) in wire.classes.iter().enumerate() {
        let item = Item::Class(i);
        if i >= CLASSES_MAX {
            c.fail(
                item,
                "name",
                format!("too many classes (the limit is {CLASSES_MAX})"),
            );
            break;
        }

        check_name(c, item, &class.name, &mut names);
        for (n, raw) in class.tests.iter().enumerate().take(TESTS_MAX + 1) {
            if class.tests[..n]
                .iter()
                .any(|other| other.field == raw.field)
            {
                c.fail(
                    item,
                    "name",
                    "the class tests the same field twice; merge the two tests",
                );
                break;
            }
        }

        let tests = class
            .tests
            .iter()
            .filter_map(|raw| check_test(c, item, raw))
            .collect();
        let options = options(c, item, class.options.as_ref());

        let configured = class.lifetimes.unwrap_or_default();
        let lifetime = |secs: u32| (secs != 0).then(|| Lifetime::from_wire(secs));
        let lifetimes = LifetimeHint {
            preferred: lifetime(configured.preferred_secs),
            valid: lifetime(configured.valid_secs),
            timers: TimerSettings::from_wire(&configured),
            is_limit: false,
        };
        if let Some((t1, t2)) = lifetimes.timers.t1.zip(lifetimes.timers.t2) {
            super::lifetimes::check_timers(c, item, t1, t2);
        }

        let preference = class
            .preference
            .and_then(|preference| u8::try_from(preference).ok());
        if preference.is_some() != class.preference.is_some() {
            c.fail(item, "preference", "must be from 0 to 255");
        }

        if class
            .limits
            .is_some_and(|limits| limits.leases_per_link.is_some())
        {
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

    expressions::parse_all(c, wire, &mut out);
    out
}

fn check_test(c: &mut Checker, item: Item, raw: &v1::ClientTest) -> Option<ClientTest> {
    let Some(lengths) = lengths(raw.field()) else {
        c.fail(item, "name", "the class tests an unknown field");
        return None;
    };

    if raw.values.is_empty() {
        c.fail(
            item,
            "name",
            "the class has a test with no values, which can never match",
        );
    }

    if raw
        .values
        .iter()
        .any(|value| !lengths.contains(&value.len()))
    {
        let (min, max) = lengths.into_inner();
        let message = format!("a test value can never match: it must be {min} to {max} bytes long");
        c.fail(item, "name", message);
    }

    Some(ClientTest {
        field: raw.field(),
        values: raw.values.clone(),
    })
}

/// Valid lengths of a field in bytes, or `None` for an unknown field. DUID lengths are from RFC 9915 §11.1, and
/// opaque values are limited only by the option size.
fn lengths(field: ClientField) -> Option<std::ops::RangeInclusive<usize>> {
    const OPTION_MAX: usize = u16::MAX as usize;
    Some(match field {
        ClientField::Unspecified => return None,
        ClientField::Duid | ClientField::RelayId => 3..=130,
        ClientField::VendorClass | ClientField::RemoteId => 4..=OPTION_MAX,
        ClientField::UserClass | ClientField::InterfaceId | ClientField::SubscriberId => {
            0..=OPTION_MAX
        }
        ClientField::Architecture => 2..=2,
        ClientField::LinkLayer => 2..=OPTION_MAX,
        ClientField::Relay => 16..=16,
    })
}

/// Checks that each named class exists.
pub(super) fn check_class_names(c: &mut Checker, item: Item, names: &[String]) {
    if names.len() > CLASSES_MAX {
        c.fail(
            item,
            "classes",
            format!("too many classes (the limit is {CLASSES_MAX})"),
        );
        return;
    }

    if names.iter().all(|name| c.classes.contains(name)) {
        return;
    }

    let known = c.classes.clone();
    for name in names.iter().filter(|name| !known.contains(*name)) {
        c.unknown(
            item,
            "classes",
            ("class", name),
            known.iter().map(String::as_str),
        );
    }
}

pub(super) fn selector(
    c: &mut Checker,
    item: Item,
    raw: &v1::LinkSelector,
) -> Option<LinkSelector> {
    let non_empty = |bytes: &Vec<u8>| (!bytes.is_empty()).then(|| bytes.clone());
    let relay = match non_empty(&raw.relay)
        .map(|bytes| convert::address(&bytes, "relay"))
        .transpose()
    {
        Ok(relay) => relay,
        Err(error) => {
            c.fail(item, "relay", error.to_string());
            return None;
        }
    };

    let selector = LinkSelector {
        relay,
        relay_id: non_empty(&raw.relay_id),
        interface_id: non_empty(&raw.interface_id),
        remote_id: non_empty(&raw.remote_id),
        subscriber_id: non_empty(&raw.subscriber_id),
    };
    if selector == LinkSelector::default() {
        c.fail(item, "relay", "an empty selector would match every relay");
        return None;
    }
    Some(selector)
}
