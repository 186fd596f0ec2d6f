//! `hosts import`, and mainly `--sync`.

mod absent_columns;
mod damage;
mod plans;
mod previous;

use leasehold_load::local::LocalCluster;
use serde_json::{Value, json};

use crate::http::site::Site;
use crate::site::{TIMEOUT, admin, admin_json, check_contains, obtain_leases};

fn file(numbers: &[u8]) -> String {
    let rows = numbers
        .iter()
        .map(|number| format!("h{number},02:00:00:00:00:{number:02x},2001:db8:1::{number}\n"));
    format!("name,mac,addresses\n{}", rows.collect::<String>())
}

fn sync(cluster: &LocalCluster, text: &str, args: &[&str]) -> Result<Value, String> {
    import(cluster, text, &[&["--sync"], args].concat())
}

/// Returns the JSON report, or the text of a failure.
fn import(cluster: &LocalCluster, text: &str, args: &[&str]) -> Result<Value, String> {
    let path = cluster.layout().dir().join("hosts.csv");
    std::fs::write(&path, text).unwrap();
    let output = admin(
        cluster,
        &[&["hosts", "import", path.to_str().unwrap()], args].concat(),
    );
    if output.status.success() {
        Ok(serde_json::from_slice(&output.stdout).unwrap())
    } else {
        Err(String::from_utf8([output.stdout, output.stderr].concat()).unwrap())
    }
}

fn export(cluster: &LocalCluster, args: &[&str]) -> String {
    let output = admin(cluster, &[&["hosts", "export"], args].concat());
    assert!(output.status.success(), "{output:?}");
    String::from_utf8(output.stdout).unwrap()
}

fn names(cluster: &LocalCluster) -> String {
    let hosts = admin_json(cluster, &["hosts"]);
    Vec::from_iter(
        hosts["hosts"]
            .as_array()
            .unwrap()
            .iter()
            .map(|host| host["name"].as_str().unwrap()),
    )
    .join(" ")
}

#[test]
fn a_source_removes_only_its_own_absent_hosts() {
    let site = Site::start_with(1, |_| {});
    let cluster = &site.cluster;
    admin_json(
        cluster,
        &["hosts", "add", "h9", "--mac", "02:00:00:00:00:09"],
    );
    sync(cluster, &file(&[8]), &["other"]).unwrap();
    assert_eq!(
        sync(cluster, &file(&[1, 2, 3]), &["netbox"]).unwrap()["added"],
        3
    );
    sync(cluster, &file(&[1]), &["netbox", "--dry-run"]).unwrap();
    for broken in [
        String::new(),
        file(&[]),
        "[]".to_owned(),
        file(&[1]) + "h2,not a mac,\n",
    ] {
        sync(cluster, &broken, &["netbox"]).unwrap_err();
    }
    check_contains(
        sync(cluster, &file(&[1, 2, 3, 8, 9]), &["netbox"]).unwrap_err(),
        "--adopt",
    )
    .unwrap();
    assert_eq!(names(cluster), "h1 h2 h3 h8 h9");

    // A renamed row takes over the address of the host that it replaces.
    let report = sync(cluster, &file(&[1, 2]).replace("h2", "new"), &["netbox"]).unwrap();
    assert_eq!([&report["added"], &report["removed"]], [1, 2]);
    assert_eq!(names(cluster), "h1 h8 h9 new");

    let operator = site.client("operator");
    let report = operator
        .send(
            "POST",
            "/v1/hosts?sync=netbox&adopt=true",
            "text/csv",
            file(&[9]),
        )
        .expect(200);
    assert_eq!([&report["updated"], &report["removed"]], [1, 2]);
    assert_eq!(
        operator.get("/v1/hosts/h9").expect(200)["inventory"],
        "netbox"
    );
    assert_eq!(names(cluster), "h8 h9");
}

