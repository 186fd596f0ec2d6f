//! Converts Kea's classes, and generates extra ones to preserve its class guards and option precedence.

mod tables;

use std::collections::{BTreeMap, BTreeSet};

use super::effects::{self, ClassEffects, GUARDS};
use super::membership::{Membership, Memberships, Stage, is_implicit, members};
use super::node::{Node, Scopes};
use super::options::{OptionKey, Setting, overriding};
use super::tagged::{Level, TaggedOptions, Uses};
use crate::import::draft::NameAllocator;
use crate::import::report::HasVerdict;

const ADDITIONAL: [&str; 2] = ["require-client-classes", "evaluate-additional-classes"];

/// Stands for a class that Kea has not evaluated yet at the point where it is used.
const UNEVALUATED: &str = "not evaluated yet";

/// Members get no leases since Kea 3.1.7.
const REJECT: &str = "REJECT";
const REJECT_NOTE: &str = "members of REJECT get no response when they ask for leases, whereas Kea sends NoAddrsAvail or \
     NoPrefixAvail; before Kea 3.1.7 the name had no meaning, so for such a server remove the class `reject-leases`";

/// Tagged options add classes up to this number, which leaves room for other generated ones.
const CLASSES_MAX: usize = 900;

/// Collects the class references of links, pools and hosts, then emits the class tables.
#[derive(Default)]
pub(super) struct Classes<'k> {
    pub(super) effects: ClassEffects<'k>,
    names: NameAllocator,
    /// Converted names, keyed by Kea's.
    by_kea_name: BTreeMap<&'k str, String>,
    memberships: Memberships<'k>,
    /// Generated classes that have no test.
    markers: Vec<String>,
    /// Names of the classes that combine several guards, keyed by test.
    combined_guards: BTreeMap<String, String>,
    /// For each additional class, tests for the links and pools in which it is evaluated.
    evaluated_in: BTreeMap<&'k str, Vec<String>>,
    /// The distinct lists of additional classes.
    additional_lists: BTreeSet<Vec<&'k str>>,
    /// The options that reservations set.
    host_options: BTreeSet<OptionKey>,
    /// The `never-send` entries of links, pools and classes.
    cancelled: Vec<(OptionKey, &'k Node)>,
    /// For each option, tests for the links and pools that set it. In Kea these take precedence over classes.
    option_scopes: BTreeMap<OptionKey, Vec<String>>,
    /// Names of the classes that match such lists of links and pools, keyed by test.
    scope_classes: BTreeMap<String, String>,
    tagged: TaggedOptions<'k>,
    /// A subnet or pool serves the class `REJECT`, so it is an ordinary class of an older Kea.
    is_reject_served: bool,
}

/// Whether any of these scopes is restricted to certain classes.
pub(super) fn is_guarded(scopes: &Scopes<'_>) -> bool {
    scopes
        .iter()
        .any(|scope| !scope.strings(&GUARDS).is_empty())
}

impl<'k> Classes<'k> {
    pub(super) fn new(server: &'k Node) -> Self {
        let mut classes = Self {
            effects: ClassEffects::new(server),
            ..Self::default()
        };

        let named = |class: &'k Node| {
            Some((
                class
                    .text("name")
                    .or_else(|| class.refuse("missing `name`"))?,
                class,
            ))
        };
        let defined: Vec<_> = server
            .list("client-classes")
            .iter()
            .filter_map(named)
            .collect();
        for &(name, class) in &defined {
            if classes.memberships.contains_key(name) {
                class.mark_skipped("duplicate class name");
            } else {
                classes.add(name, Some(class));
            }
        }

        for (name, class) in defined {
            // A spawned class may be defined before its template.
            if classes.memberships[name].test.is_none()
                && let Some(spawned) = Membership::spawned(name, &classes.memberships)
            {
                classes.memberships.insert(
                    name,
                    Membership {
                        definition: Some(class),
                        ..spawned
                    },
                );
            }

            for (_, used) in class
                .strings(&["test", "template-test"])
                .into_iter()
                .flat_map(members)
                .filter(|(_, used)| is_implicit(used))
            {
                classes.name(used);
            }
        }

