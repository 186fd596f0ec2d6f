//! Tests of the network file: round trips, error locations and the documented defaults.

mod compact;
mod diff;
mod edit;
mod include;
mod inheritance;
mod json;
mod rules;
mod schema;
mod unusable;

use std::collections::BTreeSet;
use std::path::Path;

use leasehold_model::network::keys::{
    AUTO, Key, KeyDefault, LIMITS, LINK, POOL, RELATIONSHIP, SERVER, TIMING,
};
use leasehold_proto::v1;

use super::file::NetworkConfig;
use super::keys;
use super::text::{network_toml, network_view};

const EVERYTHING: &str = include_str!("everything.toml");
const COMPACT: &str = include_str!("compact.toml");
const DOCUMENT: &str = include_str!("../../../../../docs/reference/network-file.md");

/// The smallest network, without relationships.
const MINIMAL: &str = "[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8:1::/64\"]\n[[pool]]\nname = \"p\"\nlink = \"lan\"\n\
                     addresses = \"2001:db8:1::/64\"\n[auto]\nfrontends = [\"fe-a\"]\n";

fn read(text: &str) -> NetworkConfig {
    NetworkConfig::from_text(Path::new("n.toml"), text)
        .unwrap_or_else(|errors| panic!("{errors}\n{text}"))
}

fn errors(text: &str) -> String {
    NetworkConfig::from_text(Path::new("n.toml"), text)
        .expect_err(text)
        .to_string()
}

fn warnings(text: &str) -> String {
    let checked = NetworkConfig::check_text("n.toml", text)
        .unwrap_or_else(|errors| panic!("{errors}\n{text}"));
    checked
        .warnings
        .iter()
        .map(ToString::to_string)
        .collect::<Vec<_>>()
        .join("\n")
}

fn options_of(text: &str) -> Vec<v1::DhcpOption> {
    read(&format!("{text}\n{MINIMAL}"))
        .to_wire()
        .options
        .unwrap()
        .options
}

#[test]
fn full_network_round_trips() {
    let config = read(EVERYTHING);
    let written = network_toml(&config.network).unwrap();
    let again = read(&written);
    assert_eq!(
        again.network.to_wire(),
        config.network.to_wire(),
        "{written}"
    );
    assert_eq!(network_toml(&again.network).unwrap(), written);
    let json: serde_json::Value = serde_json::to_value(network_view(&config.network)).unwrap();
    assert_eq!(json["options"]["site"]["gateway"], "2001:db8::1");
}

#[test]
fn a_link_with_a_single_address_reads_back() {
    let config = read(&MINIMAL.replacen("/64\"]", "/64\", \"3000::1/128\"]", 1));
    assert_eq!(
        read(&network_toml(&config.network).unwrap())
            .network
            .to_wire(),
        config.network.to_wire()
    );
}

#[test]
fn everything_file_overrides_defaults() {
    let wire = read(EVERYTHING).to_wire();
    let link = &wire.links[0];
    let default = v1::Link::default();
    assert!(
        link.reconfigure
            && link.require_reconfigure_accept
            && link.register_addresses
            && link.rapid_commit
    );
    assert_ne!(
        (&link.options, &link.limits, &link.lifetimes),
        (&default.options, &default.limits, &default.lifetimes)
    );
    assert_eq!((link.selectors.len(), link.classes.len()), (3, 2));
    assert_eq!(link.limits.unwrap().leases_per_client, Some(0), "unlimited");
    assert_eq!(wire.limits.unwrap().leases_per_remote_id, Some(0));
    assert_eq!(wire.classes[0].tests.len(), 10, "every client field");
    assert_eq!(
        wire.relationships[0].server_duid[..8],
        [0, 1, 0, 1, 0x29, 0xb9, 0x27, 0]
    );
    assert_eq!(
        wire.relationships[0].server_duid[8..],
        [0x52, 0x54, 0, 0x12, 0x34, 0x56]
    );
    assert_eq!(
        (
            wire.relationships[0].preference,
            wire.auto.unwrap().preference
        ),
        (255, 7)
    );
    assert_eq!(wire.pools[0].lifetimes.unwrap().valid_max_secs, 6 * 3600);
    assert_eq!(wire.pools[0].affinity_secs, Some(0));
    assert_eq!(
        wire.pools[1].exclude,
        Some(v1::PrefixExclude {
            length_bits: 64,
            subnet: 255
        })
    );
    assert_eq!(wire.pools[1].valid_lifetime_secs, 200 * 60, "the link's");
    assert_eq!(wire.pools[2].valid_lifetime_secs, 4 * 3600, "the network's");
}

