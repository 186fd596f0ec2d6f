//! Tests of network files in JSON.

use super::*;

#[test]
fn json_means_the_same_as_toml() {
    for text in [EVERYTHING, COMPACT] {
        let config = read(text);
        let converted =
            serde_json::to_string_pretty(&text.parse::<toml::Table>().unwrap()).unwrap();
        assert_eq!(read(&converted.replace('/', "\\/")), config);
        let shown = serde_json::to_string(&network_view(&config.network)).unwrap();
        assert_eq!(read(&shown).network, config.network);
    }
}

#[test]
fn errors_have_lines() {
    assert_eq!(
        errors("// a\n{}"),
        "n.toml:1: invalid JSON: comments are not allowed (column 1)"
    );
    let deep = format!("\"a\": {}{}", "[".repeat(50_000), "]".repeat(50_000));
    for (member, expected) in [
        (
            r#""rapid_commit": 1"#,
            "link[1].rapid_commit: must be `true` or `false`",
        ),
        (r#""name": "b""#, "duplicate key \"name\""),
        (r#""prefixes": [null]"#, "`null` is not allowed"),
        (r#""a": "\ud800""#, "invalid JSON"),
        ("# a", "invalid JSON: comments"),
        ("a = 1", "invalid JSON"),
        (deep.as_str(), "values are nested"),
    ] {
        let start = r#"{"frontends": ["a"], "auto": null, "link": [{"name": "a","#;
        let found = errors(&format!("\n{start}\n{member}\n}}]}}"));
        assert!(found.contains(&format!("n.toml:3: {expected}")), "{found}");
    }
}
