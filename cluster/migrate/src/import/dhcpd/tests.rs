//! Tests that a dhcpd configuration converts to an equivalent network and that every statement is reported.

use std::path::Path;

use leasehold_client::hosts::read_hosts;
use leasehold_config::NetworkConfig;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;

use super::*;
use crate::import::report::Verdict;

const CAMPUS: &str = include_str!("../dhcpd6.conf");

fn convert(text: &str, hosts: Option<&str>) -> Result<Imported, String> {
    let dir = tempfile::tempdir().unwrap();
    let file = dir.path().join("dhcpd6.conf");
    let frontend = vec![FrontendId::new("fe-a").unwrap()];
    std::fs::write(&file, text).unwrap();
    import(&Settings {
        file,
        frontend,
        hosts: hosts.map(Into::into),
        ..Settings::default()
    })
}

fn network(imported: &Imported) -> v1::Network {
    let read = NetworkConfig::from_text(Path::new("n.toml"), &imported.text);
    read.unwrap_or_else(|errors| panic!("{errors}\n{}", imported.text))
        .to_wire()
}

#[test]
fn blocks_become_links_pools_classes_and_hosts() {
    let imported = convert(CAMPUS, None).unwrap();
    let network = network(&imported);
    let pools: Vec<_> = network
        .pools
        .iter()
        .map(|p| {
            format!(
                "{} {} {}",
                p.name,
                p.valid_lifetime_secs,
                p.classes.concat()
            )
        })
        .collect();
    assert_eq!(
        pools,
        [
            "2001-db8-1-64-addresses 4000 ",
            "2001-db8-1-64-prefixes 4000 ",
            "cable-addresses 4000 modems",
            "cable-addresses-2 600 staff-and-not-unknown"
        ]
    );
    let tests: Vec<_> = network
        .classes
        .iter()
        .map(|class| class.test.as_str())
        .collect();
    assert_eq!(
        tests,
        [
            "substring(option[16].hex, 6, 6) == 'docsis'",
            "relay6[-1].option[18].hex == 'port-2'",
            "relay6[-1].option[18].hex == 'port-1' or relay6[-1].option[18].hex == 'port-2'",
            "link('2001-db8-1-64') and not (option[61].hex == 0x0007)",
            "link('2001-db8-1-64') and (option[61].hex == 0x0007)",
            "(member('staff')) and not (unknown)"
        ]
    );
    let modem_options = &network.classes[0].options.as_ref().unwrap().options[0].data;
    assert!(
        modem_options == b"\0\0\x11\x8b\0\x21\0\x09modem.cfg"
            && network.merge_vendor_options.is_none()
    );
    let relationship = &network.relationships[0];
    assert_eq!(
        (relationship.preference, &relationship.server_duid[..]),
        (9, &[0, 3, 0, 1, 0x52, 0x54, 0, 0x12, 0x34, 0x56][..])
    );
    assert_eq!(
        (network.hosts.len(), &network.hosts[1].interface_id[..]),
        (2, &b"flat-7"[..])
    );
    assert_eq!(
        Vec::from_iter(network.hosts.iter().map(|host| &*host.identify_by)),
        ["", "interface_id"]
    );
    assert!(network.links.iter().all(|link| link.identify_by.is_empty()));
    assert!(
        network
            .hosts
            .iter()
            .all(|host| host.options.as_ref().unwrap().options[0].code == 23)
    );
    for comment in CAMPUS.lines().filter_map(|line| line.split_once('#')) {
        assert!(imported.text.contains(comment.1), "{comment:?}");
    }
    let skipped = imported
        .report
        .entries
        .iter()
        .filter(|entry| entry.verdict.is_omitted());
    let skipped: Vec<_> = skipped.map(|entry| entry.parameter.as_str()).collect();
    assert_eq!(
        skipped,
        ["max-lease-time 7200", "range6 2001:db8:1::/64 temporary"]
    );
}

#[test]
fn csv_hosts_match_inline_hosts() {
    let separate = convert(CAMPUS, Some("hosts.csv")).unwrap();
    let dir = tempfile::tempdir().unwrap();
    assert_eq!(network(&separate).hosts, []);
    let file = dir.path().join("hosts.csv");
    std::fs::write(&file, separate.hosts.unwrap()).unwrap();
    let inline = network(&convert(CAMPUS, None).unwrap());
    assert_eq!(
        read_hosts(&file, &inline.definitions).unwrap(),
        inline.hosts
    );
}

