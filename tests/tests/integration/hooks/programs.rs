//! Hook settings, and what a program receives and may access.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::process::Command;

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{LINK_ADDRESS, NETWORK, TIMEOUT, binary, lay_out, servers};
use leasehold_tests::dhcp::{Level, Message, Relay, cidr, code, kind};
use serde_json::Value;

use super::delivery::{serve, wait_for_hook};
use crate::site::{admin_json, append_config, check_contains, until};

const RECORD: &str = r#"cat > "$LEASEHOLD_TYPE.json"; env > env; mv env "$LEASEHOLD_TYPE.$2""#;

const PROBE: &str = r#"
for file in ../store-1.toml ../admin.toml ../certs/store-store-1.key ../certs/admin-admin.key \
    /proc/$PPID/environ ../allowed; do
    cat "$file" > /dev/null && echo "read $file"
    ln "$file" link && echo "linked $file"
done > report
ls ../store-1.data >> report
for file in ../store-1.data/new ../allowed "$0"; do (: >> "$file") && echo "wrote $file"; done >> report
for fd in $(seq 3 9); do (true <&"$fd") && echo "inherited $fd"; done >> report
chown 12345 report && echo "has capabilities" >> report
mv report probed"#;

/// Hangs on its first run, and then rejects the event with a long message.
const UNRULY: &str = r#"
[ -s child ] || { sleep 120 & echo $! > child; wait; }
seq 20000; seq 20000 >&2; echo "private detail" >&2; exit 65"#;

/// Relays a message until it is answered, and returns the server's DUID.
fn exchange(cluster: &mut LocalCluster, level: &Level, message: Message) -> Vec<u8> {
    let message = message.option(code::CLIENT_ID, [0, 3, 0, 1, 2, 0, 0, 0, 0, 0xab]);
    let relay = Relay::on_loopback(&servers(cluster)).unwrap();
    let response = cluster.wait_until("a response", TIMEOUT, |_| {
        Ok(relay.exchange(level, &message).unwrap())
    });
    response.unwrap().server_id().unwrap().to_vec()
}

