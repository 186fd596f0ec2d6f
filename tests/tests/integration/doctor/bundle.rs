//! Plants secrets wherever a site can have them, and looks for them in a bundle.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use leasehold_load::local::{LocalCluster, free_address};
use leasehold_tests::cluster::{NETWORK, binary, configure, lay_out};

use crate::site::{add_metrics, admin_json, append_config, check_contains, obtain_leases, until};

const SECRET: &str = "whsec_PLANTEDPLANTEDPLANTEDPLANTEDPLAN";
const INTEGRATIONS: &str = r#"
# PLANTED in a comment
[[hook]]
name = "billing"
url = "http://SERVER/PLANTED?key=PLANTED"
secret_file = "shared.secret"

[[hook]]
name = "script"
program = ["/bin/sh", "-c", "echo PLANTED >&2; exit 1"]

[[lookup]]
name = "aaa"
radius = ["SERVER"]
secret_file = "shared.secret"
attributes.User-Password = "PLANTED"
"#;
const CLIENTS: &str = r#"
# PLANTED in a comment
[[class]]
name = "staff"
test = "option[15].hex == 'PLANTED'"
options = { boot_file_url = "http://boot:PLANTED@[::1]/", boot_file_parameters = ["PLANTED"] }

[[host]]
name = "planted-customer"
duid = "00030001525400aabbcc"
addresses = ["2001:db8:1::77"]
"#;

/// Returns the exit code and the file's content.
fn bundle(cluster: &LocalCluster, name: &str) -> (Option<i32>, String) {
    let layout = cluster.layout();
    let file = layout.dir().join(name);
    let output = Command::new(binary())
        .args(["doctor", "--bundle"])
        .arg(&file)
        .args(["store-1", "fe-a"].map(|name| layout.config_file(name)))
        .arg("-c")
        .arg(layout.profile_file())
        .output()
        .unwrap();

    let text = fs::read_to_string(file).unwrap_or_else(|_| panic!("{output:?}"));
    (output.status.code(), text)
}

// Covers SEC-07.
#[test]
fn no_planted_secret_appears_in_a_bundle() {
    let (mut cluster, _dir) = lay_out(1, &["fe-a", "fe-b"]);
    let secret = cluster
        .layout()
        .config_file("store-1")
        .with_file_name("shared.secret");
    fs::write(&secret, SECRET).unwrap();
    fs::set_permissions(&secret, fs::Permissions::from_mode(0o600)).unwrap();
    let server = free_address().unwrap().to_string();
    append_config(
        &cluster,
        "store-1",
        &INTEGRATIONS.replace("SERVER", &server),
    );
    add_metrics(&cluster, "store-1");
    cluster.start_all().unwrap();
    configure(&mut cluster);

    let network = cluster.layout().dir().join("secrets.toml");
    fs::write(&network, format!("{NETWORK}{CLIENTS}")).unwrap();
    cluster.apply_network(&network).unwrap();
    obtain_leases(&mut cluster, 1, 1);
    until(&mut cluster, "the hook's output", |cluster| {
        let log = fs::read_to_string(cluster.layout().log_file("store-1")).unwrap();
        check_contains(log, "PLANTED")
    });

    let token = admin_json(
        &cluster,
        &["token", "create", "--api", "--role=admin", "--name=anna"],
    );
    let key =
        fs::read_to_string(cluster.layout().certificates().join("store-store-1.key")).unwrap();
    let mut secrets = vec!["PLANTED", "planted", "504c414e544544", "2001:db8:1::77"];
    secrets.push(token["token"].as_str().unwrap());
    secrets.extend(key.lines());

    let expect = |cluster: &LocalCluster, parts: &[&str]| {
        let (code, text) = bundle(cluster, "bundle.txt");
        assert_eq!(code, Some(0));
        for secret in &secrets {
            assert!(!text.contains(secret), "{secret} is in {text}");
        }
        for part in parts {
            assert!(text.contains(part), "{part} is not in {text}");
        }
    };
    expect(
        &cluster,
        &[
            "Client data:",
            "NORMAL",
            "elected leader",
            "\"billing\"",
            "\"staff\"",
            "\"2001:db8:1::/64\"",
            "leasehold_store_term",
        ],
    );

    cluster.kill("store-1").unwrap();
    append_config(
        &cluster,
        "store-1",
        "[raft]\nsilence = 'PLANTED'\nPLANTED = 1",
    );
    expect(&cluster, &["errors in lines", "no store node is reachable"]);

    assert_eq!(
        bundle(&cluster, "secrets.toml"),
        (Some(1), format!("{NETWORK}{CLIENTS}"))
    );
}
