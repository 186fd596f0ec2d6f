//! Converts Kea's classes, and makes those that its guards and its order of options need here.

use std::collections::BTreeMap;

use leasehold_proto::expression::Expression;
use leasehold_proto::v1::DhcpOption;

use super::definitions::Definitions;
use super::node::{Node, Scopes};
use super::options::{OptionKey, key};
use crate::import::draft::{Names, Table, lifetime};
use crate::import::report::Judged;

const GUARDS: [&str; 2] = ["client-class", "client-classes"];
const ADDITIONAL: [&str; 2] = ["require-client-classes", "evaluate-additional-classes"];

/// Gathers what links, pools and hosts say of classes, and then writes them.
#[derive(Default)]
pub(super) struct Classes<'k> {
    names: Names,
    /// Our names by Kea's.
    ours: BTreeMap<&'k str, String>,
    /// Kea's names that are used and not defined.
    undefined: Vec<&'k str>,
    /// The names of classes for several guards at once, by their tests.
    joined: BTreeMap<String, String>,
    /// For a class that is evaluated only in some places: the tests for these.
    evaluated_in: BTreeMap<&'k str, Vec<String>>,
    /// For an option: the tests for the places that have it. In Kea these go before classes.
    given_in: BTreeMap<OptionKey, Vec<String>>,
    /// The names of classes for such lists of places, by their tests.
    of_places: BTreeMap<String, String>,
}

fn is_built_in(name: &str) -> bool {
    matches!(name, "ALL" | "KNOWN" | "UNKNOWN") || name.starts_with("VENDOR_CLASS_") && !name.contains('\'')
}

/// Whether only some classes are served in one of these scopes.
pub(super) fn is_guarded(scopes: &Scopes<'_>) -> bool {
    scopes.iter().any(|scope| !scope.texts(&GUARDS).is_empty())
}

fn is_additional(class: &Node) -> bool {
    [class.flag("only-if-required"), class.flag("only-in-additional-list")].contains(&Some(true))
}

impl<'k> Classes<'k> {
    pub(super) fn new(server: &'k Node) -> Self {
        let mut classes = Self::default();
        for name in server.list("client-classes").iter().filter_map(|class| class.text("name")) {
            classes.ours.entry(name).or_insert_with(|| classes.names.give(name));
        }
        classes
    }

    /// Our name for a class of Kea.
    pub(super) fn name(&mut self, name: &'k str) -> String {
        let new = || {
            self.undefined.push(name);
            self.names.give(name)
        };
        self.ours.entry(name).or_insert_with(new).clone()
    }

