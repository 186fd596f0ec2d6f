//! Converts Kea's classes, and generates extra ones to preserve its class guards and option precedence.

use std::collections::BTreeMap;

use leasehold_proto::expression::Expression;
use leasehold_proto::v1::DhcpOption;

use super::definitions::Definitions;
use super::node::{Node, Scopes};
use super::options::{OptionKey, key};
use crate::import::draft::{NameAllocator, Table, lifetime};
use crate::import::report::HasVerdict;

const GUARDS: [&str; 2] = ["client-class", "client-classes"];
const ADDITIONAL: [&str; 2] = ["require-client-classes", "evaluate-additional-classes"];

/// Collects the class references of links, pools and hosts, then emits the class tables.
#[derive(Default)]
pub(super) struct Classes<'k> {
    names: NameAllocator,
    /// Converted names, keyed by Kea's.
    by_kea_name: BTreeMap<&'k str, String>,
    /// Kea class names that are referenced but not defined.
    undefined: Vec<&'k str>,
    /// Names of the classes that combine several guards, keyed by test.
    combined_guards: BTreeMap<String, String>,
    /// For each additional class, tests for the links and pools in which it is evaluated.
    evaluated_in: BTreeMap<&'k str, Vec<String>>,
    /// For each option, tests for the links and pools that set it. In Kea these take precedence over classes.
    option_scopes: BTreeMap<OptionKey, Vec<String>>,
    /// Names of the classes that match such lists of links and pools, keyed by test.
    scope_classes: BTreeMap<String, String>,
}

fn is_built_in(name: &str) -> bool {
    matches!(name, "ALL" | "KNOWN" | "UNKNOWN") || name.starts_with("VENDOR_CLASS_") && !name.contains('\'')
}

/// Whether any of these scopes is restricted to certain classes.
pub(super) fn is_guarded(scopes: &Scopes<'_>) -> bool {
    scopes.iter().any(|scope| !scope.strings(&GUARDS).is_empty())
}

fn is_additional(class: &Node) -> bool {
    [class.flag("only-if-required"), class.flag("only-in-additional-list")].contains(&Some(true))
}

impl<'k> Classes<'k> {
    pub(super) fn new(server: &'k Node) -> Self {
        let mut classes = Self::default();
        for name in server.list("client-classes").iter().filter_map(|class| class.text("name")) {
            classes.by_kea_name.entry(name).or_insert_with(|| classes.names.allocate(name));
        }
        classes
    }

    /// Returns the converted name of a Kea class.
    pub(super) fn name(&mut self, name: &'k str) -> String {
        let new = || {
            self.undefined.push(name);
            self.names.allocate(name)
        };
        self.by_kea_name.entry(name).or_insert_with(new).clone()
    }

    /// Returns a `classes` list that admits the clients that pass the guards of all `scopes`.
    pub(super) fn guard(&mut self, scopes: &Scopes<'k>) -> Vec<String> {
        let mut lists = Vec::new();
        for scope in scopes {
            let names = scope.strings(&GUARDS);
            if names.iter().any(|name| name.starts_with("HA_")) {
                GUARDS.iter().for_each(|key| {
                    scope.mark_key_changed(
                        key,
                        "the class restriction is removed because partners share their pools",
                    )
                });
            } else if !names.is_empty() {
                lists.push(names.into_iter().map(|name| self.name(name)).collect::<Vec<_>>());
            }
        }
        lists.dedup();
        if lists.len() < 2 {
            return lists.pop().unwrap_or_default();
        }
        let any = |names: &Vec<String>| {
            any_of(&names.iter().map(|name| format!("member('{name}')")).collect::<Vec<_>>())
        };
        let test = lists.iter().map(any).collect::<Vec<_>>().join(" and ");
        vec![
            self.combined_guards
                .entry(test)
                .or_insert_with(|| self.names.allocate(&lists.concat().join("-and-")))
                .clone(),
        ]
    }

    /// Records the options and additional classes of the link or pool that `scope_test` matches.
    pub(super) fn record_scope(&mut self, scope_test: &str, scopes: &Scopes<'k>, options: &[DhcpOption]) {
        let names = scopes.iter().flat_map(|scope| scope.strings(&ADDITIONAL));
        names.for_each(|name| self.evaluated_in.entry(name).or_default().push(scope_test.to_owned()));
        options.iter().for_each(|option| {
            self.option_scopes.entry(key(option)).or_default().push(scope_test.to_owned())
        });
    }

    pub(super) fn tables(mut self, server: &'k Node, definitions: &Definitions<'k>) -> Vec<Table> {
        let mut out = ClassTables::default();
        let defined = server.list("client-classes");
        for name in std::mem::take(&mut self.undefined) {
            out.add(
                &self.by_kea_name[name],
                is_built_in(name).then(|| format!("member('{name}')")),
                Vec::new(),
            );
            if name == "DROP" {
                out.last().set("drop", true);
            }
        }
        for is_late in [false, true] {
            for class in defined.iter().filter(|class| is_additional(class) == is_late) {
                self.class(class, server, definitions, &mut out);
            }
        }
        for (test, name) in &self.combined_guards {
            out.add(name, Some(test.clone()), Vec::new());
        }
        out.tables
    }