// Covers OP-05, SV-202.
#[test]
fn options_are_sorted_by_code_and_keep_force_flag() {
    let options = options_of(
        "[options]\nforce = [\"vendor_options.9\", \"250\"]\ndomain_search = [\"a\"]\ndns_servers = [\"::1\"]\n\
         raw = { 250 = \"0x01\" }\nvendor_options = { 10 = { 1 = \"a\" }, 9 = { 1 = \"b\" } }\n",
    );
    let enterprise = |option: &v1::DhcpOption| {
        if option.code == 17 {
            option.data.get(3).copied()
        } else {
            None
        }
    };
    let short: Vec<_> = options
        .iter()
        .map(|option| (option.code, enterprise(option), option.forced))
        .collect();
    let expected = [
        (17, Some(9), true),
        (17, Some(10), false),
        (23, None, false),
        (24, None, false),
        (250, None, true),
    ];
    assert_eq!(short, expected);
}

// Covers OP-02, SV-106.
#[test]
fn server_duids_of_every_type_are_read() {
    let duid = |text: &str| {
        let relationship =
            format!("[[relationship]]\nname = \"r\"\nprimary = \"fe-a\"\nserver_duid = {text}\n");
        read(&format!("{relationship}{MINIMAL}"))
            .to_wire()
            .relationships[0]
            .server_duid
            .clone()
    };

    assert_eq!(duid("\"uuid\""), Vec::<u8>::new(), "the store generates it");
    assert_eq!(duid("\"00:03:00:01:0a\""), [0, 3, 0, 1, 10]);
    assert_eq!(duid("\"0x000300010a\""), [0, 3, 0, 1, 10]);
    assert_eq!(
        duid("{ type = \"ll\", link_layer = \"6/0a:0b\" }"),
        [0, 3, 0, 6, 10, 11]
    );
    assert_eq!(
        duid("{ type = \"llt\", link_layer = \"0a:0b\", time = 258 }"),
        [0, 1, 0, 1, 0, 0, 1, 2, 10, 11]
    );
    assert_eq!(
        duid("{ type = \"en\", enterprise = 9, identifier = \"0x0cc0\" }"),
        [0, 2, 0, 0, 0, 9, 12, 192]
    );
    let uuid = duid("{ type = \"uuid\", uuid = \"00010203-0405-0607-0809-0a0b0c0d0e0f\" }");
    assert_eq!(
        uuid,
        [0, 4, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15]
    );
}

#[test]
fn errors_of_options_point_at_their_line() {
    let text = format!(
        "[options]\ndns_servers = [\"2001:db8::1\", \"dns\"]\nwpad = \"a\"\nsol_max_rt = 5\ncaptive_portal = 1.5\n\
         [options.raw]\n23 = \"0x01\"\n1 = \"0x01\"\nx = \"a\"\n{MINIMAL}"
    );
    assert_eq!(
        errors(&text),
        "n.toml:2: options.dns_servers: item 2: `dns` is not an IPv6 address
n.toml:3: options.wpad: unknown option; define it with [[option]], or set it by code under `raw`
n.toml:4: options.sol_max_rt: must be from 60 to 86400
n.toml:5: options.captive_portal: an option value cannot contain a floating-point number
n.toml:7: options.raw.23: option 23: item 1: is truncated
n.toml:8: options.raw.1: option 1: cannot be configured: identifiers: see `server_duid`
n.toml:9: options.raw.x: `x` is not an option code"
    );
    let text =
        format!("[options]\nforce = [\"aftr_name\"]\nvendor_class = {{ 9 = [\"a\"] }}\n{MINIMAL}");
    assert_eq!(
        errors(&text),
        "n.toml:2: options.force: cannot force `aftr_name` because it is not set in this table"
    );
    let text = format!(
        "[options]\ndns_servers = [\"::1\"]\nraw = {{ 23 = \"0x{}\" }}\n{MINIMAL}",
        "00".repeat(16)
    );
    assert_eq!(
        errors(&text),
        "n.toml:3: options.raw.23: `dns_servers` may appear only once"
    );
}

