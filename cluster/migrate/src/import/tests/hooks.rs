//! The import of Kea's hook libraries.

use super::*;

fn with_hook(name: &str, parameters: &str, rest: &str) -> Imported {
    let hook = format!(r#"{{ "library": "libdhcp_{name}.so", "parameters": {parameters} }}"#);
    import(&format!(
        r#"{{ "Dhcp6": {{ "hooks-libraries": [{hook}], {rest} }} }}"#
    ))
}

#[test]
fn flex_option_actions_become_classes() {
    let options = r#"{ "options": [
        { "name": "bootfile-url", "add": "'http://b/' + option[15].hex", "client-class": "Boot_Me" },
        { "code": 23, "supersede": "'::1'", "csv-format": true },
        { "code": 23, "remove": "option[15].exists" },
        { "code": 17, "sub-options": [{ "space": "vendor-4491", "code": 33, "add": "'cfg'" }] },
        { "code": 32, "add": "'600'", "csv-format": true } ] }"#;
    let imported = with_hook(
        "flex_option",
        options,
        &format!(r#""client-classes": [{{ "name": "Boot_Me" }}], {SUBNET}"#),
    );
    let network = network(&imported);
    let classes = network.to_wire().classes.iter().skip(1).map(|class| {
        let v1::DhcpOptions {
            computed, unset, ..
        } = class.options.clone().unwrap();
        format!(
            "{}: {} computed, {} unset",
            class.test,
            computed.len(),
            unset.len()
        )
    });
    let expected = [
        "(option[15].exists): 0 computed, 1 unset",
        "'::1' != '': 1 computed, 0 unset",
        "member('boot-me') and 'http://b/' + option[15].hex != '': 1 computed, 0 unset",
        "'cfg' != '': 1 computed, 0 unset",
    ];
    assert_eq!(Vec::from_iter(classes), expected);
    let skipped = imported
        .report
        .entries
        .iter()
        .filter(|entry| matches!(entry.verdict, Verdict::Skipped(_)));
    assert_eq!(
        Vec::from_iter(skipped.map(|entry| &entry.parameter)),
        ["hooks-libraries[1].parameters.options[5]"]
    );
}

#[test]
fn ddns_tuning_becomes_a_rule_that_subnets_can_replace() {
    let subnet = |number, rule| {
        let context =
            format!(r#"{{ "ddns-tuning": {{ "hostname-expr": "{rule}" }}, "billing": false }}"#);
        format!(r#"{{ "subnet": "2001:db8:{number}::/64", "user-context": {context} }}"#)
    };
    let subnets = format!(
        r#""subnet6": [{}, {}, {{ "subnet": "2001:db8:3::/64" }}]"#,
        subnet(1, "'own'"),
        subnet(2, "")
    );
    let imported = with_hook("ddns_tuning", r#"{ "hostname-expr": "'all'" }"#, &subnets);
    let links = network(&imported).links;
    let rules = Vec::from_iter(
        links
            .iter()
            .map(|link| link.names.as_ref().unwrap().config.rule.as_str()),
    );
    assert_eq!(rules, ["'own'", "", "'all'"]);
    assert!(!imported.report.affects_clients());
}

#[test]
fn a_radius_port_out_of_range_is_reported() {
    let parameters =
        r#"{ "access": { "servers": [{ "name": "192.0.2.1", "port": 70000, "secret": "s" }] } }"#;
    let imported = with_hook("radius", parameters, SUBNET);

    let report = imported.report.text(true);
    assert!(report.contains("out of range, so 1812 is used"), "{report}");
}

#[test]
fn radius_becomes_a_lookup_and_a_hook_without_secrets() {
    let parameters = r#"{ "identifier-type6": "hw-address", "canonical-mac-address": true, "dictionary": "/etc/d",
        "access": { "servers": [{ "name": "2001:db8::1", "secret": "xyz123" }], "attributes": [
            { "name": "User-Password", "data": "hunter2" }, { "type": 77, "raw": "00ff" }, { "name": "NAS-Port-Type", "data": "15" }] },
        "accounting": { "servers": [{ "name": "192.0.2.1", "port": 1646, "secret": "xyz123" }] } }"#;
    let imported = with_hook("radius", parameters, SUBNET);
    assert_eq!(network(&imported).to_wire().links[0].lookup, "radius");

    let all = imported.text.clone() + &imported.report.text(true);
    assert!(
        !imported.report.affects_clients() && !all.contains("xyz123") && !all.contains("hunter2"),
        "{all}"
    );

    let lines = imported
        .text
        .lines()
        .skip(1)
        .map_while(|line| line.strip_prefix("# "));
    let node: toml::Table = Vec::from_iter(lines).join("\n").parse().unwrap();
    let lookup = &node["lookup"][0];
    let hook = &node["hook"][0];
    assert_eq!(
        [&lookup["radius"][0], &hook["radius"][0]].map(toml::Value::as_str),
        [Some("[2001:db8::1]:1812"), Some("192.0.2.1:1646")]
    );
    assert_eq!(lookup["user_name"].as_str(), Some("hexstring(mac, '-')"));
    assert_eq!(lookup["attributes"]["NAS-Port-Type"].as_integer(), Some(15));
    assert_eq!(
        lookup["attributes"]["77"]["expression"].as_str(),
        Some("0x00ff")
    );
}
