//! `leasehold hosts` against a real store and frontend.

use std::fs;
use std::process::{Command, Stdio};

use leasehold_load::local::{LocalCluster, Options};
use serde_json::{Value, json};

const BINARY: &str = env!("CARGO_BIN_EXE_leasehold");

const NETWORK: &str = "link = [{ name = 'lan', prefixes = ['2001:db8::/64'] }]
pool = [{ name = 'p', link = 'lan', addresses = '2001:db8::1000/116' }]
relationship = [{ name = 'r', primary = 'fe-a', pools = ['p'] }]
host = [{ name = 'nas', interface_id = 'p1', addresses = '2001:db8::8' }]
";

#[test]
fn hosts_are_added_imported_exported_and_removed() {
    let dir = tempfile::tempdir().unwrap();
    let options = Options {
        dir: dir.path().to_owned(),
        binary: BINARY.into(),
        stores: 1,
        frontends: vec!["fe-a".into()],
    };
    let mut cluster = LocalCluster::create(options).unwrap();
    cluster.start_all().unwrap();
    cluster.leader().unwrap();
    let profile = cluster.layout().profile_file();
    let run = |line: &str, code| {
        let mut command = Command::new(BINARY);
        command.arg("-c").arg(&profile).args(line.split(' '));
        let output = command
            .current_dir(dir.path())
            .stdin(Stdio::null())
            .output()
            .unwrap();
        assert_eq!(output.status.code(), Some(code), "{line}: {output:?}");
        (
            String::from_utf8(output.stdout).unwrap(),
            String::from_utf8(output.stderr).unwrap(),
        )
    };
    let data = |line: &str, code| {
        serde_json::from_str::<Value>(&run(&format!("{line} --output json"), code).0).unwrap()
    };
    let write = |name, text: &str| fs::write(dir.path().join(name), text).unwrap();
    write("n.toml", NETWORK);
    assert!(
        run("network apply n.toml", 0)
            .0
            .contains("Reservation changes are in effect")
    );
    cluster.wait_serving(&["fe-a"]).unwrap();

    let add =
        "hosts add printer --mac 5254.0012.3456 --options sol_max_rt=3600 --address 2001:db8::";
    assert!(
        run(&format!("{add}8"), 5)
            .1
            .contains("host `nas` in the network file")
    );
    assert!(
        run(&format!("{add}9"), 0)
            .0
            .starts_with("Hosts: 1 added.\nReservation changes are in effect")
    );
    run(&format!("{add}a"), 5);
    assert_eq!(data(&format!("{add}a --replace"), 0)["changed"], 1);
    let audit = data("audit", 0);
    let puts: Vec<_> = audit
        .as_array()
        .unwrap()
        .iter()
        .map(|item| &item["record"])
        .filter(|r| r["call"] == "Admin/PutHosts")
        .collect();
    assert_eq!(
        [&puts[0]["result"], &puts[1]["result"]],
        ["refused", "done"],
        "{audit}"
    );
    assert!(
        puts[0]["reason"].as_str().unwrap().contains("host `nas`"),
        "{audit}"
    );
    let events = data("events --filter subject=network", 0);
    assert_eq!(
        [&events[0]["what"], &events[0]["label"]],
        ["version 1 is in force", "version 1 applied"]
    );
    assert_eq!(
        data("hosts --address 2001:db8::a", 0)["hosts"][0]["options"],
        json!({ "sol_max_rt": 3600 })
    );
    assert_eq!(
        data("hosts list --name nas", 0)["hosts"][0]["source"],
        "file"
    );

    // In the second file, each host takes over the next host's address.
    for (shift, outcome) in [(0, "added"), (1, "changed"), (1, "unchanged")] {
        let rows: Vec<String> = (0..2100)
            .map(|n| format!("h{n};{n:012x};2001:db8::1:{:x}", n + shift))
            .collect();
        write(
            "h.csv",
            &format!(
                "Name;MAC;IPv6\nfar;525400000001;2001:db9::1\n{}",
                rows.join("\n")
            ),
        );
        let preview = data("hosts import h.csv --dry-run", 3);
        let report = data("hosts import h.csv", 3);
        assert_eq!(
            (&preview[outcome], &preview["refused"]),
            (&report[outcome], &report["refused"])
        );
        assert_eq!(
            (&report[outcome], &report["refused"][0]["line"]),
            (&json!(2100), &json!(2)),
            "{outcome}"
        );
    }
    write(
        "h.csv",
        "name,mac,ip\nprinter,525400123456,2001:db8::b\ntv,525400000002,\npc,525400000003,2001:db8::8",
    );
    let (preview, refused) = run("hosts import h.csv --dry-run", 3);
    let plan = data("hosts import h.csv --dry-run", 3)["plan"].take();
    let advice = format!(
        "To make exactly these changes, replace --dry-run with --expected-plan {}",
        plan.as_str().unwrap()
    );
    assert_eq!(
        Vec::from_iter(preview.lines()),
        [
            "change printer: addresses 2001:db8::a → 2001:db8::b",
            "add tv: link_layer 52:54:00:00:00:02",
            "Hosts: 1 added, 1 changed, 1 refused. Nothing was changed (--dry-run).",
            &advice,
        ]
    );
    assert!(
        refused.starts_with("h.csv:4: pc: ") && refused.contains("host `nas`"),
        "{refused}"
    );
    write("h.csv", &format!("mac\n{}", "\u{1b}[2J\n".repeat(10_001)));
    let (report, refused) = run("hosts import h.csv --output json", 3);
    assert!(
        report.contains("\"refused_count\": 10001") && report.matches("reason").count() == 10_000
    );
    assert!(
        refused.lines().count() == 101 && !refused.contains('\u{1b}'),
        "{refused}"
    );
    // A sparse file.
    let huge = fs::File::create(dir.path().join("huge.csv")).unwrap();
    huge.set_len(1 << 40).unwrap();
    assert!(
        run("hosts import huge.csv", 3)
            .1
            .contains("exceeds the limit of 1024 MiB")
    );
    write("all.csv", &run("hosts export", 0).0);
    assert_eq!(data("hosts import all.csv", 0)["unchanged"], 2101);
    for (filter, count) in [
        ("list", 2102),
        ("--limit 7", 7),
        ("--address 2001:db8::/120", 2),
    ] {
        assert_eq!(
            data(&format!("hosts {filter}"), 0)["hosts"]
                .as_array()
                .unwrap()
                .len(),
            count
        );
    }

    let router = "hosts add router --replace --mac 5254.0012.0001 --prefix fd00:1::";
    run(&format!("{router}/56"), 0);
    cluster.kill("fe-a").unwrap();
    run(&format!("{router}/48"), 0);
    assert!(
        run("lease free fd00:1:: --i-made-sure", 5)
            .1
            .contains("with its length")
    );
    assert!(
        run("lease free fd00:1::/56 --i-made-sure", 0)
            .0
            .contains("fd00:1::/56")
    );
    let (report, refused) = run("hosts remove printer nas", 5);
    assert!(
        report.contains("2001:db8::a will stop being reserved") && report.contains("fe-a"),
        "{report}"
    );
    assert!(
        refused.contains("is defined in the network file"),
        "{refused}"
    );
    assert_eq!(
        data("hosts --waiting --address 2001:db8::a", 0)["waits"][0]["obstacles"][0]["who"],
        "fe-a"
    );
}
