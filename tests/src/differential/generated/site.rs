//! Generates a Kea configuration and its clients from a seed.
//!
//! Each seed enables only some features, so that a reported difference in one rarely hides a fault in another. In
//! every address and prefix, the third group is the number of its subnet.

use std::collections::BTreeMap;

use rand::rngs::StdRng;
use rand::seq::SliceRandom as _;
use rand::{RngExt as _, SeedableRng as _};
use serde_json::{Value, json};

use super::client::Client;
use crate::differential::Release;

const CLIENTS_PER_SEGMENT: usize = 4;

const TESTS: [&str; 9] = [
    "option[61].exists",
    "option[client-arch-type].hex == 0x0010",
    "substring(option[15].hex, 2, all) == 'staff'",
    "not (substring(option[15].hex, -4, 4) == 'café')",
    "vendor-class[4491].exists",
    "vendor-class.enterprise == 343 or option[39].exists",
    "relay6[0].option[18].exists and option[15].exists",
    "hexstring(substring(option[1].hex, 0, 2), ':') == '00:03'",
    "member('VENDOR_CLASS_docsis3.0')",
];

pub(super) struct Site {
    /// Kea's configuration file.
    pub(super) text: String,
    pub(super) clients: Vec<Client>,
}

struct Generator {
    release: Release,
    rng: StdRng,
    features: BTreeMap<&'static str, bool>,
    /// Makes each option value unique, so that a response shows which scope supplied it.
    serial: u16,
    server: Value,
    classes: Vec<String>,
    required: Vec<String>,
    unused_ids: Vec<usize>,
    subnet_count: usize,
    clients: Vec<Client>,
}

/// `unicast` is the server's address for relays.
pub(super) fn generate(seed: u64, release: Release, unicast: &str) -> Site {
    let mut g = Generator {
        release,
        rng: StdRng::seed_from_u64(seed),
        features: BTreeMap::new(),
        serial: 0,
        server: Value::Null,
        classes: Vec::new(),
        required: Vec::new(),
        unused_ids: (1..10).collect(),
        subnet_count: 0,
        clients: Vec::new(),
    };
    g.unused_ids.shuffle(&mut g.rng);
    g.server = g.globals(unicast);
    g.define_classes();
    for number in 0..g.pick(&[1, 2, 3, 4]) {
        g.segment(number);
    }
    let mut text = format!("{:#}", json!({ "Dhcp6": g.server }));
    if g.has("escapes") {
        text = text.replace('é', r"\u00c3\u00a9").replace('ü', r"\u00fc");
    }
    Site {
        text,
        clients: g.clients,
    }
}

/// Appends to a list, and returns the item's path as the report writes it.
fn push(scope: &mut Value, key: &str, item: Value) -> String {
    let mut items = scope[key].as_array().cloned().unwrap_or_default();
    items.push(item);
    let path = format!("{key}[{}]", items.len());
    scope[key] = items.into();
    path
}

impl Generator {
    fn has(&mut self, feature: &'static str) -> bool {
        *self
            .features
            .entry(feature)
            .or_insert_with(|| self.rng.random_bool(0.4))
    }

