//! Tests of effective configurations and error messages.

mod encodings;
mod include;
mod mutations;
mod released;
mod shared;
mod warnings;

use std::path::Path;

use leasehold_config::parser::Source;
use leasehold_config::{NetworkConfig, network_toml};

use super::any::AnyConfig;

fn source(text: &str) -> Source {
    Source::new(Path::new("etc/leasehold.toml"), text)
}

fn effective(text: &str) -> String {
    AnyConfig::from_source(&source(text))
        .unwrap()
        .to_toml()
        .unwrap()
}

fn errors(text: &str) -> String {
    AnyConfig::from_source(&source(text))
        .unwrap_err()
        .to_string()
}

const NETWORK: &str = r#"
[options]
dns_servers = ["2001:db8::53"]
domain_search = ["example.org"]

[[link]]
name = "lan"
prefixes = ["2001:db8:1::/64"]
rapid_commit = true
interface_id = "0x00ff"

[link.options]
dns_servers = ["2001:db8:1::53"]

[[pool]]
name = "lan-na"
link = "lan"
addresses = "2001:db8:1::1000-2001:db8:1::1ffe"
preferred_lifetime = "1h"
valid_lifetime = "2h"
range_size = 256

[[pool]]
name = "lan-pd"
link = "lan"
prefixes = "2001:db8:f00::/40"
delegated_length = 56
valid_lifetime = "infinite"
autonomy = "unlimited"

[[relationship]]
name = "main"
primary = "fe-a"
secondary = "fe-b"
pools = ["lan-na", "lan-pd"]
"#;

#[test]
fn store_file_with_defaults_filled_in() {
    let text = r#"
[store]
name = "s1"
cluster = "demo"
data = "s1"
listen = "127.0.0.1:7001"

[[store.node]]
name = "s1"
address = "127.0.0.1:7001"

[tls]
ca = "/certs/ca.pem"
cert = "s1.pem"
key = "s1.key"
"#;
    assert_eq!(
        effective(text),
        r#"[store]
name = "s1"
cluster = "demo"
data = "etc/s1"
listen = "127.0.0.1:7001"
bootstrap = true

[[store.node]]
name = "s1"
address = "127.0.0.1:7001"

[raft]
heartbeat = "100ms"
silence = "600ms"

[log]
level = "info"
format = "text"

[tls]
ca = "/certs/ca.pem"
cert = "etc/s1.pem"
key = "etc/s1.key"
"#
    );
}

#[test]
fn all_store_errors_are_reported_with_line_field_and_remedy() {
    let text = r#"insecure_loopback = true
[store]
name = "S1"
cluster = "demo"
data = "s1"
listen = "0.0.0.0:7001"
lisen = 5
[[store.node]]
name = "s1"
address = "127.0.0.1"
[[store.node]]
name = "s2"
address = "10.0.0.2:7001"
[[store.node]]
name = "s2"
address = "127.0.0.1:7003"
[log]
level = "loud"
[raft]
heartbeat = "200"
silence = "300ms"
"#;
    assert_eq!(
        errors(text),
        "etc/leasehold.toml:3: store.name: invalid node name `S1`: use 1 to 63 lowercase letters, digits, `-` or `.`
etc/leasehold.toml:6: store.listen: `0.0.0.0:7001` is not a loopback address, which `insecure_loopback = true` requires; configure [tls] instead
etc/leasehold.toml:7: store.lisen: unknown key; did you mean `listen`? (valid keys: `name`, `cluster`, `data`, `listen`, `bootstrap`, `bootstrap_until`, `node`)
etc/leasehold.toml:10: store.node[1].address: invalid address `127.0.0.1`: expected HOST:PORT or [IPV6]:PORT
etc/leasehold.toml:13: store.node[2].address: `10.0.0.2:7001` is not a loopback address, which `insecure_loopback = true` requires; configure [tls] instead
etc/leasehold.toml:15: store.node[3].name: `s2` is listed twice; node names must be unique
etc/leasehold.toml:18: log.level: invalid log level `loud`: expected error, warn, info, debug or trace
etc/leasehold.toml:20: raft.heartbeat: invalid duration `200`: expected an integer and a unit, such as 500ms, 90s, 15m, 2h or 1d
etc/leasehold.toml:21: raft.silence: must be more than four times the heartbeat (100ms)"
    );
}

#[test]
fn a_node_must_be_among_the_members() {
    let text = r#"insecure_loopback = true
[store]
name = "s9"
cluster = "demo"
data = "s1"
listen = "127.0.0.1:7001"
[[store.node]]
name = "s1"
address = "127.0.0.1:7001"
"#;
    assert_eq!(
        errors(text),
        "etc/leasehold.toml:3: store.name: `s9` has no [[store.node]] entry; add one or correct the name"
    );
}

