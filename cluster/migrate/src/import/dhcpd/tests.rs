//! Tests that a dhcpd configuration converts to an equivalent network and that every statement is reported.

use std::path::Path;

use leasehold_admin::commands::hosts::read_hosts;
use leasehold_config::NetworkConfig;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;

use super::*;
use crate::import::report::Verdict;

const CAMPUS: &str = include_str!("../dhcpd6.conf");

fn convert(text: &str, hosts: Option<&str>) -> Result<Imported, String> {
    let dir = tempfile::tempdir().unwrap();
    let (file, frontend) = (dir.path().join("dhcpd6.conf"), vec![FrontendId::new("fe-a").unwrap()]);
    std::fs::write(&file, text).unwrap();
    import(&Settings { file, frontend, hosts: hosts.map(Into::into), ..Settings::default() })
}

fn network(imported: &Imported) -> v1::Network {
    let read = NetworkConfig::from_text(Path::new("n.toml"), &imported.text);
    read.unwrap_or_else(|errors| panic!("{errors}\n{}", imported.text)).to_wire()
}

#[test]
fn blocks_become_links_pools_classes_and_hosts() {
    let imported = convert(CAMPUS, None).unwrap();
    let network = network(&imported);
    let pools: Vec<_> = network
        .pools
        .iter()
        .map(|p| format!("{} {} {}", p.name, p.valid_lifetime_secs, p.classes.concat()))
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
    let tests: Vec<_> = network.classes.iter().map(|class| class.test.as_str()).collect();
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
        modem_options.starts_with(&[0, 0, 0x11, 0x8b, 0, 32, 0, 16])
            && modem_options.ends_with(b"\0\x21\0\x09modem.cfg")
    );
    let relationship = &network.relationships[0];
    assert_eq!(
        (relationship.preference, &relationship.server_duid[..]),
        (9, &[0, 3, 0, 1, 0x52, 0x54, 0, 0x12, 0x34, 0x56][..])
    );
    assert_eq!((network.hosts.len(), &network.hosts[1].interface_id[..]), (2, &b"flat-7"[..]));
    assert!(network.hosts.iter().all(|host| host.options.as_ref().unwrap().options[0].code == 23));
    for comment in CAMPUS.lines().filter_map(|line| line.split_once('#')) {
        assert!(imported.text.contains(comment.1), "{comment:?}");
    }
    let skipped = imported.report.entries.iter().filter(|entry| matches!(entry.verdict, Verdict::Skipped(_)));
    let skipped: Vec<_> = skipped.map(|entry| entry.parameter.as_str()).collect();
    assert_eq!(skipped, ["max-lease-time 7200", "range6 2001:db8:1::/64 temporary"]);
}

#[test]
fn csv_hosts_match_inline_hosts() {
    let (separate, dir) = (convert(CAMPUS, Some("hosts.csv")).unwrap(), tempfile::tempdir().unwrap());
    assert_eq!(network(&separate).hosts, []);
    let file = dir.path().join("hosts.csv");
    std::fs::write(&file, separate.hosts.unwrap()).unwrap();
    let inline = network(&convert(CAMPUS, None).unwrap());
    assert_eq!(read_hosts(&file, &inline.definitions).unwrap(), inline.hosts);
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
    assert_eq!((network.pools.len(), network.classes.len(), network.classes[0].test.as_str()), (1, 1, ""));
}

#[test]
fn malformed_input_does_not_panic() {
    for at in (0..CAMPUS.len()).step_by(7) {
        let _ = convert(&CAMPUS[..at], None);
        let _ = convert(&format!("{}{}", &CAMPUS[..at], &CAMPUS[CAMPUS.len().min(at + 9)..]), None);
    }
    assert!(
        convert(&"group {".repeat(10_000), None).is_err_and(|error| error.contains("too many nested blocks"))
    );
    assert!(convert("include \"dhcpd6.conf\";", None).is_err_and(|error| error.contains("circular")));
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
    assert_eq!((hosts[0].valid_lifetime_secs, &hosts[0].classes[0]), (600, &classes[0].name));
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
    assert_eq!((hosts[1].valid_lifetime_secs, &hosts[1].options), (0, &None));
    assert_eq!((classes[0].name.as_str(), &classes[1].name), ("efi", &hosts[1].classes[0]));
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
    let [class] = &network.classes[..] else { panic!("{:?}", network.classes) };
    let sent = &class.options.as_ref().unwrap().options[0];
    assert_eq!((sent.code, sent.forced, class.test.contains(r"[^\x00]*(?:HTTP)")), (16, true, true));
    assert_eq!(network.links[0].options.as_ref().unwrap().options[0].code, 17);
}

#[test]
fn group_enclosing_subnet_and_host_does_not_override_subnet() {
    let text = r#"group { option dhcp6.bootfile-url "group:";
        subnet6 2001:db8::/64 { default-lease-time 0700; option dhcp6.bootfile-url "subnet:"; range6 2001:db8::/112; }
        host h { hardware ethernet 2:0:0:0:0:1; fixed-prefix6 2001:db8:400::/56; } }"#;
    let v1::Network { mut hosts, links, .. } = network(&convert(text, None).unwrap());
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
    assert_eq!((network.hosts[0].valid_lifetime_secs, network.pools[0].valid_lifetime_secs), (0, 800));
}
