//! Makes classes of dhcpd's classes, subclasses, conditions, and lists of who is let into a pool.

use std::collections::BTreeMap;

use super::scope::Scope;
use super::syntax::{Statement, Token};
use super::{Conversion, expression};
use crate::admin::hex;
use crate::import::draft::Table;
use crate::import::report::Judged;

const CLIENT_ID: &str = "option[1].hex";
/// The longest test that is put together of others.
const TEST_LEN_MAX: usize = 1 << 18;

/// Who is a member of a class.
#[derive(Default)]
struct Members {
    test: Option<String>,
    /// Many DUIDs are found faster in a list than by a test.
    duids: Vec<String>,
}

impl Members {
    /// `compared`: the value that subclasses name, and those that they name.
    fn of(condition: Option<&String>, compared: Option<(&String, &[Vec<u8>])>) -> Self {
        let (mut tests, mut duids) = (Vec::from_iter(condition.map(|test| format!("({test})"))), Vec::new());
        match compared {
            Some((value, named)) if value == CLIENT_ID => duids.extend(named.iter().map(|duid| hex(duid))),
            Some((value, named)) if !named.is_empty() => {
                let each: Vec<_> = named
                    .iter()
                    .map(|octets| format!("{value} == {}", expression::literal(octets)))
                    .collect();
                tests.push(format!("({})", each.join(" or ")));
            }
            _ => {}
        }
        let test =
            if let [only] = &tests[..] { only[1..only.len() - 1].to_owned() } else { tests.join(" and ") };
        Self { test: Some(test).filter(|test| !test.is_empty()), duids }
    }

    /// As one test. `None` if the class has no members.
    fn whole(&self) -> Option<String> {
        let duids: Vec<_> = self.duids.iter().map(|duid| format!("duid == 0x{duid}")).collect();
        let parts = self.test.iter().cloned().chain(Some(duids.join(" or ")).filter(|test| !test.is_empty()));
        parts.map(|part| format!("({part})")).reduce(|all, part| format!("{all} and {part}"))
    }
}

fn note_known(test: &Statement) {
    if test.words().iter().any(|word| word == "known") {
        test.change(
            "`known` matches clients with a host reservation, whereas in dhcpd it is always false in this \
             context",
        );
    }
}

impl<'s> Conversion<'s> {
    /// Converts the declared classes. As in dhcpd, the first one that says something counts, and a subclass goes first.
    pub(super) fn classes(&mut self, root: &'s Statement, global: &Scope<'s>) {
        let mut subclasses: BTreeMap<String, Vec<(Vec<u8>, &Statement)>> = BTreeMap::new();
        for statement in root
            .inside()
            .iter()
            .flat_map(|outer| if outer.is("group") { outer.inside() } else { std::slice::from_ref(outer) })
            .filter(|statement| statement.is("subclass"))
        {
            if let [_, class, value] = &statement.tokens[..] {
                subclasses
                    .entry(class.plain())
                    .or_default()
                    .extend(value.octets().map(|value| (value, statement)));
            }
        }
        for class in root.inside().iter().filter(|statement| statement.is("class")) {
            let theirs = class.joined(1);
            if self.class_of.contains_key(&theirs) {
                class.leave_out(
                    "the class is already declared above; dhcpd merges such declarations, so combine them \
                     into one block",
                );
                continue;
            }
            let name = self.class_names.give(&theirs);
            if name == theirs {
                class.take()
            } else {
                class.change(format!("renamed to {name}"))
            }
            let subclasses = subclasses.remove(&theirs).unwrap_or_default();
            let (mut condition, mut value, mut is_whole) = (None, None, true);
            for statement in class.inside().iter().filter(|inner| inner.is("match") || inner.is("spawn")) {
                let is_test = statement.words().get(1).is_some_and(|word| word == "if");
                let tokens = statement
                    .tokens
                    .get(1 + usize::from(is_test || statement.is("spawn"))..)
                    .unwrap_or_default();
                let translate = if is_test { expression::test } else { expression::value };
                let text = translate(tokens, &self.definitions).map_or_else(
                    |why| statement.refuse(format!("{why}; as a result, the class has no members")),
                    Some,
                );
                is_whole &= text.is_some();
                note_known(statement);
                statement.take();
                match text {
                    Some(value) if statement.is("spawn") => {
                        statement.change(
                            "subclasses are not spawned; every client that has this value is a member \
                                 of the class",
                        );
                        condition =
                            Some(condition.map_or(format!("{value} != ''"), |test| {
                                format!("({test}) and {value} != ''")
                            }));
                    }
                    text if is_test => {
                        condition = text.map(|test| {
                            condition.iter().fold(test, |test, other| format!("({test}) and {other}"))
                        })
                    }
                    text => value = text,
                }
            }
            let is_whole = is_whole && (value.is_none() || !subclasses.is_empty());
            let members = |named: &[Vec<u8>]| match is_whole {
                true => Members::of(condition.as_ref(), value.as_ref().map(|value| (value, named))),
                false => Members::default(),
            };
            for (named, subclass) in subclasses.iter().filter(|_| value.is_some()) {
                subclass.take();
                if !subclass.inside().is_empty() {
                    let name = self.class_names.give(&format!("{name}-{}", subclass.joined(2)));
                    self.class(&name, subclass, members(std::slice::from_ref(named)), global);
                }
            }
            let named: Vec<Vec<u8>> = subclasses.into_iter().map(|(named, _)| named).collect();
            self.class(&name, class, members(&named), global);
            self.class_of.insert(theirs, name);
        }
    }

