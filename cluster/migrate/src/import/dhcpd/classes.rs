//! Converts dhcpd's classes, subclasses, conditionals and pool permit lists to classes.

use std::collections::BTreeMap;

use leasehold_common::bytes::hex;

use super::conversion::Conversion;
use super::expression;
use super::options::is_dhcpv4;
use super::scope::Scope;
use super::syntax::{Statement, Token};
use crate::import::draft::Table;
use crate::import::report::HasVerdict;

const CLIENT_ID: &str = "option[1].hex";
/// A longer precondition becomes a class, so that a chain of branches does not repeat all earlier tests.
const PRECONDITION_LEN_MAX: usize = 160;

/// What the `match` and `spawn` statements of a class say.
struct Criteria {
    /// The test that all members pass.
    condition: Option<String>,
    /// The expression that is compared with the keys of the subclasses.
    value: Option<String>,
    /// Whether all of the criteria could be converted.
    is_complete: bool,
}

impl Criteria {
    /// The members of the subclasses with these keys.
    fn members(&self, keys: &[Vec<u8>]) -> Members {
        // A class with only some of its criteria would match too many clients, so it gets no members instead.
        if !self.is_complete {
            return Members::default();
        }

        let compared = self.value.as_ref().map(|value| (value, keys));
        Members::new(self.condition.as_ref(), compared)
    }

    fn text_len(&self) -> usize {
        self.condition
            .iter()
            .chain(&self.value)
            .map(String::len)
            .sum()
    }
}

/// The membership criteria of a converted class.
#[derive(Default)]
struct Members {
    test: Option<String>,
    /// Separate from `test`, because a list lookup is faster for many DUIDs.
    duids: Vec<String>,
}

impl Members {
    /// `compared` is the `match` expression and the subclass values to compare it with.
    fn new(condition: Option<&String>, compared: Option<(&String, &[Vec<u8>])>) -> Self {
        let mut tests = Vec::from_iter(condition.map(|test| format!("({test})")));
        let mut duids = Vec::new();
        match compared {
            Some((value, keys)) if value == CLIENT_ID => {
                duids.extend(keys.iter().map(|duid| hex(duid)))
            }
            Some((value, keys)) if !keys.is_empty() => {
                let comparisons: Vec<_> = keys
                    .iter()
                    .map(|bytes| format!("{value} == {}", expression::literal(bytes)))
                    .collect();
                tests.push(format!("({})", comparisons.join(" or ")));
            }
            _ => {}
        }

        // A single test needs no parentheses.
        let test = if let [only] = &tests[..] {
            only[1..only.len() - 1].to_owned()
        } else {
            tests.join(" and ")
        };
        Self {
            test: Some(test).filter(|test| !test.is_empty()),
            duids,
        }
    }

    /// Combines the criteria into one test. `None` if the class has no members.
    fn to_test(&self) -> Option<String> {
        let duids: Vec<_> = self
            .duids
            .iter()
            .map(|duid| format!("duid == 0x{duid}"))
            .collect();
        let parts = self
            .test
            .iter()
            .cloned()
            .chain(Some(duids.join(" or ")).filter(|test| !test.is_empty()));
        parts
            .map(|part| format!("({part})"))
            .reduce(|all, part| format!("{all} and {part}"))
    }
}

/// A class that only names a test.
pub(super) fn test_class(name: &str, test: String) -> Table {
    let mut table = Table::new("[[class]]");
    table.set("name", name);
    table.set("test", test);
    table
}

fn warn_if_uses_known(test: &Statement) {
    if test.words().iter().any(|word| word == "known") {
        test.mark_changed(
            "`known` matches clients with a host reservation, whereas in dhcpd it is always false in this \
             context",
        );
    }
}

/// The subclasses at the top level and in its groups, each with its value, by dhcpd's name for their class.
fn subclasses_by_class(root: &Statement) -> BTreeMap<String, Vec<(Vec<u8>, &Statement)>> {
    let mut subclasses: BTreeMap<String, Vec<_>> = BTreeMap::new();
    for outer in root.children() {
        let statements = if outer.is("group") {
            outer.children()
        } else {
            std::slice::from_ref(outer)
        };
        for statement in statements
            .iter()
            .filter(|statement| statement.is("subclass"))
        {
            if let [_, class, value] = &statement.tokens[..] {
                subclasses
                    .entry(class.unquoted())
                    .or_default()
                    .extend(value.bytes().map(|value| (value, statement)));
            }
        }
    }
    subclasses
}

