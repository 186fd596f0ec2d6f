//! Every message of the log has a name, and the manual says what to do about each warning and error.

use std::collections::BTreeSet;
use std::path::Path;

/// Level and name of each message from `info` up in the sources below a folder.
fn messages(folder: &Path, found: &mut BTreeSet<(&'static str, String)>) {
    for path in std::fs::read_dir(folder).unwrap().map(|entry| entry.unwrap().path()) {
        if path.is_dir() {
            messages(&path, found);
        } else if path.extension().is_some_and(|extension| extension == "rs") {
            let source = std::fs::read_to_string(&path).unwrap();
            for level in ["info", "warn", "error"] {
                for call in source.split(&format!("{level}!(")).skip(1) {
                    let name =
                        call.trim_start().strip_prefix("event = \"").and_then(|rest| rest.split_once('"'));
                    let (name, _) =
                        name.unwrap_or_else(|| panic!("a message of {} has no `event`", path.display()));
                    found.insert((level, name.to_owned()));
                }
            }
        }
    }
}

#[test]
fn the_table_of_warnings_and_errors_is_complete() {
    let mut found = BTreeSet::new();
    for part in ["proto", "store", "frontend", "cluster"] {
        // Tests run in the folder of their package.
        messages(&Path::new("..").join(part).join("src"), &mut found);
    }
    let logged: BTreeSet<String> = found
        .iter()
        .filter(|(level, _)| *level != "info")
        .map(|(level, name)| format!("`{name}` {level}"))
        .collect();
    let rows = include_str!("../../../docs/operations/logs.md").lines().filter_map(|row| {
        let ["", name, level @ ("warn" | "error"), meaning, remedy, ""] =
            row.split('|').map(str::trim).collect::<Vec<_>>()[..]
        else {
            return None;
        };
        assert!(!meaning.is_empty() && !remedy.is_empty(), "{name}");
        Some(format!("{name} {level}"))
    });
    assert_eq!(logged.symmetric_difference(&rows.collect()).collect::<Vec<_>>(), [""; 0]);
    println!("{} names, {} of them warnings and errors", found.len(), logged.len());
}
