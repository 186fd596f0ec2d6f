//! Tests that hosts become the equivalent reservations in Kea's configuration.

use leasehold_config::NetworkConfig;

use super::*;

const KEA: &str = r#"{ "Dhcp6": { "reservation-mode": "disabled", "client-classes": [{ "name": "VoIP" }],
    "host-reservation-identifiers": ["flex-id"], "comment": "\u00ff",
    "hooks-libraries": [{ "parameters": { "identifier-expression": "relay6[0].option[18].hex" } }],
    "subnet6": [{ "subnet": "2001:db8::/64", "reservations": [{ "duid": "00:03:00:01:99", "hostname": "removed" }] }] } }"#;
const NETWORK: &str = r#"
    link = [{ name = "lan", prefixes = ["2001:db8::/64"] }, { name = "new", prefixes = ["2001:db8:1::/64"] }]
    class = [{ name = "voip" }]
    relationship = [{ name = "r", primary = "a" }]
    host = [
        { name = "laptop", link_layer = ["02:00:00:00:00:01", "02:00:00:00:00:02"], addresses = ["2001:db8::5"] },
        { name = "phone", duid = "00:03:00:01:07", classes = ["voip"], hostname = "phone.example.org" },
        { name = "port", interface_id = "7", link = "lan", prefixes = ["2001:db8:7::/48"] },
        { name = "line", subscriber_id = "8", addresses = ["2001:db8::8"] },
        { name = "elsewhere", duid = "00:03:00:01:09", addresses = ["2001:db8:1::9"] },
    ]"#;

/// Returns whether each host was added, the configuration and the warnings.
fn export(kea: &str, network: &str) -> (Vec<bool>, String, reservations::Warnings) {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, kea).unwrap();
    let subnets = Subnets::read(file.path()).unwrap();
    let network = NetworkConfig::from_text(Path::new("n.toml"), network)
        .unwrap()
        .to_wire();
    let links = network
        .links
        .iter()
        .map(|link| (&*link.name, subnets.ids_for_link(link)))
        .collect();
    let mut reservations = Reservations::new(&subnets, &links);
    let added: Vec<bool> = network
        .hosts
        .iter()
        .map(|host| reservations.add(host, Some(&vec![0, 4, 8])))
        .collect();
    let (text, warnings) = reservations.finish();
    (added, text, warnings)
}

#[test]
fn a_cable_modem_keeps_its_subnet_and_inherited_sub_options() {
    let kea = r#"{ "Dhcp6": { "shared-networks": [{ "subnet6": [{ "subnet": "2001:db8::/64" },
        { "subnet": "2001:db8:1::/64", "reservations": [{ "duid": "00:03:00:01:07" }] }] }] } }"#;
    let network = r#"link = [{ name = "cmts", prefixes = ["2001:db8::/64", "2001:db8:1::/64"] }]
        relationship = [{ name = "r", primary = "a" }]
        host = [{ name = "m", duid = "00:03:00:01:07", link = "cmts", options.vendor_options.4491.33 = "a" }]"#;
    let root: Value = serde_json::from_str(&export(kea, network).1).unwrap();
    let subnets = &root["Dhcp6"]["shared-networks"][0]["subnet6"];
    assert!(subnets[0]["reservations"].is_null());
    assert_eq!(
        subnets[1]["reservations"][0]["option-data"],
        json!([{ "space": "vendor-4491", "code": 33, "csv-format": false, "data": "61", "always-send": false }])
    );
}

#[test]
fn the_server_duid_replaces_the_configured_one() {
    let mut server = json!({ "server-id": { "type": "EN", "enterprise-id": 9, "persist": false } });
    assert!(set_server_id(&mut server, &[0, 1, 0, 1, 0, 0, 1, 0, 0xab]));
    assert!(!set_server_id(&mut server, &[0, 4, 1]));
    assert_eq!(
        server["server-id"],
        json!({ "type": "LLT", "htype": 1, "time": 256, "identifier": "ab", "persist": false })
    );
}

#[test]
fn hosts_replace_the_old_reservations() {
    let (added, text, warnings) = export(KEA, NETWORK);
    assert_eq!(added, [true, true, true, true, false]);
    assert_eq!(
        warnings.values().flatten().collect::<Vec<_>>(),
        ["elsewhere", "line"]
    );
    let server = &serde_json::from_str::<Value>(&text).unwrap()["Dhcp6"];
    assert_eq!(
        server["subnet6"][0]["reservations"],
        json!([
            { "duid": "00:04:08", "ip-addresses": ["2001:db8::8"] },
            { "flex-id": "37", "prefixes": ["2001:db8:7::/48"] },
            { "hw-address": "02:00:00:00:00:01", "ip-addresses": ["2001:db8::5"] },
            { "hw-address": "02:00:00:00:00:02", "ip-addresses": ["2001:db8::5"] },
        ])
    );
    assert_eq!(
        server["reservations"],
        json!([{ "duid": "00:03:00:01:07", "client-classes": ["VoIP"], "hostname": "phone.example.org." }])
    );
    let keys = [
        "reservation-mode",
        "reservations-global",
        "ip-reservations-unique",
        "host-reservation-identifiers",
    ];
    assert_eq!(
        json!(keys.map(|key| &server[key])),
        json!([null, true, false, ["flex-id", "duid", "hw-address"]])
    );
    assert!(text.contains(r"\u00ff"));
}

#[test]
fn a_prefix_without_a_link_becomes_a_global_reservation() {
    let network = r#"
        link = [{ name = "lan", prefixes = ["2001:db8::/64"] }, { name = "new", prefixes = ["2001:db8:1::/64"] }]
        relationship = [{ name = "r", primary = "a" }]
        host = [{ name = "line", duid = "00:00:37", prefixes = ["2001:db8:7::/48"] }]"#;
    let root: Value = serde_json::from_str(&export(KEA, network).1).unwrap();
    assert_eq!(
        root["Dhcp6"]["reservations"],
        json!([{ "flex-id": "37", "prefixes": ["2001:db8:7::/48"] }])
    );
}
