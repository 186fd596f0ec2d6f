//! Converts the conditionals inside a `host` to classes that only its clients can join.

use std::collections::BTreeSet;

use super::conversion::{Conversion, ConvertedBranches};
use super::scope::Scope;
use super::syntax::Statement;
use crate::import::draft::Table;
use crate::import::report::HasVerdict;

impl<'s> Conversion<'s> {
    /// Adds the classes for its conditionals to a host's finished `table`. `scope` must have no unwritten options.
    pub(super) fn add_host_conditions(
        &mut self,
        host: &'s Statement,
        scope: &Scope<'s>,
        table: &mut Table,
    ) {
        if !host.children().iter().any(|inner| inner.is("if")) {
            return;
        }
        mark_overridden(host, table);

        let key = (branches(host).map(text).collect(), scope.lifetimes());
        let known = self.host_conditions.converted.get(&key).cloned();
        let statements = conditional_statements(host);

        // Each branch may need an abbreviation too, and the host a marker and defaults.
        let branch_count = statements.iter().filter(|inner| is_branch(inner)).count();
        let needed = if known.is_some() {
            1
        } else {
            3 * branch_count + 2
        };
        if !self
            .budget
            .has_room_for_classes(needed + self.guards.len() + self.subnet_classes.len())
        {
            for branch in branches(host) {
                branch.mark_skipped("the conditionals in hosts need too many classes; move common ones to the top level");
            }
            return;
        }

        let converted = known.unwrap_or_else(|| self.convert_branches(host, scope));
        for (own, first) in statements
            .iter()
            .zip(conditional_statements(converted.host))
        {
            own.verdict.replace(first.verdict());
        }
        table.extend("classes", [converted.marker.as_str().into()]);
        self.move_defaults(host, &converted.options, table);
        self.host_conditions.converted.insert(key, converted);
    }

    fn convert_branches(
        &mut self,
        host: &'s Statement,
        scope: &Scope<'s>,
    ) -> ConvertedBranches<'s> {
        let marker = self
            .class_names
            .allocate(&format!("hosts-like-{}", host.joined(1)));
        let mut class = Table::new("[[class]]");
        class.set("name", marker.as_str());
        self.budget.spend_class(host, || marker.len());
        self.abbreviations.push(class);

        let classes = self.conditions(host, Some(&format!("member('{marker}')")), scope);
        let options = classes
            .iter()
            .flat_map(|class| class.options.keys().cloned())
            .collect();
        self.host_conditions.branch_classes.extend(classes);
        ConvertedBranches {
            host,
            marker,
            options,
        }
    }

    /// Moves these options from a host to a class, because a host's options would override those of the branches.
    fn move_defaults(&mut self, host: &Statement, options: &BTreeSet<String>, table: &mut Table) {
        let mut class = Table::new("[[class]]");
        for name in options {
            if let Some(value) = table.options.remove(name) {
                class.options.insert(name.clone(), value);
            }
        }
        if class.options.is_empty() {
            return;
        }

        let class = self
            .host_conditions
            .defaults
            .entry(class.text())
            .or_insert_with_key(|text| {
                self.budget.spend_class(host, || text.len());
                class.set(
                    "name",
                    self.class_names
                        .allocate(&format!("defaults-of-{}", table.name())),
                );
                class
            });
        table.extend("classes", [class.name().into()]);
    }
}

fn is_branch(statement: &Statement) -> bool {
    ["if", "elsif", "else"]
        .iter()
        .any(|keyword| statement.is(keyword))
}

fn branches(host: &Statement) -> impl Iterator<Item = &Statement> {
    host.children().iter().filter(|inner| is_branch(inner))
}

/// A host's branches and everything in them.
fn conditional_statements(host: &Statement) -> Vec<&Statement> {
    branches(host).flat_map(with_descendants).collect()
}

fn with_descendants(statement: &Statement) -> Vec<&Statement> {
    let mut all = vec![statement];
    all.extend(statement.children().iter().flat_map(with_descendants));
    all
}

/// Equal for statements that convert alike.
fn text(statement: &Statement) -> String {
    let inner: String = statement.children().iter().map(text).collect();
    format!("{:?}{:?}{{{inner}}}", statement.tokens, statement.verdict())
}

/// Marks the conditional statements over which the host's own settings win. dhcpd runs statements in order.
fn mark_overridden(host: &Statement, table: &Table) {
    let option_of = |statement: &Statement| match &statement.words()[..] {
        [keyword, name, ..] if keyword == "option" || keyword == "supersede" => Some(name.clone()),
        _ => None,
    };
    let has_lifetimes = !table.cell("valid_lifetime").is_empty();

    let mut later = BTreeSet::new();
    for statement in host.children().iter().rev() {
        if !is_branch(statement) {
            later.extend(option_of(statement));
            continue;
        }

        for inner in with_descendants(statement) {
            if option_of(inner).is_some_and(|name| later.contains(&name)) {
                inner.mark_unneeded("a later statement of the host overrides it");
            } else if has_lifetimes
                && (inner.is("default-lease-time") || inner.is("preferred-lifetime"))
            {
                inner.mark_skipped("the host has its own lifetimes, which a class cannot override");
            }
        }
    }
}
