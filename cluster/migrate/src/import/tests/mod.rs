//! Tests that a Kea configuration converts to an equivalent network and that every parameter is reported.

mod hooks;
mod shared_pools;
mod tagged_options;

use std::fs;

use leasehold_model::network::Network;
use leasehold_proto::v1;

use super::kea;
use super::kea::subnet_ids::Subnets;
use super::report::Verdict;
use super::*;

const CAMPUS: &str = include_str!("../kea-dhcp6.conf");
const SUBNET: &str =
    r#""subnet6": [{ "subnet": "2001:db8::/64", "pools": [{ "pool": "2001:db8::/80" }] }]"#;

/// Imports the first of these files.
fn import_files(files: &[(&str, &[u8])]) -> Result<Imported, String> {
    let dir = tempfile::tempdir().unwrap();
    for (name, bytes) in files.iter() {
        fs::write(dir.path().join(name), bytes).unwrap();
    }
    let file = dir.path().join(files[0].0);
    let frontend = vec![FrontendId::new("fe-a").unwrap()];
    kea::import(&Settings {
        file,
        frontend,
        ..Settings::default()
    })
}

fn import(text: &str) -> Imported {
    import_files(&[("kea.conf", text.as_bytes())]).unwrap()
}

fn network(imported: &Imported) -> Network {
    let text = &imported.text;
    NetworkConfig::from_text(Path::new("n.toml"), text)
        .unwrap_or_else(|errors| panic!("{errors}\n{text}"))
        .network
}

/// The valid lifetime of a host's first fixed lease.
fn fixed_secs(network: &Network, host: usize) -> u32 {
    let host = &network.hosts[host];
    let link = network.link_named(host.key.link()).unwrap().id;
    network
        .fixed_terms(host, link, host.fixed[0], Default::default())
        .valid
        .to_wire()
}

fn option(options: Option<&v1::DhcpOptions>, code: u32) -> String {
    let found = options
        .into_iter()
        .flat_map(|options| &options.options)
        .find(|option| option.code == code);
    found
        .into_iter()
        .flat_map(|option| &option.data)
        .map(|byte| format!("{byte:02x}"))
        .collect()
}

#[test]
fn subnets_become_links_with_their_pools_and_hosts() {
    let network = network(&import(CAMPUS));
    let wire = network.to_wire();
    let links: Vec<_> = network
        .links
        .iter()
        .map(|link| {
            let prefixes: Vec<_> = link
                .prefixes
                .iter()
                .map(|prefix| prefix.ip().to_string())
                .collect();
            format!(
                "{} {} {} {:?}",
                link.name,
                prefixes.join("+"),
                link.rapid_commit,
                link.classes
            )
        })
        .collect();
    assert_eq!(
        links,
        [
            "subnet-1 2001:db8:1::+2001:db8:ff::1 true []",
            r#"cable 2001:db8:2::+2001:db8:3:: false ["cable-modems"]"#
        ]
    );
    let pools: Vec<_> = wire
        .pools
        .iter()
        .map(|pool| (pool.valid_lifetime_secs, pool.classes.concat()))
        .collect();
    assert_eq!(
        pools,
        [
            (4000, ""),
            (4000, ""),
            (8000, ""),
            (4000, "staff-and-known")
        ]
        .map(|(secs, class)| (secs, class.to_owned()))
    );
    assert_eq!(wire.pools[0].lifetimes.unwrap().t1_secs, 1000);
    assert_eq!(
        wire.pools[1].exclude,
        Some(v1::PrefixExclude {
            length_bits: 64,
            subnet: 3
        })
    );
    assert_eq!(
        wire.relationships[0].server_duid,
        [0, 1, 0, 1, 0, 0, 0, 1, 0x52, 0x54, 0, 0x12, 0x34, 0x56]
    );
    let [host] = &wire.hosts[..] else {
        panic!("{:?}", wire.hosts)
    };
    assert_eq!(
        (host.name.as_str(), &host.link_layer[2..]),
        ("printer", &[0x52, 0x54, 0, 1, 2, 3][..])
    );
}

