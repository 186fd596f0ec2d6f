//! Data directories and exports from released versions open without data loss.
//!
//! The `released` directory holds these files and each version's output for them.

mod openapi;
mod recorded;

use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use leasehold_load::local::{LocalCluster, free_address};
use leasehold_proto::types::ClusterId;
use leasehold_tests::cluster::{active_leases, binary, lay_out};
use leasehold_tests::released::{expect_fields, strip_volatile};
use serde_json::Value;

use crate::hooks::delivery::Endpoint;
use crate::site::{
    STORES, admin, admin_json, append_config, check_contains, start_restoring, until,
};
use crate::upgrade::expect_same_state;

/// The directories of all released versions.
fn released() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("released");
    let mut found: Vec<PathBuf> = std::fs::read_dir(&root)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.join("expected").is_dir())
        .collect();
    found.sort();
    assert!(
        !found.is_empty(),
        "no files of released versions in {}",
        root.display()
    );
    found
}

fn run(command: &mut Command) -> Vec<u8> {
    let output = command
        .stdin(Stdio::null())
        .output()
        .unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(
        output.status.success(),
        "{command:?}: {}\n{errors}",
        output.status
    );
    output.stdout
}

/// This file from every release that has it. At least one must.
pub(crate) fn released_files(name: &str) -> Vec<PathBuf> {
    let found: Vec<_> = released()
        .iter()
        .map(|version| version.join(name))
        .filter(|file| file.exists())
        .collect();
    assert!(!found.is_empty(), "no release has {name}");
    found
}

/// Parses one JSON document, or JSON lines as an array.
fn parse(printed: &[u8]) -> Value {
    let lines = || {
        serde_json::Deserializer::from_slice(printed)
            .into_iter::<Value>()
            .map(Result::unwrap)
    };
    serde_json::from_slice(printed).unwrap_or_else(|_| lines().collect())
}

fn parse_gzip(file: &Path) -> Value {
    parse(&run(Command::new("gzip").arg("-dc").arg(file)))
}

/// The output recorded when the files were created, with each value where this version has it.
fn expected(version: &Path, name: &str) -> Value {
    let printed = parse_gzip(&version.join(format!("expected/{name}.json.gz")));
    let mut expected = recorded::translate(name, printed);

    // The status of 0.5.0 counts a pool lease that a fixed lease has replaced. Its list of leases does not.
    if name == "status" {
        let listed = parse_gzip(&version.join("expected/leases.json.gz"));
        let is_counted = |lease: &&Value| lease["state"] == "ACTIVE" && lease["fixed"] != true;
        let active = listed.as_array().unwrap().iter().filter(is_counted);
        expected["leases"]["ACTIVE"] = active.count().into();
    }
    expected
}

/// The output of a command, with the stored facts that only the gRPC API has.
fn current(cluster: &mut LocalCluster, name: &str, command: &str) -> Value {
    let output = admin(cluster, &command.split(' ').collect::<Vec<_>>());
    assert!(output.status.success(), "{command}: {output:?}");
    recorded::complete(cluster, name, parse(&output.stdout))
}

/// Appends to `lost` everything in `old` that is missing or different in `new`.
fn compare(path: &str, old: &Value, new: &Value, lost: &mut Vec<String>) {
    match (old, new) {
        (Value::Object(old), Value::Object(_) | Value::Null) => {
            for (key, value) in old {
                compare(
                    &format!("{path}.{key}"),
                    value,
                    new.get(key).unwrap_or(&Value::Null),
                    lost,
                );
            }
        }
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            for (at, (old, new)) in old.iter().zip(new).enumerate() {
                compare(&format!("{path}[{at}]"), old, new, lost);
            }
        }
        _ if old == new => {}
        _ => lost.push(format!("{path} was {old}, is {new}")),
    }
}

fn assert_preserved(path: &str, old: &Value, new: &Value) {
    let mut lost = Vec::new();
    compare(
        path,
        &strip_volatile(old.clone()),
        &strip_volatile(new.clone()),
        &mut lost,
    );
    lost.truncate(20);
    assert!(lost.is_empty(), "{}", lost.join("\n"));
}