#[test]
fn unsupported_conditions_admit_no_clients() {
    let text = "class \"c\" { match if hardware = 1:2; }
        subnet6 2001:db8::/64 {
            pool6 { allow members of \"c\"; range6 2001:db8::/112; }
            pool6 { allow after 1 2030/01/01 00:00:00; range6 2001:db8::1:0/112; }
            if static { option dhcp6.bootfile-url \"a\"; } else { option dhcp6.bootfile-url \"b\"; }
        }";
    let network = network(&convert(text, None).unwrap());
    assert_eq!(
        (
            network.pools.len(),
            network.classes.len(),
            network.classes[0].test.as_str()
        ),
        (1, 1, "")
    );
}

#[test]
fn malformed_input_does_not_panic() {
    for at in (0..CAMPUS.len()).step_by(7) {
        let _ = convert(&CAMPUS[..at], None);
        let _ = convert(
            &format!("{}{}", &CAMPUS[..at], &CAMPUS[CAMPUS.len().min(at + 9)..]),
            None,
        );
    }
    assert!(
        convert(&"group {".repeat(10_000), None)
            .is_err_and(|error| error.contains("too many nested blocks"))
    );
    assert!(
        convert("include \"dhcpd6.conf\";", None).is_err_and(|error| error.contains("circular"))
    );
    assert!(convert(&format!("if {} {{}}", "(".repeat(10_000)), None).is_ok());
}

#[test]
fn host_inherits_from_subnet_containing_its_address() {
    let text = "host h { hardware ethernet 2:0:0:0:0:1; fixed-address6 2001:db8:2::9; }
        shared-network n {
            subnet6 2001:db8:1::/64 { default-lease-time 500; range6 2001:db8:1::/112; }
            subnet6 2001:db8:2::/64 { default-lease-time 600; option dhcp6.name-servers ::2; }
        }";
    let v1::Network { hosts, classes, .. } = network(&convert(text, None).unwrap());
    assert_eq!(
        (hosts[0].valid_lifetime_secs, &hosts[0].classes[0]),
        (600, &classes[0].name)
    );
    assert_eq!(classes[0].options.as_ref().unwrap().options[0].code, 23);
}

#[test]
fn host_precedence_is_enclosing_block_then_class_then_subnet() {
    let text = r#"class "efi" { match if known; option dhcp6.bootfile-url "class:"; default-lease-time 300; }
        shared-network n {
            subnet6 2001:db8:1::/64 { range6 2001:db8:1::/112; option dhcp6.bootfile-url "subnet:"; }
            subnet6 fe80::/64 { }
        }
        subnet6 2001:db8:3::/64 { default-lease-time 600; range6 2001:db8:3::/112;
            prefix6 2001:db8:3:: 2001:db8:3:9:: /64; }
        subnet6 2001:db8:4::/64 { option dhcp6.name-servers ::4;
            host away { hardware ethernet 2:0:0:0:0:2; fixed-address6 2001:db8:1::6; } }
        host h { hardware ethernet 2:0:0:0:0:1; fixed-address6 2001:db8:1::5; }"#;
    let v1::Network { hosts, classes, .. } = network(&convert(text, None).unwrap());
    assert_eq!(hosts[0].options.as_ref().unwrap().options[0].code, 23);
    assert_eq!(
        (hosts[1].valid_lifetime_secs, &hosts[1].options),
        (0, &None)
    );
    assert_eq!(
        (classes[0].name.as_str(), &classes[1].name),
        ("efi", &hosts[1].classes[0])
    );
}

#[test]
fn converts_network_boot_configuration() {
    let text = r#"option dhcp6.vendor-class code 16 = { integer 32, integer 16, string };
        subnet6 2001:db8::/32 {
            range6 2001:db8::/112;
            prefix6 2001:db8:100:: 2001:db8:2ff:: /56;
            option dhcp6.vendor-opts 00:00:09:bf:
                00:01:00:01:48;
            if exists user-class { option dhcp6.bootfile-url "a\0"; }
            elsif option dhcp6.user-class ~= "HTTP" { option dhcp6.vendor-class 0 10 "HTTPClient"; }
        }"#;
    let network = network(&convert(text, None).unwrap());
    let [class] = &network.classes[..] else {
        panic!("{:?}", network.classes)
    };
    let sent = &class.options.as_ref().unwrap().options[0];
    assert_eq!(
        (
            sent.code,
            sent.forced,
            class.test.contains(r"[^\x00]*(?:HTTP)")
        ),
        (16, false, true)
    );
    assert_eq!(
        network.links[0].options.as_ref().unwrap().options[0].code,
        17
    );
}

#[test]
fn group_enclosing_subnet_and_host_does_not_override_subnet() {
    let text = r#"group { option dhcp6.bootfile-url "group:";
        subnet6 2001:db8::/64 { default-lease-time 0700; option dhcp6.bootfile-url "subnet:"; range6 2001:db8::/112; }
        host h { hardware ethernet 2:0:0:0:0:1; fixed-prefix6 2001:db8:400::/56; } }"#;
    let v1::Network {
        mut hosts, links, ..
    } = network(&convert(text, None).unwrap());
    let host = hosts.remove(0);
    assert_eq!((host.valid_lifetime_secs, host.options), (0, None));
    assert_eq!(links[0].lifetimes.unwrap().valid_secs, 0o700);
}

#[test]
fn prefix_only_host_inherits_lifetimes_of_delegating_subnet() {
    let text =
        "subnet6 2001:db8:1::/64 { default-lease-time 800; prefix6 2001:db8:700:: 2001:db8:700:f00:: /56; }
        subnet6 2001:db8:2::/64 { }
        host b { hardware ethernet 2:0:0:0:0:2; fixed-prefix6 2001:db8:700:500::/56; }";
    let network = network(&convert(text, None).unwrap());
    assert_eq!(
        (
            network.hosts[0].valid_lifetime_secs,
            network.pools[0].valid_lifetime_secs
        ),
        (0, 800)
    );
}

/// The parameters whose omission affects clients.
fn left_out(imported: &Imported) -> Vec<&str> {
    let skipped = imported
        .report
        .entries
        .iter()
        .filter(|entry| matches!(entry.verdict, Verdict::Skipped(_)));
    skipped.map(|entry| entry.parameter.as_str()).collect()
}

#[test]
fn mistyped_ranges_affect_clients_but_dhcpv4_settings_do_not() {
    for range in [
        "range6 2001:db8::1 2001:db8::g",
        "range6 2001:db8::9 2001:db8::1",
        "range6 2001:db9::1 2001:db9::9",
        "range 2001:db8::1 2001:db8::9",
        "authoritative range6 2001:db8::/112",
        "option dhcp-renewal-time 60 allow leasequery",
        "log-facility local7 default-lease-time 600",
    ] {
        let text = format!(
            "option routers 192.0.2.1; ddns-update-style none; subnet6 2001:db8::/64 {{ {range}; }}"
        );
        let imported = convert(&text, None).unwrap();
        assert_eq!(
            (network(&imported).pools.len(), left_out(&imported)),
            (0, vec![range])
        );
    }
}

#[test]
fn prefix_only_hosts_need_no_link() {
    let mut text =
        "subnet6 2001:db8::/64 { } subnet6 2001:db8:1::/64 { range6 2001:db8:1::/112; }".to_owned();
    text.extend((1..9).map(|n| {
        format!(
            "host h{n} {{ hardware ethernet 2:0:0:0:0:{n}; fixed-prefix6 2001:db8:f{n}::/48; }}"
        )
    }));
    let imported = convert(&text, None).unwrap();
    assert_eq!(
        network(&imported)
            .hosts
            .iter()
            .filter(|host| host.link.is_empty())
            .count(),
        8
    );
}

#[test]
fn invalid_items_are_left_out_with_their_dependants() {
    let text = r#"subnet6 2001:db8::/64 { range6 2001:db8::/112; range6 2001:db8::/120; }
        subnet6 ff02::/64 { default-lease-time 60; range6 ff02::/112; if known { } }
        host h { hardware ethernet 2:0:0:0:0:1; fixed-address6 2001:db9::1; }"#;
    for hosts in [None, Some("hosts.csv")] {
        let imported = convert(text, hosts).unwrap();
        let v1::Network { links, pools, .. } = network(&imported);
        assert_eq!(
            (links.len(), pools.len(), pools[0].valid_lifetime_secs),
            (1, 1, 43_200)
        );
        assert_eq!(
            left_out(&imported)[1..],
            ["range6 2001:db8::/120", "subnet6 ff02::/64", "host h"]
        );
    }
}

#[test]
fn host_keeps_its_address_if_its_prefix_is_invalid() {
    let text = "subnet6 2001:db8::/64 { }
        host h { hardware ethernet 2:0:0:0:0:1; fixed-address6 2001:db8::1; fixed-prefix6 2001:db8::/64; }";
    let imported = convert(text, None).unwrap();
    assert_eq!(
        (
            network(&imported).hosts[0].fixed.len(),
            left_out(&imported).len()
        ),
        (1, 1)
    );
}

#[test]
fn server_without_subnets_serves_options() {
    let text = "option dhcp6.offset code 300 = signed integer 16; option dhcp6.offset -2;";
    let v1::Network {
        links,
        definitions,
        options,
        ..
    } = network(&convert(text, None).unwrap());
    assert_eq!((links.len(), &*definitions[0].r#type), (1, "i16"));
    assert_eq!(options.unwrap().options[0].data, [0xff, 0xfe]);
}

#[test]
fn overlapping_subnets_and_prefix_ranges_are_separated() {
    let text =
        "subnet6 2001:db8:1::/48 { range6 2001:db8:1:100::/112; prefix6 2001:db8:1:: 2001:db8:1:ff00:: /56; }
        subnet6 2001:db8:2::/64 { prefix6 2001:db8:2:: 2001:db8:2:f:: /64; }
        subnet6 2001:db8:2:5::/64 { }
        subnet6 2001:db8::/32 { }
        shared-network n { subnet6 fd00::/64 { } subnet6 fd01::/48 { prefix6 fd01:: fd01:0:0:ff00:: /56; } }";
    let imported = convert(text, None).unwrap();
    assert_eq!(
        (network(&imported).pools.len(), left_out(&imported)),
        (5, vec![])
    );
    for range in [
        ":1:200::-2001:db8:1:ff00::",
        ":2:1::-2001:db8:2:4::",
        ":2:6::-2001:db8:2:f::",
        "fd01::-",
    ] {
        assert!(imported.text.contains(range), "{range}\n{}", imported.text);
    }
}

#[test]
fn hosts_for_the_interfaces_of_one_machine_are_merged() {
    let text = "subnet6 2001:db8::/64 { }
        host wired { hardware ethernet 2:0:0:0:0:1; fixed-address6 2001:db8::5; }
        host wireless { hardware ethernet 2:0:0:0:0:2; fixed-address6 2001:db8::5; }";
    let hosts = network(&convert(text, None).unwrap()).hosts;
    assert_eq!((hosts.len(), hosts[0].other_link_layers.len()), (1, 1));
}

#[test]
fn converts_dns_updates_and_leasequery_without_revealing_secrets() {
    let text = r#"ddns-update-style interim; ignore client-updates; ddns-ttl 300; update-conflict-detection off;
        option domain-name "dyn.example.org"; allow leasequery;
        key Dhcp. { algorithm HMAC-SHA256; secret c2VjcmV0MQ==; # secret "c2VjcmV0Mg==";
        };
        key old { algorithm hmac-md5; secret "c2VjcmV0Mw=="; }
        zone Example.org. { primary 192.0.2.1, 192.0.2.2; secondary6 2001:db8::53; key dhcp; }
        zone 8.b.d.0.1.0.0.2.ip6.arpa. { primary ns.example.org.; key "old"; }
        zone 2.0.192.in-addr.arpa. { primary 192.0.2.1; }
        subnet6 2001:db8::/64 { }
        subnet6 2001:db8:1::/64 { ddns-updates off; }
        group { ddns-hostname = host-decl-name; ddns-domainname "lab.example.org";
            host my_pc { hardware ethernet 2:0:0:0:0:1; fixed-address6 2001:db8::5; } }"#;
    let imported = convert(text, None).unwrap();
    let v1::Network {
        names,
        zones,
        links,
        hosts,
        ..
    } = network(&imported);
    let names = names.unwrap();
    assert_eq!(
        (names.update(), &*names.domain, names.ttl_max_secs),
        (v1::NameUpdates::Always, "dyn.example.org", 300)
    );
    assert_eq!(
        (
            zones.len(),
            &*zones[1].name,
            zones[1].servers.len(),
            &*zones[1].key
        ),
        (2, "example.org", 3, "dhcp")
    );
    assert_eq!(
        (&links[0].names, links[1].names.as_ref().unwrap().update),
        (&None, 0)
    );
    assert_eq!(
        (&*hosts[0].hostname, left_out(&imported)),
        ("my-pc.lab.example.org", vec!["key old"])
    );
    let shown = imported.report.text(true) + &imported.text;
    assert!(
        shown.contains("no-check-with-dhcid")
            && shown.contains("# [leasequery]")
            && !shown.contains("c2Vj")
    );
    assert!(
        imported
            .keys
            .file()
            .unwrap()
            .contains("secret \"c2VjcmV0MQ==\";")
    );
}

#[test]
fn output_is_linear_or_the_file_is_refused() {
    let chain = |count| {
        let branches =
            (0..count).map(|n| format!("elsif option dhcp6.client-id = \"{n}\" {{ }}\n"));
        format!(
            "subnet6 2001:db8::/64 {{ }} if known {{ }} {}",
            branches.collect::<String>()
        )
    };
    let imported = convert(&chain(500), None).unwrap();
    assert!(network(&imported).classes.len() > 500 && left_out(&imported).is_empty());
    assert!(
        convert(&chain(10_000), None).is_err_and(|error| error.contains("more than 1024 classes"))
    );
    let options: String = (300..500)
        .map(|code| format!("option dhcp6.unknown-{code} \"{code:999}\";"))
        .collect();
    let inherited = format!("group {{ {options} {} }}", "host h { }".repeat(1000));
    assert!(convert(&inherited, None).is_err_and(|error| error.contains("too large")));
}

/// Converts hosts whose bodies depend on their number.
fn convert_hosts(count: u32, body: impl Fn(u32) -> String) -> Imported {
    let hosts = (0..count).map(|n| {
        format!(
            "host h{n} {{ hardware ethernet 2:0:0:0:{:x}:{:x}; {} }}\n",
            n / 256,
            n % 256,
            body(n)
        )
    });
    convert(
        &format!("subnet6 3fff::/64 {{ }}\n{}", String::from_iter(hosts)),
        None,
    )
    .unwrap()
}

#[test]
fn a_conditional_in_a_host_overrides_only_the_statements_before_it() {
    let imported = convert_hosts(2, |_| {
        r#"option dhcp6.bootfile-url "a:before";
        if option dhcp6.client-arch-type = 00:07 { option dhcp6.bootfile-url "a:if"; option dhcp6.name-servers 3fff::1; }
        option dhcp6.name-servers 3fff::2;"#.to_owned()
    });
    assert!(
        !imported.report.affects_clients(),
        "{}",
        imported.report.text(false)
    );

    let network = network(&imported);
    let values = |options: &Option<v1::DhcpOptions>| {
        Vec::from_iter(
            options
                .iter()
                .flat_map(|all| &all.options)
                .map(|option| option.data.clone()),
        )
    };
    assert_eq!(network.classes.len(), 3);
    assert_eq!(values(&network.classes[1].options), [b"a:if"]);
    assert_eq!(values(&network.classes[2].options), [b"a:before"]);
    assert!(imported.text.contains("member('hosts-like-h0') and ("));

    for host in &network.hosts {
        assert_eq!(host.classes.len(), 2);
        assert_eq!(
            values(&host.options),
            [(0x3fff_u128 << 112 | 2).to_be_bytes()]
        );
    }
}

#[test]
fn conditionals_in_more_hosts_than_there_are_classes_are_reported() {
    let imported = convert_hosts(600, |n| {
        format!(r#"if exists dhcp6.client-arch-type {{ option dhcp6.bootfile-url "a:{n}"; }}"#)
    });

    assert_eq!(network(&imported).hosts.len(), 600);
    assert!(imported.report.text(false).contains("too many classes"));
}

#[test]
fn continued_and_encapsulated_values_and_timers_are_kept() {
    let imported = convert(include_str!("../dhcpd6-devices.conf"), None).unwrap();
    let network = network(&imported);
    let option = |options: &Option<v1::DhcpOptions>, code| {
        let mut options = options.iter().flat_map(|options| &options.options);
        options
            .find(|option| option.code == code)
            .unwrap()
            .data
            .clone()
    };

    assert_eq!(option(&network.options, 60_002), [0, 1, 2, 3, 4, 5]);
    let server = option(&network.options, 60_003);
    assert_eq!((server.len(), &server[..4]), (20, &[0, 1, 0, 16][..]));

    let phones = &network.classes[0];
    assert!(phones.test.ends_with("'docsis'") || phones.test.ends_with("0x646f63736973"));
    assert_eq!(
        option(&phones.options, 60_003),
        [&server[..], b"\0\x02\0\x04desk"].concat()
    );

    let timers = |table: Option<v1::Lifetimes>| table.map(|table| (table.t1_secs, table.t2_secs));
    assert_eq!(timers(network.pools[0].lifetimes), Some((3600, 7200)));
    assert_eq!(timers(phones.lifetimes), Some((600, 0)));
    assert!(network.name_if_requested && network.hosts[0].hostname == "rack7.example.net");
}