#[test]
fn option_bytes_and_class_order_match_kea() {
    let network = network(&import(CAMPUS));
    let wire = network.to_wire();
    let classes: Vec<_> = wire
        .classes
        .iter()
        .map(|class| format!("{}: {}", class.name, class.test))
        .collect();
    assert_eq!(
        classes,
        [
            "staff: ",
            "cable-modems: vendor.enterprise == 4491",
            "cable-modems-options: member('cable-modems') and not link('subnet-1')",
            "known: known",
            "drop: member('cable-modems') and unknown",
            "boot: pool('subnet-1-addresses') and (option[61].exists)",
            "staff-and-known: member('staff') and member('known')",
        ]
    );
    assert_eq!(
        (wire.classes[1].preference, wire.classes[4].drop),
        (Some(255), true)
    );
    assert_eq!(
        option(wire.options.as_ref(), 252),
        "687474703a2f2f70726f78792f612c62"
    );
    assert_eq!(
        option(wire.links[0].options.as_ref(), 23),
        "20010db8000000000000000000000099"
    );
    assert_eq!(
        option(wire.classes[2].options.as_ref(), 23),
        "20010db800000000000000000000000c"
    );
    assert_eq!(
        option(wire.classes[1].options.as_ref(), 17),
        "0000118b00210006636d2e636667"
    );
    assert_eq!(
        option(wire.pools[2].options.as_ref(), 94),
        "00590018010018c00002004020010db800010000005d000400043000005a001020010db800000000000000000000000b"
    );
}

#[test]
fn reports_skipped_parameters_by_line_and_keeps_comments() {
    let Imported { text, report, .. } = import(CAMPUS);
    let skipped = report
        .entries
        .iter()
        .filter(|entry| matches!(entry.verdict, Verdict::Skipped(_)));
    let skipped: Vec<_> = skipped
        .map(|entry| {
            format!(
                "{} {}",
                entry.location.rsplit(':').next().unwrap(),
                entry.parameter
            )
        })
        .collect();
    assert_eq!(
        skipped,
        [
            "12 option-data[4]",
            "30 subnet6[1].pd-pools[1].excluded-prefix",
            "34 subnet6[1].reservations[2]",
            "35 subnet6[1].reservations[3]",
            "46 valid-lifetme"
        ]
    );
    let report = report.text(false);
    assert!(!report.contains("renew-timer") && report.contains("--server-duid for both"));
    for comment in [
        "# The campus.\n",
        "# a third\nt1 =",
        "# Cable modems,\n# of any make.\n[[class]]",
        "# The office\n[[link]]",
        "# heard by",
    ] {
        assert!(text.contains(comment), "{comment}\n{text}");
    }
}

#[test]
fn accepts_bom_crlf_utf16_includes_and_config_get_output() {
    let expected = network(&import(CAMPUS));
    let utf_16: Vec<u8> = format!("\u{feff}{CAMPUS}")
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    let (head, tail) = CAMPUS.split_at(CAMPUS.find("\"subnet6\"").unwrap());
    let windows = format!("\u{feff}{}", CAMPUS.replace('\n', "\r\n"));
    let including = format!("{head}<?include \"tail.json\"?>");
    let response = format!("[{{ \"result\": 0, \"arguments\": {CAMPUS} }}]");
    for bytes in [
        windows.as_bytes(),
        &utf_16,
        including.as_bytes(),
        response.as_bytes(),
    ] {
        assert_eq!(
            network(&import_files(&[("kea.conf", bytes), ("tail.json", tail.as_bytes())]).unwrap()),
            expected
        );
    }
}

