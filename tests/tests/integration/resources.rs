//! The commands that list and show resources, and the figures that they print.

use std::process::Command;

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{NETWORK, binary};
use serde_json::Value;

use crate::http::site::Site;
use crate::site::{check_contains, obtain_leases, until};

/// Returns the exit code and all output. Paths are relative to the cluster's directory.
pub(crate) fn run(cluster: &LocalCluster, line: &str) -> (i32, String) {
    let output = Command::new(binary())
        .current_dir(cluster.layout().dir())
        .args(line.split(' '))
        .arg("-c")
        .arg(cluster.layout().profile_file())
        .output()
        .unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

pub(crate) fn ok(cluster: &LocalCluster, line: &str) -> String {
    let (code, text) = run(cluster, line);
    assert_eq!(code, 0, "{line}: {text}");
    text
}

fn json(cluster: &LocalCluster, line: &str) -> Value {
    serde_json::from_str(&ok(cluster, &format!("{line} --output json"))).expect(line)
}

fn apply(cluster: &LocalCluster, network: &str) {
    std::fs::write(cluster.layout().dir().join("network.toml"), network).unwrap();
    ok(cluster, "network apply network.toml");
}

#[test]
fn every_resource_is_listed_and_shown_with_the_filters_of_its_route() {
    let mut site = Site::start_with(1, |_| {});
    let openapi = site.client("viewer").get("/v1/openapi.json").expect(200);
    let cluster = &mut site.cluster;
    obtain_leases(cluster, 3, 1);
    ok(
        cluster,
        "host add printer --duid 00030001aa --address 2001:db8:1::9",
    );

    // Those without a key have no rows here.
    for (plural, key) in [
        ("leases", Some("address")),
        ("hosts", Some("name")),
        ("links", Some("name")),
        ("pools", Some("name")),
        ("frontends", Some("name")),
        ("nodes", Some("name")),
        ("ranges", Some("first")),
        ("events", Some("number")),
        ("audit", Some("number")),
        ("hooks", None),
        ("lookups", None),
        ("names", None),
        ("registrations", None),
        ("conflicts", None),
        ("tokens", Some("id")),
    ] {
        let help = ok(cluster, &format!("{plural} list --help"));
        let route = &openapi["paths"][format!("/v1/{plural}")]["get"];
        for parameter in route["parameters"].as_array().unwrap() {
            let name = parameter["name"].as_str().unwrap();
            let is_paging = ["cursor", "count"].contains(&name);
            let flag = format!("--{}", name.replace('_', "-"));
            assert!(is_paging || help.contains(&flag), "{plural} lacks {flag}");
        }

        for resource in [plural, plural.trim_end_matches('s')] {
            let (code, text) = run(cluster, &format!("{resource} show 2001:db8:9::9"));
            assert_eq!(code, 1, "{resource}: {text}");

            let list = json(cluster, &format!("{resource} list --limit 1"));
            let rows = list.get("hosts").unwrap_or(&list).as_array().unwrap();
            assert_eq!(rows.len(), usize::from(key.is_some()), "{resource}");
            let Some(key) = key else { continue };

            let name = rows[0][key].to_string().replace('"', "");
            let show = format!("{resource} show {}", name.to_uppercase());
            assert_eq!(json(cluster, &show)[key], rows[0][key], "{show}");
            check_contains(ok(cluster, &show), &name).unwrap();
        }
    }

    // A filter must not seem to restrict a change.
    for line in [
        "leases --link lan end 2001:db8:1::9",
        "names --limit 1 repeat",
        "lease",
    ] {
        assert_eq!(run(cluster, line).0, 2, "{line}");
    }
}

#[test]
fn reservations_count_in_large_pools() {
    let Site { cluster, .. } = &mut Site::start_with(1, |_| {});
    ok(
        cluster,
        "hosts add a --duid 00030001aa --address 2001:db8:1::9 --prefix 2001:db8:f001::/48",
    );
    ok(
        cluster,
        "hosts add b --duid 00030001bb --address 2001:db8:1:0:8000::9",
    );

    until(cluster, "the count", |cluster| {
        let pools = json(cluster, "pools");
        check_contains(
            format!("{} {}", pools[0]["in_use"], pools[1]["in_use"]),
            r#""2" "256""#,
        )
    });
    assert_eq!(json(cluster, "links")[0]["in_use"], 258);
}

#[test]
fn another_pool_for_the_same_clients_clears_pool_full() {
    let Site { cluster, .. } = &mut Site::start_with(1, |_| {});
    let with_pools = |more: &str| {
        format!(
            "{NETWORK}[[class]]\nname = 'phones'\n\
             [[link]]\nname = 'lab'\nprefixes = ['2001:db8:2::/64']\nrelationship = 'pair'\n\
             pool = [{{ name = 'tiny', addresses = '2001:db8:2::10/127' }}, {more}]\n"
        )
    };
    let status = |cluster: &LocalCluster| {
        run(cluster, "status --check --output json").1 + &ok(cluster, "status --output json")
    };

    apply(
        cluster,
        &with_pools("{ name = 'more', addresses = '2001:db8:2::100/120', classes = ['phones'] }"),
    );
    ok(
        cluster,
        "hosts add a --duid 00030001aa --address 2001:db8:2::10 --address 2001:db8:2::11",
    );
    until(cluster, "the finding", |cluster| {
        check_contains(status(cluster), "pool_full")
    });

    apply(
        cluster,
        &with_pools("{ name = 'more', addresses = '2001:db8:2::100/120' }"),
    );
    let status = status(cluster);
    assert!(!status.contains("pool tiny"), "{status}");
}

#[test]
fn a_saved_source_with_includes_can_be_applied() {
    let Site { cluster, .. } = &mut Site::start_with(1, |_| {});
    let dir = cluster.layout().dir();
    std::fs::create_dir(dir.join("links")).unwrap();
    std::fs::write(dir.join("links/lan.toml"), NETWORK).unwrap();
    apply(cluster, "# Ours\ninclude = ['links/*.toml']\n");

    let (code, text) = run(cluster, "network show --source");
    assert!(code == 2 && !text.contains("# Ours"), "{text}");
    check_contains(text, "--dir DIR").unwrap();
    assert_eq!(
        ok(cluster, "network show --source --dir copy"),
        "copy/network.toml\ncopy/links/lan.toml\n"
    );
    check_contains(
        ok(cluster, "network apply copy/network.toml"),
        "is unchanged.\n",
    )
    .unwrap();
}
