//! Tests of editing links in the source.

use serde_json::{Value, json};

use super::*;
use crate::{differences, edit_link, written_link};

fn files(text: &str) -> [v1::SourceFile; 1] {
    [v1::SourceFile {
        name: "n".into(),
        text: text.into(),
    }]
}

fn edit(text: &str, name: &str, link: &Value) -> String {
    edit_link(&files(text), name, link.as_object().cloned())
        .unwrap()
        .remove(0)
        .text
}

/// The same network in several layouts.
fn layouts() -> [String; 5] {
    let text = MINIMAL.replace(
        "[auto]\nfrontends = [\"fe-a\"]",
        "[[relationship]]\nname = 'r'\nprimary = 'a'",
    );
    let network = read(&text).network;
    let inline = "frontends = 'a'\nlink = [\n  # Why\n  { name = 'lan', prefixes = '2001:db8:1::/64', \
                  pool = [{ name = 'p', addresses = '2001:db8:1::/64' }] },\n]\n";
    let json = format!("{:#}\n", json!(network_view(&network)));
    [
        text.replace('\n', "\r\n"),
        text,
        inline.to_owned(),
        network_toml(&network).unwrap(),
        json,
    ]
}

#[test]
fn comments_in_arrays_stay_with_their_items() {
    let file = |prefixes: &str, pools: &[&str]| {
        format!(
            "[[link]]\nname = 'a'\nprefixes = [{prefixes}]\npool = [ # all\n{}]\n",
            pools.concat()
        )
    };
    let phones = "  # first\n  { addresses = '1' }, # phones\n";
    let desks = "  { addresses = '2' }, # desks\n";
    let text = file("\n  'x', # main\n  'y' # ULA\n", &[phones, desks]);
    let link =
        json!({ "prefixes": ["z", "y"], "pool": [{ "addresses": "2" }, { "addresses": "3" }] });
    let expected = file(
        "\n  \"z\", # main\n  'y' # ULA\n",
        &[desks, "  { addresses = \"3\" },\n"],
    );
    assert_eq!(edit(&text, "a", &link), expected);
    let link = json!({ "prefixes": ["y", "z"], "pool": [{ "addresses": "1" }] });
    assert_eq!(
        edit(&text, "a", &link),
        file("\n  'y', # ULA\n  \"z\"\n", &[phones])
    );
}

#[test]
fn putting_a_link_back_changes_nothing() {
    for text in layouts()
        .iter()
        .map(String::as_str)
        .chain([EVERYTHING, COMPACT])
    {
        for link in &read(text).network.links {
            let written = written_link(&files(text), &link.name).unwrap().unwrap();
            assert_eq!(edit(text, &link.name, &written), text);
        }
    }
}

#[test]
fn links_and_pools_are_added_and_removed_in_every_layout() {
    let new = json!({ "prefixes": ["2001:db8:9::/64"], "classes": null, "pool": [{ "addresses": "2001:db8:9::/64" }] });
    let pools = |text: &str| {
        Vec::from_iter(
            read(text)
                .network
                .pools
                .iter()
                .map(|pool| pool.name.clone()),
        )
    };
    for text in layouts() {
        let added = edit(&text, "new", &new);
        assert_eq!(edit(&added, "new", &new), added);
        assert_eq!(edit(&added, "new", &Value::Null), text);
        assert_eq!(pools(&edit(&added, "lan", &Value::Null)), ["new-addresses"]);

        let mut lan = written_link(&files(&text), "lan").unwrap().unwrap();
        lan["pool"]
            .as_array_mut()
            .unwrap()
            .push(json!({ "prefixes": "2001:db8:100::/40", "delegated_length": 56 }));
        let extended = edit(&text, "lan", &lan);
        assert_eq!(pools(&extended), ["p", "lan-prefixes"]);
        assert_eq!(edit(&extended, "lan", &lan), extended);
        lan["pool"].as_array_mut().unwrap().remove(0);
        assert_eq!(pools(&edit(&extended, "lan", &lan)), ["lan-prefixes"]);
    }
    let added = edit(EVERYTHING, "new", &json!({ "prefixes": "3fff::/64" }));
    assert_eq!(
        differences(&read(EVERYTHING).network, &read(&added).network).len(),
        1
    );
}

#[test]
fn comments_stay_and_values_cannot_add_tables() {
    let text = "# Site\nfrontends = 'a'\n\n# Office\n[[link]]\nname = 'lan' # VLAN 1\n# Rack\ninterface_id = \"x\" # Port\n";
    assert_eq!(
        edit(text, "lan", &json!({ "interface_id": "y" })),
        text.replace("\"x\"", "\"y\"")
    );
    let hostile = "\"\n[[link]]\nname = 'other' '''";
    let edited = edit(text, "lan", &json!({ "interface_id": hostile }));
    assert_eq!(
        written_link(&files(&edited), "lan").unwrap().unwrap()["interface_id"],
        hostile
    );
    assert_eq!(written_link(&files(&edited), "other"), Ok(None));
}

#[test]
fn malformed_links_are_refused() {
    for link in [
        json!({ "name": "b" }),
        json!({ "pool": 1 }),
        json!({ "pool": [1] }),
        json!({ "a": [null] }),
    ] {
        assert!(
            edit_link(&files(MINIMAL), "lan", link.as_object().cloned()).is_err(),
            "{link}"
        );
    }
}