#[test]
fn frontend_file_with_defaults_filled_in() {
    let text = r#"
insecure_loopback = true
[frontend]
name = "fe-a"
cluster = "demo"
store = ["127.0.0.1:7001", "localhost:7002"]
status_socket = "fe-a.sock"
lock_file = "/run/leasehold/fe-a.lock"
[[interface]]
name = "eth0"
link = "lan"
[[interface]]
name = "eth1"
relays = true
"#;
    assert_eq!(
        effective(text),
        r#"insecure_loopback = true

[frontend]
name = "fe-a"
cluster = "demo"
store = ["127.0.0.1:7001", "localhost:7002"]
listen_address = "::"
listen_port = 547
status_socket = "etc/fe-a.sock"
lock_file = "/run/leasehold/fe-a.lock"
journal = true
working_set = true

[[interface]]
name = "eth0"
link = "lan"
relays = false

[[interface]]
name = "eth1"
relays = true

[overload]
priorities = true
receive_buffer_bytes = 33554432

[log]
level = "info"
format = "text"
"#
    );
}

#[test]
fn frontend_overload_is_read_and_bounded() {
    let base = "insecure_loopback = true\n[frontend]\nname = \"fe-a\"\ncluster = \"demo\"\nstore = [\"127.0.0.1:7001\"]\n";
    let given = format!(
        "{base}[overload]\npriorities = false\nreceive_buffer_bytes = 65536\nsend_threads = 0\n"
    );
    assert!(effective(&given).contains(
        "[overload]\npriorities = false\nreceive_buffer_bytes = 65536\nsend_threads = 0\n"
    ));
    let wrong = format!("{base}[overload]\nreceive_buffer_bytes = 1\npriority = true\n");
    assert_eq!(
        errors(&wrong),
        "etc/leasehold.toml:7: overload.receive_buffer_bytes: must be from 65536 to 1073741824, not 1
etc/leasehold.toml:8: overload.priority: unknown key; did you mean `priorities`? (valid keys: `priorities`, `receive_buffer_bytes`, `send_threads`)"
    );
}

#[test]
fn all_frontend_errors_are_reported() {
    let text = r#"[frontend]
name = "fe-a"
store = []
listen_address = "::1"
listen_port = 70000
[[interface]]
name = "eth0"
[[interface]]
name = "a name much too long"
relays = 1
"#;
    let long = "s".repeat(120);
    let with_socket = |path: &str| errors(&format!("[frontend]\nstatus_socket = \"{path}\"\n"));
    assert!(
        with_socket(&long).contains("toml:2: frontend.status_socket: `etc/s"),
        "{}",
        with_socket(&long)
    );
    assert!(
        with_socket("").contains("frontend.status_socket: must not be empty"),
        "{}",
        with_socket("")
    );
    let no_lock = errors("[frontend]\nlock_file = \"\"\n");
    assert!(
        no_lock.contains("toml:2: frontend.lock_file: must not be empty"),
        "{no_lock}"
    );
    assert_eq!(
        errors(text),
        "etc/leasehold.toml:1: frontend.cluster: missing; specify the cluster name used in the certificates
etc/leasehold.toml:1: tls: missing; add a [tls] table with ca, cert and key, as printed by `leasehold certs issue`
etc/leasehold.toml:3: frontend.store: no valid address; list at least one store node
etc/leasehold.toml:4: frontend.listen_address: a socket bound to ::1 cannot receive multicast, which [[interface]] requires; remove either this key or the [[interface]] tables
etc/leasehold.toml:5: frontend.listen_port: must be from 1 to 65535, not 70000
etc/leasehold.toml:6: interface[1].link: missing; specify the link for clients on this interface, or set `relays = true`
etc/leasehold.toml:8: interface[2].link: missing; specify the link for clients on this interface, or set `relays = true`
etc/leasehold.toml:9: interface[2].name: `a name much too long` is not a valid interface name: expected 1 to 15 bytes, without `/` or whitespace
etc/leasehold.toml:10: interface[2].relays: must be `true` or `false`, not an integer"
    );
}

