//! The HTTP API keeps the routes, parameters and fields of the previous release, except deprecated ones, and
//! requires nothing new from its clients.

use std::collections::BTreeSet;

use serde_json::{Value, json};

use super::{parse_gzip, released_files};
use crate::http::site::Site;

/// Keywords that do not affect clients.
const IGNORED: [&str; 7] = [
    "info",
    "description",
    "summary",
    "title",
    "examples",
    "tags",
    "x-rpcs",
];

/// Deliberate changes since the previous release: where they are, and the words of their upgrade step.
const ANNOUNCED: [(&[&str], &str); 1] = [(
    &[" properties t1 ", " properties t2 "],
    "Before you write `t1` or `t2` as a duration",
)];

/// Adds a line for each value in a document, such as `paths /v1/hosts get parameters query:link required false`.
fn flatten(path: &str, value: &Value, lines: &mut BTreeSet<String>) {
    match value {
        Value::Object(fields) => {
            lines.insert(path.to_owned());
            let has_keywords = !path.ends_with(" properties");
            for (key, value) in fields {
                if has_keywords && key == "type" {
                    // Compared as a whole, because clients do not expect an additional type.
                    lines.insert(format!("{path} type {value}"));
                } else if !has_keywords || !IGNORED.contains(&key.as_str()) {
                    flatten(&format!("{path} {key}"), value, lines);
                }
            }
        }
        Value::Array(items) => {
            for item in items {
                match item["in"].as_str().zip(item["name"].as_str()) {
                    Some((place, name)) => flatten(&format!("{path} {place}:{name}"), item, lines),
                    None => flatten(path, item, lines),
                }
            }
        }
        _ => drop(lines.insert(format!("{path} {value}"))),
    }
}

/// The document without its deprecated fields, and without the schemas that only those use.
fn without_deprecated(document: &Value) -> Value {
    let mut kept = document.clone();
    let schemas = kept["components"]["schemas"].as_object_mut().unwrap();
    schemas.values_mut().for_each(remove_deprecated_fields);

    let before = document.to_string();
    let after = kept.to_string();
    let schemas = kept["components"]["schemas"].as_object_mut().unwrap();
    schemas.retain(|name, _| {
        let reference = format!("\"#/components/schemas/{name}\"");
        after.contains(&reference) || !before.contains(&reference)
    });
    kept
}

fn remove_deprecated_fields(schema: &mut Value) {
    let Some(fields) = schema.get_mut("properties").and_then(Value::as_object_mut) else {
        return;
    };
    fields.retain(|_, field| field["deprecated"] != true);

    let kept = fields.clone();
    if let Some(required) = schema.get_mut("required").and_then(Value::as_array_mut) {
        required.retain(|name| kept.contains_key(name.as_str().unwrap()));
    }
}

fn breaking_changes(old: &Value, new: &Value) -> Vec<String> {
    let [old, new] = [&without_deprecated(old), new].map(|document| {
        let mut lines = BTreeSet::new();
        flatten("", document, &mut lines);
        lines
    });
    let removed = old.difference(&new);
    let mut changes = Vec::from_iter(removed.map(|line| format!("removed or changed:{line}")));
    for line in new.difference(&old) {
        let Some((owner, value)) = line.rsplit_once(" required ") else {
            continue;
        };
        // A parameter or body is required by its operation, and a field by its object.
        let owner = match (
            owner.split_once(" parameters "),
            owner.strip_suffix(" requestBody"),
        ) {
            (Some((operation, _)), _) | (_, Some(operation)) => operation,
            _ if owner.contains(" requestBody ") => owner,
            _ => continue,
        };
        if value != "false" && old.contains(owner) {
            changes.push(format!("newly required:{line}"));
        }
    }
    changes
}

/// Whether the changelog has an upgrade step for this change.
fn is_announced(change: &str) -> bool {
    const CHANGELOG: &str = include_str!("../../../../CHANGELOG.md");

    ANNOUNCED.iter().any(|(places, step)| {
        CHANGELOG.contains(step) && places.iter().any(|place| change.contains(place))
    })
}

#[test]
fn http_api_is_backward_compatible() {
    let site = Site::start_with(1, |_| {});
    let current = site.client("viewer").get("/v1/openapi.json").expect(200);
    for file in released_files("openapi.json.gz") {
        let mut changes = breaking_changes(&parse_gzip(&file), &current);
        changes.retain(|change| !is_announced(change));
        assert!(changes.is_empty(), "{}: {changes:#?}", file.display());
    }
}

#[test]
fn breaking_changes_are_told_from_additions() {
    let old = parse_gzip(&released_files("openapi.json.gz")[0]);
    let put = "/paths/~1v1~1hosts~1{name}/put";
    let body = format!("{put}/requestBody/content/application~1json/schema");
    let lease = "/components/schemas/ClientLease/properties";
    let pool = "/components/schemas/v1.PoolInfo/properties";
    let with_parameter = |required: bool| {
        let mut all = old.pointer(put).unwrap()["parameters"]
            .as_array()
            .unwrap()
            .clone();
        all.insert(
            0,
            json!({ "in": "query", "name": "new", "required": required }),
        );
        Value::Array(all)
    };
    for (object, key, value, is_breaking) in [
        ("/paths", "/v1/hosts/{name}", json!({}), true),
        (
            "/paths",
            "/v1/new",
            json!({ "put": { "parameters": with_parameter(true) } }),
            false,
        ),
        (put, "summary", json!("Reworded."), false),
        (put, "parameters", with_parameter(false), false),
        (put, "parameters", with_parameter(true), true),
        (&body, "required", json!(["duid"]), true),
        (pool, "slots", Value::Null, false),
        (pool, "size", Value::Null, true),
        (lease, "new", json!({ "type": "string" }), false),
        (lease, "duid", json!({ "type": ["string", "null"] }), true),
    ] {
        let mut new = old.clone();
        new.pointer_mut(object).unwrap()[key] = value;
        assert_eq!(
            !breaking_changes(&old, &new).is_empty(),
            is_breaking,
            "{object} {key}"
        );
    }
}