impl<'s> Conversion<'s> {
    /// Converts the declared classes. As in dhcpd, the first class that sets a value wins, and subclasses precede
    /// their class.
    pub(super) fn classes(&mut self, root: &'s Statement, global: &Scope<'s>) {
        let mut subclasses = subclasses_by_class(root);
        for class in root
            .children()
            .iter()
            .filter(|statement| statement.is("class"))
        {
            let dhcpd_name = class.joined(1);
            if self.class_by_name.contains_key(&dhcpd_name) {
                class.mark_skipped(
                    "the class is already declared above; dhcpd merges such declarations, so combine them \
                     into one block",
                );
                continue;
            }

            let name = self.class_names.allocate(&dhcpd_name);
            if name == dhcpd_name {
                class.mark_converted()
            } else {
                class.mark_changed(format!("renamed to {name}"))
            }

            let subclasses = subclasses.remove(&dhcpd_name).unwrap_or_default();
            let Some(mut criteria) = self.criteria(class) else {
                return;
            };
            // `match` without `if` selects clients only through its subclasses.
            criteria.is_complete &= criteria.value.is_none() || !subclasses.is_empty();

            if criteria.value.is_some() {
                for (key, subclass) in &subclasses {
                    if !self.budget.spend(subclass, || 4 * criteria.text_len()) {
                        return;
                    }
                    subclass.mark_converted();
                    if !subclass.children().is_empty() {
                        let name = self
                            .class_names
                            .allocate(&format!("{name}-{}", subclass.joined(2)));
                        self.class(
                            &name,
                            subclass,
                            criteria.members(std::slice::from_ref(key)),
                            global,
                        );
                    }
                }
            }

            let keys: Vec<Vec<u8>> = subclasses.into_iter().map(|(key, _)| key).collect();
            self.class(&name, class, criteria.members(&keys), global);
            self.class_by_name.insert(dhcpd_name, name);
        }
    }

    /// Translates a class's `match` and `spawn` statements. `None` if the budget has run out.
    fn criteria(&mut self, class: &Statement) -> Option<Criteria> {
        let mut condition = None;
        let mut value = None;
        let mut is_complete = true;
        for statement in class
            .children()
            .iter()
            .filter(|inner| inner.is("match") || inner.is("spawn"))
        {
            let is_test = statement.words().get(1).is_some_and(|word| word == "if");
            let tokens = statement
                .tokens
                .get(1 + usize::from(is_test || statement.is("spawn"))..)
                .unwrap_or_default();
            let translate = if is_test {
                expression::test
            } else {
                expression::value
            };
            let text = match translate(tokens, &self.definitions) {
                Ok(text) => Some(text),
                Err(reason) => {
                    statement.refuse(format!("{reason}; as a result, the class has no members"))
                }
            };

            if !self.budget.spend(statement, || {
                condition.iter().chain(&text).map(String::len).sum()
            }) {
                return None;
            }

            is_complete &= text.is_some();
            warn_if_uses_known(statement);
            statement.mark_converted();
            match text {
                Some(value) if statement.is("spawn") => {
                    statement.mark_changed(
                        "subclasses are not spawned; every client that has this value is a member of the class",
                    );
                    condition = Some(condition.map_or(format!("{value} != ''"), |test| {
                        format!("({test}) and {value} != ''")
                    }));
                }
                text if is_test => {
                    condition = text.map(|test| {
                        condition
                            .iter()
                            .fold(test, |test, other| format!("({test}) and {other}"))
                    })
                }
                text => value = text,
            }
        }

        Some(Criteria {
            condition,
            value,
            is_complete,
        })
    }

    fn class(&mut self, name: &str, block: &'s Statement, members: Members, parent: &Scope<'s>) {
        if !self.budget.spend_class(block, || parent.size()) {
            return;
        }

        if let Some(test) = members.to_test() {
            let mut inner = self.conditions(block, Some(&test), parent);
            inner.reverse();
            self.classes.append(&mut inner);
        }

        let mut table = self.class_table(name, block, parent);
        if let Some(test) = members.test {
            table.set("test", test);
        }
        table.set("duid", members.duids);
        table.comments.extend(block.take_comments());
        self.classes.push(table);
    }

    fn class_table(&mut self, name: &str, block: &'s Statement, parent: &Scope<'s>) -> Table {
        let mut scope = parent.without_lifetimes().child(block, &self.definitions);
        let mut table = self.origins.table("[[class]]", block);
        table.comments = block.comments.take();
        table.set("name", name);

        self.class_lifetimes
            .extend(scope.write_own_lifetimes(parent, &mut table));
        if let Some(value) = scope.preference {
            table.set("preference", value);
        }
        scope.write_options(&self.definitions, &mut table);
        table
    }

