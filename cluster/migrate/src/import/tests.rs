//! Tests that a Kea configuration converts to an equivalent network and that every parameter is reported.

use std::fs;

use leasehold_proto::network::Network;
use leasehold_proto::v1;

use super::kea;
use super::kea::subnet_ids::Subnets;
use super::report::Verdict;
use super::*;

const CAMPUS: &str = include_str!("kea-dhcp6.conf");
const SUBNET: &str = r#""subnet6": [{ "subnet": "2001:db8::/64", "pools": [{ "pool": "2001:db8::/80" }] }]"#;

/// Imports the first of these files.
fn import_files(files: &[(&str, &[u8])]) -> Result<Imported, String> {
    let dir = tempfile::tempdir().unwrap();
    files.iter().for_each(|(name, bytes)| fs::write(dir.path().join(name), bytes).unwrap());
    let (file, frontend) = (dir.path().join(files[0].0), vec![FrontendId::new("fe-a").unwrap()]);
    kea::import(&Settings { file, frontend, ..Settings::default() })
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
    network.fixed_terms(host, link, host.fixed[0], Default::default()).valid.to_wire()
}

fn option(options: Option<&v1::DhcpOptions>, code: u32) -> String {
    let found = options.into_iter().flat_map(|options| &options.options).find(|option| option.code == code);
    found.into_iter().flat_map(|option| &option.data).map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn subnets_become_links_with_their_pools_and_hosts() {
    let network = network(&import(CAMPUS));
    let wire = network.to_wire();
    let links: Vec<_> = network
        .links
        .iter()
        .map(|link| {
            let prefixes: Vec<_> = link.prefixes.iter().map(|prefix| prefix.ip().to_string()).collect();
            format!("{} {} {} {:?}", link.name, prefixes.join("+"), link.rapid_commit, link.classes)
        })
        .collect();
    assert_eq!(
        links,
        [
            "subnet-1 2001:db8:1::+2001:db8:ff::1 true []",
            r#"cable 2001:db8:2::+2001:db8:3:: false ["cable-modems"]"#
        ]
    );
    let pools: Vec<_> =
        wire.pools.iter().map(|pool| (pool.valid_lifetime_secs, pool.classes.concat())).collect();
    assert_eq!(
        pools,
        [(4000, ""), (4000, ""), (8000, ""), (4000, "staff-and-known")]
            .map(|(secs, class)| (secs, class.to_owned()))
    );
    assert_eq!(wire.pools[0].lifetimes.unwrap().t1_permille, 333);
    assert_eq!(wire.pools[1].exclude, Some(v1::PrefixExclude { length_bits: 64, subnet: 3 }));
    assert_eq!(wire.relationships[0].pools[0], "subnet-3-addresses");
    assert_eq!(wire.relationships[0].server_duid, [0, 1, 0, 1, 0, 0, 0, 1, 0x52, 0x54, 0, 0x12, 0x34, 0x56]);
    let [host] = &wire.hosts[..] else { panic!("{:?}", wire.hosts) };
    assert_eq!((host.name.as_str(), &host.link_layer[2..]), ("printer", &[0x52, 0x54, 0, 1, 2, 3][..]));
}

#[test]
fn option_bytes_and_class_order_match_kea() {
    let network = network(&import(CAMPUS));
    let wire = network.to_wire();
    let classes: Vec<_> =
        wire.classes.iter().map(|class| format!("{}: {}", class.name, class.test)).collect();
    assert_eq!(
        classes,
        [
            "staff: ",
            "known: member('KNOWN')",
            "cable-modems: vendor.enterprise == 4491",
            "cable-modems-options: member('cable-modems') and not link('subnet-1')",
            "drop: member('cable-modems') and unknown",
            "boot: pool('subnet-1-addresses') and (option[61].exists)",
            "staff-and-known: member('staff') and member('known')",
        ]
    );
    assert_eq!((wire.classes[2].preference, wire.classes[4].drop), (Some(255), true));
    assert_eq!(option(wire.options.as_ref(), 252), "687474703a2f2f70726f78792f612c62");
    assert_eq!(option(wire.links[0].options.as_ref(), 23), "20010db8000000000000000000000099");
    assert_eq!(option(wire.classes[3].options.as_ref(), 23), "20010db800000000000000000000000c");
    assert_eq!(
        option(wire.classes[2].options.as_ref(), 17),
        "0000118b0020001020010db800000000000000000000006900210006636d2e636667"
    );
    assert_eq!(
        option(wire.pools[2].options.as_ref(), 94),
        "00590018010018c00002004020010db800010000005d000400043000005a001020010db800000000000000000000000b"
    );
}

#[test]
fn reports_skipped_parameters_by_line_and_keeps_comments() {
    let Imported { text, report, .. } = import(CAMPUS);
    let skipped = report.entries.iter().filter(|entry| matches!(entry.verdict, Verdict::Skipped(_)));
    let skipped: Vec<_> = skipped
        .map(|entry| format!("{} {}", entry.location.rsplit(':').next().unwrap(), entry.parameter))
        .collect();
    assert_eq!(
        skipped,
        [
            "3 interfaces-config",
            "12 option-data[4]",
            "34 subnet6[1].reservations[2]",
            "35 subnet6[1].reservations[3]",
            "45 hooks-libraries[1]",
            "46 valid-lifetme"
        ]
    );
    assert!(
        report
            .text(false)
            .contains("renew-timer: converted to 0.333 of the preferred lifetime (about 999 s)")
    );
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
    let utf_16: Vec<u8> = format!("\u{feff}{CAMPUS}").encode_utf16().flat_map(u16::to_le_bytes).collect();
    let (head, tail) = CAMPUS.split_at(CAMPUS.find("\"subnet6\"").unwrap());
    let (windows, including) =
        (format!("\u{feff}{}", CAMPUS.replace('\n', "\r\n")), format!("{head}<?include \"tail.json\"?>"));
    let response = format!("[{{ \"result\": 0, \"arguments\": {CAMPUS} }}]");
    for bytes in [windows.as_bytes(), &utf_16, including.as_bytes(), response.as_bytes()] {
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
        ("\n<?include \"gone.json\"?>", ":2: gone.json: cannot read the file"),
        (&"[".repeat(100_000), "more than 64"),
    ] {
        let error = import_files(&[("kea.conf", text.as_bytes())]).err().unwrap();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn input_is_escaped_and_corrupt_input_does_not_panic() {
    let odd = r#""comment": "a\n[auto]\r\u001b", "client-classes": [{ "name": "\"]\n", "test": "'''\"\n" }, { "name": "ä" }],
        "option-def": [{ "name": "x", "code": 300, "type": "empty", "encapsulate": "dhcp6" }], "option-data": [{ "name": "x" }]"#;
    let network = network(&import(&format!("{{ \"Dhcp6\": {{ {odd}, {SUBNET} }} }}")));
    assert_eq!(
        network.classes.iter().map(|class| class.name.as_str()).collect::<Vec<_>>(),
        ["unnamed", "unnamed-2"]
    );
    assert!(network.to_wire().auto.is_none() && network.options.is_empty());
    for at in (0..CAMPUS.len() - 3).step_by(7) {
        let _ = import_files(&[("kea.conf", format!("{}{}", &CAMPUS[..at], &CAMPUS[at + 3..]).as_bytes())]);
    }
}

#[test]
fn adjusts_subnets_that_are_not_valid_links() {
    let network = network(&import(
        r#"{ "Dhcp6": { "relay-supplied-options": ["110", "dns-servers"], "subnet6": [
            { "id": 1, "subnet": "2001:db8::/46", "pd-pools": [{ "prefix": "2001:db8:1::", "prefix-len": 48, "delegated-len": 56 }] },
            { "id": 2, "subnet": "2001:db8:9::/64", "reservations": [{ "duid": "00030001", "ip-addresses": ["2001:db8:9::1"] }] }] } }"#,
    ));
    let on_link: Vec<_> = network.links[0].prefixes.iter().map(ToString::to_string).collect();
    assert_eq!(on_link, ["2001:db8::/48", "2001:db8:2::/47"]);
    assert_eq!(
        (network.pools[1].renew_only, network.hosts.len(), &network.relay_supplied[..]),
        (true, 1, &[23, 65][..])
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
    let (host, global) = (&network.to_wire().hosts[0], network.to_wire().options.as_ref().unwrap());
    assert_eq!((host.preferred_lifetime_secs, host.valid_lifetime_secs), (1500, 2400));
    assert_eq!(option(host.options.as_ref(), 23), format!("{:032x}", 2));
    assert!(host.options.iter().chain([global]).flat_map(|all| &all.options).all(|option| option.forced));
    assert!(imported.report.text(false).contains("even if the client is not in the subnet's classes"));
}

#[test]
fn classes_share_one_list_of_overriding_links() {
    let own = r#""option-data": [{ "code": 23, "data": "::1" }]"#;
    let each =
        |count: usize, one: &dyn Fn(usize) -> String| (1..=count).map(one).collect::<Vec<_>>().join(",");
    let classes = each(100, &|n| format!(r#"{{ "name": "c{n}", "test": "known", {own} }}"#));
    let subnets = each(300, &|n| format!(r#"{{ "subnet": "2001:db8:{n}::/64", {own} }}"#));
    let text = format!(r#"{{ "Dhcp6": {{ "client-classes": [{classes}], "subnet6": [{subnets}] }} }}"#);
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
    assert!(imported.report.text(false).contains("subnet6[1].subnet: delegated prefixes are excluded"));
}

#[test]
fn automatic_subnet_ids_match_kea() {
    let shared = r#""shared-networks": [{ "name": "n", "subnet6": [{ "subnet": "2001:db8:2::/64" }] }]"#;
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
                { "subnet": "2001:db8:2::/64", "valid-lifetime": 600,
                  "pd-pools": [{ "prefix": "2001:db8:8::", "prefix-len": 48, "delegated-len": 56 }],
                  "reservations": [{ "duid": "00030001020000000001", "ip-addresses": ["2001:db8:2::12"] },
                                   { "hw-address": "02:00:00:00:00:01", "ip-addresses": ["2001:db8:2::11"] }] },
                { "subnet": "fe80::/64", "interface": "a" }, { "subnet": "::/0", "interface": "b" }],
            "shared-networks": [{ "name": "n", "subnet6": [
                { "subnet": "2001:db8:3::/64", "option-data": [{ "code": 23, "data": "::1" }], "reservations": [{ "duid": "00030003" }] },
                { "id": 9, "subnet": "2001:db8:4::/64" }] }] } }"#,
    );
    let network = network(&imported);
    let [by_hardware, _, without_fixed] = &network.to_wire().hosts[..] else { panic!("{}", imported.text) };
    assert_eq!((fixed_secs(&network, 0), fixed_secs(&network, 1)), (600, 600));
    assert_eq!((by_hardware.link_layer.len(), &without_fixed.options), (8, &None));
    assert!(!imported.report.text(false).contains("unknown parameter"));
}

#[test]
fn relay_address_in_another_subnet_merges_the_subnets() {
    let network = network(&import(
        r#"{ "Dhcp6": { "subnet6": [
            { "subnet": "2001:db8:5::/64", "client-class": "phones", "pools": [{ "pool": "2001:db8:5::/80" }] },
            { "subnet": "2001:db8:6::/64", "relay": { "ip-addresses": ["2001:db8:5::1"] }, "pools": [{ "pool": "2001:db8:6::/80" }] }] } }"#,
    ));
    let classes: Vec<_> = network.pools.iter().map(|pool| pool.classes.concat()).collect();
    assert_eq!((network.links.len(), &classes[..]), (1, &["phones".to_owned(), String::new()][..]));
}

#[test]
fn relays_in_a_transit_subnet_choose_their_own_links() {
    let network = network(&import(
        r#"{ "Dhcp6": { "subnet6": [
            { "subnet": "2001:db8:1::/64", "pools": [{ "pool": "2001:db8:1:0:1::/80" }] },
            { "subnet": "2001:db8:2::/64", "relay": { "ip-addresses": ["2001:db8:1::2"] }, "pools": [{ "pool": "2001:db8:2::/80" }] },
            { "subnet": "2001:db8:3::/64", "relay": { "ip-addresses": ["2001:db8:1::3"] }, "client-class": "a" }] } }"#,
    ));
    let link_of = |last| network.link_at(format!("2001:db8:1::{last}/128").parse().unwrap()).unwrap().id.0;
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