#[test]
fn parse_errors_include_line_number() {
    for (text, expected) in [
        ("", ":1: unexpected end of file"),
        ("{ \"Dhcp4\": {} }", "kea-dhcp6"),
        ("{ \"a\": 1\n \"b\": 2 }", ":2: expected `,` or `}`"),
        ("{ \"a\": 1,\n\n \"a\": 2 }", ":3: duplicate key `a`"),
        ("{ \"a\": “b” }", "straight double quotes"),
        ("{ \"a\": \"ä", "straight double quotes"),
        ("{} }", "text after the final"),
        ("/*/", "unterminated comment"),
        ("<?>", "invalid include"),
        ("<?include \"kea.conf\"?>", "10 levels"),
        (
            "\n<?include \"gone.json\"?>",
            ":2: gone.json: cannot read the file",
        ),
        (&"[".repeat(100_000), "more than 64"),
    ] {
        let error = import_files(&[("kea.conf", text.as_bytes())])
            .err()
            .unwrap();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn input_is_escaped_and_corrupt_input_does_not_panic() {
    let odd = r#""comment": "a\n[auto]\r\u001b", "client-classes": [{ "name": "\"]\n", "test": "'''\"\n" }, { "name": "ä" }],
        "option-def": [{ "name": "x", "code": 300, "type": "empty", "encapsulate": "dhcp6" }], "option-data": [{ "name": "x" }]"#;
    let network = network(&import(&format!("{{ \"Dhcp6\": {{ {odd}, {SUBNET} }} }}")));
    assert_eq!(
        network
            .classes
            .iter()
            .map(|class| class.name.as_str())
            .collect::<Vec<_>>(),
        ["unnamed-2", "unnamed"]
    );
    assert!(network.to_wire().auto.is_none() && network.options.is_empty());
    for at in (0..CAMPUS.len() - 3).step_by(7) {
        let _ = import_files(&[(
            "kea.conf",
            format!("{}{}", &CAMPUS[..at], &CAMPUS[at + 3..]).as_bytes(),
        )]);
    }
}

#[test]
fn adjusts_subnets_that_are_not_valid_links() {
    let network = network(&import(
        r#"{ "Dhcp6": { "relay-supplied-options": ["110", "dns-servers"], "subnet6": [
            { "id": 1, "subnet": "2001:db8::/46", "pd-pools": [{ "prefix": "2001:db8:1::", "prefix-len": 48, "delegated-len": 56 }] },
            { "id": 2, "subnet": "2001:db8:9::/64", "reservations": [{ "duid": "00030001", "ip-addresses": ["2001:db8:9::1"] }] }] } }"#,
    ));
    let on_link: Vec<_> = network.links[0]
        .prefixes
        .iter()
        .map(ToString::to_string)
        .collect();
    assert_eq!(on_link, ["2001:db8::/48", "2001:db8:2::/47"]);
    assert_eq!(
        (
            network.pools.len(),
            network.hosts.len(),
            &network.relay_supplied[..]
        ),
        (1, 1, &[23, 65][..])
    );
}

#[test]
fn host_inherits_subnet_settings_and_always_send() {
    let imported = import(
        r#"{ "Dhcp6": { "option-data": [{ "code": 23, "data": "::1", "always-send": true },
                { "space": "vendor-4491", "code": 33, "data": "cm", "always-send": true }],
            "shared-networks": [{ "name": "n", "subnet6": [
                { "subnet": "2001:db8:1::/64", "pools": [{ "pool": "2001:db8:1::/80" }] },
                { "subnet": "2001:db8:2::/64", "valid-lifetime": 2400, "client-class": "a", "option-data": [{ "code": 23, "data": "::2" }],
                  "reservations": [{ "duid": "00030001", "ip-addresses": ["2001:db8:2::7"] }] }] }] } }"#,
    );

    let network = network(&imported);
    let host = &network.to_wire().hosts[0];
    let global = network.to_wire().options.as_ref().unwrap();
    assert_eq!(
        (host.preferred_lifetime_secs, host.valid_lifetime_secs),
        (1500, 2400)
    );
    assert_eq!(option(host.options.as_ref(), 23), format!("{:032x}", 2));
    assert!(
        host.options
            .iter()
            .chain([global])
            .flat_map(|all| &all.options)
            .all(|option| option.forced)
    );
    assert!(
        imported
            .report
            .text(false)
            .contains("even if the client is not in the subnet's classes")
    );
}