pub(crate) fn unpack(archive: &Path, dir: &Path) {
    run(Command::new("tar")
        .arg("-xzf")
        .arg(archive)
        .arg("-C")
        .arg(dir));
}

/// Starts three store nodes on a release's data.
pub(crate) fn open(version: &Path) -> (LocalCluster, tempfile::TempDir) {
    if version.join("expected/lookups.json.gz").exists() {
        open_with(version, lookup_tables)
    } else {
        open_with(version, |_| String::new())
    }
}

/// The lookups of the released sites, for a node file. Nothing answers them.
pub(crate) fn lookup_tables(cluster: &LocalCluster) -> String {
    let secret = cluster.layout().dir().join("lookup.secret");
    std::fs::write(&secret, format!("whsec_{}", "AbCd".repeat(8))).unwrap();
    std::fs::set_permissions(&secret, PermissionsExt::from_mode(0o600)).unwrap();

    let unused = free_address().unwrap();
    format!(
        r#"
[[lookup]]
name = "crm"
url = "http://{unused}/"
secret_file = "lookup.secret"

[[lookup]]
name = "aaa"
radius = ["{unused}"]
secret_file = "lookup.secret"
user_name = "relay6[-1].option[18].hex"
"#
    )
}

/// `tables` returns more text for the node files.
fn open_with(
    version: &Path,
    tables: impl Fn(&LocalCluster) -> String,
) -> (LocalCluster, tempfile::TempDir) {
    let (mut cluster, dir) = lay_out(3, &["fe-a", "fe-b"]);
    unpack(&version.join("store-after-kill.tar.gz"), dir.path());
    for name in STORES {
        append_config(
            &cluster,
            name,
            &format!("[history]\nkeep = \"36500d\"\n{}", tables(&cluster)),
        );
        cluster.start(name).unwrap();
    }

    cluster.leader().unwrap();
    (cluster, dir)
}

fn cluster_id(cluster: &mut LocalCluster) -> String {
    ClusterId(cluster.status().unwrap().cluster_id).to_string()
}

/// The ID of the cluster that an export is from.
fn id_in(cluster: &LocalCluster, file: &Path) -> String {
    let checked = admin_json(cluster, &["backup", "--check", file.to_str().unwrap()]);
    checked["cluster_id"]
        .as_str()
        .filter(|id| id.contains(|digit| digit != '0'))
        .unwrap()
        .to_owned()
}

/// Selects the persistent fields of a command's output, omitting those about running processes.
fn persistent_fields(command: &str, printed: &Value) -> Value {
    let pointers = match command {
        "status" => "/cluster /incarnation /network_version /leases",
        "nodes" => "/name /raft_id",
        "frontends" => {
            "/name /epoch /current /closed /proven_gone /applied_sequence /ranges_granted /ranges_closed"
        }
        "names" => {
            "/fqdn /address /duid /ttl_secs /removing /forward/zone /forward/state /reverse/zone /reverse/state"
        }
        // The end of a current lease is in cluster time, which did not advance while the nodes were down.
        "find" => {
            "/leases /registrations /hosts /more /history/0/address /history/0/duid /history/0/from"
        }
        "hooks" => {
            "/name /events /links /pools /pending /delivered /dropped /queue_bytes /queue_limit_bytes"
        }
        "links" => "/name /prefixes /pools /in_use /usage_percent",
        "lookups" => "/name /transport /links /answers /answers_limit",
        "history-address" | "history-client" => "/holdings /more /missing /recorded_from",
        _ => return printed.clone(),
    };
    let pick = |item: &Value| {
        pointers
            .split(' ')
            .map(|at| (at, item.pointer(at).cloned()))
            .collect::<Value>()
    };
    printed
        .as_array()
        .map_or_else(|| pick(printed), |items| items.iter().map(pick).collect())
}