    fn class(&mut self, name: &str, block: &'s Statement, members: Members, around: &Scope<'s>) {
        if let Some(test) = members.whole() {
            let mut inner = self.conditions(block, Some(&test), around);
            inner.reverse();
            self.classes.append(&mut inner);
        }
        let mut table = self.class_table(name, block, around);
        members.test.into_iter().for_each(|test| table.set("test", test));
        table.set("duid", members.duids);
        table.comments.extend(block.take_comments());
        self.classes.push(table);
    }

    fn class_table(&mut self, name: &str, block: &'s Statement, around: &Scope<'s>) -> Table {
        let mut scope = around.without_lifetimes().of(block, &self.definitions);
        let mut table = Table::new("[[class]]");
        table.comments = block.comments.take();
        table.set("name", name);
        self.of_classes.extend(scope.write_own_lifetimes(around, &mut table));
        scope.preference.into_iter().for_each(|value| table.set("preference", value));
        self.with_vendors.push((block, scope.vendors()));
        scope.write_options(&self.definitions, &mut table);
        table
    }

    /// Makes a class of each branch of the conditions in a block. `within` tests for the block. In the result a later class
    /// overrides an earlier one.
    pub(super) fn conditions(
        &mut self,
        block: &'s Statement,
        within: Option<&str>,
        around: &Scope<'s>,
    ) -> Vec<Table> {
        let (mut tables, mut passed): (_, Option<Vec<String>>) = (Vec::new(), None);
        for branch in block.inside() {
            let words = branch.words();
            let from = match &words.iter().map(String::as_str).collect::<Vec<_>>()[..] {
                ["if", ..] => {
                    passed = Some(within.into_iter().map(str::to_owned).collect());
                    1
                }
                ["else", "if", ..] => 2,
                ["elsif", ..] | ["else"] => 1,
                _ => continue,
            };
            let own = match &branch.tokens[from..] {
                [] if branch.is("else") => Ok("member('ALL')".to_owned()),
                tokens => expression::test(tokens, &self.definitions),
            };
            // A test that needs an option of DHCPv4 never holds, so the branches after it stay as they are.
            let is_negated = words.iter().any(|word| ["not", "or", "!"].contains(&word.as_str()));
            let is_v4 =
                |pair: &[String]| ["option", "exists"].contains(&pair[0].as_str()) && !pair[1].contains('.');
            if !is_negated && words.windows(2).any(is_v4) {
                branch.leave_out("tests a DHCPv4 option, so it never matches");
                continue;
            }
            let before =
                passed.take().filter(|tests| tests.iter().map(String::len).sum::<usize>() < TEST_LEN_MAX);
            let (Some(mut before), Some(own)) = (
                before.or_else(|| branch.refuse("an earlier branch was not converted")),
                own.map_or_else(|why| branch.refuse(why), Some),
            ) else {
                continue;
            };
            let test = [&before[..], &[format!("({own})")]]
                .concat()
                .join(" and ")
                .replace(" and (member('ALL'))", "");
            let name = self.class_names.give(&format!("if-line-{}", branch.line));
            branch.change(format!("converted to class {name}, whose options override link and pool options"));
            if within.is_none() {
                note_known(branch);
            }
            let mut table = self.class_table(&name, branch, around);
            table.set("test", test.as_str());
            tables.push(table);
            tables.extend(self.conditions(branch, Some(&test), around));
            before.push(format!("not ({own})"));
            passed = Some(before);
        }
        tables
    }

    /// The `classes` of a pool. `None` if nobody is let in, or it is not known who.
    pub(super) fn guard(&mut self, pool: &Statement) -> Option<Vec<String>> {
        let (mut allowed, mut denied) = (Vec::new(), Vec::new());
        for statement in pool.inside().iter().filter(|inner| inner.is("allow") || inner.is("deny")) {
            let words = statement.words();
            let class = || self.class_of.get(&statement.tokens.last().map(Token::plain)?);
            let test = match words[1..].join(" ").replace('-', " ").trim_end() {
                "members of" => class().map(|name| format!("member('{name}')")),
                "known clients" | "known" => Some("known".to_owned()),
                "unknown clients" | "unknown" => Some("unknown".to_owned()),
                "all clients" | "unauthenticated clients" => Some("member('ALL')".to_owned()),
                "dynamic bootp clients" | "authenticated clients" => Some("not member('ALL')".to_owned()),
                _ => None,
            };
            let test = test
                .or_else(|| statement.refuse("refers to an undeclared class or an unsupported client type"));
            statement.take();
            if statement.is("allow") { &mut allowed } else { &mut denied }.push(test?);
        }
        let name = |test: &String| {
            Some(test.strip_prefix("member('")?.strip_suffix("')")?.to_owned()).filter(|name| name != "ALL")
        };
        if let Some(names) =
            allowed.iter().map(name).collect::<Option<Vec<_>>>().filter(|_| denied.is_empty())
        {
            return Some(names);
        }
        let lists = [("", allowed), ("not ", denied)].into_iter().filter(|(_, tests)| !tests.is_empty());
        let test = lists
            .map(|(not, tests)| format!("{not}({})", tests.join(" or ")))
            .collect::<Vec<_>>()
            .join(" and ");
        let name = self.guards.entry(test).or_insert_with_key(|test| {
            let words = test.replace("member", "");
            self.class_names.give(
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
