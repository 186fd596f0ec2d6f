//! Mutation tests on example files from the guides and other tests. The parser must never panic, errors must have
//! valid lines, accepted files must serialize, and networks must round-trip.
//!
//! The seed is fixed, so failures are reproducible. The binary form is fuzzed in `tests/fuzz`.

use std::path::Path;

use leasehold_config::ConfigErrors;
use leasehold_config::parser::Source;
use rand::rngs::SmallRng;
use rand::{RngExt, SeedableRng};

use super::NETWORK;
use crate::config::any::AnyConfig;

const GUIDES: &str = concat!(
    include_str!("../../../../docs/guides/administration.md"),
    include_str!("../../../../README.md"),
    include_str!("../../../../docs/getting-started.md"),
    include_str!("../../../../docs/reference/node-files.md")
);
/// Enough to change each line of each file many times. Takes some seconds.
const ROUNDS: usize = 5_000;

/// Replacement values.
const VALUES: [&str; 26] = [
    "0",
    "-1",
    "18446744073709551616",
    "99999999999999999999999999999999999999",
    "0xffffffffffffffff",
    "1e999",
    "nan",
    "1979-05-27T07:32:00Z",
    "true",
    "\"\"",
    "\"\\u0000\"",
    "\"\\u001b[2J\"",
    "\"infinite\"",
    "\"0s\"",
    "\"18446744073709551615d\"",
    "\"99999999999999999999d\"",
    "\"::\"",
    "\"::/0\"",
    "\"2001:db8::/129\"",
    "\"ffff::-::\"",
    "\"::-ffff:ffff:ffff:ffff:ffff:ffff:ffff:ffff\"",
    "\"0x\"",
    "\"é…\u{202e}\"",
    "[]",
    "[[[[]]]]",
    "{ a = { b = { c = 1 } } }",
];

/// The examples of the guides, in order.
fn examples() -> Vec<String> {
    let mut blocks = Vec::new();
    let mut block: Option<String> = None;
    for line in GUIDES.lines() {
        match (&mut block, line.trim()) {
            (None, "```toml") => block = Some(String::new()),
            (Some(_), "```") => blocks.extend(block.take()),
            (Some(text), _) => {
                text.push_str(line.strip_prefix("   ").unwrap_or(line));
                text.push('\n');
            }
            (None, _) => {}
        }
    }
    blocks
}

fn read(text: &str) -> Result<AnyConfig, ConfigErrors> {
    AnyConfig::from_source(&Source::new(Path::new("etc/leasehold.toml"), text))
}

/// Checks the invariants that hold for any input. Returns whether it was accepted.
fn check_invariants(text: &str) -> bool {
    let lines = text.lines().count().max(1) + 1;
    match read(text) {
        Err(ConfigErrors(errors)) => {
            assert!(!errors.is_empty(), "refused without a reason:\n{text}");
            for error in errors {
                assert!(
                    (1..=lines).contains(&error.line),
                    "line {} of {lines}: {error}\n{text}",
                    error.line
                );
                assert!(!error.message.is_empty(), "{error}\n{text}");
            }
            false
        }
        Ok(config) => {
            let printed = config.to_toml().expect("what was read can be printed");
            if matches!(config, AnyConfig::Network(_)) {
                let again = read(&printed)
                    .unwrap_or_else(|errors| panic!("{errors}\n{printed}\nfrom\n{text}"));
                assert_eq!(
                    again.to_toml().expect("printed before"),
                    printed,
                    "from\n{text}"
                );
            }
            true
        }
    }
}

fn offset(rng: &mut SmallRng, text: &str) -> usize {
    let at = rng.random_range(0..=text.len());
    (0..=at)
        .rev()
        .find(|at| text.is_char_boundary(*at))
        .unwrap_or(0)
}

/// Makes one random change.
fn mutate(rng: &mut SmallRng, text: &mut String, others: &[String]) {
    let lines: Vec<String> = text.lines().map(str::to_owned).collect();
    let line = |rng: &mut SmallRng| rng.random_range(0..lines.len().max(1));
    let with = |at: usize, new: Vec<String>| {
        let mut lines = lines.clone();
        lines.splice(at..(at + 1).min(lines.len()), new);
        lines.join("\n") + "\n"
    };

    match rng.random_range(0..8) {
        // Replaces a value.
        0..=2 => {
            let at = line(rng);
            let value = VALUES[rng.random_range(0..VALUES.len())];
            if let Some((key, _)) = lines.get(at).and_then(|line| line.split_once('=')) {
                *text = with(at, vec![format!("{key}= {value}")]);
            }
        }
        3 => *text = with(line(rng), Vec::new()),
        4 => {
            let from = line(rng);
            let at = line(rng);
            if let (Some(moved), Some(old)) = (lines.get(from), lines.get(at)) {
                *text = with(at, vec![moved.clone(), old.clone()]);
            }
        }
        // Replaces a line by one of another file.
        5 => {
            let other: Vec<&str> = others[rng.random_range(0..others.len())].lines().collect();
            let at = line(rng);
            let from = rng.random_range(0..other.len());
            *text = with(at, vec![other[from].to_owned()]);
        }
        6 => {
            let from = offset(rng, text);
            let count = rng.random_range(1..8);
            let end = text[from..]
                .char_indices()
                .nth(count)
                .map_or(text.len(), |(at, _)| from + at);
            text.replace_range(from..end, "");
        }
        _ => {
            const CHARACTERS: [char; 16] = [
                '"', '\'', '[', ']', '{', '}', '=', '.', '#', '\n', '\r', '\0', '\u{1b}', '9', '-',
                '…',
            ];
            let at = offset(rng, text);
            text.insert(at, CHARACTERS[rng.random_range(0..CHARACTERS.len())]);
        }
    }
}

// Covers SEC-06.
#[test]
fn mutated_files_never_panic_and_errors_have_lines() {
    let mut originals = examples();
    assert!(
        originals.len() >= 5,
        "{} examples in README.md and docs/getting-started.md",
        originals.len()
    );
    originals.push(NETWORK.to_owned());
    originals.push(include_str!("../../../config/src/network/tests/everything.toml").to_owned());
    for original in &originals {
        check_invariants(original);
    }
    let mut rng = SmallRng::seed_from_u64(6);
    for round in 0..ROUNDS {
        let mut text = originals[round % originals.len()].clone();
        for _ in 0..rng.random_range(1..4) {
            mutate(&mut rng, &mut text, &originals);
        }
        check_invariants(&text);
    }
}

// Covers SEC-06.
#[test]
fn deeply_nested_values_are_refused() {
    for open in ["[", "{ a = ", "[[", "a.", "[{ a = "] {
        for depth in [10, 100, 10_000, 100_000] {
            for before in ["[[link]]\nname = ", ""] {
                let text = format!("{before}{}\n", open.repeat(depth));
                assert!(!check_invariants(&text), "{depth} times {open}");
            }
        }
    }
    check_invariants(&format!("[[link]]\nname = \"{}\"\n", "x".repeat(1 << 20)));
    check_invariants(&"[[link]]\n".repeat(2_000));
}

#[test]
fn documented_examples_are_valid() {
    // An example that starts with `[[` is only a fragment.
    let accepted: Vec<String> = examples()
        .into_iter()
        .filter(|text| !text.starts_with("[["))
        .collect();
    for text in &accepted {
        read(text).unwrap_or_else(|errors| panic!("{errors}\n{text}"));
    }
    let has = |table: &str| accepted.iter().any(|text| text.contains(table));
    for table in ["[frontend]", "[[link]]"] {
        assert!(
            has(table),
            "no example with {table} is accepted as it stands"
        );
    }
}