#[test]
fn a_removal_obeys_the_lease_loss_guard() {
    let Site { cluster, .. } = &mut Site::start_with(1, |_| {});
    let held = obtain_leases(cluster, 1, 1).held.swap_remove(0);
    let duid: String = held.duid.iter().map(|byte| format!("{byte:02x}")).collect();
    sync(
        cluster,
        &format!("name,duid,addresses\nbusy,{duid},2001:db8:1::77\n"),
        &["netbox"],
    )
    .unwrap();
    let has_it = |cluster: &mut LocalCluster| {
        let held = obtain_leases(cluster, 1, 1).held;
        Ok(held
            .iter()
            .any(|held| held.prefix.ip().to_string() == "2001:db8:1::77")
            .then_some(()))
    };
    cluster
        .wait_until("the fixed lease", TIMEOUT, has_it)
        .unwrap();

    // A rename takes no lease, but giving the address to another machine does.
    let guarded = ["netbox"];
    let renamed = format!("name,duid,addresses\nbusy-too,{duid},2001:db8:1::77\n");
    assert_eq!(
        sync(cluster, &renamed, &guarded).unwrap()["waits"],
        json!([])
    );
    check_contains(
        sync(cluster, &file(&[77]), &guarded).unwrap_err(),
        "would lose",
    )
    .unwrap();
    assert_eq!(names(cluster), "busy-too");
    assert_eq!(has_it(cluster), Ok(Some(())));

    check_contains(sync(cluster, &file(&[1]), &["netbox"]).unwrap_err(), "busy").unwrap();
    check_contains(names(cluster), "busy").unwrap();
    sync(cluster, &file(&[1]), &["netbox", "--allow-lease-loss"]).unwrap();
    assert_eq!(names(cluster), "h1");
}

#[test]
fn many_removals_need_their_exact_number_as_confirmation() {
    let site = Site::start_with(1, |_| {});
    let cluster = &site.cluster;
    let first = |count| file(&Vec::from_iter(1..=count));
    sync(cluster, &first(100), &["ipam"]).unwrap();
    assert_eq!(sync(cluster, &first(90), &["ipam"]).unwrap()["removed"], 10);

    for args in [
        &["ipam"][..],
        &["ipam", "--dry-run"],
        &["ipam", "--confirm-removals", "11"],
    ] {
        check_contains(
            sync(cluster, &first(80), args).unwrap_err(),
            "--confirm-removals 10",
        )
        .unwrap();
    }
    let report = sync(cluster, &first(80), &["ipam", "--confirm-removals", "10"]).unwrap();
    assert_eq!(report["removed"], 10);

    let without_addresses = first(80)
        .replace("addresses", "description,addresses")
        .replace('\n', ",\n");
    check_contains(
        sync(cluster, &without_addresses, &["ipam"]).unwrap_err(),
        "--confirm-removals 80",
    )
    .unwrap();
    sync(cluster, &first(0), &["ipam", "--confirm-removals", "80"]).unwrap_err();
    assert_eq!(
        sync(cluster, &first(80), &["ipam"]).unwrap()["unchanged"],
        80
    );

    let operator = site.client("operator");
    let post = |query: &str| {
        operator.send(
            "POST",
            &format!("/v1/hosts?sync=ipam{query}"),
            "text/csv",
            first(20),
        )
    };
    assert_eq!(
        post("&dry_run=true").expect(200)["held_removals"]["count"],
        60
    );
    let problem = post("").expect(422);
    assert_eq!(problem["code"], "removals_held");
    check_contains(problem["detail"].to_string(), "confirm_removals=60").unwrap();
    assert_eq!(post("&confirm_removals=60").expect(200)["removed"], 60);
}

#[test]
fn an_export_that_ends_with_an_error_message_removes_nothing() {
    let Site { cluster, .. } = &Site::start_with(1, |_| {});
    let start = "ip address,ip state,hostname,mac\n2001:db8:1::11,Used,h11,02:00:00:00:00:0b\n";
    sync(
        cluster,
        &format!("{start}2001:db8:1::12,Used,h12,02:00:00:00:00:0c\n"),
        &["ipam"],
    )
    .unwrap();

    let broken = format!("{start}Fatal error: Maximum execution time exceeded\n\n");
    check_contains(
        sync(cluster, &broken, &["ipam"]).unwrap_err(),
        "1 removal was held back",
    )
    .unwrap();
}

#[test]
fn joined_exports_may_each_have_a_byte_order_mark() {
    let Site { cluster, .. } = &Site::start_with(1, |_| {});
    let joined = format!("\u{feff}{}\u{feff}{}", file(&[11]), file(&[12]));

    sync(cluster, &joined, &["ipam"]).unwrap();
    assert_eq!(names(cluster), "h11 h12");
}

