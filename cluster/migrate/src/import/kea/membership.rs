//! How and when Kea assigns a client to a class. The order of assignment determines which class's options win.

use std::collections::BTreeMap;

use super::node::Node;

const VENDOR_PREFIX: &str = "VENDOR_CLASS_";
/// Kea looks for these in all items of the Vendor Class option before it uses the first item.
const CABLE_ITEMS: [&str; 2] = ["docsis3.0", "eRouter1.0"];

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Stage {
    All,
    Vendor,
    /// Only reservations assign the class.
    Reserved,
    Tested,
    Known,
    /// The test depends on `KNOWN`.
    AfterLookup,
    /// Evaluated only where a subnet or pool requires it, after leases are chosen.
    Additional,
}

pub(super) struct Membership<'k> {
    pub(super) definition: Option<&'k Node>,
    pub(super) stage: Stage,
    /// The order within the stage.
    pub(super) position: usize,
    /// The complete condition, with Kea's class names.
    pub(super) test: Option<String>,
    pub(super) depends_on_host: bool,
}

/// The classes by their names in Kea.
pub(super) type Memberships<'k> = BTreeMap<&'k str, Membership<'k>>;

impl<'k> Membership<'k> {
    pub(super) fn new(name: &str, definition: Option<&'k Node>, earlier: &Memberships<'k>) -> Self {
        let text = |key| definition?.text(key);
        let own = text("test")
            .map(str::to_owned)
            .or_else(|| Some(format!("{} != ''", text("template-test")?)));
        if own.is_none()
            && let Some(spawned) = Self::spawned(name, earlier)
        {
            return Self {
                definition,
                ..spawned
            };
        }

        let built_in = built_in(name);
        let source = own.as_deref().unwrap_or_default();
        let used: Vec<_> = members(source)
            .filter_map(|(_, name)| earlier.get(name))
            .collect();
        // Every second part is outside the quotes.
        let mut words = source
            .split('\'')
            .step_by(2)
            .flat_map(|part| part.split(|c: char| !c.is_alphabetic()));
        let needs_lookup = words.any(|word| matches!(word, "known" | "unknown"))
            || members(source).any(|(_, name)| matches!(name, "KNOWN" | "UNKNOWN"))
            || used.iter().any(|class| class.stage == Stage::AfterLookup);

        let flags =
            ["only-if-required", "only-in-additional-list"].map(|key| definition?.flag(key));
        let stage = match &built_in {
            _ if flags.contains(&Some(true)) => Stage::Additional,
            _ if needs_lookup => Stage::AfterLookup,
            Some((stage, _)) if used.is_empty() => *stage,
            _ if own.is_some() => Stage::Tested,
            _ => Stage::Reserved,
        };

        let depends_on_host = matches!(stage, Stage::Reserved | Stage::Known | Stage::AfterLookup)
            || used.iter().any(|class| class.depends_on_host);
        let test = built_in
            .map(|(_, test)| test)
            .into_iter()
            .chain(own)
            .reduce(|a, b| format!("{a} or ({b})"));

        // The position is odd, which leaves the one before it for the classes that this one spawns.
        Self {
            definition,
            stage,
            position: 2 * earlier.len() + 1,
            test,
            depends_on_host,
        }
    }

    /// The class `SPAWN_TEMPLATE_VALUE`, which takes precedence over its template.
    pub(super) fn spawned(name: &str, classes: &Memberships<'k>) -> Option<Self> {
        let rest = name.strip_prefix("SPAWN_")?;
        rest.rmatch_indices('_').find_map(|(at, _)| {
            let template = classes.get(&rest[..at])?;
            let test = format!(
                "{} == {}",
                template.definition?.text("template-test")?,
                literal(&rest[at + 1..])
            );
            Some(Self {
                definition: None,
                position: template.position - 1,
                test: Some(test),
                ..*template
            })
        })
    }
}

/// Whether a test can refer to this class only after it has been given a definition.
pub(super) fn is_implicit(name: &str) -> bool {
    name.starts_with(VENDOR_PREFIX) || name.starts_with("SPAWN_")
}

fn built_in(name: &str) -> Option<(Stage, String)> {
    let item = match name {
        "ALL" => return Some((Stage::All, "member('ALL')".to_owned())),
        "KNOWN" | "UNKNOWN" => return Some((Stage::Known, name.to_ascii_lowercase())),
        _ => name.strip_prefix(VENDOR_PREFIX)?,
    };

    let has = |index, item| format!("vendor-class[0].data[{index}] == {}", literal(item));
    let mut tests = vec![has(
        if CABLE_ITEMS.contains(&item) {
            "*"
        } else {
            "0"
        },
        item,
    )];
    tests.extend(
        CABLE_ITEMS
            .iter()
            .take_while(|other| **other != item)
            .map(|other| has("*", other)),
    );
    Some((Stage::Vendor, tests.join(" and not ")))
}

fn literal(text: &str) -> String {
    format!("'{}'", text.replace('\'', "' + 0x27 + '"))
}

/// The class in each `member()` call, with its index in `test.split('\'')`.
pub(super) fn members(test: &str) -> impl Iterator<Item = (usize, &str)> {
    let pairs = test
        .split('\'')
        .zip(test.split('\'').enumerate().skip(1))
        .step_by(2);
    pairs.filter_map(|(before, name)| {
        before
            .trim_end()
            .strip_suffix('(')?
            .trim_end()
            .ends_with("member")
            .then_some(name)
    })
}