        classes
    }

    fn add(&mut self, name: &'k str, definition: Option<&'k Node>) {
        self.memberships
            .insert(name, Membership::new(name, definition, &self.memberships));
        self.by_kea_name.insert(name, self.names.allocate(name));
    }

    /// Returns the converted name of a Kea class, which need not be defined.
    fn name(&mut self, name: &'k str) -> String {
        if !self.by_kea_name.contains_key(name) {
            self.add(name, None);
        }
        self.by_kea_name[name].clone()
    }

    /// Returns the `classes` of a reservation.
    pub(super) fn of_host(&mut self, host: &'k Node, is_in_shared_network: bool) -> Vec<String> {
        let listed = host.strings(&["client-classes"]);
        let names = listed.iter().map(|name| self.name(name)).collect();
        if listed.contains(&REJECT)
            && self.memberships[REJECT].definition.is_none()
            && !self.is_reject_served
        {
            host.mark_key_changed("client-classes", REJECT_NOTE);
        }

        let defined = || {
            listed
                .iter()
                .map(|name| &self.memberships[name])
                .filter(|class| class.definition.is_some())
        };
        if is_in_shared_network
            && let Some(effect) = effects::describe(&self.effects.indirect(&listed))
        {
            host.mark_key_changed(
                "client-classes",
                format!("assigned before classes are evaluated and leases are chosen, whereas in a shared network Kea assigns \
                 them afterwards: {effect}"),
            );
        }
        if is_in_shared_network && defined().next().is_some()
            || !defined().is_sorted_by_key(|class| class.position)
            || defined().any(|class| class.stage != Stage::Reserved)
        {
            host.mark_key_changed(
                "client-classes",
                "classes apply in the order of the network file, whereas Kea applies these first, as listed",
            );
        }
        names
    }

    /// Returns a class for the reservations of a subnet, if it has additional classes. `pool()` does not match
    /// reserved addresses outside the pools.
    pub(super) fn for_fixed_leases(&mut self, subnet: &str, scopes: &Scopes<'k>) -> Option<String> {
        let mut name = None;
        for (scope, key) in scopes
            .iter()
            .flat_map(|scope| ADDITIONAL.map(|key| (scope, key)))
            .filter(|(scope, key)| !scope.strings(&[key]).is_empty())
        {
            scope.mark_key_changed(key, "the link has several subnets, so these are evaluated only for clients with a lease in this one");
            name.get_or_insert_with(|| self.names.allocate(&format!("{subnet}-hosts")));
        }

        self.record_scope(&format!("member('{}')", name.as_ref()?), scopes, &[]);
        self.markers.extend(name.clone());
        name
    }

    /// Returns a `classes` list that admits the clients that pass the guards of all `scopes`.
    pub(super) fn guard(&mut self, scopes: &Scopes<'k>) -> Vec<String> {
        let mut lists = Vec::new();
        for scope in scopes {
            let names = scope.strings(&GUARDS);
            if names.iter().any(|name| name.starts_with("HA_")) {
                mark_guard(
                    scope,
                    "the class restriction is removed because partners share their pools",
                );
            } else if !names.is_empty() {
                lists.push(
                    names
                        .into_iter()
                        .map(|name| self.guard_class(name, scope))
                        .collect::<Vec<_>>(),
                );
            }
        }

        lists.dedup();
        if lists.len() < 2 {
            return lists.pop().unwrap_or_default();
        }

        // A client must be in a class of every list, which needs a class of its own.
        let any = |names: &Vec<String>| {
            any_of(
                &names
                    .iter()
                    .map(|name| format!("member('{name}')"))
                    .collect::<Vec<_>>(),
            )
        };
        let test = lists.iter().map(any).collect::<Vec<_>>().join(" and ");
        vec![
            self.combined_guards
                .entry(test)
                .or_insert_with(|| self.names.allocate(&lists.concat().join("-and-")))
                .clone(),
        ]
    }

    fn guard_class(&mut self, kea_name: &'k str, scope: &Node) -> String {
        self.is_reject_served |= kea_name == REJECT;

        let name = self.name(kea_name);
        let class = &self.memberships[kea_name];
        if class.stage == Stage::Additional {
            mark_guard(
                scope,
                "an additional class admits no clients, because it is evaluated after leases are chosen",
            );
            return self.name(UNEVALUATED);
        }

        if class.depends_on_host
            && scope.get("subnet").or(scope.get("subnet6")).is_some()
            && let Some(effect) = effects::describe(&effects::settings(scope))
        {
            mark_guard(
                scope,
                &format!(
                    "the class depends on reservations, which Kea looks up only after selecting a subnet (except \
                 with `early-global-reservations-lookup`), so other clients may be admitted: {effect}"
                ),
            );
        }
        name
    }

    /// Records the options and additional classes of the link or pool that `scope_test` matches.
    pub(super) fn record_scope(
        &mut self,
        scope_test: &str,
        scopes: &Scopes<'k>,
        options: &[Setting<'k>],
    ) {
        for names in scopes
            .iter()
            .rev()
            .map(|scope| scope.strings(&ADDITIONAL))
            .filter(|names| !names.is_empty())
        {
            for name in &names {
                // Additional classes are ordered by their first use.
                if !self.evaluated_in.contains_key(name)
                    && let Some(class) = self
                        .memberships
                        .get_mut(name)
                        .filter(|class| class.stage == Stage::Additional)
                {
                    class.position = self.evaluated_in.len();
                }

                self.evaluated_in
                    .entry(name)
                    .or_default()
                    .push(scope_test.to_owned());
            }
            self.additional_lists.insert(names);
        }

        for option in options {
            self.option_scopes
                .entry(option.key)
                .or_default()
                .push(scope_test.to_owned());
            if option.data.is_none() {
                self.cancelled.push((option.key, option.node));
            }
        }
    }

    pub(super) fn record_host(&mut self, options: &[Setting<'_>]) {
        self.host_options.extend(value_keys(options));
    }

    /// Records the tagged options of the scope that `scope_test` matches.
    pub(super) fn record_tagged(
        &mut self,
        level: Level,
        scope_test: Option<&str>,
        tagged: Vec<Setting<'k>>,
    ) {
        self.declare_tags(&tagged);
        self.tagged.add(level, tagged, self.room(), |uses| {
            uses.scopes.extend(scope_test.map(str::to_owned));
        });
    }

    /// Returns the classes that give a host its tagged options. Takes the other values of those options from `options`,
    /// where they would override every class.
    pub(super) fn for_tagged_options(
        &mut self,
        tagged: Vec<Setting<'k>>,
        options: &mut Vec<Setting<'k>>,
    ) -> Vec<String> {
        self.declare_tags(&tagged);
        let room = self.room();

        let mut classes = Vec::new();
        let mut keys = BTreeSet::new();
        let mut join = |uses: &mut Uses<'k>| {
            let marker = uses.marker.get_or_insert_with(|| {
                let name = self.names.allocate("hosts-with-option");
                uses.scopes.push(format!("member('{name}')"));
                self.markers.push(name.clone());
                name
            });
            classes.push(marker.clone());
        };
        self.tagged.add(Level::Host, tagged, room, |uses| {
            keys.extend(uses.settings.iter().map(|setting| setting.key));
            join(uses);
        });

        let defaults = Vec::from_iter(options.extract_if(.., |option| keys.contains(&option.key)));
        self.tagged.add(Level::HostDefault, defaults, room, join);
        classes
    }

    /// How many classes tagged options may use.
    fn room(&self) -> usize {
        CLASSES_MAX.saturating_sub(self.by_kea_name.len() + self.markers.len())
    }

    fn declare_tags(&mut self, tagged: &[Setting<'k>]) {
        for setting in tagged {
            self.tagged.keys.insert(setting.key);
            for tag in &setting.tags {
                self.name(tag);
            }
        }
    }
}

pub(super) fn mark_guard(scope: &Node, description: &str) {
    for key in GUARDS
        .into_iter()
        .filter(|key| !scope.strings(&[key]).is_empty())
    {
        scope.mark_key_changed(key, description);
    }
}

/// The keys under which `never-send` would suppress these options.
fn value_keys(options: &[Setting<'_>]) -> impl Iterator<Item = OptionKey> {
    options
        .iter()
        .filter(|option| option.data.is_some())
        .flat_map(|option| overriding(option.key))
}

fn any_of(tests: &[String]) -> String {
    let mut tests = tests.to_vec();
    tests.dedup();
    if tests.len() == 1 {
        tests.concat()
    } else {
        format!("({})", tests.join(" or "))
    }
}
