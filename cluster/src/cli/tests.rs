//! Tests of parsing and help.

use super::*;

fn parsed(line: &str) -> Result<String, String> {
    let arguments: Vec<OsString> = line.split(' ').map(OsString::from).collect();
    parse(&arguments)
        .map(|command| format!("{command:?}"))
        .map_err(|failure| failure.message)
}

#[test]
fn short_and_old_spellings_are_equivalent() {
    let options = "--store a:1 --store=b:1 --output json --stale --watch";
    for command in [
        "status",
        "frontend drain fe-a",
        "lease end ::1",
        "lease ::1",
        "network show",
        "hosts",
    ] {
        // The profile's name is also a command.
        for options in [options, "-c pools", "-cpools"] {
            let old = parsed(&format!("admin {options} {command}")).unwrap();
            let between = format!("{command} ").replacen(' ', &format!(" {options} "), 1);
            for line in [
                format!("{options} {command}"),
                format!("{command} {options}"),
                between,
            ] {
                assert_eq!(parsed(line.trim_end()).unwrap(), old, "{line}");
            }
        }
    }
}

#[test]
fn frontend_without_a_subcommand_is_the_daemon() {
    assert!(
        parsed("frontend -c drain")
            .unwrap()
            .starts_with("Frontend(")
    );
    for line in [
        "frontend",
        "admin frontend -c a",
        "frontend -c a --context b",
    ] {
        assert!(parsed(line).is_err(), "{line}");
    }
}

#[test]
fn leading_options_are_never_ignored() {
    assert_eq!(
        parsed("-c a --output json doctor").unwrap(),
        parsed("doctor -c a --output json").unwrap()
    );
    assert!(
        parsed("--context a demo")
            .unwrap_err()
            .contains("unexpected argument '--context'")
    );
    assert!(parsed("-c").unwrap_err().contains("a value is required"));
}

#[test]
fn near_misses_get_a_suggestion() {
    for (line, command) in [
        ("-c a statsu", "status"),
        ("pool", "pools"),
        ("aply network.toml", "network apply"),
        ("reservation add", "hosts"),
        ("frontends drain fe-a", "frontend drain"),
        ("lease show ::1", "lease ADDRESS"),
        ("lease list", "leases"),
        ("leases 2001:db8::1", "find 2001:db8::1"),
        ("admin recover", "recover"),
        ("admin -c admin.toml recover site.backup", "recover"),
        ("admin restore", "recover"),
    ] {
        let message = parsed(line).unwrap_err();
        assert!(
            message.ends_with(&format!("did you mean `leasehold {command}`?")),
            "{message}"
        );
    }
    assert!(parsed("xyzzy").unwrap_err().contains("leasehold --help"));
}

#[test]
fn help_groups_commands_and_lists_own_options_first() {
    let mut root = Cli::command();
    root.build();
    let in_order = |command: &mut clap::Command, parts: &[&str]| {
        let help = command.render_help().to_string();
        assert!(
            parts
                .iter()
                .map(|part| help.find(part).expect(part))
                .is_sorted(),
            "{help}"
        );
    };
    in_order(
        &mut root,
        &[
            "Set up:",
            "  init ",
            "Monitor:",
            "  status ",
            "Other:\n  completions ",
        ],
    );
    let leases = root.find_subcommand_mut("leases").unwrap();
    in_order(
        leases,
        &[
            "--limit",
            "Output options:",
            "--wide",
            "Connection options:",
            "--config",
        ],
    );
}