#[test]
fn an_incomplete_file_removes_nothing() {
    let Site { cluster, .. } = &Site::start_with(1, |_| {});
    let whole = file(&[11, 12, 13]);
    sync(cluster, &whole, &["ipam"]).unwrap();

    let start = file(&[11, 12]);
    let items = json!([{"name": "h11", "mac": "02:00:00:00:00:0b", "addresses": "2001:db8:1::11"}]);
    for (text, why) in [
        (
            start.replace("::12\n", "::1"),
            "before `addresses` is complete",
        ),
        (
            start.replace("2001:db8:1::12\n", ""),
            "before `addresses` is complete",
        ),
        (start.replace(",2001:db8:1::12\n", ""), "may have been cut"),
        (start.clone() + "# roo", "may have been cut"),
        (whole.replace("2001:db8:1::12", "#N/A"), "line 3 has `#N/A`"),
        (
            json!({"items": items, "next_cursor": "h11"}).to_string(),
            "one page",
        ),
        (json!({"items": items, "total": 3}).to_string(), "one page"),
    ] {
        check_contains(sync(cluster, &text, &["ipam"]).unwrap_err(), why).unwrap();
        assert_eq!(sync(cluster, &whole, &["ipam"]).unwrap()["unchanged"], 3);
    }

    assert_eq!(
        sync(cluster, start.trim_end(), &["ipam"]).unwrap()["removed"],
        1
    );
    let listing = json!({"items": items, "next_cursor": null}).to_string();
    assert_eq!(sync(cluster, &listing, &["ipam"]).unwrap()["removed"], 1);
}

#[test]
fn renames_and_exchanges_are_applied_whole_or_not_at_all() {
    let Site { cluster, .. } = &Site::start_with(1, |_| {});
    // More than fit in one request.
    let table = |row: &dyn Fn(u32) -> [u32; 3]| {
        let line = |[name, mac, address]: [u32; 3]| {
            format!("h{name},{mac:012x},2001:db8:1::9:{address:x}\n")
        };
        format!(
            "name,mac,addresses\n{}",
            (2..1202).map(row).map(line).collect::<String>()
        )
    };
    sync(cluster, &table(&|n| [n, n, n]), &["ipam"]).unwrap();

    let renamed = table(&|n| [n + 5000, n, n]);
    for (text, outcome) in [
        (&table(&|n| [n, n, n ^ 1]), "changed"),
        (&table(&|n| [n, n ^ 1, n ^ 1]), "changed"),
        (&renamed, "removed"),
        (&renamed, "unchanged"),
    ] {
        for args in [&["ipam", "--dry-run"][..], &["ipam"]] {
            assert_eq!(sync(cluster, text, args).unwrap()[outcome], 1200);
        }
    }

    let one_clashes = table(&|n| [n, n, n.max(3)]).replace("h3,", "h5003,");
    check_contains(
        sync(cluster, &one_clashes, &["ipam"]).unwrap_err(),
        "already reserved",
    )
    .unwrap();
    let names = names(cluster);
    let old = names
        .split(' ')
        .filter(|name| name[1..].parse::<u32>().unwrap() > 5000);
    assert_eq!(Vec::from_iter(old), ["h5002", "h5003"]);
}

#[test]
fn an_export_can_rename_and_retire_but_an_empty_cell_takes_nothing() {
    let Site { cluster, .. } = &Site::start_with(1, |_| {});
    let export = "IP Address,Status,DNS Name,cf_mac\n\
        2001:db8:1::1/64,Active,web,020000000001\n\
        2001:db8:1::2/64,Active,web,020000000001\n\
        2001:db8:1::3/64,Active,db,020000000003\n\
        192.0.2.3/24,Active,db,020000000003\n";
    sync(cluster, export, &["netbox"]).unwrap();

    for mac in ["020000000001", "020000000003"] {
        check_contains(
            sync(cluster, &export.replacen(mac, "", 1), &["netbox"]).unwrap_err(),
            "still_named",
        )
        .unwrap();
        assert_eq!(sync(cluster, export, &["netbox"]).unwrap()["unchanged"], 2);
    }

    let (start, _) = export.split_once("::3/64").unwrap();
    check_contains(
        sync(cluster, &format!("{start},Active\n"), &["netbox"]).unwrap_err(),
        "fewer cells",
    )
    .unwrap();

    let next = export
        .replace("web", "www")
        .replace("3/64,Active", "3/64,Deprecated");
    sync(cluster, &next, &["netbox"]).unwrap();
    assert_eq!(names(cluster), "www");
}
