//! Validation tests for allow lists, relay-supplied options, lifetimes, hosts and classes.

use super::*;
use crate::error;

// Covers SEC-04.
#[test]
fn empty_allow_list_is_refused() {
    let text = "[server]\nrelays = []\n[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8:1::/64\"]\nclasses = []\n\
                [[pool]]\nname = \"p\"\nlink = \"lan\"\naddresses = \"2001:db8:1::/64\"\nclasses = []\n\
                [auto]\nfrontends = [\"fe-a\"]\n";
    assert_eq!(
        errors(text),
        "n.toml:2: server.relays: must not be empty; omit the key to allow all
n.toml:6: link[1].classes: must not be empty; omit the key to allow all
n.toml:11: pool[1].classes: must not be empty; omit the key to allow all"
    );
}

// Covers SV-153.
#[test]
fn shadowed_link_is_reported_at_its_selector() {
    let links = "[[link]]\nname = \"a\"\ninterface_id = \"port 7\"\n\
                 [[link]]\nname = \"b\"\nprefixes = [\"2001:db8:2::/64\"]\ninterface_id = \"port 7\"\n";
    assert_eq!(
        errors(&format!("{links}{MINIMAL}")),
        "n.toml:7: link[2].select: the selector interface_id port 7 is already used by link `a`, so it would never select this link"
    );
}

#[test]
fn inherited_lifetime_error_is_reported_once_at_source() {
    let pools = |link: &str, own: &str| {
        ["1", "2"]
            .map(|n| format!("[[pool]]\nname = \"{link}{n}\"\nlink = \"{link}\"\nprefixes = \"2001:db8:{link}{n}00::/40\"\ndelegated_length = 56\n{own}"))
            .concat()
    };
    let network = |global: &str, link: &str, own: &str| {
        format!(
            "{global}[[link]]\nname = \"a\"\n{link}{}[auto]\nfrontends = [\"fe-a\"]\n",
            pools("a", own)
        )
    };
    assert_eq!(
        errors(&network(
            "[lifetimes]\npreferred = \"2h\"\nvalid = \"1h\"\n",
            "",
            ""
        )),
        "n.toml:2: lifetimes.preferred: must not exceed `valid`"
    );
    assert_eq!(
        errors(&network(
            "",
            "[link.lifetimes]\nvalid = \"1d\"\nvalid_max = \"2h\"\nvalid_min = \"3s\"\n",
            ""
        )),
        "n.toml:4: link[1].lifetimes.valid: must not exceed `valid_max`
n.toml:6: link[1].lifetimes.valid_min: must be at least 4s"
    );
    // Each value is valid alone, so the error is reported at the pool where they conflict.
    assert_eq!(
        errors(&network("[lifetimes]\npreferred = \"2h\"\n", "[link.lifetimes]\nvalid_max = \"90m\"\n", "valid_lifetime = \"1h\"\n")),
        "n.toml:7: pool[1].preferred_lifetime: must be greater than 0 and at most the valid lifetime of 3600s, but is 7200s (from the global `lifetimes`)
n.toml:13: pool[2].preferred_lifetime: must be greater than 0 and at most the valid lifetime of 3600s, but is 7200s (from the global `lifetimes`)"
    );
    let message = "pool[1].valid_lifetime: 14400s is above the maximum of 5400s (from `lifetimes` of link `a`)";
    let output = errors(&network(
        "",
        "[link.lifetimes]\nvalid_max = \"90m\"\n",
        "valid_lifetime = \"4h\"\n",
    ));
    assert!(output.contains(message), "{output}");
}

// Covers SV-176.
#[test]
fn relay_supplied_list_is_validated_and_may_be_empty() {
    let server = |codes: &str| format!("[server]\nrelay_supplied = {codes}\n{MINIMAL}");
    assert_eq!(
        errors(&server("[70000]")),
        "n.toml:2: server.relay_supplied: must be integers from 1 to 65535"
    );
    let found = errors(&server("[1, 65]"));
    assert!(
        found
            .starts_with("n.toml:2: server.relay_supplied: option 1 cannot be supplied by a relay"),
        "{found}"
    );
    assert_eq!(
        read(&server("[65, 23, 65]")).to_wire().relay_supplied,
        [65, 23]
    );
    assert_eq!(
        read(MINIMAL).to_wire().relay_supplied,
        [65],
        "left out: the default"
    );
    let none = read(&server("[]"));
    assert_eq!(none.network.relay_supplied, [0; 0]);
    let again = read(&network_toml(&none.network).unwrap());
    assert_eq!(again.network.to_wire(), none.network.to_wire());
}

