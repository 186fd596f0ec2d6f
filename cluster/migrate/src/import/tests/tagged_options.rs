//! The import of options that Kea sends only to some classes.

use super::*;

#[test]
fn tagged_options_become_classes_in_keas_order_of_precedence() {
    let (file, _) = import_completely(
        r#""option-data": [{ "code": 59, "data": "a:global", "client-classes": ["b"] }],
        "client-classes": [
            { "name": "a", "test": "option[15].exists", "option-data": [{ "code": 59, "data": "a:class" }] },
            { "name": "b", "test": "option[16].exists" }],
        "subnet6": [{ "id": 1, "subnet": "3fff::/64",
            "option-data": [{ "code": 59, "data": "a:subnet", "client-classes": ["a", "b"] }],
            "pools": [{ "pool": "3fff::/80", "option-data": [{ "code": 59, "data": "a:pool" }] }],
            "reservations": [{ "duid": "00030001", "option-data": [
                { "code": 59, "data": "a:default" }, { "code": 59, "data": "a:host", "client-classes": ["b"] }] }] }]"#,
    );

    let options = column(&file, "class", "options");
    assert_eq!(options[..4], [""; 4]);
    for (at, value) in (4..).zip(["a:host", "a:default", "a:subnet", "a:class", "a:global"]) {
        assert!(options[at].contains(value), "{options:?}");
    }
    assert_eq!(
        column(&file, "class", "test")[4..],
        [
            "member('b') and member('hosts-with-option')",
            "member('hosts-with-option-2')",
            "(member('a') or member('b')) and link('subnet-1') and not pool('subnet-1-addresses')",
            "member('a') and not pool('subnet-1-addresses')",
            "member('b') and not pool('subnet-1-addresses')",
        ]
    );
    assert_eq!(column(&file, "host", "options"), [""]);
}

#[test]
fn the_last_tagged_option_of_a_list_wins() {
    let (file, _) = import_completely(
        r#""subnet6": [{ "subnet": "3fff::/64", "option-data": [
            { "code": 59, "data": "a:a", "client-classes": ["a"] }, { "code": 59, "data": "a:b", "client-classes": ["b"] }] }]"#,
    );
    assert_eq!(
        column(&file, "class", "name"),
        ["b", "a", "option-59-b", "option-59-a"]
    );
}

#[test]
fn many_tagged_options_share_a_class_or_are_reported() {
    for values in [2, 1100] {
        let subnets = (1..=1100).map(|id| {
            let option = format!(
                r#"{{ "code": 59, "data": "a:{}", "client-classes": ["a"] }}"#,
                id % values
            );
            format!(r#"{{ "id": {id}, "subnet": "3fff:{id}::/64", "option-data": [{option}] }}"#)
        });
        let imported = import(&format!(
            r#"{{ "Dhcp6": {{ "subnet6": [{}] }} }}"#,
            Vec::from_iter(subnets).join(",")
        ));

        assert_eq!(network(&imported).classes.len(), (1 + values).min(900));
        assert_eq!(imported.report.affects_clients(), values > 900);
    }
}
