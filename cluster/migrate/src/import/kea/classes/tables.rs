//! Writes the `[[class]]` tables, once all links, pools and hosts have been converted.

use std::collections::{BTreeMap, BTreeSet};

use leasehold_config::options_table;
use leasehold_model::expression::Expression;

use super::{Classes, REJECT, REJECT_NOTE, UNEVALUATED, any_of, value_keys};
use crate::import::draft::{Table, lifetime};
use crate::import::kea::definitions::Definitions;
use crate::import::kea::flex_option::{self, Action};
use crate::import::kea::membership::{Membership, Stage, members};
use crate::import::kea::node::Node;
use crate::import::kea::options::{OptionKey, Setting, overriding};
use crate::import::kea::tagged::Level;
use crate::import::report::HasVerdict;

/// Solicit, Request, Renew and Rebind.
const LEASE_MESSAGES: [u8; 4] = [1, 3, 5, 6];

impl<'k> Classes<'k> {
    /// The tables of all classes, in order of precedence.
    pub(in crate::import::kea) fn tables(
        mut self,
        server: &'k Node,
        definitions: &Definitions<'k>,
    ) -> Vec<Table> {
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

            // A class overrides links and pools, so exclude those whose value wins in Kea.
            let mut stronger = self.scopes_with(value.key);
            match value.level {
                Level::Host | Level::HostDefault | Level::Pool => stronger.clear(),
                Level::Link => stronger.retain(|test| test.starts_with("pool(")),
                Level::Class(_) | Level::Global => {}
            }
            if !stronger.is_empty() {
                tests.push(format!("not {}", self.shared_test(any_of(&stronger), out)));
            }

            let name = self.names.allocate(&format!(
                "option-{}-{}",
                value.key.code,
                value.tags.join("-")
            ));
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

    /// The test of a class in the network file. `None` if only host reservations can assign the class.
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

        let name = self.names.allocate(&format!("flex-option-{}", key.code));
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
                "T1 and T2 follow the class's lifetimes if they are fractions or would exceed them; unlike in Kea 2.2, the \
                 lifetimes also apply to renewals",
            );
            table.set_with_comments(key, lifetime(secs), class.comments_of(kea_key));
        }
    }
}

/// The class tables so far.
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
