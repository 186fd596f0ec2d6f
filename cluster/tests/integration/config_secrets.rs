//! No command shows a secret that is written in a node file.

use std::fs;
use std::process::Command;

const NODE: &str = "insecure_loopback = true
store = { name = 's', cluster = 'c', data = 'data', listen = '[::1]:1', node = [{ name = 's', address = '[::1]:1' }] }";
const WEBHOOK: &str = "[[hook]]\nname = 'n'\nsecret_file = 's'";
const PROGRAM: &str = "[[hook]]\nname = 'n'";
const LOOKUP: &str = "[[lookup]]\nname = 'n'\nsecret_file = 's'";
const RADIUS: &str = "[[lookup]]\nname = 'n'\nsecret_file = 's'\nradius = ['::1']";
const ACCOUNTING: &str = "[[hook]]\nname = 'n'\nsecret_file = 's'\nradius = ['::1']";

const CHECK: &[&str] = &["config", "check"];

/// Runs a command on a node file. Returns its standard output if it succeeds, and otherwise its errors.
fn run(command: &[&str], text: &str) -> Result<String, String> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("store.toml");
    fs::write(&file, text).unwrap();
    let output = Command::new(env!("CARGO_BIN_EXE_leasehold"))
        .args(command)
        .arg(file)
        .output()
        .unwrap();

    let [out, errors] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
    for printed in [&out, &errors] {
        assert!(!printed.contains("hush-"), "{command:?} printed {printed}");
    }
    if output.status.success() {
        Ok(out)
    } else {
        Err(errors)
    }
}

#[test]
fn effective_settings_mark_each_secret_and_cannot_be_used_without_it() {
    for (table, setting, shown) in [
        (
            WEBHOOK,
            "url = 'https://[::1]:8443/hush-path'",
            r#"url = "https://[::1]:8443/(removed)""#,
        ),
        (
            LOOKUP,
            "url = 'https://[::1]?token=hush-query'",
            r#"url = "https://[::1]/(removed)""#,
        ),
        (
            PROGRAM,
            "program = ['/bin/env', 'TOKEN=hush-value', 'script']",
            r#"program = ["/bin/env", "(removed)"]"#,
        ),
        (
            RADIUS,
            "attributes = { user-password = 'hush-text', NAS-Port = 7 }",
            r#"attributes = { NAS-Port = 7, user-password = "(removed)" }"#,
        ),
        (
            RADIUS,
            "attributes.2 = { expression = \"'hush-literal'\" }",
            r#"2 = "(removed)""#,
        ),
        (
            ACCOUNTING,
            "attributes.'26.9.1' = 'hush-vendor'",
            r#""26.9.1" = "(removed)""#,
        ),
    ] {
        let effective = run(CHECK, &format!("{NODE}\n{table}\n{setting}")).unwrap();
        assert!(effective.contains(shown), "{effective}");

        let errors = run(CHECK, &effective).unwrap_err();
        assert!(errors.contains("from the original file"), "{errors}");
    }
}

#[test]
fn effective_settings_without_secrets_are_complete() {
    let text = format!(
        "{NODE}\n{WEBHOOK}\nurl = 'https://[::1]'\n[[hook]]\nname = 'p'\nprogram = ['/bin/true']
        {RADIUS}\nattributes.NAS-Port-Id = {{ expression = 'duid' }}"
    );
    let effective = run(CHECK, &text).unwrap();
    assert!(effective.contains(r#"expression = "duid""#), "{effective}");
    assert_eq!(run(CHECK, &effective), Ok(effective));
}

#[test]
fn errors_name_the_line_but_do_not_quote_secrets() {
    for (table, setting) in [
        (RADIUS, "attributes.'26.9.1' = '0xhush-hex'"),
        (RADIUS, "attributes.2 = { expression = 'hush-bare' }"),
        (RADIUS, "attributes.2 = { expression = \"'hush-open\" }"),
        (RADIUS, "attributes.User-Pasword = 'hush-misspelt'"),
        (RADIUS, "attributes.User-Password = hush-unquoted"),
        (RADIUS, "secret = 'hush-inline'"),
        (LOOKUP, "radius = ['[::1]:1812 hush-appended']"),
        (WEBHOOK, "url = 'https://user:hush-password@[::1]/'"),
        (WEBHOOK, "url = 'ftp://[::1]/hush-path'"),
        (WEBHOOK, "url = 'https://[::1]/hush-unclosed"),
        (WEBHOOK, "headers.Authorization = 'hush-header'"),
        (PROGRAM, "program = 'script hush-argument'"),
    ] {
        let text = format!("{NODE}\n{table}\n{setting}");
        let place = format!("store.toml:{}:", text.lines().count());
        for command in [
            CHECK,
            &["config", "check", "--for-reload"],
            &["config", "enable-backups"],
            &["store", "-c"],
        ] {
            let errors = run(command, &text).unwrap_err();
            assert!(errors.contains(&place), "{errors}");
        }
    }
}