#[test]
fn data_dirs_of_released_versions_open_without_loss() {
    for version in released() {
        let (mut cluster, _dir) = open(&version);
        for line in std::fs::read_to_string(version.join("expected/commands.tsv"))
            .unwrap()
            .lines()
        {
            let (name, command) = line.split_once(".json.gz\t").unwrap();
            let old = expected(&version, name);
            let mut new = current(&mut cluster, name, command);
            if ["events", "audit", "samples"].contains(&name) {
                // These have grown since.
                new.as_array_mut()
                    .unwrap()
                    .truncate(old.as_array().unwrap().len());
            }
            let path = format!("{}: {name}", version.display());
            assert_preserved(
                &path,
                &persistent_fields(name, &old),
                &persistent_fields(name, &new),
            );
        }
        assert_eq!(
            cluster_id(&mut cluster),
            id_in(&cluster, &version.join("cluster.export"))
        );
        cluster.check_alive().unwrap();
    }
}

#[test]
fn nodes_that_stopped_at_different_indexes_reach_the_same_state() {
    for archive in released_files("store-uneven.tar.gz") {
        let (mut cluster, dir) = lay_out(3, &["fe-a", "fe-b"]);
        unpack(&archive, dir.path());
        for name in STORES {
            append_config(&cluster, name, &lookup_tables(&cluster));
        }

        // The node that is far behind is needed for the first quorum.
        for name in ["store-3", "store-2"] {
            cluster.start(name).unwrap();
        }
        cluster.leader().unwrap();
        cluster.start("store-1").unwrap();

        let active = active_leases(&mut cluster);
        let expected =
            std::fs::read_to_string(archive.with_file_name("uneven-leases.tsv")).unwrap();
        assert!(!expected.is_empty());
        for line in expected.lines() {
            let (lease, duid) = line.split_once('\t').unwrap();
            assert_eq!(hex(&active[&lease.parse().unwrap()]), duid, "{lease}");
        }
        expect_same_state(&mut cluster);
    }
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[test]
fn leases_in_the_journals_of_released_frontends_reach_the_store() {
    for journals in released_files("frontend-journals.tar.gz") {
        let version = journals.parent().unwrap();
        let expected = std::fs::read_to_string(version.join("journal-leases.tsv")).unwrap();
        let (mut cluster, dir) = open(version);
        let before = active_leases(&mut cluster);

        unpack(&journals, dir.path());
        cluster.start_all().unwrap();
        cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();

        // A session opens only once the journal of its predecessor has been applied.
        let after = active_leases(&mut cluster);
        let mut added = Vec::new();
        for (prefix, duid) in &after {
            if !before.contains_key(prefix) {
                added.push(format!("{prefix}\t{}", hex(duid)));
            }
        }
        let mut expected: Vec<&str> = expected.lines().collect();
        added.sort();
        expected.sort_unstable();
        assert_eq!(added, expected);
        assert_eq!(after.len(), before.len() + expected.len());
    }
}

#[test]
fn history_lines_of_releases_keep_their_fields_and_values() {
    for file in released_files("history.log.gz") {
        let (cluster, _dir) = open(file.parent().unwrap());
        let old = parse_gzip(&file);
        let new = parse(
            &admin(
                &cluster,
                &["history", "--from", "@0", "--until", "2100-01-01"],
            )
            .stdout,
        );
        for line in old.as_array().unwrap() {
            let found = new
                .as_array()
                .unwrap()
                .iter()
                .find(|new| new["id"] == line["id"]);
            assert_preserved("history", line, found.unwrap_or(&Value::Null));
        }
    }
}

#[test]
fn hook_events_that_a_release_queued_are_delivered_with_its_payload() {
    for file in released_files("hook-events.json.gz") {
        let old = parse_gzip(&file);
        let endpoint = Endpoint::start();
        let (mut cluster, _dir) = open_with(file.parent().unwrap(), |cluster| {
            endpoint.hook(cluster, "billing", 200)
        });

        until(&mut cluster, "the delivery", |cluster| {
            let hooks = admin_json(cluster, &["hooks"]);
            let billing = hooks
                .as_array()
                .unwrap()
                .iter()
                .find(|hook| hook["name"] == "billing");
            check_contains(billing.unwrap().to_string(), "\"pending\":0,")
        });

        let new = endpoint.accepted.lock().unwrap();
        assert!(!old.as_array().unwrap().is_empty());
        for event in old.as_array().unwrap() {
            let found = new
                .iter()
                .find(|new| new["id"] == event["id"])
                .unwrap_or(&Value::Null);
            let mut lost = Vec::new();
            compare("event", event, found, &mut lost);
            assert!(lost.is_empty(), "{}: {lost:#?}", event["id"]);
            expect_fields("event", event, found);
        }
    }
}

#[test]
fn api_token_and_network_source_of_the_third_release_are_kept() {
    let version = Path::new(env!("CARGO_MANIFEST_DIR")).join("released/fe687c18");
    let (cluster, _dir) = open(&version);
    let profile = cluster.layout().profile_file();
    let source = run(Command::new(binary())
        .args(["network", "show", "--source", "-c"])
        .arg(profile));
    let applied = std::fs::read_to_string(version.join("network2.toml")).unwrap();
    assert_eq!(String::from_utf8(source).unwrap().trim(), applied.trim());
    // `token list` omits the token once it has expired, but it can be revoked for as long as it is stored.
    for is_stored in [true, false] {
        let output = admin(&cluster, &["token", "revoke", "5e93546627"]);
        assert_eq!(output.status.success(), is_stored, "{output:?}");
    }
}

#[test]
fn importing_the_hosts_that_a_release_exported_changes_nothing() {
    for file in released_files("hosts.csv") {
        let version = file.parent().unwrap();
        let (cluster, _dir) = open(version);
        let imported = admin_json(&cluster, &["hosts", "import", file.to_str().unwrap()]);
        let rows = std::fs::read_to_string(&file).unwrap().lines().count() - 1;
        assert_eq!(imported["unchanged"], rows, "{imported}");
        assert_preserved(
            "hosts",
            &expected(version, "hosts"),
            &admin_json(&cluster, &["hosts"]),
        );
    }
}

/// A restored reservation is unconfirmed, so a host with an address or a prefix waits (R11).
fn hosts_after_restore(version: &Path) -> Value {
    let mut hosts = expected(version, "hosts")["hosts"].take();
    for host in hosts.as_array_mut().unwrap() {
        let is_set = |key: &str| host[key].as_array().is_some_and(|list| !list.is_empty());
        if is_set("addresses") || is_set("prefixes") {
            host["state"] = "waiting".into();
        }
    }
    hosts
}

#[test]
fn exports_and_backups_of_released_versions_are_restored() {
    for file in ["cluster.export", "cluster.backup"]
        .into_iter()
        .flat_map(released_files)
    {
        let version = file.parent().unwrap().to_owned();
        let (mut cluster, _dir) = lay_out(1, &[]);
        start_restoring(&mut cluster, "store-1", &file);
        cluster.leader().unwrap();

        // A node leads shortly before the restore is committed.
        let incarnation = expected(&version, "status")["incarnation"]
            .as_u64()
            .unwrap()
            + 1;
        until(&mut cluster, "the restore", |cluster| {
            check_contains(
                admin_json(cluster, &["status"]).to_string(),
                &format!("\"incarnation\":{incarnation},"),
            )
        });
        assert_ne!(cluster_id(&mut cluster), id_in(&cluster, &file));

        let old = expected(&version, "leases");
        let new = current(&mut cluster, "leases", "leases");
        let held = |leases: &Value| -> Vec<Value> {
            let leases = leases
                .as_array()
                .unwrap()
                .iter()
                .filter(|lease| lease["state"] == "active");
            // An export has no sessions, so it does not record which frontend assigned a lease.
            let keys = [
                "address",
                "link",
                "pool",
                "duid",
                "ia",
                "iaid",
                "valid_until_ms",
            ];
            leases
                .map(|lease| keys.iter().map(|key| lease[*key].clone()).collect())
                .collect()
        };

        assert!(!held(&old).is_empty());
        assert_preserved(
            "leases",
            &Value::Array(held(&old)),
            &Value::Array(held(&new)),
        );
        assert_preserved(
            "network",
            &expected(&version, "network-show"),
            &admin_json(&cluster, &["network", "show"]),
        );
        if version.join("hosts.csv").exists() {
            assert_preserved(
                "hosts",
                &hosts_after_restore(&version),
                &admin_json(&cluster, &["hosts"])["hosts"],
            );
        }
    }
}
