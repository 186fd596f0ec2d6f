//! Files do not undo the edits that their authors have not seen.

use leasehold_tests::cluster::NETWORK;
use serde_json::json;

use super::site::{Client, Response, Site};
use crate::resources::{ok, run};

fn apply(site: &Site, text: &str, flags: &str) -> (i32, String) {
    std::fs::write(site.cluster.layout().dir().join("own.toml"), text).unwrap();
    run(
        &site.cluster,
        format!("network apply own.toml {flags}").trim(),
    )
}

fn expect_applied(site: &Site, text: &str, flags: &str) -> String {
    let (code, output) = apply(site, text, flags);
    assert_eq!(code, 0, "{output}");
    output
}

fn expect_refused(site: &Site, text: &str) -> String {
    let before = ok(&site.cluster, "network show");
    let (code, output) = apply(site, text, "--yes");
    assert_eq!(code, 5, "{output}");
    assert_eq!(ok(&site.cluster, "network show"), before);
    output
}

fn put(client: &Client, query: &str, text: &str) -> Response {
    client.send(
        "PUT",
        &format!("/v1/network{query}"),
        "application/toml",
        text,
    )
}

fn set_dns_server(client: &Client, last: &str) {
    let options = json!({
        "dns_servers": [format!("2001:db8:1::{last}")],
        "domain_search": ["example.org"],
    });
    client.put("/v1/network/options", &options).expect(200);
}

fn with_dns_server(last: &str) -> String {
    NETWORK.replace("::53", &format!("::{last}"))
}

#[test]
fn an_older_file_is_refused_until_it_names_the_version() {
    let site = Site::start_with(1, |_| {});
    let admin = site.client("admin");
    let longer = NETWORK.replacen("\"1h\"", "\"2h\"", 1);
    set_dns_server(&admin, "54");
    let lab = json!({ "prefixes": ["2001:db8:7::/64"] });
    admin.put("/v1/links/lab", &lab).expect(200);

    let output = expect_refused(&site, &longer);
    for part in [
        "version 2 by",
        "::54 added",
        "link lab: new",
        "--expected-version 3",
    ] {
        assert!(output.contains(part), "{output}");
    }
    assert!(expect_applied(&site, &longer, "--dry-run").contains("would be refused"));
    let problem = put(&admin, "", &longer).expect(409);
    assert_eq!(problem["code"], "undoes_edits");
    assert_eq!(problem["undone"].as_array().unwrap().len(), 2);

    // A copy of one edit does not vouch for the other.
    let output = expect_refused(&site, &with_dns_server("54"));
    assert!(!output.contains("version 2 by"), "{output}");

    put(&admin, "?expected_version=2", &longer).expect(412);
    expect_applied(&site, &longer, "--expected-version 3");
    expect_applied(&site, &with_dns_server("55"), "");

    set_dns_server(&admin, "56");
    put(&admin, "?expected_version=6", NETWORK).expect(200);
    put(&admin, "", &with_dns_server("57")).expect(200);
}

#[test]
fn a_fetched_file_may_change_what_it_has_seen_and_nothing_later() {
    let site = Site::start_with(1, |_| {});
    set_dns_server(&site.client("admin"), "54");
    let dir = site.cluster.layout().dir();
    let edit = |copy: &str, old: &str, new: &str| {
        let file = format!("{copy}/network.toml");
        let text = std::fs::read_to_string(dir.join(&file)).unwrap();
        assert!(text.contains(old), "{text}");
        std::fs::write(dir.join(&file), text.replacen(old, new, 1)).unwrap();
        run(&site.cluster, &format!("network apply {file}")).0
    };

    for copy in ["first", "second"] {
        ok(
            &site.cluster,
            &format!("network show --source --dir {copy}"),
        );
    }
    assert_eq!(edit("first", "::54", "::55"), 0);
    assert_eq!(edit("first", "::55", "::56"), 0);
    assert_eq!(edit("second", "\"1h\"", "\"2h\""), 5);
    expect_refused(&site, NETWORK);

    // This version has no source.
    assert_eq!(apply(&site, NETWORK, "--only pair").0, 5);
    expect_applied(
        &site,
        &with_dns_server("57"),
        "--only pair --expected-version 4",
    );
    ok(&site.cluster, "network show --source --dir third");
    assert_eq!(edit("third", "::56", "::58"), 0);
}

#[test]
fn files_replace_each_other_once_they_include_the_edits() {
    let site = Site::start_with(1, |_| {});
    let admin = site.client("admin");
    expect_applied(&site, &with_dns_server("54"), "");
    put(&admin, "", &with_dns_server("55")).expect(200);
    expect_applied(&site, NETWORK, "");

    // An edit that was taken back.
    set_dns_server(&admin, "56");
    set_dns_server(&admin, "53");
    expect_applied(&site, &with_dns_server("57"), "");

    // An edit that was copied into the file, here with the same text as the store's.
    set_dns_server(&admin, "58");
    let copy = ok(&site.cluster, "network show --source");
    assert!(expect_applied(&site, &copy, "").contains("is unchanged"));
    expect_applied(&site, NETWORK, "");
}

#[test]
fn rollbacks_and_changes_in_json_are_edits() {
    let site = Site::start_with(1, |_| {});
    let admin = site.client("admin");
    let mut network = admin.get("/v1/network").expect(200);
    for last in ["54", "55"] {
        network["options"]["dns_servers"] = json!([format!("2001:db8:1::{last}")]);
        admin.put("/v1/network", &network).expect(200);
    }
    expect_refused(&site, NETWORK);

    set_dns_server(&admin, "56");
    admin.put("/v1/network", &network).expect(409);

    // The JSON names the version that it was read from.
    let mut network = admin.get("/v1/network").expect(200);
    for last in ["57", "56"] {
        network["options"]["dns_servers"] = json!([format!("2001:db8:1::{last}")]);
        admin.put("/v1/network", &network).expect(200);
    }

    expect_applied(&site, &with_dns_server("56"), "");
    ok(&site.cluster, "network rollback 1");
    expect_refused(&site, &with_dns_server("56"));
}