    fn sometimes(&mut self, feature: &'static str) -> bool {
        self.has(feature) && self.rng.random_bool(0.4)
    }

    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.rng.random_range(0..items.len())].clone()
    }

    fn maybe_set<T: Clone + Into<Value>>(
        &mut self,
        scope: &mut Value,
        key: &'static str,
        values: &[T],
    ) {
        if !values.is_empty() && self.sometimes(key) {
            scope[key] = self.pick(values).into();
        }
    }

    fn globals(&mut self, unicast: &str) -> Value {
        let mut server = json!({
            "interfaces-config": { "interfaces": ["eth0", format!("eth0/{unicast}")] },
            "lease-database": { "type": "memfile", "persist": false },
            "server-id": { "type": "EN", "enterprise-id": 2495, "identifier": "6b6561", "persist": false },
            "option-def": [
                { "name": "site", "code": 1001, "type": "string" },
                { "name": "offsets", "code": 1002, "type": "int16", "array": true },
                { "name": "mixed", "code": 1003, "type": "record", "record-types": "int8, boolean, int32, fqdn" },
                { "name": "box", "code": 1004, "type": "empty", "encapsulate": "inner" },
                { "name": "item", "code": 1, "type": "uint16", "space": "inner" },
                { "name": "image", "code": 7, "type": "string", "space": "vendor-343" },
            ],
        });
        if self.release == Release::Kea3 {
            // It would answer with the remaining lifetimes, which depend on timing.
            server["cache-threshold"] = 0.0.into();
        }
        if !self.sometimes("default lifetimes") {
            server["preferred-lifetime"] = 1000.into();
            server["valid-lifetime"] = 3000.into();
        }
        server["early-global-reservations-lookup"] = self.has("early lookup").into();
        let identifiers = [vec!["duid"], vec!["hw-address"], vec!["duid", "hw-address"]];
        self.maybe_set(&mut server, "host-reservation-identifiers", &identifiers);
        self.maybe_set(&mut server, "reservations-global", &[true]);
        self.maybe_set(&mut server, "hostname-char-replacement", &["x"]);
        self.inheritable(&mut server);
        if self.sometimes("old spellings") && self.release == Release::Kea2 {
            server["dhcp-ddns"] =
                json!({ "enable-updates": false, "qualifying-suffix": "old.example" });
        }
        if self.sometimes("preference") {
            push(
                &mut server,
                "option-data",
                json!({ "name": "preference", "data": "9" }),
            );
        }
        server
    }

    /// Sets parameters that the server, a shared network and a subnet all accept.
    fn inheritable(&mut self, scope: &mut Value) {
        self.lifetimes(scope, "subnet lifetimes");
        self.maybe_set(scope, "renew-timer", &[200, 333]);
        self.maybe_set(scope, "rebind-timer", &[600, 900]);
        self.maybe_set(scope, "t1-percent", &[0.25, 0.3]);
        if self.has("no timers") {
            self.maybe_set(scope, "calculate-tee-times", &[false, true]);
        }
        self.maybe_set(scope, "reservations-global", &[true, true, false]);
        self.maybe_set(scope, "reservations-in-subnet", &[true, true, false]);
        self.maybe_set(scope, "reservations-out-of-pool", &[true, false]);
        self.maybe_set(
            scope,
            "ddns-qualifying-suffix",
            &["example.org", "Lab.example.org.", ""],
        );
        self.maybe_set(scope, "ddns-generated-prefix", &["dyn", "pc"]);
        self.maybe_set(
            scope,
            "ddns-replace-client-name",
            &["never", "always", "when-present", "when-not-present"],
        );
        self.options(scope);
    }

    fn lifetimes(&mut self, scope: &mut Value, feature: &'static str) {
        if self.sometimes(feature) {
            scope["preferred-lifetime"] = self.pick(&[1000, 1200, 2000]).into();
            scope["valid-lifetime"] = self.pick(&[2400, 3000, 3500]).into();
        }
    }

    fn options(&mut self, scope: &mut Value) {
        self.serial += 1;
        let n = self.serial;
        let vendor = |number: u32, name, data| json!({ "space": format!("vendor-{number}"), "name": name, "data": data });
        let candidates = [
            (
                "dns",
                json!({ "name": "dns-servers", "data": format!("2001:db8::{n}, 2001:db8::53") }),
            ),
            (
                "search",
                json!({ "code": 24, "data": format!("n{n}.Example.org, example.net.") }),
            ),
            (
                "url",
                json!({ "name": "bootfile-url", "data": format!(r"http://boot/café\,{n}") }),
            ),
            (
                "url",
                json!({ "name": "bootfile-param", "data": format!("quiet, n={n}") }),
            ),
            (
                "times",
                json!({ "name": "information-refresh-time", "data": format!("{}", 700 + n) }),
            ),
            (
                "times",
                json!({ "name": "solmax-rt", "data": format!("{}", 700 + n) }),
            ),
            (
                "custom",
                json!({ "name": "site", "data": format!("büro {n}") }),
            ),
            (
                "custom",
                json!({ "name": "offsets", "data": format!("-{n}, 7") }),
            ),
            (
                "custom",
                json!({ "name": "mixed", "data": format!("-1, true, -{n}, example.org") }),
            ),
            ("nested", json!({ "name": "box" })),
            (
                "nested",
                json!({ "name": "item", "space": "inner", "data": n.to_string() }),
            ),
            (
                "raw",
                json!({ "code": 1005, "csv-format": false, "data": format!("{n:04x}") }),
            ),
            (
                "docsis",
                vendor(4491, "tftp-servers", format!("2001:db8::{n}")),
            ),
            ("docsis", vendor(4491, "config-file", format!("cm{n}"))),
            ("docsis", vendor(4491, "time-offset", format!("-{n}"))),
            (
                "HTTP boot",
                json!({ "name": "vendor-class", "data": format!("343, 0002{n:04x}") }),
            ),
            ("vendor", vendor(343, "image", format!("image{n}"))),
        ];
        for (feature, mut option) in candidates {
            if self.sometimes(feature) {
                self.maybe_set(&mut option, "always-send", &[true, false]);
                push(scope, "option-data", option);
            }
        }
    }

    fn define_classes(&mut self) {
        let mut names = vec!["Staff", "boot", "boot-options", "lab_1"];
        for name in [
            "VENDOR_CLASS_docsis3.0",
            "VENDOR_CLASS_HTTPClient",
            "ALL",
            "KNOWN",
            "UNKNOWN",
        ] {
            if self.sometimes("built-in classes") {
                names.push(name);
            }
        }
        names.shuffle(&mut self.rng);
        for (at, name) in names.iter().enumerate() {
            let mut class = json!({ "name": name });
            let is_built_in = name.bytes().take(3).all(|byte| byte.is_ascii_uppercase());
            if !is_built_in && !self.sometimes("classes without tests") {
                let mut test = self.pick(&TESTS).to_owned();
                if at > 0 && self.sometimes("member") {
                    test = format!(
                        "({test}) {} member('{}')",
                        self.pick(&["or", "and not"]),
                        self.pick(&names[..at])
                    );
                } else if self.sometimes("known") {
                    test = self
                        .pick(&["member('KNOWN')", "member('UNKNOWN')"])
                        .to_owned();
                }
                class["test"] = test.into();
            }
            if !is_built_in && self.sometimes("require-client-classes") {
                class["only-if-required"] = true.into();
                self.required.push((*name).to_owned());
            } else {
                self.classes.push((*name).to_owned());
            }
            self.lifetimes(&mut class, "class lifetimes");
            self.options(&mut class);
            push(&mut self.server, "client-classes", class);
        }
        if self.sometimes("drop") {
            let test = self.pick(&[TESTS[1], "option[61].exists and member('UNKNOWN')"]);
            push(
                &mut self.server,
                "client-classes",
                json!({ "name": "DROP", "test": test }),
            );
        }
    }

    fn guard(&mut self, scope: &mut Value) {
        let names = [self.classes.clone(), vec!["KNOWN".to_owned()]].concat();
        scope["client-class"] = self.pick(&names).into();
    }

    fn use_classes(&mut self, scope: &mut Value, guards: &'static str) {
        if self.sometimes(guards) {
            self.guard(scope);
        }
        self.required.shuffle(&mut self.rng);
        let lists: Vec<_> = (1..=self.required.len())
            .map(|len| self.required[..len].to_vec())
            .collect();
        self.maybe_set(scope, "require-client-classes", &lists);
    }

    fn subnet(&mut self) -> Value {
        self.subnet_count += 1;
        let n = self.subnet_count;
        let length = self.pick(&[48, 64]);
        let mut subnet = json!({ "subnet": format!("2001:db8:{n}::/{length}") });
        if !self.has("automatic IDs") || self.release == Release::Kea3 {
            subnet["id"] = self.unused_ids.pop().into();
        }
        self.inheritable(&mut subnet);
        self.use_classes(&mut subnet, "subnet guards");
        let mut pools = Vec::new();
        for p in self.pick::<&[u8]>(&[&[], &[1], &[1], &[1], &[1, 2], &[2, 1]]) {
            let base = format!("2001:db8:{n}::{p}");
            let pool = self.pick(&[format!("{base}:0/112"), format!("{base}:1 - {base}:fff")]);
            pools.push(("pools", json!({ "pool": pool })));
        }
        for p in self.pick::<&[u8]>(&[&[], &[1], &[1], &[2, 1]]) {
            let base = if length == 48 {
                format!("2001:db8:{n}:{p}00")
            } else {
                format!("3fff:0:{n}:{p}00")
            };
            let mut pool =
                json!({ "prefix": format!("{base}0::"), "prefix-len": 52, "delegated-len": 60 });
            if self.sometimes("exclusion") {
                (pool["excluded-prefix"], pool["excluded-prefix-len"]) =
                    (format!("{base}3::").into(), 64.into());
            }
            pools.push(("pd-pools", pool));
        }
        for (key, mut pool) in pools {
            self.use_classes(&mut pool, "pool guards");
            if self.has("pool options") {
                self.options(&mut pool);
            }
            push(&mut subnet, key, pool);
        }
        subnet
    }

    /// Adds one or two subnets that are reached in the same way, and their clients.
    fn segment(&mut self, number: usize) {
        let first = self.subnet_count + 1;
        let shape = self.pick(&[
            "single", "single", "shared", "shared", "by class", "by port",
        ]);
        let mut subnets: Vec<Value> = (0..if shape == "single" { 1 } else { 2 })
            .map(|_| self.subnet())
            .collect();
        // The first subnet doubles as a transit network.
        let relay = format!(
            "2001:db8:{}:f{number}",
            self.pick(&["ee:", "ee:", "1:", "1::1"])
        );
        let mut selector = match self.pick(&["prefix", "relay", "port", "interface"]) {
            way if way == "relay" || shape == "by port" => {
                json!({ "relay": { "ip-addresses": [relay] } })
            }
            "port" => json!({ "interface-id": format!("port-{number}") }),
            "interface" if number == 0 => json!({ "interface": "eth0" }),
            _ => json!({}),
        };
        self.maybe_set(&mut selector, "rapid-commit", &[true]);
        if shape != "shared" {
            for (at, subnet) in subnets.iter_mut().enumerate() {
                for (key, value) in selector.as_object().into_iter().flatten() {
                    subnet[key] = value.clone();
                }
                if shape == "by port" {
                    subnet["interface-id"] = format!("vlan-{}", first + at).into();
                } else if shape == "by class" && at == 0 {
                    self.guard(subnet);
                }
            }
        }
        let count = |key: &str| self.server[key].as_array().map_or(0, Vec::len);
        let (parent, before) = match shape {
            "shared" => (
                format!("shared-networks[{}].", count("shared-networks") + 1),
                0,
            ),
            _ => (String::new(), count("subnet6")),
        };
        let paths: Vec<_> = (1..=subnets.len())
            .map(|at| format!("{parent}subnet6[{}]", before + at))
            .collect();
        for index in 0..CLIENTS_PER_SEGMENT {
            let at = self.rng.random_range(0..subnets.len());
            let mut client = self.client();
            client.is_first = index == 0;
            client.scopes = if shape == "shared" {
                vec![parent.replace('.', "")]
            } else {
                paths.clone()
            };
            client.interface_id = subnets[at]["interface-id"]
                .as_str()
                .or(selector["interface-id"].as_str())
                .map(Into::into);
            client.link_address = if self.sometimes("on-link relays")
                || !["relay", "interface", "interface-id"]
                    .iter()
                    .any(|key| selector.get(key).is_some())
            {
                Some(format!("2001:db8:{}::1", first + at))
            } else {
                selector.get("interface").is_none().then(|| relay.clone())
            };
            if self.rng.random_bool(0.4) {
                let path = push(
                    &mut subnets[at],
                    "reservations",
                    self.reservation(&mut client, first + at, 'a'),
                );
                client.reservations.push(format!("{}.{path}", paths[at]));
            }
            if self.sometimes("reservations-global") || self.sometimes("early lookup") {
                let reservation = self.reservation(&mut client, first + at, 'b');
                client
                    .reservations
                    .push(push(&mut self.server, "reservations", reservation));
            }
            self.clients.push(client);
        }
        if shape == "shared" {
            let mut network = selector;
            (network["name"], network["subnet6"]) =
                (format!("Net {number}").into(), subnets.into());
            self.inheritable(&mut network);
            self.use_classes(&mut network, "network guards");
            push(&mut self.server, "shared-networks", network);
        } else {
            for subnet in subnets {
                push(&mut self.server, "subnet6", subnet);
            }
        }
    }

    fn reservation(&mut self, client: &mut Client, subnet: usize, tag: char) -> Value {
        client.reserved_in = u16::try_from(subnet).ok();
        let (key, bytes) = self.pick(&[
            ("duid", client.duid()),
            ("hw-address", client.mac().to_vec()),
        ]);
        let bytes: Vec<_> = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
        let mut host = json!({ key: bytes.join(":") });
        let n = client.number;
        if self.rng.random_bool(0.6) {
            let pool = self.pick(&[1, 9]);
            client.is_reserved_in_pool |= pool == 1;
            host["ip-addresses"] = json!([format!("2001:db8:{subnet}::{pool}:{tag}{n:02x}")]);
        }
        self.maybe_set(
            &mut host,
            "prefixes",
            &[vec![format!("3fff:0:{subnet}:{tag}{n:02x}0::/60")]],
        );
        let names = ["", ".floor", ".example.org", ".example.net."]
            .map(|rest| format!("Host{tag}{n}{rest}"));
        self.maybe_set(&mut host, "hostname", &names);
        for class in ["lab_1", "Staff"] {
            if self.sometimes("classes without tests") {
                push(&mut host, "client-classes", class.into());
            }
        }
        self.options(&mut host);
        // Kea rejects a reservation that has only an identifier.
        if host.as_object().is_some_and(|keys| keys.len() == 1) {
            host["hostname"] = format!("h{n}").into();
        }
        host
    }

    fn client(&mut self) -> Client {
        let vendors: [Option<(u32, &[&str])>; 5] = [
            None,
            Some((343, &["HTTPClient"])),
            Some((4491, &["docsis3.0"])),
            Some((4491, &["eRouter1.0"])),
            Some((4491, &["HTTPClient", "docsis3.0"])),
        ];
        let names = [
            "",
            "pc",
            "My_PC",
            "pc.floor",
            "pc.",
            "pc.example.org",
            "pc.example.net.",
        ];
        Client {
            number: u8::try_from(self.clients.len()).unwrap_or_default(),
            has_mac_in_duid: self.rng.random_bool(0.7),
            vendor: self.pick(&vendors),
            user_class: self.pick(&[None, Some("staff"), Some("café")]),
            architecture: self.pick(&[None, Some(7), Some(16)]),
            name: {
                // Drawn even if unused, so that each seed keeps its site.
                let name = self.pick(&names);
                if self.rng.random_bool(0.4) {
                    Some(name)
                } else {
                    None
                }
            },
            requests_options: self.rng.random_bool(0.85),
            requests_prefix: self.rng.random(),
            rapid_commit: self.rng.random(),
            ..Client::default()
        }
    }
}
