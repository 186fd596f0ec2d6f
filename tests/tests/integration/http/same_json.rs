//! With `--output json`, each command prints the same objects as its HTTP route.

use std::io::{BufRead, BufReader};
use std::path::PathBuf;
use std::process::{Command, Stdio};

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{KillOnDrop, binary, lay_out};
use serde_json::{Value, json};

use super::site::Client;
use crate::released::{lookup_tables, released_files, unpack};
use crate::site::{STORES, admin_json, append_config, until};

/// Fields whose values change from one request to the next.
const MOVING: [&str; 6] = [
    "applied_index",
    "at_most_ms",
    "extended_ms_ago",
    "lag_secs",
    "matched_index",
    "processes",
];

/// Each list command, and its route.
const LISTS: [(&str, &str); 15] = [
    ("leases", "leases"),
    ("links", "links"),
    ("pools", "pools"),
    ("ranges", "ranges"),
    ("frontends", "frontends"),
    ("nodes", "nodes"),
    ("hooks", "hooks"),
    ("lookups", "lookups"),
    ("names", "names"),
    ("registrations", "registrations"),
    ("events", "events"),
    ("audit", "audit"),
    ("tokens", "tokens"),
    ("samples --link lines", "samples?link=lines"),
    ("network history", "network/versions"),
];

const ADDRESS: &str = "2001:db8:1::9";

/// The recorded site of the previous release, which has every kind of resource but conflicts.
struct Recorded {
    cluster: LocalCluster,
    api: Client,
    release: PathBuf,
    _dir: tempfile::TempDir,
}

impl Recorded {
    fn open() -> Self {
        let release = released_files("openapi.json.gz")[0]
            .parent()
            .unwrap()
            .to_owned();
        let (mut cluster, dir) = lay_out(3, &["fe-a", "fe-b"]);
        unpack(&release.join("store-after-kill.tar.gz"), dir.path());

        let address = cluster.layout().enable_http().unwrap()[0];
        for name in STORES {
            let tables = lookup_tables(&cluster);
            let more =
                format!("requests_per_second = 100000\n[history]\nkeep = '36500d'\n{tables}");
            append_config(&cluster, name, &more);
            cluster.start(name).unwrap();
        }
        cluster.leader().unwrap();

        let created = admin_json(
            &cluster,
            &["token", "create", "--api", "--name=test", "--role=admin"],
        );
        let ca = cluster.layout().certificates().join("ca.pem");
        let api = Client::new(address, ca).bearer(created["token"].as_str().unwrap());
        until(&mut cluster, "the token at the HTTP port", |_| {
            match api.open("GET", "/v1/status", "", b"") {
                Ok(head) if head.status == 200 => Ok(()),
                _ => Err(String::new()),
            }
        });

        Self {
            cluster,
            api,
            release,
            _dir: dir,
        }
    }

    /// Compares the command's output at `pointer` with a response. Repeats both, since the cluster keeps running.
    fn expect_same(&mut self, line: &str, pointer: &str, respond: impl Fn(&Client) -> Value) {
        let arguments = Vec::from_iter(line.split(' '));
        until(&mut self.cluster, line, |cluster| {
            let printed = admin_json(cluster, &arguments)
                .pointer(pointer)
                .unwrap()
                .clone();
            assert_ne!(printed, json!([]), "{line} has nothing to compare");

            let printed = comparable(printed);
            let served = comparable(respond(&self.api));
            first_difference("", &printed, &served).map_or(Ok(()), Err)
        });
    }
}

fn first_difference(path: &str, printed: &Value, served: &Value) -> Option<String> {
    let inner = match (printed, served) {
        (Value::Object(printed), Value::Object(_)) => printed.iter().find_map(|(name, field)| {
            first_difference(&format!("{path}/{name}"), field, &served[name])
        }),
        (Value::Array(printed), Value::Array(_)) => (0..)
            .zip(printed)
            .find_map(|(at, item)| first_difference(&format!("{path}/{at}"), item, &served[at])),
        _ => None,
    };
    inner.or_else(|| {
        (printed != served).then(|| format!("{path}: printed {printed}, served {served}"))
    })
}

/// Blanks the moving values, and sorts a list, because a route may have its own order.
fn comparable(mut value: Value) -> Value {
    blank_moving(&mut value);
    if let Some(items) = value.as_array_mut() {
        items.sort_by_cached_key(Value::to_string);
    }
    value
}

fn blank_moving(value: &mut Value) {
    match value {
        Value::Array(items) => items.iter_mut().for_each(blank_moving),
        Value::Object(fields) => {
            for (name, field) in fields {
                if MOVING.contains(&name.as_str()) {
                    *field = Value::Null;
                }
                blank_moving(field);
            }
        }
        _ => {}
    }
}