#[test]
fn classes_share_one_list_of_overriding_links() {
    let own = r#""option-data": [{ "code": 23, "data": "::1" }]"#;
    let each = |count: usize, one: &dyn Fn(usize) -> String| {
        (1..=count).map(one).collect::<Vec<_>>().join(",")
    };
    let classes = each(100, &|n| {
        format!(r#"{{ "name": "c{n}", "test": "known", {own} }}"#)
    });
    let subnets = each(300, &|n| {
        format!(r#"{{ "subnet": "2001:db8:{n}::/64", {own} }}"#)
    });
    let text =
        format!(r#"{{ "Dhcp6": {{ "client-classes": [{classes}], "subnet6": [{subnets}] }} }}"#);
    assert_eq!(network(&import(&text)).classes.len(), 201);
}

#[test]
fn reserved_prefix_inherits_lifetime_and_fully_delegated_subnet_is_reported() {
    let imported = import(
        r#"{ "Dhcp6": { "subnet6": [
            { "subnet": "2001:db8:3::/48", "pd-pools": [{ "prefix": "2001:db8:3::", "prefix-len": 48, "delegated-len": 56 }] },
            { "subnet": "2001:db8:2::/64", "valid-lifetime": 2600, "reservations": [{ "duid": "00030001", "prefixes": ["2001:db8:e000::/56"] }] }] } }"#,
    );
    assert_eq!(fixed_secs(&network(&imported), 0), 2600);
    assert!(
        imported
            .report
            .text(false)
            .contains("subnet6[1].subnet: delegated prefixes are excluded")
    );
}

#[test]
fn automatic_subnet_ids_match_kea() {
    let shared =
        r#""shared-networks": [{ "name": "n", "subnet6": [{ "subnet": "2001:db8:2::/64" }] }]"#;
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(&file, format!(r#"{{ "Dhcp6": {{ {SUBNET}, {shared} }} }}"#)).unwrap();
    let subnets = Subnets::read(file.path()).unwrap();
    let numbers = ["2001:db8::1/128", "2001:db8:2::1/128"]
        .map(|address| subnets.id_for_address(address.parse().unwrap()));
    assert_eq!(numbers, [Some(2), Some(1)]);
}

#[test]
fn host_uses_subnet_settings_wherever_it_is_declared() {
    let imported = import(
        r#"{ "Dhcp6": { "reservations-global": true,
            "reservations": [{ "duid": "00030002", "ip-addresses": ["2001:db8:2::5"], "prefixes": ["2001:db8:c000::/48"] }],
            "subnet6": [
                { "id": 1, "subnet": "2001:db8:2::/64", "valid-lifetime": 600,
                  "pd-pools": [{ "prefix": "2001:db8:8::", "prefix-len": 48, "delegated-len": 56 }],
                  "reservations": [{ "duid": "00030001020000000001", "ip-addresses": ["2001:db8:2::12"] },
                                   { "hw-address": "02:00:00:00:00:01", "ip-addresses": ["2001:db8:2::11"] }] },
                { "subnet": "fe80::/64", "interface": "a" }, { "subnet": "::/0", "interface": "b" }],
            "shared-networks": [{ "name": "n", "subnet6": [
                { "id": 8, "subnet": "2001:db8:3::/64", "option-data": [{ "code": 23, "data": "::1" }], "reservations": [{ "duid": "00030003" }] },
                { "id": 9, "subnet": "2001:db8:4::/64" }] }] } }"#,
    );
    let network = network(&imported);
    let [by_hardware, _, without_fixed] = &network.to_wire().hosts[..] else {
        panic!("{}", imported.text)
    };
    assert_eq!(
        (fixed_secs(&network, 0), fixed_secs(&network, 1)),
        (600, 600)
    );
    assert_eq!(
        (by_hardware.link_layer.len(), &without_fixed.options),
        (8, &None)
    );
    assert!(!imported.report.text(false).contains("unknown parameter"));
}

#[test]
fn relay_address_in_another_subnet_merges_the_subnets() {
    let network = network(&import(
        r#"{ "Dhcp6": { "subnet6": [
            { "subnet": "2001:db8:5::/64", "pools": [{ "pool": "2001:db8:5::/80" }] },
            { "subnet": "2001:db8:6::/64", "client-class": "phones", "relay": { "ip-addresses": ["2001:db8:5::1"] }, "pools": [{ "pool": "2001:db8:6::/80" }] }] } }"#,
    ));
    let classes: Vec<_> = network
        .pools
        .iter()
        .map(|pool| pool.classes.concat())
        .collect();
    assert_eq!(
        (network.links.len(), &classes[..]),
        (1, &["phones".to_owned(), String::new()][..])
    );
}