#[test]
fn errors_inside_the_values_of_options_point_at_their_line() {
    let text = format!(
        "[options]\nvendor_options.9.1 = \"a\"\nvendor_options.09.1 = \"a\"\ndns_servers = [\n\"2001:db8::1\",\n\"dns\",\n]\n\
         [[options.encrypted_dns]]\npriority = 1\nname = \"a\"\n[[options.encrypted_dns]]\npriority = -1\nname = \"a\"\n\
         [options.raw]\n250 = [\"a\",\n{{ type = \"u8*\",\nvalue = [1,\n256] }}]\n{MINIMAL}"
    );
    assert_eq!(
        errors(&text),
        "n.toml:3: options.vendor_options: 09: is not an enterprise number
n.toml:6: options.dns_servers: item 2: `dns` is not an IPv6 address
n.toml:12: options.encrypted_dns: item 2: priority: must be from 0 to 65535
n.toml:18: options.raw.250: item 2: value: item 2: must be from 0 to 255"
    );
    let text = text
        .replace("-1", "70000")
        .replace("name = \"a\"\n[options.raw]", "[options.raw]");
    let message = errors(&text);
    assert!(
        message.contains(
            "n.toml:12: options.encrypted_dns: item 2: priority: must be from 0 to 65535"
        ),
        "{message}"
    );
    let message = errors(&text.replace("70000", "2"));
    assert!(
        message.contains("n.toml:11: options.encrypted_dns: item 2: name is missing"),
        "{message}"
    );
    let text = format!(
        "[options.map_t]\ndefault_mapping = \"::/0\"\n[[options.map_t.rules]]\nflags = 0\nea_length = 0\nprefix = \"::/0\"\n\
         prefix4 = \"0.0.0.0/0\"\n[options.map_t.rules.options.ports]\noffset = 6\npsid_length = 4\npsid = 3\n{MINIMAL}"
    );
    let at = "n.toml:11: options.map_t: rules: item 1: options: ports: psid: has bits set after the first 4";
    assert_eq!(
        errors(&text),
        format!("{at} (RFC 7598 §4.5); write 0x3000 for PSID 3")
    );
    read(&text.replace("psid = 3", "psid = 0x3000"));
}

#[test]
fn option_validation_errors_point_at_the_instance() {
    let long = "a".repeat(1500);
    let text = format!(
        "{MINIMAL}[[host]]\nname = \"h\"\nduid = \"00:01:02\"\n[host.options]\nvendor_class.10 = [\"a\"]\n\
         vendor_class.9 = [\"a\"]\n[host.options.raw]\n39 = \"0x01\"\n250 = [\n\"a\",\n\"{long}\",\n]\n14 = \"0x01\"\n"
    );
    let first = MINIMAL.lines().count() + 5;
    let at = |line: usize| format!("n.toml:{}: host[1].options", first + line);
    assert_eq!(
        errors(&text),
        [
            format!(
                "{}.raw.39: option 39: cannot be configured: Client FQDN, which is derived from the client's request",
                at(3)
            ),
            format!(
                "{}.raw.250: option 250: is 1500 bytes long; at most 1430 fit in a response",
                at(6)
            ),
            format!("{}.raw.14: option 14: cannot be configured: Rapid Commit: see `rapid_commit`", at(8)),
        ]
        .join("\n")
    );
}

#[test]
fn misspelt_option_gets_suggestion() {
    let message = errors(&format!(
        "[options]\ndns_server = [\"2001:db8::53\"]\n{MINIMAL}"
    ));
    assert!(
        message.starts_with("n.toml:2: options.dns_server: ")
            && message.contains("did you mean `dns_servers`?"),
        "{message}"
    );
}

#[test]
fn timers_in_the_wrong_order_are_refused_with_their_line() {
    let message = errors(&MINIMAL.replace("[auto]", "t1 = 0.9\n[auto]"));
    let at = "n.toml:8: pool[1].t1: must not exceed `t2`, and `t2` must not exceed 1 (the whole preferred lifetime): ";
    assert_eq!(
        message,
        format!("{at}`t1` is 0.9, `t2` is 0.8 (the defaults are 0.5 and 0.8)")
    );
}

#[test]
fn errors_of_definitions_classes_and_hosts_point_at_their_line() {
    let text = format!(
        "[[option]]\nname = \"a\"\ncode = 23\ntype = \"string\"\n[[option]]\nname = \"b\"\ncode = 252\ntype = \"string*\"\n\
         [[class]]\nname = \"empty\"\n[[class]]\nname = \"empty\"\narchitecture = 7\n\
         [[host]]\nname = \"h\"\nduid = \"00:01\"\n{MINIMAL}"
    );
    let rules = "n.toml:3: option[1].code: 23 is the built-in option `dns_servers`, which needs no definition
n.toml:8: option[2].type: variable-length list items cannot be separated; add a length prefix, as in len16(string)*
n.toml:12: class[2].name: `empty` is used twice; names must be unique";
    // A DUID that could not be read does not stop the other rules from being checked.
    let short = "n.toml:16: host[1].duid: a DUID must be 3 to 130 bytes long, not 2";
    assert_eq!(errors(&text), format!("{rules}\n{short}"));
    assert_eq!(errors(&text.replace("00:01", "00:01:02")), rules);
}