#[test]
fn missing_bracket_is_reported_on_its_line() {
    let link = "name = \"lan\"\nprefixes = [\"2001:db8:1::/64\"]\n";
    assert_eq!(
        errors(&format!("[link]\n{link}[[link]]\n{link}")),
        "etc/leasehold.toml:1: [link] conflicts with the array of tables on line 4; use [[link]] here too"
    );
    assert_eq!(
        errors(&format!("[[link]]\n{link}[link]\n{link}")),
        "etc/leasehold.toml:4: duplicate table [link]; use [[link]] for each entry"
    );
    assert_eq!(
        errors("[server]\nlegacy = true\n[server]\n"),
        "etc/leasehold.toml:3: table [server] is already defined on line 1; merge the two tables"
    );
    assert_eq!(
        errors("[[link]]\nname = \"a\"\nname = \"b\"\n"),
        "etc/leasehold.toml:3: invalid TOML: duplicate key `name`; remove one of the definitions"
    );
    assert_eq!(
        errors(&NETWORK.replace("[[relationship]]", "[relationship]")),
        "etc/leasehold.toml:31: relationship: must be an array of tables ([[relationship]]), not a table"
    );
}

#[test]
fn file_kind_is_detected_from_keys() {
    assert_eq!(
        errors("[other]\n"),
        "etc/leasehold.toml:1: unknown file type: expected [store] or [frontend] (node file), [admin] (admin profile) or [[link]] (network file). To check an included file, name the file that includes it"
    );
    assert!(errors("[store]\n[frontend]\n").contains("mixed file types"));
    assert!(errors("[store\n").starts_with("etc/leasehold.toml:1: invalid TOML: "));
    let missing = AnyConfig::load(Path::new("no/such/file.toml"))
        .unwrap_err()
        .to_string();
    assert!(
        missing.starts_with("no/such/file.toml: cannot read the file: "),
        "{missing}"
    );
}

#[test]
fn network_file_with_defaults_filled_in_reads_back_as_itself() {
    let config = NetworkConfig::from_text(Path::new("network.toml"), NETWORK).unwrap();
    let written = network_toml(&config.network).unwrap();
    let again = NetworkConfig::from_text(Path::new("written.toml"), &written).unwrap();
    assert_eq!(config.network, again.network);
    assert_eq!(written, network_toml(&again.network).unwrap());
    assert_eq!(
        written,
        r#"[timing]
rho_ppm = 1000
flight = "5s"
send = "1s"

[server]
relay_supplied = [65]
legacy = false
name_if_sent = false
name_if_requested = false
answer_octets = 1280

[limits]
declines_per_client = 8
leases_per_client = 8
leases_per_interface_id = "unlimited"
leases_per_link = 2097152
leases_per_link_layer = "unlimited"
leases_per_remote_id = "unlimited"
messages_per_client = 40
messages_per_port = "unlimited"

[options]
dns_servers = ["2001:db8::53"]
domain_search = ["example.org"]

[[link]]
name = "lan"
prefixes = ["2001:db8:1::/64"]
prefix_per_relay = false
rapid_commit = true
reconfigure = false
require_reconfigure_accept = false
register_addresses = false
other_servers = false
interface_id = "0x00ff"

[link.options]
dns_servers = ["2001:db8:1::53"]

[[pool]]
name = "lan-na"
link = "lan"
addresses = "2001:db8:1::1000-2001:db8:1::1ffe"
preferred_lifetime = "1h"
valid_lifetime = "2h"
t1 = 0.5
t2 = 0.8
mclt = "1h"
autonomy = "1d"
commit_wait = "0s"
decline_quarantine = "1d"
affinity = "1d"
allocator = "hashed"
renew_only = false
range_size = 256

[[pool]]
name = "lan-pd"
link = "lan"
prefixes = "2001:db8:f00::/40"
delegated_length = 56
preferred_lifetime = "1d"
valid_lifetime = "infinite"
t1 = 0.5
t2 = 0.8
mclt = "1h"
autonomy = "unlimited"
commit_wait = "0s"
decline_quarantine = "1d"
affinity = "1d"
allocator = "hashed"
renew_only = false
range_size = 256

[[relationship]]
name = "main"
primary = "fe-a"
secondary = "fe-b"
pools = ["lan-na", "lan-pd"]
buckets = "hot-standby"
answering = "buckets"
takeover_after = "500ms"
preference = 0
"#
    );
}

#[test]
fn a_duration_needs_a_unit() {
    let text = errors(
        "[[link]]\nname = \"lan\"\n[[pool]]\nname = \"one\"\nlink = \"lan\"\n\
         addresses = \"2001:db8:1::/64\"\nvalid_lifetime = 3600\n",
    );
    assert!(
        text.contains("valid_lifetime: must be a duration with a unit, such as \"3600s\""),
        "{text}"
    );
}