#[test]
fn relays_in_a_transit_subnet_choose_their_own_links() {
    let network = network(&import(
        r#"{ "Dhcp6": { "subnet6": [
            { "subnet": "2001:db8:1::/64", "pools": [{ "pool": "2001:db8:1:0:1::/80" }] },
            { "subnet": "2001:db8:2::/64", "relay": { "ip-addresses": ["2001:db8:1::2"] }, "pools": [{ "pool": "2001:db8:2::/80" }] },
            { "subnet": "2001:db8:3::/64", "relay": { "ip-addresses": ["2001:db8:1::3"] }, "client-class": "a" }] } }"#,
    ));
    let link_of = |last| {
        network
            .link_at(format!("2001:db8:1::{last}/128").parse().unwrap())
            .unwrap()
            .id
            .0
    };
    assert_eq!([1, 2, 3].map(link_of), [1, 2, 3]);
}

#[test]
fn guarded_subnet_with_two_relays_merges_and_pool_may_span_split_prefixes() {
    let link_count = |guard: &str| {
        let file = r#"{ "Dhcp6": { "client-classes": [{ "name": "a", "test": "option[16].exists" }], "subnet6": [
            { "subnet": "2001:db8:1::/64", "pools": [{ "pool": "2001:db8:1::100 - 2001:db8:1::2ff" }] },
            { "subnet": "2001:db8:2::/64", GUARD "relay": { "ip-addresses": ["2001:db8:1::1", "2001:db8:1::2"] } }] } }"#;
        network(&import(&file.replace("GUARD", guard))).links.len()
    };
    assert_eq!([r#""client-class": "a","#, ""].map(link_count), [1, 2]);
}

/// Imports the members of `Dhcp6`, all of which must be converted. Returns the network file and the report.
fn import_completely(members: &str) -> (toml::Table, String) {
    let imported = import(&format!(r#"{{ "Dhcp6": {{ {members} }} }}"#));
    let report = imported.report.text(false);
    assert!(!imported.report.affects_clients(), "{report}");
    network(&imported);
    (imported.text.parse().unwrap(), report)
}

/// The value at a dotted path in each table of a kind, without quotes. Empty where it is missing.
fn column(file: &toml::Table, kind: &str, path: &str) -> Vec<String> {
    let cell = |table| {
        path.split('.')
            .try_fold(table, toml::Value::get)
            .map(|value| value.to_string().replace('"', ""))
    };
    file[kind]
        .as_array()
        .unwrap()
        .iter()
        .map(|table| cell(table).unwrap_or_default())
        .collect()
}

#[test]
fn json_escapes_are_bytes() {
    let network = network(&import(
        r#"{ "Dhcp6": { "option-def": [{ "name": "site", "code": 1001, "type": "string" }],
            "option-data": [{ "code": 59, "data": "a:\u00c3\u00a9é" }, { "name": "site", "data": "b\u00fc" }],
            "subnet6": [{ "subnet": "2001:db8::/64", "interface-id": "\u0000\u00c8" }] } }"#,
    ));
    let wire = network.to_wire();
    assert_eq!(
        [59, 1001].map(|code| option(wire.options.as_ref(), code)),
        ["613ac3a9c3a9", "62fc"]
    );
    assert_eq!(wire.links[0].selectors[0].interface_id, [0, 200]);
}

#[test]
fn interface_id_precedes_relay_and_lowest_id_wins() {
    let (file, _) = import_completely(
        r#""subnet6": [
            { "id": 1, "subnet": "3fff:1::/64", "relay": { "ip-address": "3fff::9" }, "interface-id": "a" },
            { "id": 2, "subnet": "3fff:2::/64", "relay": { "ip-address": "3FFF:0::9" }, "interface-id": "b" },
            { "id": 4, "subnet": "3fff:4::/64", "relay": { "ip-address": "3fff::8" } },
            { "id": 3, "subnet": "3fff:3::/64", "relay": { "ip-address": "3fff::8" } }]"#,
    );
    assert_eq!(
        column(&file, "link", "prefixes"),
        [
            "[3fff:2::/64]",
            "[3fff:3::/64, 3fff::8/128]",
            "[3fff:4::/64]",
            "[3fff:1::/64]"
        ]
    );
    assert_eq!(
        column(&file, "link", "select"),
        [
            "[{ interface_id = b }]",
            "",
            "",
            "[{ interface_id = a }, { relay = 3fff::9 }]"
        ]
    );
}

