//! Subnets that repeat a prefix pool.

use super::*;

#[test]
fn subnets_that_repeat_a_prefix_pool_become_one_link() {
    let subnet = |id: u8, pool: &str| {
        format!(
            r#"{{ "id": {id}, "subnet": "2001:db8:{id}::/64", "pools": [{{ "pool": "2001:db8:{id}::/80" }}],
            "pd-pools": [{{ "prefix": "{pool}", "prefix-len": 40, "delegated-len": 56 }}] }}"#
        )
    };
    let subnets = [
        subnet(1, "2001:db8:100::"),
        subnet(2, "2001:db8:200::"),
        subnet(3, "2001:db8:100::"),
    ];
    let imported = import(&format!(
        r#"{{ "Dhcp6": {{ "subnet6": [{}] }} }}"#,
        subnets.join(",")
    ));

    let network = network(&imported);
    let links = network.links.iter().map(|link| {
        let pools = network.pools.iter().filter(|pool| pool.link == link.id);
        (link.prefix_per_relay, link.prefixes.len(), pools.count())
    });
    assert_eq!(Vec::from_iter(links), [(true, 2, 3), (false, 1, 2)]);

    let mut entries = imported.report.entries.iter();
    assert!(!entries.any(|entry| matches!(entry.verdict, Verdict::Skipped(_))));
}
