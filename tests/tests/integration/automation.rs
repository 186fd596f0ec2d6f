//! Scripts apply files repeatedly, through standard input and without a terminal.

use std::io::Write;
use std::process::{Command, Stdio};

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{NETWORK, binary, lay_out};
use serde_json::{Value, json};

use crate::site::{admin_json, obtain_leases};

/// Checks the exit code and returns the output.
fn run(cluster: &LocalCluster, code: i32, line: &str, input: &str) -> String {
    let mut command = Command::new(binary());
    command
        .args(line.split(' '))
        .arg("-c")
        .arg(cluster.layout().profile_file());
    let mut child = command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .spawn()
        .unwrap();
    child
        .stdin
        .take()
        .unwrap()
        .write_all(input.as_bytes())
        .unwrap();
    let output = child.wait_with_output().unwrap();
    assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

#[test]
fn repeated_input_changes_nothing_and_the_source_follows_its_version() {
    let (mut cluster, _dir) = lay_out(1, &["fe-a", "fe-b"]);
    cluster.start("store-1").unwrap();
    cluster
        .wait_until("a leader", std::time::Duration::from_secs(60), |c| {
            Ok(c.leader().ok())
        })
        .unwrap();
    let ok = |line: &str, input: &str| run(&cluster, 0, line, input);
    ok("network apply -", NETWORK);
    assert_eq!(
        ok("network apply -", NETWORK),
        "Network version 1 is unchanged.\n"
    );
    let commented = format!("# Büro{NETWORK}");
    for text in [&ok("network show", ""), &commented] {
        assert_eq!(
            ok("network apply -", text),
            "Network version 1 is unchanged. Its source text was updated.\n"
        );
        ok("network diff current - --exit-code", text);
    }
    let longer = NETWORK.replacen("\"1h\"", "\"2h\"", 1);
    let diff = run(
        &cluster,
        7,
        "network diff current - --exit-code --details --output json",
        &longer,
    );
    let expected = json!({
        "change": "change", "kind": "pool", "name": "addresses", "key": "valid_lifetime", "old": "1h", "new": "2h",
        "text": "pool addresses: valid lifetime 1h → 2h",
    });
    assert!(
        serde_json::from_str::<Vec<Value>>(&diff)
            .unwrap()
            .contains(&expected),
        "{diff}"
    );
    ok("network apply -", &longer);
    assert_eq!(
        ok("network rollback 1", ""),
        "Network version 3 is active.\n"
    );
    assert_eq!(
        ok("network rollback 1", ""),
        "Network version 3 is unchanged.\n"
    );
    assert_eq!(
        [
            ok("network show --source", ""),
            ok("network show 2 --source", "")
        ],
        [commented, longer]
    );
    assert_eq!(ok("events", "").matches(" applied ").count(), 3);

    let hosts = "name,mac,interface_id,link,address,options\n\
                 a,52:54:00:00:00:01 52:54:00:00:00:02,,lan,::9,dns_servers = ['2001:db8::1']\n\
                 b,,0x2d,lan,2001:db8:1::a,\n";
    ok("hosts import -", hosts);
    assert!(
        ok("hosts import -", &ok("hosts --output json", "")).starts_with("Hosts: 2 unchanged.")
    );
}

#[test]
fn taking_leases_is_refused_until_it_is_allowed() {
    let (mut cluster, dir) = lay_out(1, &["fe-a", "fe-b"]);
    cluster.start_all().unwrap();
    let cut = NETWORK.replace("2001:db8:1::/64", "2001:db8:2::/64");
    for text in [cut.as_str(), NETWORK] {
        std::fs::write(dir.path().join("network.toml"), text).unwrap();
        cluster
            .apply_network(&dir.path().join("network.toml"))
            .unwrap();
    }
    cluster.wait_serving(&["fe-a", "fe-b"]).unwrap();
    obtain_leases(&mut cluster, 1, 1);
    run(&cluster, 5, "network apply -", &cut);

    // A profile that an earlier release wrote still loads, and cannot turn the check off.
    let profile = cluster.layout().profile_file();
    let text = std::fs::read_to_string(&profile).unwrap();
    std::fs::write(
        profile,
        text.replace("[admin]", "[admin]\nrefuse_lease_loss = false"),
    )
    .unwrap();
    run(&cluster, 0, "network apply - --dry-run", &cut);
    run(&cluster, 5, "network apply - --yes", &cut);
    run(&cluster, 5, "network rollback 1", "");
    let restricted = NETWORK.replacen("[[link]]", "[[link]]\nclasses = ['x']", 1)
        + "[[class]]\nname = 'x'\ntest = 'option[15].exists'";
    run(&cluster, 5, "network apply -", &restricted);

    let lease = &admin_json(&cluster, &["leases", "--pool", "addresses"])[0];
    let [address, duid] = ["address", "duid"].map(|key| lease[key].as_str().unwrap());
    let reserved =
        |duid| format!("{NETWORK}[[host]]\nname = 'a'\nduid = '{duid}'\naddresses = ['{address}']");
    run(
        &cluster,
        5,
        &format!("hosts add a --mac 52:54:00:aa:bb:cc --address {address}"),
        "",
    );
    run(
        &cluster,
        5,
        "network apply -",
        &reserved("00030001525400aabbcc"),
    );
    run(&cluster, 0, "network apply -", &reserved(duid));
    assert!(
        run(&cluster, 0, "network apply - --allow-lease-loss", &cut)
            .contains("version 4 is active")
    );
}