#[test]
fn pools_are_cut_around_subnets_and_relays() {
    let (file, _) = import_completely(
        r#""subnet6": [
            { "subnet": "3fff:1::/64", "pools": [{ "pool": "3fff:1::1 - 3fff:1::99" }],
              "pd-pools": [{ "prefix": "3fff:1::", "prefix-len": 48, "delegated-len": 56 }] },
            { "subnet": "3fff:2::/48", "relay": { "ip-address": "3fff:1::7" } },
            { "subnet": "3fff:2:0:1::/64" },
            { "subnet": "::/0", "interface": "eth0", "pools": [{ "pool": "3fff:3::/112" }] }]"#,
    );
    assert_eq!(
        column(&file, "pool", "addresses"),
        [
            "3fff:1::1-3fff:1::6",
            "3fff:1::8-3fff:1::99",
            "",
            "3fff:3::/112"
        ]
    );
    assert_eq!(
        column(&file, "pool", "prefixes")[2],
        "3fff:1:0:100::-3fff:1:0:ff00::"
    );
}

#[test]
fn classes_are_in_the_order_in_which_kea_assigns_them() {
    let (file, _) = import_completely(
        r#""client-classes": [
            { "name": "a", "only-if-required": true, "test": "known" },
            { "name": "b", "only-in-additional-list": true },
            { "name": "guest", "test": "unknown" },
            { "name": "SPAWN_port_x_1" },
            { "name": "port", "template-test": "relay6[0].option[18].hex" },
            { "name": "y", "test": "member('SPAWN_port_y') and member('HA_one')" },
            { "name": "staff" },
            { "name": "VENDOR_CLASS_docsis3.0" }],
        "subnet6": [{ "id": 1, "subnet": "3fff::/64", "require-client-classes": ["b", "a"] }]"#,
    );
    assert_eq!(
        column(&file, "class", "test"),
        [
            "vendor-class[0].data[*] == 'docsis3.0'",
            "",
            "relay6[0].option[18].hex == 'x_1'",
            "relay6[0].option[18].hex == 'y'",
            "relay6[0].option[18].hex != ''",
            "member('spawn-port-y') and member('ALL')",
            "unknown",
            "link('subnet-1')",
            "link('subnet-1') and (known)"
        ]
    );
}

#[test]
fn hosts_get_required_classes_and_those_of_an_early_lookup() {
    let (file, _) = import_completely(
        r#""client-classes": [{ "name": "boot", "only-if-required": true, "test": "option[61].exists" }],
        "early-global-reservations-lookup": true,
        "reservations": [{ "duid": "00030001", "client-classes": ["staff"], "ip-addresses": ["3fff:2::7"] }],
        "shared-networks": [{ "name": "n", "subnet6": [
            { "id": 1, "subnet": "3fff:1::/64", "require-client-classes": ["boot"],
              "reservations": [{ "duid": "00030001", "ip-addresses": ["3fff:1::7"] }] },
            { "id": 2, "subnet": "3fff:2::/64" }] }]"#,
    );
    assert_eq!(
        column(&file, "class", "test")[2],
        "member('subnet-1-hosts') and (option[61].exists)"
    );
    assert_eq!(
        column(&file, "host", "classes"),
        ["[staff, subnet-1-hosts]", "[staff]"]
    );
    assert_eq!(column(&file, "host", "addresses"), ["[3fff:1::7]", ""]);
}

#[test]
fn never_send_overrides_narrower_scopes() {
    let (file, report) = import_completely(
        r#""option-def": [{ "name": "offset", "code": 1001, "type": "int16" }],
        "option-data": [{ "code": 23, "data": "::1" }, { "name": "offset", "data": "-2" }],
        "client-classes": [
            { "name": "a", "test": "known", "option-data": [{ "code": 23, "data": "::2" }] }, { "name": "a-options" }],
        "subnet6": [{ "id": 1, "subnet": "3fff::/64",
            "option-data": [{ "code": 23, "never-send": true }, { "space": "vendor-4491", "code": 33, "never-send": true }],
            "reservations": [{ "duid": "00030001", "option-data": [{ "code": 23, "data": "::3" }] }] }]"#,
    );
    assert_eq!(
        column(&file, "link", "options.unset"),
        ["[dns_servers, vendor_options.4491.33]"]
    );
    assert_eq!(column(&file, "host", "options"), [""]);
    assert_eq!(
        column(&file, "class", "test")[2],
        "member('a') and not link('subnet-1')"
    );
    assert!(report.contains("moved to class a-options-2,"), "{report}");
    assert_eq!(file["options"]["offset"].as_integer(), Some(-2));
}