#[test]
#[ignore = "suite: system"]
fn programs_get_hostile_text_as_data_and_cannot_read_the_store() {
    let (mut cluster, dir) = lay_out(1, &["fe-a"]);
    let out = dir.path().join("out $HOME");
    fs::create_dir(&out).unwrap();
    fs::write(dir.path().join("allowed"), "").unwrap();
    for (name, script, settings) in [
        ("record", RECORD, "kea = true\ntimeout = '60s'"),
        (
            "probe",
            PROBE,
            "events = ['assigned']\nread = ['allowed']\ntimeout = '60s'",
        ),
        ("unruly", UNRULY, "events = ['assigned']\ntimeout = '3s'"),
    ] {
        fs::write(
            dir.path().join(name),
            format!("#!/bin/sh\ncd \"$1\" || exit\n{script}\n"),
        )
        .unwrap();
        fs::set_permissions(dir.path().join(name), fs::Permissions::from_mode(0o755)).unwrap();
        let hook = format!(
            "[[hook]]\nname = '{name}'\nprogram = ['{name}', {out:?}]\nwrite = [{out:?}]\n{settings}"
        );
        append_config(&cluster, "store-1", &hook);
    }
    cluster.start_all().unwrap();
    let network = dir.path().join("network.toml");
    fs::write(
        &network,
        format!("{NETWORK}\n[names]\ndomain = 'example.org'"),
    )
    .unwrap();
    cluster.apply_network(&network).unwrap();
    cluster.wait_serving(&["fe-a"]).unwrap();
    let hooks = |cluster: &LocalCluster| admin_json(cluster, &["hooks"]).to_string();
    until(&mut cluster, "the hooks", |cluster| {
        check_contains(hooks(cluster), "unruly")
    });
    let read = |cluster: &mut LocalCluster, name: &str| {
        cluster
            .wait_until(name, TIMEOUT, |_| {
                Ok(fs::read_to_string(out.join(name)).ok())
            })
            .unwrap()
    };

    let hostile = format!(
        r#"'"; $(touch '{0}/ran') `touch '{0}/ran'` \ <script>=1+1"#,
        out.display()
    );
    let relay = Level::on(&LINK_ADDRESS.to_string())
        .option(18, &hostile)
        .option(37, b"\0\0\0\x09() { :; }; touch ran")
        .option(38, b"\0\nA=\x1b\xff");
    let solicit = Message::new(kind::SOLICIT, 1)
        .option(14, [])
        .na(7, &[])
        .oro(&[39]);
    let server = exchange(
        &mut cluster,
        &relay,
        solicit.option(39, b"\x01\x0ca$(id)\n\0\";`b"),
    );
    let environment = read(&mut cluster, "lease.assigned.leases6_committed");
    let event: Value = serde_json::from_str(&read(&mut cluster, "lease.assigned.json")).unwrap();
    let address = event["data"]["lease"].as_str().unwrap();
    let has = |environment: &str, line: &str| {
        assert!(
            environment.lines().any(|it| it == line),
            "{line} in {environment}"
        )
    };
    for (field, expected) in [
        ("interface_id", hostile.as_str()),
        ("remote_id", "9:() { :; }; touch ran"),
        ("subscriber_id", "0x000a413d1bff"),
        ("name", "aidb.example.org"),
        ("mac", "02:00:00:00:00:ab"),
        ("pool", "addresses"),
    ] {
        assert_eq!(event["data"][field], expected, "{event}");
        has(
            &environment,
            &format!("LEASEHOLD_{}={expected}", field.to_uppercase()),
        );
    }
    has(&environment, &format!("LEASES6_AT0_ADDRESS={address}"));
    has(
        &environment,
        "LEASES6_AT0_DUID=00:03:00:01:02:00:00:00:00:ab",
    );
    assert!(
        !["\nHOME=", "CARGO", "LAUNCH"]
            .iter()
            .any(|name| environment.contains(name)),
        "{environment}"
    );

    let release = Message::new(kind::RELEASE, 2)
        .option(2, server)
        .na(7, &[cidr(&format!("{address}/128"))]);
    exchange(&mut cluster, &relay, release);
    has(
        &read(&mut cluster, "lease.released.lease6_release"),
        &format!("LEASE6_ADDRESS={address}"),
    );
    has(
        &read(&mut cluster, "lease.released.leases6_committed"),
        "DELETED_LEASES6_AT0_IAID=7",
    );
    assert!(!out.join("ran").exists());
    assert_eq!(read(&mut cluster, "probed"), "read ../allowed\n");

    until(&mut cluster, "a rejected event", |cluster| {
        check_contains(hooks(cluster), r#""dropped":1"#)
    });
    assert!(!hooks(&cluster).contains("private detail"));
    let stat = format!("/proc/{}/stat", read(&mut cluster, "child").trim());
    until(&mut cluster, "the end of the program's child", |_| {
        fs::read_to_string(&stat).map_or(Ok(()), |stat| check_contains(stat, ") Z "))
    });
}

#[test]
#[ignore = "suite: system"]
fn a_kea_script_can_get_one_lease_per_call() {
    let (mut cluster, dir) = lay_out(1, &["fe-a"]);
    let script = "echo $LEASES6_SIZE $LEASES6_AT0_TYPE >> $0";
    for (name, setting) in [("together", ""), ("apart", "one_lease_per_call = true")] {
        let out = dir.path().join(name);
        fs::write(&out, "").unwrap();
        let hook = format!(
            "[[hook]]\nname = '{name}'\nprogram = ['/bin/sh', '-c', '{script}', {out:?}]\n\
             write = [{out:?}]\nkea = true\ntimeout = '60s'\n{setting}"
        );
        append_config(&cluster, "store-1", &hook);
    }
    serve(&mut cluster);
    for name in ["together", "apart"] {
        wait_for_hook(&mut cluster, name, |_| true);
    }

    let solicit = Message::new(kind::SOLICIT, 1)
        .option(14, [])
        .na(1, &[])
        .pd(2, &[]);
    exchange(&mut cluster, &Level::on(&LINK_ADDRESS.to_string()), solicit);

    for (name, expected) in [
        ("together", &["2 IA_NA"][..]),
        ("apart", &["1 IA_NA", "1 IA_PD"]),
    ] {
        wait_for_hook(&mut cluster, name, |hook| hook["delivered"] == 2);
        let calls = fs::read_to_string(dir.path().join(name)).unwrap();
        let mut calls = Vec::from_iter(calls.lines());
        calls.sort_unstable();
        assert_eq!(calls, expected);
    }
}

#[test]
fn settings_are_checked_and_printed_with_defaults() {
    let (cluster, _dir) = lay_out(1, &[]);
    let file = cluster.layout().config_file("store-1");
    let node = fs::read_to_string(&file).unwrap();
    let check = |text: &str| {
        fs::write(&file, text).unwrap();
        let output = Command::new(binary())
            .args(["config", "check"])
            .arg(&file)
            .output()
            .unwrap();
        let text = |bytes| String::from_utf8(bytes).unwrap();
        if output.status.success() {
            Ok(text(output.stdout))
        } else {
            Err(text(output.stderr))
        }
    };
    let blocks = include_str!("../../../../docs/guides/hooks.md").split("```");
    let examples: String = blocks
        .filter_map(|block| block.strip_prefix("toml"))
        .collect();
    let effective = check(&format!("{node}{examples}")).unwrap();
    assert!(
        effective.contains(r#"events = ["assigned", "released", "expired", "declined"]"#),
        "{effective}"
    );
    assert_eq!(
        check(&effective.replace("(removed)", "secret")),
        Ok(effective)
    );
    for (settings, expected) in [
        ("", "either `url` or `program`"),
        ("url = 'http://[::1]'", "secret_file: missing"),
        (
            "url = 'http://[::1]'\nsecret_file = 's'\nca = 'c'",
            "https://",
        ),
        (
            "url = 'http://[::1]'\nprogram = ['p']",
            "cannot be combined",
        ),
        ("program = []", "must not be empty"),
        (
            "program = ['p']\nevents = ['leased']",
            "valid events: assigned",
        ),
        ("program = ['p']\nlink = ['lan']", "did you mean `links`"),
        ("program = ['p']\ntimeout = '2m'", "at most"),
        ("program = ['p']\nqueue_size = '2GiB'", "1GiB"),
        (
            "program = ['p']\n[[hook]]\nname = 'h'\nprogram = ['q']",
            "used twice",
        ),
    ] {
        check_contains(
            check(&format!("{node}\n[[hook]]\nname = 'h'\n{settings}")).unwrap_err(),
            expected,
        )
        .unwrap();
    }
}
