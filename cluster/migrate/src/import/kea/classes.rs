//! Converts Kea's classes, and generates extra ones to preserve its class guards and option precedence.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_config::options_table;
use leasehold_model::expression::Expression;

use super::definitions::Definitions;
use super::effects::{self, ClassEffects, GUARDS};
use super::flex_option::{self, Action};
use super::membership::{Membership, Memberships, Stage, is_implicit, members};
use super::node::{Node, Scopes};
use super::options::{OptionKey, Setting, overriding};
use super::tagged::{Level, TaggedOptions, Uses};
use crate::import::draft::{NameAllocator, Table, lifetime};
use crate::import::report::HasVerdict;

const ADDITIONAL: [&str; 2] = ["require-client-classes", "evaluate-additional-classes"];

/// Stands for a class that Kea has not evaluated yet at the point where it is used.
const UNEVALUATED: &str = "not evaluated yet";

/// Members get no leases since Kea 3.1.7.
const REJECT: &str = "REJECT";
const REJECT_NOTE: &str = "members of REJECT get no response when they ask for leases, whereas Kea sends NoAddrsAvail or \
     NoPrefixAvail; before Kea 3.1.7 the name had no meaning, so for such a server remove the class `reject-leases`";
/// Solicit, Request, Renew and Rebind.
const LEASE_MESSAGES: [u8; 4] = [1, 3, 5, 6];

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

    pub(super) fn tables(mut self, server: &'k Node, definitions: &Definitions<'k>) -> Vec<Table> {
        self.record_tagged(
            Level::Global,
            None,
            definitions.tagged_options(&[server], 1),
        );
        for class in server.list("client-classes") {
            self.declare_tags(&definitions.tagged_options(&[class, server], 1));
        }
        let reject = self.reject_test();

        if self.by_kea_name.contains_key("SKIP_DDNS")
            && let Some(hook) = server.hook("ddns_tuning")
        {
            hook.mark_key_skipped(
                "library",
                "the class SKIP_DDNS has no effect; DNS updates are set per link",
            );
        }
        let mut out = ClassTables::default();
        for name in &self.markers {
            out.add(name, None, Vec::new());
        }
        let mut classes = Vec::from_iter(std::mem::take(&mut self.memberships));
        classes.sort_by_key(|(_, class)| (class.stage, class.position));
        for (kea_name, class) in classes {
            let name = self.by_kea_name[kea_name].clone();
            let test = self.test(kea_name, &class, &mut out);
            if !out.names.contains(&name) {
                out.add(
                    &name,
                    test,
                    class
                        .definition
                        .map(|node| node.comments_of("test"))
                        .unwrap_or_default(),
                );
            }
            if kea_name == "DROP" && class.stage != Stage::Additional {
                out.last().set("drop", true);
            }
            let Some(node) = class.definition else {
                continue;
            };
            if name != kea_name {
                node.mark_key_changed("name", format!("renamed to {name}"));
            }
            write_lifetimes(node, class.stage, out.last());
            if let Some(value) = definitions.preference(node) {
                out.last().set("preference", value);
            }
            self.write_options(&name, [node, server], definitions, &mut out);
        }
        for (test, name) in &self.combined_guards {
            out.add(name, Some(test.clone()), Vec::new());
        }
        if reject.is_some() {
            out.add(&self.names.allocate("reject-leases"), reject, Vec::new());
            out.last().set("drop", true);
        }
        self.write_tagged(definitions, &mut out);

        let global = BTreeSet::from_iter(value_keys(&definitions.options(&[server], 1)));
        for action in flex_option::read(server, definitions) {
            if action.is_add && global.contains(&action.key) {
                action
                    .node
                    .mark_unneeded("the option has a global value, which is sent on request");
            } else {
                self.write_action(action, definitions, &mut out);
            }
        }
        for (_, node) in self
            .cancelled
            .iter()
            .filter(|(key, _)| self.host_options.contains(key))
        {
            node.mark_key_changed(
                "never-send",
                "a reservation that sets the option may override this",
            );
        }
        out.tables
    }

    /// Matches the messages for which the class `REJECT` makes Kea refuse leases.
    fn reject_test(&self) -> Option<String> {
        let class = self
            .memberships
            .get(REJECT)
            .filter(|class| class.stage != Stage::Additional)?;
        if self.is_reject_served {
            class.definition?.mark_changed(
                "converted to an ordinary class because a subnet or pool serves it, whereas since Kea 3.1.7 its \
                 members get no leases",
            );
            return None;
        }

        if let Some(node) = class.definition {
            node.mark_changed(REJECT_NOTE);
        }
        let messages = LEASE_MESSAGES.map(|kind| format!("pkt6.msgtype == {kind}"));
        Some(format!(
            "member('{}') and {}",
            self.by_kea_name[REJECT],
            any_of(&messages)
        ))
    }

    /// Adds a class for each value of the options that have tags.
    fn write_tagged(&mut self, definitions: &Definitions<'k>, out: &mut ClassTables) {
        for (value, uses) in std::mem::take(&mut self.tagged.values) {
            let members = value.tags.iter().map(|tag| {
                let name = if tag.starts_with("HA_") {
                    "ALL"
                } else {
                    &self.by_kea_name[tag]
                };
                format!("member('{name}')")
            });
            let mut tests = Vec::new();
            for alternatives in [members.collect(), uses.scopes] {
                if !alternatives.is_empty() {
                    tests.push(any_of(&alternatives));
                }
            }

            let mut stronger = self.scopes_with(value.key);
            match value.level {
                Level::Host | Level::HostDefault | Level::Pool => stronger.clear(),
                Level::Link => stronger.retain(|test| test.starts_with("pool(")),
                Level::Class(_) | Level::Global => {}
            }
            if !stronger.is_empty() {
                tests.push(format!("not {}", self.shared_test(any_of(&stronger), out)));
            }

            let name =
                self.names
                    .allocate(&format!("option-{}-{}", value.key.0, value.tags.join("-")));
            out.add(&name, Some(tests.join(" and ")), Vec::new());
            out.options.extend(value_keys(&uses.settings));
            definitions.write(uses.settings, &[], out.last());
        }
    }

    /// Tests for the links and pools that set or suppress an option for all clients.
    fn scopes_with(&self, key: OptionKey) -> Vec<String> {
        overriding(key)
            .iter()
            .filter_map(|key| self.option_scopes.get(key))
            .flatten()
            .cloned()
            .collect()
    }

    fn test(
        &mut self,
        kea_name: &str,
        class: &Membership<'k>,
        out: &mut ClassTables,
    ) -> Option<String> {
        let test = class
            .test
            .as_ref()
            .map(|test| self.rename_members(test, class.definition, out));
        if let Some(text) = &test
            && let Err(error) = Expression::parse(text, &out.names())
        {
            let node = class.definition?;
            for key in ["test", "template-test"] {
                node.mark_key_skipped(
                    key,
                    format!("{error}; as a result, the class matches only host reservations that list it"),
                );
            }
            node.comments
                .borrow_mut()
                .push(format!("Kea test expression (not converted): {text}"));
            return None;
        }
        let Some(node) = class.definition else {
            return test;
        };
        let scopes = self.evaluated_in.get(kea_name).map(|scopes| any_of(scopes));
        let is_additional = class.stage == Stage::Additional;
        if scopes.is_some() && self.additional_lists.len() > 1 {
            node.mark_changed("additional classes have one order for all subnets and pools");
        }
        match (test, scopes) {
            (Some(test), Some(scopes)) if is_additional => {
                node.mark_changed(format!("the test is restricted to {scopes}"));
                Some(format!("{scopes} and ({test})"))
            }
            // The versions of Kea that have this parameter treat a missing test as true.
            (None, scopes)
                if node.flag("only-in-additional-list") == Some(true)
                    && node.get("test").is_none_or(|test| test.is("")) =>
            {
                scopes
            }
            (None, Some(scopes)) => {
                node.mark_changed(format!("without a test, Kea 2 does not assign a required class; to match Kea 3, set the test {scopes}"));
                None
            }
            _ if is_additional => None,
            (test, _) => test,
        }
    }

    /// Writes options to the last class. Those that links or pools override go to further classes.
    fn write_options(
        &mut self,
        name: &str,
        [class, server]: [&'k Node; 2],
        definitions: &Definitions<'k>,
        out: &mut ClassTables,
    ) {
        let mut options = definitions.options(&[class, server], 1);

        let mut moved = definitions.tagged_options(&[class, server], 1);
        moved.extend(options.extract_if(.., |option| {
            option.data.is_some() && self.tagged.keys.contains(&option.key)
        }));
        self.record_tagged(
            Level::Class(out.names.len()),
            Some(&format!("member('{name}')")),
            moved,
        );

        out.options.extend(value_keys(&options));
        let mut by_scopes: BTreeMap<Vec<String>, Vec<Setting<'k>>> = BTreeMap::new();
        for option in options {
            let mut scopes = Vec::new();
            if option.data.is_some() {
                scopes = self.scopes_with(option.key);
            } else {
                self.cancelled.push((option.key, option.node));
                if out.options.contains(&option.key) {
                    option.node.mark_key_changed(
                        "never-send",
                        "an earlier class that sets the option overrides this",
                    );
                }
            }
            by_scopes.entry(scopes).or_default().push(option);
        }
        definitions.write(
            by_scopes.remove(&Vec::new()).unwrap_or_default(),
            &[class],
            out.last(),
        );
        out.last().comments.extend(class.take_comments());
        for (scopes, options) in by_scopes {
            let other = self.names.allocate(&format!("{name}-options"));
            for Setting { node, .. } in &options {
                node.mark_changed(format!(
                    "moved to class {other}, so that subnet and pool values still take precedence"
                ));
                if node.flag("always-send") == Some(true) {
                    node.mark_key_changed(
                        "always-send",
                        "does not apply where a subnet or pool sets the option; add `force` there",
                    );
                }
            }
            let scopes = self.shared_test(any_of(&scopes), out);
            out.add(
                &other,
                Some(format!("member('{name}') and not {scopes}")),
                Vec::new(),
            );
            definitions.write(options, &[], out.last());
        }
    }

    /// Adds the class for an action of the `flex_option` hook. It follows the others, because it may refer to them.
    fn write_action(
        &mut self,
        mut action: Action<'k>,
        definitions: &Definitions<'k>,
        out: &mut ClassTables,
    ) {
        let Action { node, key, .. } = action;
        let mut test = self.rename_members(&action.test, None, out);
        if let Err(error) = Expression::parse(&test, &out.names()) {
            return node.mark_skipped(error.to_string());
        }
        if !action.is_add && (out.options.contains(&key) || self.host_options.contains(&key)) {
            node.mark_changed("a class or reservation that sets the option overrides this");
        }
        if action.is_add
            && let Some(scopes) = self.option_scopes.get(&key)
        {
            test = format!("{test} and not {}", self.shared_test(any_of(scopes), out));
        }
        for option in &mut action.options.computed {
            option.expression = self.rename_members(&option.expression, None, out);
        }
        let name = self.names.allocate(&format!("flex-option-{}", key.0));
        out.add(&name, Some(test), node.take_comments());
        out.last().options = options_table(&definitions.dictionary, &action.options);
    }

    /// Replaces a list of links and pools with a reference to a shared class, since many classes may need the same
    /// list.
    fn shared_test(&mut self, scopes: String, out: &mut ClassTables) -> String {
        if !scopes.contains(" or ") {
            return scopes;
        }
        let name = self
            .scope_classes
            .entry(scopes)
            .or_insert_with_key(|scopes| {
                let name = self.names.allocate("has-its-own");
                out.add(&name, Some(scopes.clone()), Vec::new());
                name
            });
        format!("member('{name}')")
    }

    /// Rewrites the `member()` calls in a test to use the converted names.
    fn rename_members(
        &mut self,
        test: &str,
        class: Option<&Node>,
        out: &mut ClassTables,
    ) -> String {
        let mut parts: Vec<String> = test.split('\'').map(str::to_owned).collect();
        for (at, kea_name) in
            members(test).filter(|(_, name)| !matches!(*name, "ALL" | "KNOWN" | "UNKNOWN"))
        {
            parts[at] = match self.by_kea_name.get(kea_name) {
                _ if kea_name.starts_with("HA_") => {
                    if let Some(class) = class {
                        class.mark_key_changed("test", "`HA_` classes match all clients");
                    }
                    "ALL".to_owned()
                }
                Some(name) if out.names.contains(name) => name.clone(),
                Some(_) => {
                    if let Some(class) = class {
                        class.mark_key_changed(
                            "test",
                            format!("member('{kea_name}') is false, because that class is evaluated later"),
                        );
                    }
                    let name = self.name(UNEVALUATED);
                    if !out.names.contains(&name) {
                        out.add(&name, None, Vec::new());
                    }
                    name
                }
                None => continue,
            };
        }
        parts.join("'")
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

fn write_lifetimes(class: &Node, stage: Stage, table: &mut Table) {
    for (kea_key, key) in [
        ("preferred-lifetime", "preferred_lifetime"),
        ("valid-lifetime", "valid_lifetime"),
    ] {
        let Some(secs) = class.number(kea_key).filter(|secs| *secs > 0) else {
            continue;
        };
        if stage == Stage::Additional {
            class.mark_key_unneeded(kea_key, "has no effect in Kea either");
        } else {
            class.mark_changed(
                "T1 and T2 follow the class's lifetimes, which unlike in Kea 2.2 also apply to renewals",
            );
            table.set_with_comments(key, lifetime(secs), class.comments_of(kea_key));
        }
    }
}

#[derive(Default)]
struct ClassTables {
    /// The options that the classes set.
    options: BTreeSet<OptionKey>,
    tables: Vec<Table>,
    names: Vec<String>,
}

impl ClassTables {
    fn add(&mut self, name: &str, test: Option<String>, comments: Vec<String>) {
        let mut table = Table::new("[[class]]");
        table.set("name", name);
        match test {
            Some(test) => table.set_with_comments("test", test, comments),
            None => table.comments = comments,
        }
        self.tables.push(table);
        self.names.push(name.to_owned());
    }

    fn last(&mut self) -> &mut Table {
        let last = self.tables.len() - 1;
        &mut self.tables[last]
    }

    fn names(&self) -> Vec<&str> {
        self.names.iter().map(String::as_str).collect()
    }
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
