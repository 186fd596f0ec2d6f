//! Checks that the schema has exactly the parser's keys, and that each is documented and used in `everything.toml`.

use serde_json::{Value, json};

use super::*;
use crate::network::schema::schema;

/// Each table's schema path, and TOML that opens the table so that an unknown key can be appended.
const TABLES: [(&str, &str); 25] = [
    ("", ""),
    ("timing", "[timing]"),
    ("server", "[server]"),
    ("limits", "[limits]"),
    ("lifetimes", "[lifetimes]"),
    ("option", "[[option]]"),
    ("class", "[[class]]"),
    ("host", "[[host]]"),
    ("link", "[[link]]"),
    ("class.limits", "[[class]]\n[class.limits]"),
    ("link.limits", "[[link]]\n[link.limits]"),
    ("link.lifetimes", "[[link]]\n[link.lifetimes]"),
    ("link.select", "[[link]]\n[[link.select]]"),
    ("link.names", "[[link]]\n[link.names]"),
    ("names", "[names]"),
    ("zone", "[[zone]]"),
    ("pool", "[[pool]]"),
    ("link.pool", "[[link]]\n[[link.pool]]"),
    ("pool_defaults", "[pool_defaults]"),
    ("relationship", "[[relationship]]"),
    (
        "relationship.server_duid",
        "[[relationship]]\n[relationship.server_duid]\ntype = \"ll\"\nlink_layer = \"00:01\"",
    ),
    (
        "relationship.server_duid",
        "[[relationship]]\n[relationship.server_duid]\ntype = \"llt\"\nlink_layer = \"00:01\"\ntime = 1",
    ),
    (
        "relationship.server_duid",
        "[[relationship]]\n[relationship.server_duid]\ntype = \"en\"\nenterprise = 1\nidentifier = \"a\"",
    ),
    (
        "relationship.server_duid",
        "[[relationship]]\n[relationship.server_duid]\ntype = \"uuid\"",
    ),
    ("auto", "[auto]"),
];

/// The keys that a table of the file may have, taken from the reader's own error message.
fn known_keys(table: &str) -> BTreeSet<String> {
    let message = errors(&format!("{table}\nno_such_key = 1\n"));
    let line = message
        .lines()
        .find(|line| line.contains("no_such_key: unknown key"))
        .expect(&message);
    let (_, known) = line.split_once("valid keys:").expect("a list");
    known
        .split('`')
        .skip(1)
        .step_by(2)
        .map(str::to_owned)
        .collect()
}

/// All keys of the schema, each with the path of its table and its own schema.
fn keys_of<'s>(schema: &'s Value, path: &str, found: &mut Vec<(String, &'s str, &'s Value)>) {
    for (key, value) in schema["properties"].as_object().into_iter().flatten() {
        found.push((path.to_owned(), key, value));
        let inside = if path.is_empty() {
            key.clone()
        } else {
            format!("{path}.{key}")
        };
        let forms = value["anyOf"].as_array().into_iter().flatten();
        for form in forms.chain([value, &value["items"]]) {
            keys_of(form, &inside, found);
        }
    }
}

#[test]
fn the_schema_has_the_keys_that_the_reader_knows() {
    let schema = schema();
    let mut found = Vec::new();
    keys_of(&schema, "", &mut found);
    let in_schema: BTreeSet<(String, String)> = found
        .into_iter()
        .map(|(path, key, _)| (path, key.to_owned()))
        .collect();
    assert!(in_schema.len() > 100, "{in_schema:?}");
    let known_in = |(path, text): &(&str, &str)| {
        known_keys(text)
            .into_iter()
            .map(|key| ((*path).to_owned(), key))
            .collect::<Vec<_>>()
    };
    let known: BTreeSet<_> = TABLES.iter().flat_map(known_in).collect();
    assert_eq!(in_schema, known);
}

#[test]
fn every_key_is_documented_and_used_in_everything_file() {
    let schema = schema();
    let mut found = Vec::new();
    keys_of(&schema, "", &mut found);
    keys_of(&schema["$defs"]["options"], "options", &mut found);
    for (path, key, value) in found {
        let description = value["description"].as_str();
        let is_documented = description
            .is_some_and(|description| !description.contains("](") && !description.contains('|'));
        assert!(
            is_documented,
            "docs/reference/network-file.md does not explain `{key}` of `{path}` in a table: {description:?}"
        );
        let is_used = [EVERYTHING, COMPACT]
            .iter()
            .any(|text| text.contains(&format!("{key} =")) || text.contains(&format!("[{key}")));
        let only_elsewhere = [
            "include",
            "identifier",
            "uuid",
            "raw",
            "select",
            "limits",
            "lifetimes",
            "options",
        ];
        assert!(
            is_used || path == "options" || only_elsewhere.contains(&key),
            "everything.toml lacks `{key}`"
        );
    }
}

#[test]
fn schema_accepts_valid_files_and_rejects_mistakes() {
    // Compiling also validates the schema against the meta-schema.
    let mut compiler = boon::Compiler::new();
    let mut schemas = boon::Schemas::new();
    compiler.add_resource("urn:network", schema()).unwrap();
    let compiled = compiler.compile("urn:network", &mut schemas).unwrap();
    let validate = |text: &str| {
        let document: toml::Table = text.parse().unwrap();
        let document = json!(document);
        schemas
            .validate(&document, compiled)
            .map_err(|error| format!("{error:#}"))
    };

    let spelled_out = network_toml(&read(EVERYTHING).network).unwrap();
    for text in [EVERYTHING, COMPACT, MINIMAL, &spelled_out] {
        assert_eq!(validate(text), Ok(()), "{text}");
    }

    for (right, mistake) in [
        ("rapid_commit = true", "rapid_comit = true"),
        ("rapid_commit = true", "rapid_commit = \"yes\""),
        ("flight = \"4s\"", "flight = \"4\""),
        ("buckets = \"load-balancing\"", "buckets = \"both\""),
        ("preference = 255", "preference = 256"),
        ("name = \"printer\"\n", ""),
        ("t1 = 0.333", "t1 = 1.5"),
        (
            "leases_per_remote_id = \"unlimited\"",
            "leases_per_remote_id = \"none\"",
        ),
    ] {
        assert!(EVERYTHING.contains(right));
        assert!(
            validate(&EVERYTHING.replacen(right, mistake, 1)).is_err(),
            "{mistake}"
        );
    }
}