#[test]
fn warns_about_unused_lifetimes() {
    let diagnostics =
        |text: &str| error::lines(&NetworkConfig::check_text("n", text).unwrap().warnings);
    for (table, path) in [
        ("lifetimes", "lifetimes"),
        ("link.lifetimes", "link[1].lifetimes"),
    ] {
        let file = MINIMAL.replace("[[pool]]", &format!("[{table}]\nvalid = \"3d\"\n[[pool]]"));
        let shown = network_toml(&read(&file).network).unwrap();
        assert_eq!(diagnostics(&file) + &diagnostics(&shown), "");
        let output = diagnostics(&shown.replace("valid = \"3d\"", "valid = \"4d\""));
        assert!(
            output.contains(&format!(
                "warning: {path}.valid: has no effect because every pool"
            )),
            "{output}"
        );
    }
}

#[test]
fn errors_are_deduplicated() {
    for text in [
        "a = [,,,,]\n",
        "a = [2001:db8::1 2001:db8::2]\n",
        "a:b:c:d = 1\n",
    ] {
        let output = errors(text);
        assert_eq!(
            output.lines().count(),
            output.lines().collect::<BTreeSet<_>>().len(),
            "{output}"
        );
    }
}

#[test]
fn invalid_host_field_gives_one_error() {
    for (keys, error) in [
        ("link_layer = 'zz'", "link_layer: `zz` is not"),
        (
            "addresses = '2001:db8:1::9/64'\ninterface_id = 'p'",
            "addresses: `2001:db8:1::9/64` has a prefix length",
        ),
        (
            "addresses = '2001:db8:2::9'\ninterface_id = 'p'",
            "addresses: 2001:db8:2::9 is outside the prefixes",
        ),
    ] {
        let output = errors(&format!("[[host]]\nname = 'h'\n{keys}\n{MINIMAL}"));
        assert!(
            output.starts_with(&format!("n.toml:3: host[1].{error}")) && !output.contains('\n'),
            "{output}"
        );
    }
}

#[test]
fn a_class_without_a_test_is_warned_of_unless_a_host_lists_it() {
    let diagnostics = |host| {
        NetworkConfig::check_text("n", &format!("[[class]]\nname = 'c'\n{host}{MINIMAL}"))
            .unwrap()
            .warnings
    };
    assert!(
        diagnostics("")[0]
            .message
            .starts_with("the class has no test")
    );
    assert_eq!(
        diagnostics("[[host]]\nname = 'h'\ninterface_id = 'p'\nclasses = ['c']\n"),
        []
    );
}

// Covers SV-157.
#[test]
fn a_class_with_an_expression_reads_back_and_its_mistakes_have_their_lines() {
    let class = |rest: &str| format!("[[class]]\nname = \"c\"\n{rest}\n{MINIMAL}");
    let config = read(&class(
        "test = '''link('lan') and\n match('a\\.b', fqdn)'''\npreference = 0\nlimits = { leases_per_client = 2 }",
    ));
    let written = network_toml(&config.network).unwrap();
    assert_eq!(
        read(&written).network.to_wire(),
        config.network.to_wire(),
        "{written}"
    );
    assert_eq!(config.network.classes[0].preference, Some(0));

    for (rest, expected) in [
        ("test = \" \"", "n.toml:3: class[1].test: must not be empty"),
        (
            "test = \"known or\"",
            "n.toml:3: class[1].test: at the end of the expression",
        ),
        (
            "test = \"member('c')\"",
            "no class `c` is defined before this one",
        ),
        (
            "test = \"link('wan') or pool('p')\"",
            "n.toml:3: class[1].test: unknown link `wan`",
        ),
        (
            "test = \"pool('p')\"\ndrop = true",
            "can set only `options` and `preference`",
        ),
        (
            "test = \"known\"\nlimits = { leases_per_link = 5 }",
            "n.toml:4: class[1].limits: `leases_per_link` counts all clients",
        ),
        (
            "test = \"pool('p')\"\n[[link]]\nname = \"l\"\nclasses = [\"c\"]",
            "n.toml:6: link[1].classes: class `c` depends on pool()",
        ),
    ] {
        let diagnostics = errors(&class(rest));
        assert!(diagnostics.contains(expected), "{diagnostics}");
    }

    let warnings = read(&class("test = \"pkt6.msgtype == '1'\""))
        .network
        .warnings();
    assert!(
        warnings[0]
            .to_string()
            .starts_with("class[1].test: can never match"),
        "{warnings:?}"
    );
}

#[test]
fn names_that_dns_servers_refuse_are_rejected() {
    let text = "[names]\ndomain = \"my_lab\"\nprefix = \"-pc\"\n[[zone]]\nname = \"lab\"\nservers = [\"::1\"]\n\
                [[host]]\nname = \"db\"\nduid = \"00:03:01\"\nhostname = \"db_1\"\n";
    let errors = errors(&format!("{text}{MINIMAL}"));
    for expected in [
        "n.toml:2: ",
        "use `my-lab`",
        "n.toml:3: ",
        "n.toml:10: ",
        "use `db-1`",
    ] {
        assert!(errors.contains(expected), "{errors}");
    }
}
