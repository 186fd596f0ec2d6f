//! Files of released versions can be opened without loss: data folders of store nodes, and exports.
//!
//! They are in `released`, together with the output of that version about them.

#![expect(clippy::unwrap_used, reason = "a test that cannot go on fails there")]

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use leasehold::local::LocalCluster;
use leasehold_tests::cluster::{Ending, binary, lay_out};
use leasehold_tests::released::{admin, expect_fields, json, lasting};
use serde_json::Value;

/// The folders of all released versions.
fn released() -> Vec<PathBuf> {
    let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("released");
    let mut found: Vec<PathBuf> = std::fs::read_dir(&root)
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .filter(|path| path.join("expected").is_dir())
        .collect();
    found.sort();
    assert!(!found.is_empty(), "no files of released versions in {}", root.display());
    found
}

fn run(command: &mut Command) -> Vec<u8> {
    let output = command.stdin(Stdio::null()).output().unwrap_or_else(|error| panic!("{command:?}: {error}"));
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{command:?}: {}\n{errors}", output.status);
    output.stdout
}

/// The present output of `leasehold admin`.
fn ask(cluster: &LocalCluster, words: &[&str]) -> Value {
    json(&words.join(" "), &admin(&binary(), &cluster.layout().profile_file(), words))
}

/// The output from when the files were made.
fn expected(version: &Path, name: &str) -> Value {
    let file = version.join("expected").join(format!("{name}.json.gz"));
    serde_json::from_slice(&run(Command::new("gzip").arg("-dc").arg(file))).unwrap()
}

/// Checks that `new` contains all of `old`. It may contain more. What is missing is added to `lost`.
fn compare(place: &str, old: &Value, new: &Value, lost: &mut Vec<String>) {
    match (old, new) {
        (Value::Object(old), Value::Object(new)) => {
            for (key, value) in old {
                compare(&format!("{place}.{key}"), value, new.get(key).unwrap_or(&Value::Null), lost);
            }
        }
        (Value::Array(old), Value::Array(new)) if old.len() == new.len() => {
            for (at, (old, new)) in old.iter().zip(new).enumerate() {
                compare(&format!("{place}[{at}]"), old, new, lost);
            }
        }
        _ if old == new => {}
        _ => lost.push(format!("{place} was {old}, is {new}")),
    }
}

fn same(place: &str, old: &Value, new: &Value) {
    let mut lost = Vec::new();
    compare(place, &lasting(old.clone()), &lasting(new.clone()), &mut lost);
    lost.truncate(20);
    assert!(lost.is_empty(), "{}", lost.join("\n"));
}

#[test]
fn data_folders_of_released_versions_open_whole() {
    for version in released() {
        let (mut cluster, folder) = lay_out(3, &[]);
        let archive = version.join("store-after-kill.tar.gz");
        run(Command::new("tar").arg("-xzf").arg(&archive).arg("-C").arg(folder.path()));
        cluster.start_all().unwrap();
        cluster.leader().unwrap();
        for (name, words) in [
            ("leases", &["leases"][..]),
            ("pools", &["pools"]),
            ("ranges", &["ranges"]),
            ("network-show", &["network", "show"]),
        ] {
            let (old, new) = (expected(&version, name), ask(&cluster, words));
            same(name, &old, &new);
            expect_fields(name, &old, &new);
        }
        let (old, new) = (expected(&version, "status"), ask(&cluster, &["status"]));
        expect_fields("status", &old, &new);
        for key in ["cluster", "incarnation", "network_version", "leases"] {
            same(key, &old[key], &new[key]);
        }
        cluster.check_alive().unwrap();
        println!(
            "{}: {} lease records",
            version.display(),
            expected(&version, "leases").as_array().unwrap().len()
        );
    }
}

#[test]
fn exports_of_released_versions_found_a_cluster_anew() {
    for version in released() {
        let (mut cluster, _folder) = lay_out(1, &[]);
        let log = std::fs::File::create(cluster.layout().log_file("store-1")).unwrap();
        let mut command = Command::new(binary());
        command.args(["store", "-c"]).arg(cluster.layout().config_file("store-1"));
        command.arg("--restore").arg(version.join("cluster.export"));
        let _store = Ending(
            command.stdin(Stdio::null()).stdout(log.try_clone().unwrap()).stderr(log).spawn().unwrap(),
        );
        cluster.leader().unwrap();
        let (old, new) = (expected(&version, "leases"), ask(&cluster, &["leases"]));
        let held = |leases: &Value| -> Vec<Value> {
            let leases = leases.as_array().unwrap().iter().filter(|lease| lease["state"] == "ACTIVE");
            // An export has no sessions, so it cannot say which frontend gave a lease.
            let keys = ["lease", "link", "pool", "duid", "ia", "iaid", "valid_until_ms"];
            leases.map(|lease| keys.iter().map(|key| lease[*key].clone()).collect()).collect()
        };
        assert!(!held(&old).is_empty());
        same("leases", &Value::Array(held(&old)), &Value::Array(held(&new)));
        same("network", &expected(&version, "network-show"), &ask(&cluster, &["network", "show"]));
        let status = ask(&cluster, &["status"]);
        assert_eq!(status["incarnation"], expected(&version, "status")["incarnation"].as_u64().unwrap() + 1);
    }
}