#[test]
fn all_network_parse_errors_are_reported() {
    let text = r#"
[[link]]
name = "lan"
prefixes = ["2001:db8:1::1/64", 5]
[[pool]]
name = "one"
link = "lan"
addresses = "2001:db8:1::/64"
prefixes = "2001:db8:f00::/40"
[[pool]]
name = "two"
link = "lan"
prefixes = "2001:db8:f00::/40"
valid_lifetime = "1500ms"
range_size = 100
[[relationship]]
name = "main"
pools = ["one", "two"]
buckets = "round-robin"
"#;
    assert_eq!(
        errors(text),
        "etc/leasehold.toml:4: link[1].prefixes: 2001:db8:1::1/64 has host bits set; set those bits to zero
etc/leasehold.toml:4: link[1].prefixes: must be an array of quoted strings, not an integer
etc/leasehold.toml:8: pool[1].prefixes: conflicts with `addresses`; use separate pools for addresses and prefixes
etc/leasehold.toml:10: pool[2].delegated_length: missing; specify the length of the delegated prefixes, such as 56
etc/leasehold.toml:14: pool[2].valid_lifetime: invalid lifetime `1500ms`: DHCPv6 does not support fractions of a second
etc/leasehold.toml:15: pool[2].range_size: must be a power of two, such as 128
etc/leasehold.toml:16: relationship[1].primary: missing; specify the name of the primary frontend
etc/leasehold.toml:19: relationship[1].buckets: invalid value `round-robin`: expected `hot-standby` or `load-balancing`"
    );
}

#[test]
fn network_rules_point_at_their_line() {
    let text = NETWORK
        .replace("link = \"lan\"\nprefixes", "link = \"wan\"\nprefixes")
        .replace(
            "2001:db8:1::1000-2001:db8:1::1ffe",
            "2001:db8:2::1000-2001:db8:2::1ffe",
        )
        .replace(
            "pools = [\"lan-na\", \"lan-pd\"]",
            "pools = [\"lan-na\", \"lan-pd\", \"gone\"]",
        );
    assert_eq!(
        errors(&text),
        "etc/leasehold.toml:18: pool[1].addresses: is not within a prefix of link `lan`, so clients could not use these addresses
etc/leasehold.toml:25: pool[2].link: unknown link `wan`: did you mean `lan`?
etc/leasehold.toml:35: relationship[1].pools: unknown pool `gone`"
    );
}

const AUTO_NETWORK: &str = r#"
[[link]]
name = "lan"
prefixes = ["2001:db8:1::/64"]

[[pool]]
name = "lan-na"
link = "lan"
addresses = "2001:db8:1::1000-2001:db8:1::1fff"

[auto]
frontends = ["fe-a", "fe-b", "fe-c"]
"#;

#[test]
fn auto_table_round_trips() {
    let config = NetworkConfig::from_text(Path::new("net.toml"), AUTO_NETWORK).unwrap();
    let text = network_toml(&config.network).unwrap();
    let expected = "[auto]\nfrontends = [\"fe-a\", \"fe-b\", \"fe-c\"]\nshards = 8\nbuckets = \"hot-standby\"\n\
                    answering = \"buckets\"\ntakeover_after = \"500ms\"\npreference = 0\n";
    assert!(text.ends_with(expected), "{text}");
    assert_eq!(
        NetworkConfig::from_text(Path::new("net.toml"), &text)
            .unwrap()
            .network,
        config.network
    );
}

#[test]
fn omitted_shard_count_is_sent_as_zero() {
    let shards = |text: &str| {
        let config = NetworkConfig::from_text(Path::new("net.toml"), text).unwrap();
        config.to_wire().auto.unwrap().shards
    };
    assert_eq!(shards(AUTO_NETWORK), 0);
    assert_eq!(shards(&format!("{AUTO_NETWORK}shards = 4\n")), 4);
}

// Covers FO-102.
#[test]
fn auto_errors_have_line_and_field() {
    let text = AUTO_NETWORK.replace(
        "[\"fe-a\", \"fe-b\", \"fe-c\"]",
        "[\"fe-a\", \"fe-a\"]\nshards = 3",
    );
    assert_eq!(
        errors(&text),
        "etc/leasehold.toml:12: auto.frontends: `fe-a` is listed twice
etc/leasehold.toml:13: auto.shards: must be 2, 4, 8 or 16"
    );
    let text = AUTO_NETWORK.replace("lan-na", "lan#1");
    assert!(
        errors(&text).contains("leasehold.toml:7: pool[1].name: invalid name `lan#1`"),
        "{}",
        errors(&text)
    );
    let text = AUTO_NETWORK.split("[auto]").next().unwrap().to_owned();
    assert!(
        errors(&text).contains("frontends: missing; add"),
        "{}",
        errors(&text)
    );
}