#[test]
fn client_identifier_errors_point_at_their_line() {
    let text = format!(
        "[[class]]\nname = \"c\"\nvendor_class = \"Phone\"\nlink_layer = [\"5g\"]\narchitecture = [70000]\n\
         relay = \"fe-a\"\nuser_class = 5\n[server]\nrelays = [\"2001:db8::1/32\"]\nanswer_octets = 100\n{MINIMAL}"
    );
    assert_eq!(
        errors(&text),
        "n.toml:3: class[1].vendor_class: `Phone` does not start with an enterprise number; use the form NUMBER:TEXT or NUMBER:0x0102
n.toml:4: class[1].link_layer: `5g` is not a link-layer address; use the form 52:54:00:12:34:56 or TYPE/ADDRESS
n.toml:5: class[1].architecture: must be integers from 0 to 65535
n.toml:6: class[1].relay: `fe-a` is not an IPv6 address
n.toml:7: class[1].user_class: must be an array ([\"…\", \"…\"]), not an integer
n.toml:9: server.relays: 2001:db8::1/32 has host bits set; set those bits to zero
n.toml:10: server.answer_octets: must be from 1280 to 1500, not 100"
    );
    let text = format!("[[class]]\nname = \"c\"\narchitecture = []\n{MINIMAL}");
    assert_eq!(
        errors(&text),
        "n.toml:3: class[1].architecture: an empty list matches no client; add a value or omit the key"
    );
}

#[test]
fn errors_of_links_pools_and_relationships_point_at_their_line() {
    let text = "[[link]]\nname = \"lan\"\nprefixes = [\"2001:db8:1::/64\"]\nclasses = [\"gone\"]\n[[link.select]]\n\
                [link.limits]\nleases_per_client = 0\nmessages_per_port = \"many\"\n[[pool]]\nname = \"p\"\nlink = \"lan\"\n\
                addresses = \"2001:db8:1::/64\"\nexclude_subnet = 1\nallocator = \"random\"\n\
                [[relationship]]\nname = \"a\"\nprimary = \"fe-a\"\npools = [\"p\"]\npreference = 256\n\
                server_duid = { type = \"xy\" }\n";
    assert_eq!(
        errors(text),
        "n.toml:4: link[1].classes: unknown class `gone`
n.toml:5: link[1].select[1].relay: missing; specify at least one of relay, relay_id, interface_id, remote_id and subscriber_id
n.toml:7: link[1].limits.leases_per_client: must be an integer from 1 to 4294967294, or \"unlimited\", not 0
n.toml:8: link[1].limits.messages_per_port: must be an integer from 1 to 4294967294, or \"unlimited\", not \"many\"
n.toml:13: pool[1].exclude_subnet: requires `exclude_length`
n.toml:14: pool[1].allocator: invalid value `random`: expected `hashed` or `in-order`
n.toml:19: relationship[1].preference: must be from 0 to 255, not 256
n.toml:20: relationship[1].server_duid.type: invalid DUID type `xy`: expected llt, ll, en or uuid"
    );
    let two =
        "[[relationship]]\nname = \"a\"\nprimary = \"fe-a\"\nserver_duid = \"00:03:00:01:0a\"\n";
    let text = format!("{two}{}{MINIMAL}", two.replace("\"a\"", "\"b\""));
    assert_eq!(
        errors(&text),
        "n.toml:8: relationship[2].server_duid: already used by another relationship; each needs a unique server DUID"
    );
}

/// Compares the defaults of these keys with the table in the document's section.
fn assert_defaults_documented<T>(section: &str, keys: &[Key<T>]) {
    let start = format!("{section}\n");
    let section = DOCUMENT
        .split("\n## ")
        .find(|part| part.starts_with(&start))
        .expect(section);
    let rows = section
        .lines()
        .map(|line| line.split('|').map(str::trim).collect::<Vec<_>>());
    let rows: Vec<Vec<&str>> = rows.filter(|row| row.len() > 3).collect();
    for key in keys {
        let quoted = format!("`{}`", key.name);
        let row = rows
            .iter()
            .find(|row| row[1].split(", ").any(|name| name == quoted))
            .expect(&quoted);
        let default = match key.default {
            KeyDefault::Nothing => keys::text(key.notation, None),
            KeyDefault::Filled(value) | KeyDefault::Implicit(value) => {
                keys::text(key.notation, Some(value.into()))
            }
            KeyDefault::Derived => None,
        };
        // An empty cell means that another section gives the default.
        if let Some(default) = default
            && !row[2].is_empty()
        {
            let default = default
                .as_str()
                .map_or_else(|| default.to_string(), str::to_owned);
            let mut documented = row[1].split(", ").zip(row[2].split(", "));
            assert!(
                documented.any(|documented| documented == (quoted.as_str(), default.as_str())),
                "{quoted} is {default}, not {}",
                row[2]
            );
        }
    }
}

#[test]
fn documented_defaults_match_code() {
    assert_defaults_documented("[timing]", TIMING);
    assert_defaults_documented("[server]", SERVER);
    assert_defaults_documented("Limits", LIMITS);
    assert_defaults_documented("[[link]]", LINK);
    assert_defaults_documented("[[pool]]", POOL);
    assert_defaults_documented("[[relationship]]", RELATIONSHIP);
    assert_defaults_documented("[auto]", AUTO);
}