    /// Creates a class for each conditional branch in `block`. `within` is the test for the block itself. In the
    /// result, later classes override earlier ones.
    pub(super) fn conditions(
        &mut self,
        block: &'s Statement,
        within: Option<&str>,
        parent: &Scope<'s>,
    ) -> Vec<Table> {
        let mut tables = Vec::new();
        // What must be true to reach the next branch of the current `if`. `None` after a branch that was not converted.
        let mut preconditions: Option<Vec<String>> = None;
        let has_branches = block.children().iter().any(|inner| inner.is("if"));
        let within = match within {
            Some(test) if has_branches => Some(self.abbreviate(vec![test.to_owned()], block)),
            _ => None,
        };

        for branch in block.children() {
            let words = branch.words();
            let from = match &words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
                ["if", ..] => {
                    preconditions = Some(within.clone().unwrap_or_default());
                    1
                }
                ["else", "if", ..] => 2,
                ["elsif", ..] | ["else"] => 1,
                _ => continue,
            };

            if !self.budget.spend_class(branch, || parent.size()) {
                break;
            }
            let own = match &branch.tokens[from..] {
                [] if branch.is("else") => Ok("member('ALL')".to_owned()),
                tokens => expression::test(tokens, &self.definitions),
            };

            // A test that requires a DHCPv4 option never matches, so it does not affect later branches.
            let is_negated = words
                .iter()
                .any(|word| ["not", "or", "!"].contains(&word.as_str()));
            let is_v4 = |pair: &[String]| {
                ["option", "exists"].contains(&pair[0].as_str()) && is_dhcpv4(&pair[1])
            };
            if !is_negated && words.windows(2).any(is_v4) {
                branch.mark_unneeded("tests a DHCPv4 option, so it never matches");
                continue;
            }

            let before = preconditions
                .take()
                .map(|tests| self.abbreviate(tests, branch))
                .or_else(|| branch.refuse("an earlier branch was not converted"));
            let own = own.map_or_else(|reason| branch.refuse(reason), Some);
            let (Some(mut before), Some(own)) = (before, own) else {
                continue;
            };

            let test = [&before[..], &[format!("({own})")]]
                .concat()
                .join(" and ")
                .replace(" and (member('ALL'))", "");
            let name = self
                .class_names
                .allocate(&format!("if-line-{}", branch.line));
            branch.mark_changed(format!(
                "converted to class {name}, whose options override link and pool options"
            ));
            if within.is_none() {
                warn_if_uses_known(branch);
            }

            let mut table = self.class_table(&name, branch, parent);
            table.set("test", test.as_str());
            tables.push(table);
            tables.extend(self.conditions(branch, Some(&test), parent));

            before.push(format!("not ({own})"));
            preconditions = Some(before);
        }
        tables
    }

    /// Returns tests that are equivalent to `tests`, but short.
    fn abbreviate(&mut self, tests: Vec<String>, statement: &Statement) -> Vec<String> {
        let test = tests.join(" and ");
        if test.len() <= PRECONDITION_LEN_MAX {
            return tests;
        }

        self.budget.spend_class(statement, || test.len());
        let name = self
            .class_names
            .allocate(&format!("reaches-line-{}", statement.line));
        self.abbreviations.push(test_class(&name, test));
        vec![format!("member('{name}')")]
    }

    /// Returns a pool's `classes`, or `None` if no client is permitted or the permit list cannot be converted.
    pub(super) fn guard(&mut self, pool: &Statement) -> Option<Vec<String>> {
        let mut allowed = Vec::new();
        let mut denied = Vec::new();
        for statement in pool
            .children()
            .iter()
            .filter(|inner| inner.is("allow") || inner.is("deny"))
        {
            let words = statement.words();
            let class = || {
                self.class_by_name
                    .get(&statement.tokens.last().map(Token::unquoted)?)
            };
            let test = match words[1..].join(" ").replace('-', " ").trim_end() {
                "members of" => class().map(|name| format!("member('{name}')")),
                "known clients" | "known" => Some("known".to_owned()),
                "unknown clients" | "unknown" => Some("unknown".to_owned()),
                "all clients" | "unauthenticated clients" => Some("member('ALL')".to_owned()),
                "dynamic bootp clients" | "authenticated clients" => {
                    Some("not member('ALL')".to_owned())
                }
                _ => None,
            };

            let test = test.or_else(|| {
                statement.refuse("refers to an undeclared class or an unsupported client type")
            });
            statement.mark_converted();
            if statement.is("allow") {
                allowed.push(test?);
            } else {
                denied.push(test?);
            }
        }

        // If the list only allows classes, the pool can name them. Otherwise it needs a class of
        // its own.
        let name = |test: &String| {
            Some(
                test.strip_prefix("member('")?
                    .strip_suffix("')")?
                    .to_owned(),
            )
            .filter(|name| name != "ALL")
        };
        if let Some(names) = allowed.iter().map(name).collect::<Option<Vec<_>>>()
            && denied.is_empty()
        {
            return Some(names);
        }

        let lists = [("", allowed), ("not ", denied)]
            .into_iter()
            .filter(|(_, tests)| !tests.is_empty());
        let test = lists
            .map(|(not, tests)| format!("{not}({})", tests.join(" or ")))
            .collect::<Vec<_>>()
            .join(" and ");

        let name = self.guards.entry(test).or_insert_with_key(|test| {
            let words = test.replace("member", "");
            self.class_names.allocate(
                &words
                    .split(|c: char| !c.is_alphanumeric())
                    .filter(|word| !word.is_empty())
                    .collect::<Vec<_>>()
                    .join("-"),
            )
        });
        Some(vec![name.clone()])
    }
}
