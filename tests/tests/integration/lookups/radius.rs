//! Lookups and accounting with FreeRADIUS.

use leasehold_tests::dhcp::kind::{RELEASE, RENEW};

use super::freeradius::{FreeRadius, settings};
use super::http::{network, switch_to};
use super::router::Router;
use crate::http::site::Site;
use crate::site::{STORES, admin, append_config, check_contains, until};

/// The password is longer than one block, and the third user is checked against configured attributes.
const USERS: &str = r#"
02-00-00-00-00-01 Cleartext-Password := "a password of two blocks"
	Framed-IPv6-Address = 2001:db8:1::9, Delegated-IPv6-Prefix = 2001:db8:aa00:100::/56, Class = "gold",
	Delegated-IPv6-Prefix-Pool = "of-the-router", Session-Timeout = 2592000

02-00-00-00-00-02 Cleartext-Password := "a password of two blocks"
	Delegated-IPv6-Prefix-Pool = "business", Framed-Pool = "guests", Session-Timeout = 300

02-00-00-00-00-03 ADSL-Agent-Circuit-Id == "port-3", NAS-Port-Type == Ethernet, NAS-Port-Id == "lan", Auth-Type := Accept
	Framed-Pool = "an-ipv4-pool"

02-00-00-00-00-04 Cleartext-Password := "another"

02-00-00-00-00-05 Auth-Type := Accept
	Framed-IPv6-Address = 2001:db8:9::9
"#;

const REQUEST: &str = r#"
user_name = "hexstring(mac, '-')"
attributes.User-Password = "a password of two blocks"
attributes.NAS-Port-Type = 15
attributes.Agent-Circuit-Id.expression = "relay6[-1].option[18].hex"
"#;

const BUSINESS: &str = "
[[pool]]
name = 'business'
link = 'lan'
prefixes = '2001:db8:b00::/40'
delegated_length = 48
";

#[test]
#[ignore = "suite: system"]
fn freeradius_authorises_clients_and_receives_their_sessions() {
    let dead = FreeRadius::new();
    let mut server = FreeRadius::new();
    let Site { cluster, .. } = &mut Site::start_with(3, |cluster| {
        let access = settings(cluster, &[&dead.access, &server.access]);
        let accounting = settings(cluster, &[&dead.accounting, &server.accounting]);
        for name in STORES {
            append_config(
                cluster,
                name,
                &format!("[[lookup]]\nname = 'crm'\n{access}{REQUEST}"),
            );
            append_config(
                cluster,
                name,
                &format!("[[hook]]\nname = 'billing'\n{accounting}"),
            );
        }
    });
    server.start(cluster, USERS);
    switch_to(
        cluster,
        &(network("").replace("\"prefixes\"]", "\"prefixes\", \"business\"]") + BUSINESS),
    );
    let mut fixed = Router::new(1).bound(cluster);
    fixed.repeat(cluster, RENEW, |router| router.address() == "2001:db8:1::9");
    assert_eq!(
        (&*fixed.prefix(), fixed.valid_secs),
        ("2001:db8:aa00:100::/56", 3600)
    );
    let named = Router::new(2).bound(cluster);
    assert!(
        named.prefix().starts_with("2001:db8:b"),
        "{}",
        named.prefix()
    );
    assert_eq!(
        (named.valid_secs, named.option(41)),
        (300, Some(&b"GUEST0"[..]))
    );
    assert!(
        Router::new(3)
            .on_line("port-3")
            .bound(cluster)
            .prefix()
            .starts_with("2001:db8:f")
    );
    assert!(
        [4, 5, 6]
            .into_iter()
            .all(|number| Router::new(number).is_ignored(cluster))
    );
    until(cluster, "the invalid answer", |cluster| {
        check_contains(
            format!("{:?}", admin(cluster, &["status", "--check"])),
            "2001:db8:9::9",
        )
    });

    // The session outlasts a leader and an outage of the server.
    let session = |server: &FreeRadius| {
        let mut records = server.records();
        records.retain(|record| {
            record
                .get("Delegated-IPv6-Prefix")
                .is_some_and(|it| it == "2001:db8:aa00:100::/56")
        });
        records.dedup_by_key(|record| record["Acct-Status-Type"].clone());
        records
    };
    fixed.repeat(cluster, RENEW, |_| session(&server).len() > 1);
    server.stop();
    let leader = cluster.leader().unwrap();
    cluster.kill(&leader).unwrap();
    let prefix = fixed.prefix();
    let lease = |cluster: &_| format!("{:?}", admin(cluster, &["lease", &prefix]));
    cluster.leader().unwrap();
    fixed.repeat(cluster, RELEASE, |_| true);
    until(cluster, "the release", |cluster| {
        check_contains(lease(cluster).to_lowercase(), "released")
    });
    server.start(cluster, USERS);
    until(cluster, "the stop", |_| {
        check_contains(format!("{:?}", session(&server)), "Stop")
    });
    let records = session(&server);
    let types = Vec::from_iter(records.iter().map(|record| &record["Acct-Status-Type"]));
    assert_eq!(types, ["Start", "Interim-Update", "Stop"]);
    for record in &records {
        assert_eq!(record["Acct-Session-Id"], records[0]["Acct-Session-Id"]);
        assert_eq!(
            [&record["User-Name"], &record["Class"]],
            ["02-00-00-00-00-01", "0x676f6c64"]
        );
        assert!(record.contains_key("Event-Timestamp"), "{record:?}");
    }
    assert_eq!(records[2]["Acct-Terminate-Cause"], "User-Request");
}