fn items(api: &Client, route: &str) -> Value {
    let separator = if route.contains('?') { '&' } else { '?' };
    api.get(&format!("/v1/{route}{separator}limit=10000"))
        .expect(200)["items"]
        .take()
}

#[test]
#[ignore = "suite: interop"]
fn commands_print_the_objects_of_their_routes() {
    let mut site = Recorded::open();
    lists_agree(&mut site);
    single_resources_agree(&mut site);
    changes_agree(&mut site);
    followed_leases_agree(&site);
}

fn lists_agree(site: &mut Recorded) {
    for (line, route) in LISTS {
        site.expect_same(line, "", |api| items(api, route));
    }

    // The reservation waits for the frontends, which are down.
    admin_json(
        &site.cluster,
        &[
            "hosts",
            "add",
            "late",
            "--duid=000901",
            "--address=2001:db8:1::1234",
        ],
    );
    site.expect_same("hosts", "/hosts", |api| items(api, "hosts"));
    site.expect_same("hosts", "/waits", |api| items(api, "reservation-waits"));
    site.expect_same(&format!("history {ADDRESS}"), "/holdings", |api| {
        items(api, &format!("history?address={ADDRESS}"))
    });
}

fn single_resources_agree(site: &mut Recorded) {
    for (line, route) in [
        ("status", "status"),
        ("find printer", "search?q=printer"),
        ("leases show 2001:db8:1::9", "leases/2001:db8:1::9"),
        ("hosts show printer", "hosts/printer"),
        ("links show lan", "links/lan/status"),
        ("pools show addresses", "pools/addresses"),
        ("frontends show fe-a", "frontends/fe-a"),
        ("nodes show store-1", "nodes/store-1"),
    ] {
        site.expect_same(line, "", |api| api.get(&format!("/v1/{route}")).expect(200));
    }
}

fn changes_agree(site: &mut Recorded) {
    for (line, route) in [
        ("frontends undrain fe-a", "frontends/fe-a/undrain"),
        ("nodes promote store-1", "nodes/store-1/promote"),
        (
            "network rollback 2 --dry-run",
            "network/versions/2/rollback?dry_run=true",
        ),
    ] {
        site.expect_same(line, "", |api| {
            api.post(&format!("/v1/{route}"), &json!({})).expect(200)
        });
    }

    let applied = std::fs::read_to_string(site.release.join("network2.toml")).unwrap();
    let text = format!("{applied}\n[[class]]\nname = 'added'\n");
    let file = site.cluster.layout().dir().join("edited.toml");
    std::fs::write(&file, &text).unwrap();

    // The warnings name the file, which a request does not have.
    let arguments = ["network", "apply", "--dry-run", file.to_str().unwrap()];
    let [printed, served] = [
        admin_json(&site.cluster, &arguments),
        site.api
            .send("PUT", "/v1/network?dry_run=true", "", &text)
            .expect(200),
    ]
    .map(|mut change| {
        change["warnings"] = change["warnings"].as_array().unwrap().len().into();
        change
    });
    assert_eq!(printed["changed"], true);
    assert_eq!(printed, served);
}

fn followed_leases_agree(site: &Recorded) {
    let mut watch = site.api.stream("/v1/watch/leases");
    let mut command = Command::new(binary());
    command
        .args(["follow", "leases", "--output", "json", "-c"])
        .arg(site.cluster.layout().profile_file())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    let mut follower = KillOnDrop(command.spawn().unwrap());

    // Its first message says that it is following.
    let mut messages = BufReader::new(follower.0.stderr.take().unwrap()).lines();
    messages.next().unwrap().unwrap();

    let active = items(&site.api, "leases?state=active&pool=addresses");
    let address = active[0]["address"].as_str().unwrap();
    let ended = admin_json(&site.cluster, &["leases", "end", address]);
    assert_eq!(
        ended,
        site.api.get(&format!("/v1/leases/{address}")).expect(200)
    );

    let mut printed = BufReader::new(follower.0.stdout.take().unwrap())
        .lines()
        .map(|line| serde_json::from_str::<Value>(&line.unwrap()).unwrap())
        .find(|lease| lease["resource"]["address"] == address)
        .unwrap();
    let served = std::iter::from_fn(|| watch.next_event())
        .take(100)
        .flat_map(|event| event.data["leases"].as_array().unwrap().clone())
        .find(|lease| lease["resource"]["address"] == address)
        .unwrap();

    // A line also has the position of its event.
    for key in ["revision", "time"] {
        printed.as_object_mut().unwrap().remove(key).unwrap();
    }
    assert_eq!(printed, served);
}
