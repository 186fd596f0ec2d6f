//! Tests of parsing and help.

use super::*;

fn parsed(line: &str) -> Result<String, String> {
    let arguments: Vec<OsString> = line.split(' ').map(OsString::from).collect();
    parse(&arguments)
        .map(|command| format!("{command:?}"))
        .map_err(|failure| failure.message)
}

#[test]
fn options_may_come_before_between_or_after_the_command_names() {
    let options = "--store a:1 --store=b:1 --output json --stale --watch";
    for command in [
        "status",
        "frontends drain fe-a",
        "lease end ::1",
        "lease ::1",
        "network show",
        "hosts",
    ] {
        // The profile's name is also a command.
        for options in [options, "-c pools", "-cpools"] {
            let expected = parsed(&format!("{command} {options}")).unwrap();
            let between = format!("{command} ").replacen(' ', &format!(" {options} "), 1);
            for line in [format!("{options} {command}"), between] {
                assert_eq!(parsed(line.trim_end()).unwrap(), expected, "{line}");
            }
        }
    }
}

#[test]
fn list_is_the_default_in_singular_and_plural() {
    for (resource, filters) in [
        ("pool", "--limit 2"),
        ("event", "--after 7 --limit 2"),
        ("range", "--pool lan"),
        ("name", "--unfinished --fqdn a.example"),
        ("registration", "--link lan --duid 000301"),
    ] {
        let expected = parsed(&format!("{resource}s {filters}")).unwrap();
        for line in [
            format!("{resource}s list {filters}"),
            format!("{resource} list {filters}"),
            format!("{resource} {filters} list"),
        ] {
            assert_eq!(parsed(&line).unwrap(), expected, "{line}");
        }
    }
}

#[test]
fn help_is_short_and_names_every_command() {
    let mut root = Cli::command();
    let help = root.render_help().to_string();
    assert!(help.lines().count() <= 36, "{help}");

    let words = Vec::from_iter(help.split([' ', ',', '\n']));
    for command in root.get_subcommands() {
        let name = command.get_name();
        assert!(
            command.is_hide_set() || name == "help" || words.contains(&name),
            "{name}"
        );
    }
}

#[test]
fn frontend_without_a_subcommand_is_the_daemon() {
    for line in [
        "frontend drain b -c a",
        "frontend -c a drain b",
        "frontend --config=a drain b",
        "-ca frontend drain b",
    ] {
        assert_eq!(
            parsed(line).unwrap(),
            parsed("frontends drain b -c a").unwrap()
        );
    }
    assert!(
        parsed("frontend -c drain")
            .unwrap()
            .starts_with("Frontend(")
    );
    for line in ["frontend", "frontend -c a --context b"] {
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
        ("pols", "pools"),
        ("restore", "recover"),
        ("aply network.toml", "network apply"),
        ("reservation add", "hosts"),
        ("frontends drian fe-a", "frontends drain"),
        ("lease get ::1", "lease show"),
        ("hosts ls", "hosts list"),
        ("pool guests", "pools show guests"),
        ("leases 2001:db8::1", "find 2001:db8::1"),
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
            "Operate:",
            "  status ",
            "Resources",
            "  leases ",
            "Other: demo",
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
