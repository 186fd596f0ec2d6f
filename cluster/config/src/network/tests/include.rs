//! Tests of `include`, with real files.

use std::fs;

use super::*;
use crate::parser::Checked;

/// Checks a main file with the given `include`, beside `files`.
fn check(include: &str, files: &[(&str, &str)]) -> Result<Checked<NetworkConfig>, String> {
    // The directory's own name must not be taken for a pattern.
    let dir = tempfile::Builder::new().prefix("[x]").tempdir().unwrap();
    let main = format!(
        "frontends = 'a'\ninclude = {include}\noptions.nis_domain = 'a'\n[[link]]\nname = 'n'"
    );
    for (name, text) in files.iter().copied().chain([("n.toml", main.as_str())]) {
        let path = dir.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
    }
    let prefix = format!("{}/", dir.path().display());
    NetworkConfig::check(&dir.path().join("n.toml"))
        .map_err(|errors| errors.to_string().replace(&prefix, ""))
}

#[test]
fn files_are_read_once_in_order_without_backups() {
    let files = [
        ("d/c.json", r#"{"link": [{"name": "c"}]}"#),
        ("d/a.toml", "include = 'sub/*.conf'\n[[link]]\nname = 'a'"),
        (
            "d/sub/b.conf",
            "options.nisp_domain = 'b'\n[[link]]\nname = 'b'",
        ),
        ("d/a.toml~", "!"),
        ("d/.#a.toml", "!"),
        ("d/README", "!"),
    ];
    for include in [
        "'d'",
        "'d/*'",
        "'*/'",
        "['*/a.toml', 'd/?.json']",
        "['d/a.toml', 'd/', '*.toml']",
    ] {
        let checked = check(include, &files).unwrap();
        let names: Vec<_> = checked
            .source
            .files()
            .into_iter()
            .map(|(name, _)| name)
            .collect();
        assert_eq!(names, ["n.toml", "d/a.toml", "d/sub/b.conf", "d/c.json"]);
        let network = checked.config.network;
        assert_eq!(
            network
                .links
                .iter()
                .map(|link| link.name.as_str())
                .collect::<String>(),
            "nabc"
        );
        assert_eq!(network.options.values.len(), 2);
    }
}

#[test]
fn errors_name_the_included_file_and_its_line() {
    for (text, expected) in [
        ("\na =", "invalid TOML"),
        ("[[link]]\nname = 'n'", "link[1].name: `n` is used twice"),
        ("options.dns_servers = [\n'x']", "options.dns_servers: "),
        (
            "[options]\nnis_domain = 'b'",
            "options.nis_domain: is already defined at n.toml:3",
        ),
        (
            "\nfrontends = ['b']",
            "frontends: is already defined at n.toml:1",
        ),
        (
            "\ninclude = '../n.toml'",
            "include: d/../n.toml is already included",
        ),
        ("\ninclude = 'x.toml'", "include: cannot read d/x.toml"),
        ("\ninclude = 'x/*.toml'", "include: cannot read d/x/"),
        (
            "\ninclude = '/dev/null'",
            "include: /dev/null is not a regular file",
        ),
    ] {
        let found = check(
            "'d'",
            &[("d/a.toml", ""), ("d/b.toml", text), ("d/c.toml", "")],
        )
        .unwrap_err();
        assert!(
            found.starts_with(&format!("d/b.toml:2: {expected}")),
            "{found}"
        );
    }
}

#[test]
fn a_pattern_without_matches_is_a_warning() {
    assert_eq!(
        check("'*.tmol'", &[]).unwrap().warnings[0].message,
        "`*.tmol` adds no files"
    );
}

#[test]
fn text_from_a_remote_caller_cannot_include_files() {
    for text in [
        "include = 'Cargo.toml'",
        r#"{"\u0069nclude": ["Cargo.toml"]}"#,
    ] {
        assert!(errors(text).starts_with("n.toml:1: include: `Cargo.toml` was not sent"));
    }
}

#[test]
fn a_remote_caller_sends_the_included_files() {
    let check = |include: &str, text: &str| {
        let files = [
            ("n.toml", format!("frontends = 'a'\n{include}")),
            ("d/a.toml", text.to_owned()),
        ];
        let files = files.map(|(name, text)| v1::SourceFile {
            name: name.into(),
            text,
        });
        NetworkConfig::check_files(&files).map_err(|errors| errors.to_string())
    };
    for include in [
        "include = 'd'",
        "include = 'd/*.toml'",
        "include = '/etc/d/a.toml'",
    ] {
        assert_eq!(
            check(include, "[[link]]\nname = 'a'")
                .unwrap()
                .config
                .network
                .links
                .len(),
            1
        );
    }
    for (include, text, expected) in [
        ("", "", "n.toml: has no `include`"),
        ("include = 'd'", "\na =", "d/a.toml:2: invalid TOML"),
        (
            "include = 'd'",
            "include = '../Cargo.toml'",
            "d/a.toml:1: include: `../Cargo.toml` was not sent",
        ),
    ] {
        assert!(
            check(include, text).unwrap_err().starts_with(expected),
            "{expected}"
        );
    }
}

#[test]
fn the_search_for_files_is_bounded() {
    let names = Vec::from_iter((0..400).map(|number| format!("d/{number}.toml")));
    let files = Vec::from_iter(names.iter().map(|name| (name.as_str(), "include = '.'")));
    assert!(
        check("'d'", &files)
            .unwrap_err()
            .contains("include each directory only once")
    );

    let dir = tempfile::tempdir().unwrap();
    for name in ["a", "b", "c"] {
        std::os::unix::fs::symlink(".", dir.path().join(name)).unwrap();
    }
    fs::write(
        dir.path().join("n.toml"),
        format!("include = '{}x.toml'", "*/".repeat(30)),
    )
    .unwrap();
    assert!(
        NetworkConfig::check(&dir.path().join("n.toml"))
            .unwrap_err()
            .to_string()
            .contains("symbolic links")
    );
}