#[test]
fn flex_id_becomes_a_relay_identifier() {
    for (option, id, key, expected) in [
        ("18", "'port 7'", "interface_id", "port 7"),
        ("remote-id", "00:00:0d:e9:61:62", "remote_id", "3561:ab"),
        ("38", "00ff", "subscriber_id", "0x00ff"),
    ] {
        let (file, _) = import_completely(&format!(
            r#""host-reservation-identifiers": ["flex-id"],
            "hooks-libraries": [{{ "library": "libdhcp_flex_id.so",
                "parameters": {{ "identifier-expression": "relay6[0].option[{option}].hex" }} }}],
            "subnet6": [{{ "subnet": "3fff::/64", "reservations": [{{ "flex-id": "{id}" }}, {{ "duid": "00030001" }}] }}]"#
        ));
        assert_eq!(column(&file, "host", key), [expected]);
    }
}

#[test]
fn replace_client_id_and_ignore_iaid_become_identify_by() {
    const PORT: &str = "relay6[0].option[18].hex";
    const BOTH: &str = "concat(relay6[0].option[37].hex, relay6[0].option[18].hex)";
    for (expression, flag, of_link, key, value, of_global) in [
        (
            PORT,
            "replace-client-id",
            PORT,
            "interface_id",
            "p1",
            "interface_id",
        ),
        (PORT, "ignore-iaid", "duid", "interface_id", "p1", ""),
        (BOTH, "replace-client-id", BOTH, "duid", "00:00:70:31", ""),
    ] {
        let (file, _) = import_completely(&format!(
            r#""host-reservation-identifiers": ["flex-id"], "reservations-global": true,
            "hooks-libraries": [{{ "library": "libdhcp_flex_id.so",
                "parameters": {{ "identifier-expression": "{expression}", "{flag}": true }} }}],
            "reservations": [{{ "flex-id": "'p1'", "prefixes": ["3fff:f::/56"] }}],
            "subnet6": [{{ "subnet": "3fff:1::/64" }}, {{ "subnet": "3fff:2::/64" }}]"#
        ));
        assert_eq!(column(&file, "link", "identify_by"), [of_link; 2]);
        let host =
            [key, "identify_by", "link", "prefixes"].map(|key| column(&file, "host", key).concat());
        assert_eq!(host, [value, of_global, "", "[3fff:f::/56]"]);
    }
}

#[test]
fn names_are_qualified_with_the_suffix_of_their_subnet() {
    let (file, _) = import_completely(
        r#""dhcp-ddns": { "qualifying-suffix": "example.org." }, "reservations-global": true,
        "reservations": [{ "duid": "00030002", "hostname": "roaming" }],
        "subnet6": [
            { "subnet": "3fff:1::/64", "reservations": [{ "duid": "00030001", "hostname": "my_pc.lab" }] },
            { "subnet": "3fff:2::/64", "ddns-qualifying-suffix": "",
              "reservations": [{ "duid": "00030001", "hostname": "pc.lab" }] }]"#,
    );
    assert_eq!(
        column(&file, "host", "hostname"),
        ["my-pc.lab.example.org", "pc.lab", "roaming"]
    );
}

#[test]
fn subnet_options_in_a_shared_network_reach_stateless_clients_and_yield_to_pools() {
    let (file, _) = import_completely(
        r#""shared-networks": [{ "name": "n", "subnet6": [
            { "subnet": "3fff:1::/64", "option-data": [{ "code": 23, "data": "::1" }], "pools": [{ "pool": "3fff:1::/80" }],
              "pd-pools": [{ "prefix": "3fff:9::", "prefix-len": 48, "delegated-len": 56,
                             "option-data": [{ "code": 23, "data": "::9" }] }] },
            { "subnet": "3fff:2::/64", "option-data": [{ "code": 23, "data": "::2" }] }] }]"#,
    );
    assert_eq!(column(&file, "link", "options.dns_servers"), ["[::1]"]);
    assert_eq!(
        column(&file, "pool", "options.dns_servers"),
        ["[::9]", "[::1]"]
    );
}

