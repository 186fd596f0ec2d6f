//! Which parts of a response depend on a class or a reservation, so that the report can say what may differ.

use std::collections::{BTreeMap, BTreeSet};

use super::membership::members;
use super::node::Node;

pub(super) const GUARDS: [&str; 2] = ["client-class", "client-classes"];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Part {
    Response,
    Leases,
    Lifetimes,
    Options,
    Name,
}

pub(super) type Parts = BTreeSet<Part>;

/// The end of a statement in the report. `None` if nothing depends on its subject.
pub(super) fn describe(parts: &Parts) -> Option<String> {
    let names = parts.iter().map(|part| match part {
        Part::Response => "whether a client is answered",
        Part::Leases => "leases",
        Part::Lifetimes => "lifetimes",
        Part::Options => "options",
        Part::Name => "DNS names",
    });
    (!parts.is_empty()).then(|| format!("this can change {}", Vec::from_iter(names).join(", ")))
}

fn has(node: &Node, keys: &[&str]) -> bool {
    keys.iter().any(|key| node.get(key).is_some())
}

/// What a class, reservation, subnet, shared network or pool sets, including its pools and subnets.
pub(super) fn settings(node: &Node) -> Parts {
    let mut parts = Parts::new();
    for (part, keys) in [
        (Part::Response, &["rapid-commit"][..]),
        (
            Part::Leases,
            &["pool", "prefix", "subnet", "ip-addresses", "prefixes"],
        ),
        (
            Part::Lifetimes,
            &[
                "preferred-lifetime",
                "valid-lifetime",
                "renew-timer",
                "rebind-timer",
                "t1-percent",
                "t2-percent",
            ],
        ),
        (Part::Options, &["option-data"]),
        (
            Part::Name,
            &[
                "hostname",
                "ddns-qualifying-suffix",
                "ddns-generated-prefix",
                "ddns-replace-client-name",
            ],
        ),
    ] {
        if has(node, keys) {
            parts.insert(part);
        }
    }

    if has(
        node,
        &["require-client-classes", "evaluate-additional-classes"],
    ) {
        parts.extend([Part::Lifetimes, Part::Options]);
    }

    for key in ["subnet6", "pools", "pd-pools", "reservations"] {
        parts.extend(node.list(key).iter().flat_map(settings));
    }
    parts
}

#[derive(Default)]
pub(super) struct ClassEffects<'k> {
    /// Through the class's own settings.
    own: BTreeMap<&'k str, Parts>,
    /// Through the subnets and pools that it guards, and the classes that test it.
    indirect: BTreeMap<&'k str, Parts>,
}

impl<'k> ClassEffects<'k> {
    pub(super) fn new(server: &'k Node) -> Self {
        let mut effects = Self::default();
        effects.add_guards(server);

        // A test can refer only to earlier classes, so going backwards passes each effect on to all that it depends on.
        for class in server.list("client-classes").iter().rev() {
            let Some(name) = class.text("name") else {
                continue;
            };
            effects.own.insert(
                name,
                if name == "DROP" {
                    [Part::Response].into()
                } else {
                    settings(class)
                },
            );

            let parts = effects.all(&[name]);
            for (_, used) in class
                .peek_strings(&["test", "template-test"])
                .into_iter()
                .flat_map(members)
            {
                effects.indirect.entry(used).or_default().extend(&parts);
            }
        }
        effects
    }

    fn add_guards(&mut self, parent: &'k Node) {
        for scope in ["shared-networks", "subnet6", "pools", "pd-pools"]
            .iter()
            .flat_map(|key| parent.list(key))
        {
            for name in scope.peek_strings(&GUARDS) {
                self.indirect
                    .entry(name)
                    .or_default()
                    .extend(settings(scope));
            }
            self.add_guards(scope);
        }
    }

    pub(super) fn indirect(&self, classes: &[&str]) -> Parts {
        classes
            .iter()
            .filter_map(|name| self.indirect.get(name))
            .flatten()
            .copied()
            .collect()
    }

    fn all(&self, classes: &[&str]) -> Parts {
        let own = classes
            .iter()
            .filter_map(|name| self.own.get(name))
            .flatten();
        own.copied().chain(self.indirect(classes)).collect()
    }

    /// What depends on whether a reservation applies.
    pub(super) fn of_host(&self, host: &Node) -> Parts {
        let classes = [
            host.peek_strings(&["client-classes"]),
            vec!["KNOWN", "UNKNOWN"],
        ]
        .concat();
        &settings(host) | &self.all(&classes)
    }
}
