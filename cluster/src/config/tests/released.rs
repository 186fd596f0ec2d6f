//! Checks that the files, output and flags of earlier releases still work. `tests/released` has a directory per
//! release.

use std::path::{Path, PathBuf};
use std::process::Command;

use clap::{Arg, CommandFactory};
use leasehold_config::{NetworkConfig, network_view};
use serde_json::Value;

use crate::cli::Cli;
use crate::config::any::AnyConfig;

/// Flags of the latest release whose removal has an upgrade step in the changelog.
const REMOVED_FLAGS: [&str; 1] = ["--refuse-lease-loss"];

/// The directories of all releases that contain this path.
fn releases(with: &str) -> Vec<PathBuf> {
    let all = Path::new(env!("CARGO_MANIFEST_DIR")).join("../tests/released");
    let dirs = std::fs::read_dir(&all)
        .unwrap()
        .map(|entry| entry.unwrap().path());
    let found: Vec<PathBuf> = dirs.filter(|dir| dir.join(with).exists()).collect();
    assert!(
        !found.is_empty(),
        "{} has no release with {with}",
        all.display()
    );
    found
}

/// Finds values of `old` that are missing or different in `new`. Additional values in `new` are allowed.
fn differences(old: &Value, new: &Value, path: &str, found: &mut Vec<String>) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            for (key, value) in old {
                differences(
                    value,
                    new.get(key).unwrap_or(&Value::Null),
                    &format!("{path}.{key}"),
                    found,
                );
            }
        }
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            for (i, (old, new)) in old.iter().zip(new).enumerate() {
                differences(old, new, &format!("{path}[{i}]"), found);
            }
        }
        (old, new) if old == new => {}
        (old, new) => found.push(format!("{path}: {new} instead of {old}")),
    }
}

#[test]
fn files_of_earlier_releases_are_read_as_they_were() {
    for dir in releases("admin.toml") {
        for entry in std::fs::read_dir(&dir).unwrap() {
            let path = entry.unwrap().path();
            if path
                .extension()
                .is_some_and(|extension| extension == "toml")
            {
                let config = AnyConfig::load(&path).unwrap_or_else(|errors| panic!("{errors}"));
                config.to_toml().unwrap();
            }
        }
    }
    for dir in releases("expected/network-show.json.gz") {
        let shown = dir.join("expected/network-show.json.gz");
        let shown = Command::new("gzip")
            .arg("-dc")
            .arg(shown)
            .output()
            .expect("gzip runs")
            .stdout;
        let mut shown: Value = serde_json::from_slice(&shown).unwrap();
        // These are added by the store when it applies a file.
        for added in ["version", "server_duids"] {
            shown.as_object_mut().unwrap().remove(added).unwrap();
        }
        for relationship in shown["relationship"].as_array_mut().unwrap() {
            relationship.as_object_mut().unwrap().remove("server_duid");
        }
        let [first, mut now] = ["network.toml", "network2.toml"].map(|file| {
            serde_json::to_value(network_view(
                &NetworkConfig::load(&dir.join(file)).unwrap().network,
            ))
            .unwrap()
        });
        // The store keeps the range size of a pool that grows.
        for pool in now["pool"].as_array_mut().unwrap() {
            if let Some(before) = first["pool"]
                .as_array()
                .unwrap()
                .iter()
                .find(|p| p["name"] == pool["name"])
            {
                pool["range_size"] = before["range_size"].clone();
            }
        }
        let mut found = Vec::new();
        differences(&shown, &now, "", &mut found);
        assert!(found.is_empty(), "{}: {found:#?}", dir.display());
    }
}

/// Reads an option from a line of `--help`: its names, and whether it takes a value.
fn option_of(line: &str) -> (Vec<&str>, bool) {
    let mut words = line.split([' ', ',', '[']).filter(|word| !word.is_empty());
    let names: Vec<&str> = words
        .clone()
        .take_while(|word| word.starts_with('-'))
        .collect();
    let has_value = words
        .nth(names.len())
        .is_some_and(|word| word.starts_with(['<', '=']));
    (names, has_value)
}

fn has_name(arg: &Arg, name: &str) -> bool {
    match name.strip_prefix("--") {
        Some(long) => {
            arg.get_long() == Some(long)
                || arg.get_all_aliases().is_some_and(|all| all.contains(&long))
        }
        None => arg.get_short() == name.chars().nth(1),
    }
}

#[test]
fn commands_and_flags_of_earlier_releases_are_still_there() {
    let mut cli = Cli::command();
    // Propagates global flags to the subcommands.
    cli.build();

    for dir in releases("help") {
        for entry in std::fs::read_dir(dir.join("help")).unwrap() {
            let path = entry.unwrap().path();
            let old = std::fs::read_to_string(&path).unwrap();
            let usage = old
                .lines()
                .find_map(|line| line.strip_prefix("Usage: leasehold "))
                .expect(&old);
            let mut command = &cli;
            for word in usage
                .split_whitespace()
                .take_while(|word| !word.starts_with(['[', '<', '-']))
            {
                command = command
                    .find_subcommand(word)
                    .unwrap_or_else(|| panic!("`{word}` of {usage} is gone"));
            }
            let mut positionals = 0;
            let mut option = None;
            // Wrapped prose can start with an option's name too, but is indented differently.
            let is_prose =
                |line: &str| line.trim_start().starts_with("--") && !line.starts_with("      --");
            for line in old
                .lines()
                .filter(|line| !is_prose(line))
                .map(str::trim_start)
            {
                if let Some(value) = line.strip_prefix("- ") {
                    let value = value.split(':').next().unwrap();
                    let known = option.map(Arg::get_possible_values).unwrap_or_default();
                    assert!(
                        known.iter().any(|known| known.matches(value, false)),
                        "{usage}: {value} is gone"
                    );
                } else if line.starts_with('-') {
                    let (names, has_value) = option_of(line);
                    if names.iter().any(|name| REMOVED_FLAGS.contains(name)) {
                        continue;
                    }
                    let is_match = |arg: &&Arg| names.iter().all(|name| has_name(arg, name));
                    option = command.get_arguments().find(is_match);
                    let takes_values = option.map(|option| option.get_action().takes_values());
                    assert_eq!(takes_values, Some(has_value), "{usage}: {names:?}");
                } else if line.starts_with('<') {
                    positionals += 1;
                }
            }
            assert!(command.get_positionals().count() >= positionals, "{usage}");
        }
    }
}