#[test]
fn option_148_enables_registration_where_kea_sends_it() {
    let (file, _) = import_completely(
        r#""subnet6": [{ "id": 1, "subnet": "3fff:1::/64" },
            { "id": 2, "subnet": "3fff:2::/64", "option-data": [{ "name": "addr-reg-enable", "data": "" }] }]"#,
    );
    assert_eq!(column(&file, "link", "register_addresses"), ["", "true"]);

    let (file, _) = import_completely(
        r#""option-data": [{ "code": 148 }], "subnet6": [{ "id": 1, "subnet": "3fff:1::/64" },
            { "id": 2, "subnet": "3fff:2::/64", "option-data": [{ "code": 148, "never-send": true }] }]"#,
    );
    assert_eq!(column(&file, "link", "register_addresses"), ["true", ""]);
}

#[test]
fn the_reject_class_gets_no_leases_unless_a_subnet_serves_it() {
    let class = r#""client-classes": [{ "name": "REJECT", "test": "unknown" }]"#;
    let host = r#""reservations-global": true, "reservations": [{ "duid": "00030001", "client-classes": ["REJECT"] }]"#;
    for members in [class, host] {
        let (file, report) = import_completely(&format!("{members}, {SUBNET}"));
        assert_eq!(column(&file, "class", "drop"), ["", "true"]);
        assert!(report.contains("NoAddrsAvail"), "{report}");
    }

    let (file, _) = import_completely(&format!(
        r#"{class}, "subnet6": [{{ "subnet": "3fff::/64", "client-class": "REJECT" }}]"#
    ));
    assert_eq!(column(&file, "class", "drop"), [""]);
}

#[test]
fn a_reservation_that_is_repeated_in_several_subnets_becomes_one_host() {
    let (file, _) = import_completely(
        r#""subnet6": [{ "id": 3, "subnet": "3fff:3::/64", "reservations": [
            { "duid": "00:03:00:02", "prefixes": ["3fff:A::/56"] }, { "duid": "00030001", "ip-addresses": ["3fff:3::1"] }] }],
        "shared-networks": [{ "name": "both", "subnet6": [
            { "id": 1, "subnet": "3fff:1::/64", "reservations": [
                { "duid": "00030001", "ip-addresses": ["3fff:1::1"] }, { "duid": "00030002", "prefixes": ["3fff:a::/56"] }] },
            { "id": 2, "subnet": "3fff:2::/64", "reservations": [
                { "duid": "00030001", "ip-addresses": ["3fff:2::1"] }, { "duid": "00030002", "prefixes": ["3fff:a::/56"] }] }] }]"#,
    );

    assert_eq!(column(&file, "host", "link"), ["both", "", "subnet-3"]);
    assert_eq!(
        column(&file, "host", "addresses"),
        ["[3fff:1::1, 3fff:2::1]", "", "[3fff:3::1]"]
    );
    assert_eq!(column(&file, "host", "prefixes"), ["", "[3fff:a::/56]", ""]);
}

#[test]
fn a_global_reservation_that_a_pool_ties_to_its_link_is_reported() {
    for (prefix, is_tied) in [("3fff:a:0:100::/56", true), ("3fff:b::/56", false)] {
        let (_, report) = import_completely(&format!(
            r#""reservations-global": true, "reservations": [{{ "duid": "00030001", "prefixes": ["{prefix}"] }}],
            "subnet6": [{{ "subnet": "3fff:1::/64" }},
                {{ "subnet": "3fff:2::/64", "pd-pools": [{{ "prefix": "3fff:a::", "prefix-len": 48, "delegated-len": 56 }}] }}]"#
        ));
        assert_eq!(
            report.contains("applies only on the link"),
            is_tied,
            "{report}"
        );
    }
}

#[test]
fn a_link_can_be_added_in_the_short_form() {
    let mut imported = import(CAMPUS);
    imported.text += r#"
[[link]]
name = "new"
prefixes = ["2001:db8:9::/64"]
pool = [{ addresses = "2001:db8:9::/80" }]
"#;

    let network = network(&imported);
    assert!(network.link_named("new").is_some());
    assert_eq!(network.relationships[0].pools.len(), network.pools.len());
}