    fn class(
        &mut self,
        class: &'k Node,
        server: &'k Node,
        definitions: &Definitions<'k>,
        out: &mut ClassTables,
    ) -> Option<()> {
        let kea_name = class.text("name").or_else(|| class.refuse("missing `name`"))?;
        let name = self.by_kea_name[kea_name].clone();
        if name != kea_name {
            class.mark_key_changed("name", format!("renamed to {name}"));
        }
        let mut test = class.text("test").map(|test| self.rename_members(test));
        if let Some(Err(error)) = test.as_ref().map(|test| Expression::parse(test, &out.names())) {
            class.mark_key_skipped(
                "test",
                format!("{error}; as a result, the class matches only host reservations that list it"),
            );
            class
                .comments
                .borrow_mut()
                .push(format!("Kea test expression (not converted): {}", test.take()?));
        } else if test.as_deref() != class.text("test") {
            class.mark_key_changed("test", "updated to use the new class names");
        } else if test.is_none() && is_built_in(kea_name) {
            test = Some(format!("member('{kea_name}')"));
        }
        let scopes = self.evaluated_in.get(kea_name).map(|scopes| any_of(scopes));
        if is_additional(class) {
            let scopes =
                scopes.or_else(|| class.refuse("no subnet or pool requires this class to be evaluated"))?;
            class.mark_changed(format!("the test is restricted to {scopes}"));
            test = match test {
                Some(test) => Some(format!("{scopes} and ({test})")),
                None => class.text("test").is_none().then_some(scopes),
            };
        }
        out.add(&name, test, class.comments_of("test"));
        let table = out.last();
        table.comments.extend(class.comments.take());
        if kea_name == "DROP" && !is_additional(class) {
            table.set("drop", true);
        }
        for (kea_key, native) in
            [("preferred-lifetime", "preferred_lifetime"), ("valid-lifetime", "valid_lifetime")]
        {
            match class.number(kea_key).filter(|secs| *secs > 0) {
                Some(_) if is_additional(class) => {
                    class.mark_key_skipped(kea_key, "has no effect in Kea either")
                }
                Some(secs) => table.set_with_comments(native, lifetime(secs), class.comments_of(kea_key)),
                None => {}
            }
        }
        definitions.preference(class).into_iter().for_each(|value| table.set("preference", value));
        let mut by_scopes: BTreeMap<Option<String>, Vec<DhcpOption>> = BTreeMap::new();
        for option in definitions.options(&[class, server], 1) {
            let scopes = self.option_scopes.get(&key(&option)).map(|scopes| any_of(scopes));
            by_scopes.entry(scopes).or_default().push(option);
        }
        definitions.write(by_scopes.remove(&None).unwrap_or_default(), &[class], table);
        table.comments.extend(class.take_comments());
        for (scopes, options) in by_scopes {
            if options.iter().any(|option| option.forced) {
                class.mark_changed(
                    "`always-send` does not apply where a subnet or pool sets the option; add `force` there",
                );
            }
            let other = self.names.allocate(&format!("{name}-options"));
            class.mark_changed(format!(
                "options that subnets or pools also set were moved to class {name}-options, so that the \
                 subnet and pool values still take precedence"
            ));
            let scopes = self.shared_test(scopes?, out);
            out.add(&other, Some(format!("member('{name}') and not {scopes}")), Vec::new());
            definitions.write(options, &[], out.last());
        }
        Some(())
    }

    /// Replaces a list of links and pools with a reference to a shared class, since many classes may need the same
    /// list.
    fn shared_test(&mut self, scopes: String, out: &mut ClassTables) -> String {
        if !scopes.contains(" or ") {
            return scopes;
        }
        let name = self.scope_classes.entry(scopes).or_insert_with_key(|scopes| {
            let name = self.names.allocate("has-its-own");
            out.add(&name, Some(scopes.clone()), Vec::new());
            name
        });
        format!("member('{name}')")
    }

    /// Rewrites the `member()` calls in a test to use the converted names.
    fn rename_members(&self, test: &str) -> String {
        let mut parts: Vec<&str> = test.split('\'').collect();
        for at in (1..parts.len()).step_by(2) {
            let is_class = parts[at - 1]
                .trim_end()
                .strip_suffix('(')
                .is_some_and(|before| before.trim_end().ends_with("member"));
            if let Some(native) =
                self.by_kea_name.get(parts[at]).filter(|_| is_class && !is_built_in(parts[at]))
            {
                parts[at] = native;
            }
        }
        parts.join("'")
    }
}

#[derive(Default)]
struct ClassTables {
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
    if tests.len() == 1 { tests.concat() } else { format!("({})", tests.join(" or ")) }
}
