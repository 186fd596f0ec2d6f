//! The log event reference, from the logging calls and the `// Log reference:` comments above them.

use std::collections::BTreeMap;
use std::path::Path;

use super::{expect_current, heading, row, table};

/// The description of each event, by level and name.
type Events = BTreeMap<(&'static str, String), Option<String>>;

/// The last reference comment in `before`, unless it belongs to an earlier call.
fn description(before: &str) -> Option<String> {
    let (_, rest) = before
        .rsplit_once("// Log reference: ")
        .filter(|(_, rest)| !rest.contains("event = \""))?;
    let mut lines = rest.lines();
    let first = lines.next()?.to_owned();
    Some(
        lines
            .map_while(|line| line.trim().strip_prefix("//"))
            .fold(first, |text, line| text + line),
    )
}

fn collect(directory: &Path, events: &mut Events) {
    for path in std::fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        if path.is_dir() {
            collect(&path, events);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = std::fs::read_to_string(&path).unwrap();
            for level in ["info", "warn", "error"] {
                for (at, call) in source.match_indices(&format!("{level}!(")) {
                    let arguments = source[at + call.len()..].trim_start();
                    let name = arguments
                        .strip_prefix("event = \"")
                        .and_then(|rest| rest.split_once('"'));
                    let (name, _) = name.unwrap_or_else(|| {
                        panic!("a message in {} has no `event`", path.display())
                    });
                    let known = events.entry((level, name.to_owned())).or_default();
                    if let Some(text) = description(&source[..at]) {
                        assert!(
                            known.replace(text).is_none(),
                            "{name} has two reference comments"
                        );
                    }
                }
            }
        }
    }
}

/// Collects from the crate in `directory` and from the crates nested in it.
fn collect_crates(directory: &Path, events: &mut Events) {
    collect(&directory.join("src"), events);
    for path in std::fs::read_dir(directory)
        .unwrap()
        .map(|entry| entry.unwrap().path())
    {
        if path.join("Cargo.toml").exists() {
            collect_crates(&path, events);
        }
    }
}

#[test]
fn the_log_reference_is_current() {
    let mut events = Events::new();
    for part in ["proto", "store", "frontend", "cluster"] {
        collect_crates(&Path::new("..").join(part), &mut events);
    }
    let at = |level| {
        events
            .iter()
            .filter(move |((event_level, _), _)| *event_level == level)
            .map(|((_, name), text)| (name, text))
    };
    let mut page = heading("Log events", "the `Log reference` comments in the source")
        + "Every message at level `info` or above has a stable name in its `event` field. Filter on the name, because \
           the text\nmay change between releases. See [Monitoring](../guides/monitoring.md) for log formats.\n";
    for (level, title) in [("error", "Errors"), ("warn", "Warnings")] {
        page += &format!("\n## {title}\n{}", table(&["Event", "Meaning and action"]));
        for (name, text) in at(level) {
            let text = text
                .as_ref()
                .unwrap_or_else(|| panic!("{name} needs a `// Log reference:` comment"));
            page += &row(&[&format!("`{name}`"), text]);
        }
    }
    let informational: Vec<_> = at("info").map(|(name, _)| format!("`{name}`")).collect();
    page += &format!(
        "\n## Information\n\nThese events need no action:\n{}.\n",
        informational.join(",\n")
    );
    expect_current("docs/reference/log-events.md", &page);
}
