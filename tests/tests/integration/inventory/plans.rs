//! An import makes the changes of its preview, and never overwrites what it has not read.

use std::sync::atomic::{AtomicBool, Ordering};

use leasehold_load::local::LocalCluster;
use serde_json::{Value, json};

use super::{export, file, import, names, sync};
use crate::http::site::Site;
use crate::site::{admin_json, check_contains, obtain_leases};

/// The report of a dry run, which fails if it refuses rows.
fn preview(cluster: &LocalCluster, text: &str, args: &[&str]) -> Value {
    let result = import(cluster, text, &[args, &["--dry-run"]].concat());
    result.unwrap_or_else(|output| first_value(&output))
}

fn first_value(output: &str) -> Value {
    let mut values = serde_json::Deserializer::from_str(output).into_iter();
    values.next().unwrap().expect(output)
}

fn apply(
    cluster: &LocalCluster,
    text: &str,
    args: &[&str],
    preview: &Value,
) -> Result<Value, String> {
    let plan = preview["plan"].as_str().unwrap();
    import(cluster, text, &[args, &["--expected-plan", plan]].concat())
}

#[test]
fn a_plan_is_refused_after_any_change_that_it_depends_on() {
    let site = Site::start_with(1, |_| {});
    let cluster = &site.cluster;
    let other = site.client("operator");
    let put = |name: &str, host: Value| other.put(&format!("/v1/hosts/{name}"), &host).expect(200);
    let edit = |name: &str| {
        let mut host = other.get(&format!("/v1/hosts/{name}")).expect(200);
        host["description"] = "theirs".into();
        put(name, host)
    };
    sync(cluster, &file(&[1, 2]), &["ipam"]).unwrap();
    put(
        "blocker",
        json!({ "duid": "000901", "addresses": ["2001:db8:1::4"] }),
    );

    let text = file(&[1, 3, 4]);
    let args = ["--sync", "ipam", "--adopt"];
    let changes: [&dyn Fn() -> Value; 4] = [
        &|| edit("h1"),
        &|| put("h3", json!({ "duid": "000902" })),
        &|| other.delete("/v1/hosts/blocker").expect(200),
        &|| edit("h2"),
    ];
    for change in changes {
        let outdated = preview(cluster, &text, &args);
        change();
        let theirs = export(cluster, &[]);

        let failure = apply(cluster, &text, &args, &outdated).unwrap_err();
        check_contains(failure, "nothing was imported").unwrap();
        let plan = outdated["plan"].as_str().unwrap();
        let path = format!("/v1/hosts?sync=ipam&adopt=true&expected_plan={plan}");
        other.send("POST", &path, "text/csv", &text).expect(412);
        assert_eq!(export(cluster, &[]), theirs);
    }

    let current = preview(cluster, &text, &args);
    apply(cluster, &file(&[1, 3]), &args, &current).unwrap_err();
    put("unrelated", json!({ "duid": "000903" }));
    let report = apply(cluster, &text, &args, &current).unwrap();
    for count in ["added", "changed", "unchanged", "removed"] {
        assert_eq!([&report[count], &current[count]], [1, 1], "{count}");
    }
    assert_eq!(names(cluster), "h1 h3 h4 unrelated");
}

#[test]
fn a_large_plan_with_renames_and_exchanges_has_the_result_of_a_plain_import() {
    let Site { cluster, .. } = &Site::start_with(1, |_| {});
    let table = |row: fn(u32) -> [u32; 2]| {
        let line = |n| {
            let [name, address] = row(n);
            format!("h{name},{n:012x},2001:db8:1::9:{address:x}\n")
        };
        format!(
            "name,mac,addresses\n{}",
            String::from_iter((2..1202).map(line))
        )
    };

    for text in [
        table(|n| [n, n]),
        table(|n| [n, n ^ 1]),
        table(|n| [n + 5000, n ^ 1]),
        table(|n| [n + 5000, n + 1]),
    ] {
        let args = ["--sync", "ipam"];
        apply(cluster, &text, &args, &preview(cluster, &text, &args)).unwrap();
        let again = import(cluster, &text, &args).unwrap();
        assert_eq!([&again["unchanged"], &again["removed"]], [1200, 0]);
    }
}

#[test]
fn the_preview_treats_lease_loss_as_the_import_does() {
    let mut site = Site::start_with(1, |_| {});
    let held = obtain_leases(&mut site.cluster, 1, 1).held;
    let leased = held.iter().find(|held| held.prefix.is_address()).unwrap();
    let text = format!("{}taker,020000000099,{}\n", file(&[1]), leased.prefix.ip());
    let operator = site.client("operator");
    let post =
        |query: &str| operator.send("POST", &format!("/v1/hosts?{query}"), "text/csv", &text);

    let strict = post("dry_run=true").expect(200);
    check_contains(strict["refused"][0].to_string(), "would lose").unwrap();
    let report = post("").expect(422)["report"].take();
    assert_eq!(
        [&report["refused"], &report["added"]],
        [&strict["refused"], &strict["added"]]
    );

    let lenient = post("dry_run=true&allow_lease_loss=true").expect(200);
    check_contains(
        lenient["changes"][0]["lease_loss"].to_string(),
        "would lose",
    )
    .unwrap();
    let plan = lenient["plan"].as_str().unwrap();
    post(&format!("expected_plan={plan}")).expect(412);
    post(&format!("expected_plan={plan}&allow_lease_loss=true")).expect(200);
    assert_eq!(names(&site.cluster), "h1 taker");
}

/// One user counts in `description`, while another imports a file without that column.
#[test]
fn imports_never_undo_concurrent_edits() {
    let site = Site::start_with(1, |_| {});
    let cluster = &site.cluster;
    let editor = site.client("operator");
    let importer = site.client("admin");
    let path = "/v1/hosts/shared";
    editor
        .put(path, &json!({ "duid": "000901", "description": "0" }))
        .expect(200);

    let is_done = AtomicBool::new(false);
    let import_once = |round: u32| {
        let text = format!("name,duid,valid_lifetime\nshared,000901,{}\n", 3600 + round);
        let post =
            |query: &str| importer.send("POST", &format!("/v1/hosts{query}"), "text/csv", &text);
        let query = match post("?dry_run=true").expect(200)["plan"].as_str() {
            Some(plan) if round.is_multiple_of(2) => format!("?expected_plan={plan}"),
            _ => String::new(),
        };
        let response = post(&query);
        assert!(
            [200, 412, 422].contains(&response.status),
            "{}",
            response.text()
        );
    };

    let mut count = 0;
    std::thread::scope(|scope| {
        scope.spawn(|| {
            (0..1000)
                .take_while(|_| !is_done.load(Ordering::Relaxed))
                .for_each(&import_once)
        });
        for _ in 0..100 {
            let read = editor.get(path);
            let mut host = read.expect(200);
            assert_eq!(host["description"], count.to_string());

            host["description"] = (count + 1).to_string().into();
            let conditional = editor.header("If-Match", read.header("etag").unwrap());
            count += u32::from(conditional.put(path, &host).status == 200);
        }
        is_done.store(true, Ordering::Relaxed);
    });

    assert!(count > 0);
    let host = admin_json(cluster, &["hosts", "show", "shared"]);
    assert_eq!(host["description"], count.to_string());
}
