//! The store filters and pages the lists of pools, ranges and links.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold_tests::cluster::{NETWORK, TIMEOUT};
use leasehold_tests::netns::wait_until;
use serde_json::Value;

use super::model::solicit;
use super::site::{Client, Site};
use crate::resources::run;
use crate::site::admin_json;

const SMALL_LINK: &str = r#"
[[link]]
name = "small"
prefixes = ["2001:db8:2::/64"]
rapid_commit = true

[[pool]]
name = "small-addresses"
link = "small"
addresses = "2001:db8:2::10/128"

[[pool]]
name = "small-prefixes"
link = "small"
prefixes = "2001:db8:e000::/52"
delegated_length = 56

[[relationship]]
name = "small"
primary = "fe-a"
pools = ["small-addresses", "small-prefixes"]
"#;

fn start() -> (Site, Client) {
    let mut site = Site::start();
    let file = site.cluster.layout().dir().join("network.toml");
    std::fs::write(&file, format!("{NETWORK}\n{SMALL_LINK}")).unwrap();
    site.cluster.apply_network(&file).unwrap();

    let api = site.client("viewer");
    (site, api)
}

/// One field of every item, from all pages.
fn column(api: &Client, query: &str, field: &str) -> Vec<String> {
    let mut values = Vec::new();
    let mut page = api.get(query).expect(200);
    for _ in 0..1000 {
        let items = page["items"].as_array().unwrap().iter();
        values.extend(items.map(|item| item[field].as_str().unwrap().to_owned()));

        let Value::String(cursor) = &page["next_cursor"] else {
            return values;
        };
        page = api.get(&format!("{query}&cursor={cursor}")).expect(200);
    }
    panic!("{query} has no last page");
}

#[test]
fn pools_and_ranges_are_filtered_and_paged() {
    let (site, api) = start();
    let names = |query: &str| column(&api, &format!("/v1/pools?{query}"), "name");
    let small = ["small-addresses", "small-prefixes"];
    assert_eq!(names("short_of_space=true"), [""; 0]);

    let is_full = || {
        solicit(&site, "2001:db8:2::1");
        std::thread::sleep(Duration::from_millis(200));
        Ok((api.get("/v1/pools/small-addresses").expect(200)["in_use"] == "1").then_some(()))
    };
    wait_until("a full pool", TIMEOUT, is_full).unwrap();

    assert_eq!(
        names("limit=1"),
        [["addresses", "prefixes"], small].concat()
    );
    assert_eq!(names("link=small"), small);
    assert_eq!(names("link=absent,%20Small"), small);
    assert_eq!(names("link=absent"), [""; 0]);
    assert_eq!(names("short_of_space=true"), small);
    assert_eq!(names("fullest=1"), ["small-addresses"]);
    let listed = admin_json(
        &site.cluster,
        &["pools", "--link", "small", "--fullest", "1"],
    );
    assert_eq!(listed.as_array().unwrap().len(), 1);
    assert_eq!(listed[0]["name"], "small-addresses");
    let listed = admin_json(&site.cluster, &["pools", "--fullest", "4", "--limit", "1"]);
    assert_eq!(listed[0]["name"], "small-addresses");
    for command in ["pools --link small,absent", "links --name absent"] {
        let (code, text) = run(&site.cluster, command);
        assert_eq!(code, 1, "{text}");
        assert!(text.contains("there is no link `absent`"), "{text}");
    }
    assert_eq!(
        api.get("/v1/pools?fullest=1").expect(200)["total_in_use"],
        1
    );
    assert!(
        api.get("/v1/status")
            .text()
            .contains("pool small-addresses is full")
    );

    // Ranges may still be granted meanwhile.
    let ranges = |query: &str| column(&api, &format!("/v1/ranges?{query}"), "first");
    let agree = || Ok((ranges("limit=2") == ranges("limit=10000")).then_some(()));
    wait_until("the same ranges in small pages", TIMEOUT, agree).unwrap();

    assert_eq!(ranges("pool=small-addresses"), ["2001:db8:2::10"]);
    let shown = admin_json(&site.cluster, &["ranges", "show", "2001:db8:2::10"]);
    assert_eq!(shown["pool"], "small-addresses");
}

#[test]
fn links_are_selected_by_name_and_paged() {
    let (site, api) = start();
    let all = api.get("/v1/links").expect(200)["items"].take();
    let names = |query: &str| column(&api, &format!("/v1/links?{query}"), "name");

    assert!(names("").len() > 1);
    assert_eq!(names("limit=1"), names(""));
    assert_eq!(names("name=absent"), [""; 0]);

    let small = api.get("/v1/links?name=absent,Small").expect(200)["items"].take();
    assert_eq!(small.as_array().unwrap().len(), 1);
    let listed = admin_json(&site.cluster, &["links", "--name", "Small, small"]);
    assert_eq!(listed.as_array().unwrap().len(), 1);
    assert_eq!(
        small[0]["pools"],
        serde_json::json!(["small-addresses", "small-prefixes"])
    );
    assert_eq!(
        small[0]["pools"],
        all.as_array().unwrap().last().unwrap()["pools"]
    );
}

#[test]
fn the_ranges_of_a_large_site_are_listed_in_several_calls() {
    let mut site = Site::start();
    let mut network = "frontends = [\"fe-a\", \"fe-b\"]\n".to_owned();
    for link in 1..=80 {
        network += &format!(
            "[[link]]\nname = \"vlan{link}\"\nprefixes = [\"2001:db8:2:{link}::/64\"]\n\
             pool = [{{ prefixes = \"3fff:{link}::/48\", delegated_length = 56 }}]\n"
        );
    }
    let file = site.cluster.layout().dir().join("network.toml");
    std::fs::write(&file, network).unwrap();
    site.cluster.apply_network(&file).unwrap();

    // The frontends take some time to fill their reserves.
    let several_pages = || {
        let listed = admin_json(&site.cluster, &["ranges"]);
        Ok((listed.as_array().unwrap().len() > 11_000).then_some(listed))
    };
    let listed = wait_until("more ranges than one call returns", TIMEOUT, several_pages).unwrap();

    let listed = listed.as_array().unwrap();
    let distinct = |field| BTreeSet::from_iter(listed.iter().map(|range| range[field].as_str()));
    assert_eq!(distinct("first").len(), listed.len());
    assert!(
        distinct("pool")
            .iter()
            .flatten()
            .any(|pool| pool.starts_with("vlan9-"))
    );

    let limited = admin_json(&site.cluster, &["ranges", "--limit", "3"]);
    assert_eq!(limited.as_array().unwrap().len(), 3);
}