    /// The `classes` that let in those who pass the guards of all these scopes.
    pub(super) fn guard(&mut self, scopes: &Scopes<'k>) -> Vec<String> {
        let mut lists = Vec::new();
        for scope in scopes {
            let names = scope.texts(&GUARDS);
            if names.iter().any(|name| name.starts_with("HA_")) {
                GUARDS.iter().for_each(|key| {
                    scope.change_key(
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
            self.joined.entry(test).or_insert_with(|| self.names.give(&lists.concat().join("-and-"))).clone(),
        ]
    }

    /// Notes the options of a link or pool, and the classes that its scopes have evaluated. `place` is the test for it.
    pub(super) fn note_place(&mut self, place: &str, scopes: &Scopes<'k>, options: &[DhcpOption]) {
        let names = scopes.iter().flat_map(|scope| scope.texts(&ADDITIONAL));
        names.for_each(|name| self.evaluated_in.entry(name).or_default().push(place.to_owned()));
        options
            .iter()
            .for_each(|option| self.given_in.entry(key(option)).or_default().push(place.to_owned()));
    }

    pub(super) fn tables(mut self, server: &'k Node, definitions: &Definitions<'k>) -> Vec<Table> {
        let mut written = Written::default();
        let defined = server.list("client-classes");
        for name in std::mem::take(&mut self.undefined) {
            written.add(&self.ours[name], is_built_in(name).then(|| format!("member('{name}')")), Vec::new());
            if name == "DROP" {
                written.last().set("drop", true);
            }
        }
        for is_late in [false, true] {
            for class in defined.iter().filter(|class| is_additional(class) == is_late) {
                self.class(class, server, definitions, &mut written);
            }
        }
        for (test, name) in &self.joined {
            written.add(name, Some(test.clone()), Vec::new());
        }
        written.tables
    }

    fn class(
        &mut self,
        class: &'k Node,
        server: &'k Node,
        definitions: &Definitions<'k>,
        written: &mut Written,
    ) -> Option<()> {
        let kea_name = class.text("name").or_else(|| class.refuse("missing `name`"))?;
        let name = self.ours[kea_name].clone();
        if name != kea_name {
            class.change_key("name", format!("renamed to {name}"));
        }
        let mut test = class.text("test").map(|test| self.renamed(test));
        if let Some(Err(error)) = test.as_ref().map(|test| Expression::parse(test, &written.names())) {
            class.refuse_key(
                "test",
                format!("{error}; as a result, the class matches only host reservations that list it"),
            );
            class
                .comments
                .borrow_mut()
                .push(format!("Kea test expression (not converted): {}", test.take()?));
        } else if test.as_deref() != class.text("test") {
            class.change_key("test", "updated to use the new class names");
        } else if test.is_none() && is_built_in(kea_name) {
            test = Some(format!("member('{kea_name}')"));
        }
        let places = self.evaluated_in.get(kea_name).map(|places| any_of(places));
        if is_additional(class) {
            let places =
                places.or_else(|| class.refuse("no subnet or pool requires this class to be evaluated"))?;
            class.change(format!("the test is restricted to {places}"));
            test = match test {
                Some(test) => Some(format!("{places} and ({test})")),
                None => class.text("test").is_none().then_some(places),
            };
        }
        written.add(&name, test, class.comments_of("test"));
        let table = written.last();
        table.comments.extend(class.comments.take());
        if kea_name == "DROP" && !is_additional(class) {
            table.set("drop", true);
        }
        for (theirs, ours) in
            [("preferred-lifetime", "preferred_lifetime"), ("valid-lifetime", "valid_lifetime")]
        {
            match class.number(theirs).filter(|secs| *secs > 0) {
                Some(_) if is_additional(class) => class.refuse_key(theirs, "has no effect in Kea either"),
                Some(secs) => table.set_with(ours, lifetime(secs), class.comments_of(theirs)),
                None => {}
            }
        }
        definitions.preference(class).into_iter().for_each(|value| table.set("preference", value));
        let mut by_places: BTreeMap<Option<String>, Vec<DhcpOption>> = BTreeMap::new();
        for option in definitions.options(&[class, server], 1) {
            let places = self.given_in.get(&key(&option)).map(|places| any_of(places));
            by_places.entry(places).or_default().push(option);
        }
        definitions.write(by_places.remove(&None).unwrap_or_default(), &[class], table);
        table.comments.extend(class.take_comments());
        for (places, options) in by_places {
            if options.iter().any(|option| option.forced) {
                class.change(
                    "`always-send` does not apply where a subnet or pool sets the option; add `force` there",
                );
            }
            let other = self.names.give(&format!("{name}-options"));
            class.change(format!(
                "options that subnets or pools also set were moved to class {name}-options, so that the \
                 subnet and pool values still take precedence"
            ));
            let places = self.shared(places?, written);
            written.add(&other, Some(format!("member('{name}') and not {places}")), Vec::new());
            definitions.write(options, &[], written.last());
        }
        Some(())
    }

    /// A short test for a list of places, which many classes may need.
    fn shared(&mut self, places: String, written: &mut Written) -> String {
        if !places.contains(" or ") {
            return places;
        }
        let name = self.of_places.entry(places).or_insert_with_key(|places| {
            let name = self.names.give("has-its-own");
            written.add(&name, Some(places.clone()), Vec::new());
            name
        });
        format!("member('{name}')")
    }

    /// A test with our names in `member()`.
    fn renamed(&self, test: &str) -> String {
        let mut parts: Vec<&str> = test.split('\'').collect();
        for at in (1..parts.len()).step_by(2) {
            let is_class = parts[at - 1]
                .trim_end()
                .strip_suffix('(')
                .is_some_and(|before| before.trim_end().ends_with("member"));
            if let Some(ours) = self.ours.get(parts[at]).filter(|_| is_class && !is_built_in(parts[at])) {
                parts[at] = ours;
            }
        }
        parts.join("'")
    }
}

#[derive(Default)]
struct Written {
    tables: Vec<Table>,
    names: Vec<String>,
}

impl Written {
    fn add(&mut self, name: &str, test: Option<String>, comments: Vec<String>) {
        let mut table = Table::new("[[class]]");
        table.set("name", name);
        match test {
            Some(test) => table.set_with("test", test, comments),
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
