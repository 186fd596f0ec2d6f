//! A provider's subscribers keep their prefixes and sessions while its FreeRADIUS and the store fail.

use std::collections::BTreeSet;
use std::time::Duration;

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::servers;
use leasehold_tests::dhcp::Relay;
use leasehold_tests::dhcp::kind::{RELEASE, RENEW, REQUEST, SOLICIT};

use super::freeradius::{FreeRadius, settings};
use super::http::{expect_output, network, switch_to};
use super::router::Router;
use crate::http::site::Site;
use crate::site::{STORES, admin_json, append_config};

const TIMEOUT: Duration = Duration::from_secs(120);
const CLIENT_THREADS: usize = 25;
const TRANSMISSIONS_MAX: usize = 40;

/// Starts three store nodes and a server with the users `line-1` and so on.
fn start(subscribers: u16, interim_secs: u32) -> (Site, FreeRadius) {
    let mut server = FreeRadius::with_sql();
    server.sql(&format!(
        "CREATE TEMP VIEW users AS SELECT value AS n, 'line-' || value AS name FROM generate_series(1, {subscribers});
        INSERT INTO radcheck (username, attribute, op, value)
            SELECT name, 'Cleartext-Password', ':=', name FROM users
            UNION SELECT name, 'Pool-Name', ':=', 'homes' FROM users
            UNION SELECT name, 'Simultaneous-Use', ':=', '1' FROM users WHERE n % 4 != 0;
        INSERT INTO radreply (username, attribute, op, value)
            SELECT name, 'Acct-Interim-Interval', ':=', '{interim_secs}' FROM users;
        INSERT INTO radippool (id, pool_name, framedipaddress, expiry_time)
            SELECT value, 'homes', printf('2001:db8:%x::/56', 4096 + value), '2000-01-01'
            FROM generate_series(1, 2 * {subscribers});"
    ));

    let mut site = Site::start_with(3, |cluster| {
        // The nodes have different source addresses.
        for (name, host) in STORES.into_iter().zip(["127.0.0.1", "[::1]", "[::1]"]) {
            let keys = |address: &str| settings(cluster, &[&address.replace("127.0.0.1", host)]);
            let tables = format!(
                "[[lookup]]\nname = 'crm'\nrefresh = '15s'\nuser_name = 'relay6[-1].option[18].hex'\n{}
                [[hook]]\nname = 'billing'\n{}",
                keys(&server.access),
                keys(&server.accounting),
            );
            append_config(cluster, name, &tables);
        }
    });
    server.start(&mut site.cluster, "");
    switch_to(&mut site.cluster, &network("identify_by = 'interface_id'"));
    (site, server)
}

fn routers(count: u16) -> Vec<Router> {
    (1..=count)
        .map(|number| Router::new(number).on_line(format!("line-{number}").leak()))
        .collect()
}

/// Each router sends these messages, and retransmits each until it is answered.
fn exchange(cluster: &LocalCluster, routers: &mut [Router], kinds: &[u8]) {
    let share = routers.len().div_ceil(CLIENT_THREADS);
    std::thread::scope(|scope| {
        for routers in routers.chunks_mut(share) {
            let servers = servers(cluster);
            scope.spawn(move || {
                let relay = Relay::on_loopback(&servers).unwrap();
                for router in routers {
                    for kind in kinds {
                        let is_answered = router.send_through(&relay, *kind, TRANSMISSIONS_MAX);
                        assert!(is_answered, "{:?} is cut off", router.line);
                    }
                }
            });
        }
    });
}

fn replace(cluster: &LocalCluster, routers: &mut [Router], first_number: u16) {
    for (number, router) in (first_number..).zip(&mut *routers) {
        *router = Router::new(number).on_line(router.line.unwrap());
    }
    exchange(cluster, routers, &[SOLICIT, REQUEST]);
}

/// A row for each lease, with its user.
fn leases(routers: &[Router]) -> Vec<String> {
    let rows = |router: &Router| {
        [router.address(), router.prefix()].map(|lease| format!("{}|{lease}", router.line.unwrap()))
    };
    routers.iter().flat_map(rows).collect()
}

fn expect_rows(cluster: &mut LocalCluster, server: &FreeRadius, query: &str, expected: &[String]) {
    let check = |_: &mut LocalCluster| {
        std::thread::sleep(Duration::from_millis(500));
        let rows = server.sql(query);
        let different = &BTreeSet::from_iter(&rows) ^ &BTreeSet::from_iter(expected);
        if rows.len() == expected.len() && different.is_empty() {
            return Ok(Some(()));
        }
        Err(format!(
            "{} rows instead of {}; {:?} differs",
            rows.len(),
            expected.len(),
            different.first()
        ))
    };
    cluster.wait_until(query, TIMEOUT, check).unwrap();
}

const OPEN_SESSIONS: &str = "SELECT username, framedipv6address || delegatedipv6prefix FROM radacct WHERE acctstoptime IS NULL";

fn wait_for_lookup(cluster: &mut LocalCluster, field: &str, is_right: impl Fn(u64) -> bool) {
    let check = |cluster: &mut LocalCluster| {
        std::thread::sleep(Duration::from_millis(500));
        let lookup = &admin_json(cluster, &["lookups"])[0];
        is_right(lookup[field].as_u64().unwrap())
            .then_some(Some(()))
            .ok_or(lookup.to_string())
    };
    cluster.wait_until(field, TIMEOUT, check).unwrap();
}

fn kill_leader(cluster: &mut LocalCluster) {
    let leader = cluster.leader().unwrap();
    cluster.kill(&leader).unwrap();
    cluster.leader().unwrap();
    cluster.start(&leader).unwrap();
}

#[test]
#[ignore = "suite: interop"]
fn a_thousand_subscribers_outlast_a_database_outage_new_leaders_and_new_routers() {
    let (Site { cluster, .. }, server) = &mut start(1000, 600);
    admin_json(cluster, &["nodes", "lead", "store-1"]);
    let mut routers = routers(1000);
    exchange(cluster, &mut routers, &[SOLICIT, REQUEST]);
    let first_leases = leases(&routers);
    expect_rows(cluster, server, OPEN_SESSIONS, &first_leases);

    replace(cluster, &mut routers[..100], 2000);
    kill_leader(cluster);
    wait_for_lookup(cluster, "accepted", |count| count >= 1000);

    server.sql(
        "ALTER TABLE radcheck RENAME TO no_radcheck; ALTER TABLE radacct RENAME TO no_radacct",
    );
    wait_for_lookup(cluster, "removals_held", |count| count >= 60);
    expect_output(
        cluster,
        &["status", "--check"],
        "refusing many known clients",
    );
    replace(cluster, &mut routers[90..115], 3000);
    kill_leader(cluster);
    wait_for_lookup(cluster, "removals_held", |count| count > 0);
    exchange(cluster, &mut routers, &[RENEW]);
    assert!(
        leases(&routers) == first_leases,
        "renumbered during the outage"
    );

    server.sql(
        "ALTER TABLE no_radcheck RENAME TO radcheck; ALTER TABLE no_radacct RENAME TO radacct",
    );
    wait_for_lookup(cluster, "removals_held", |count| count == 0);
    exchange(cluster, &mut routers, &[RENEW]);
    assert!(
        leases(&routers) == first_leases,
        "renumbered after the outage"
    );

    exchange(cluster, &mut routers.split_off(900), &[RELEASE]);
    expect_rows(cluster, server, OPEN_SESSIONS, &leases(&routers));
    // Each of the 1,125 routers has had two sessions.
    expect_rows(
        cluster,
        server,
        "SELECT count(*) FROM radacct",
        &["2250".into()],
    );

    let mut prefixes = leases(&routers);
    prefixes.retain(|row| row.ends_with("/56"));
    let allocated = "SELECT username, framedipaddress FROM radippool
        WHERE expiry_time > datetime('now') AND CAST(substr(username, 6) AS INT) <= 900";
    expect_rows(cluster, server, allocated, &prefixes);

    // One suspension needs no confirmation, although the subscriber is logged in.
    server.sql("UPDATE radcheck SET username = 'suspended' WHERE username = 'line-1'");
    wait_for_lookup(cluster, "answers", |count| count == 999);
    assert!(routers[0].is_ignored(cluster));

    // Its old sessions must not keep it out when it has paid.
    server.sql("UPDATE radcheck SET username = 'line-1' WHERE username = 'suspended'");
    exchange(cluster, &mut routers[..1], &[RENEW]);
    assert_eq!(leases(&routers[..1]), first_leases[..2]);
    expect_rows(cluster, server, OPEN_SESSIONS, &leases(&routers));
}

#[test]
#[ignore = "suite: system"]
fn records_that_cannot_be_stored_block_neither_others_nor_interim_updates() {
    let (Site { cluster, .. }, server) = &mut start(180, 5);
    server.sql(
        "CREATE TRIGGER broken BEFORE INSERT ON radacct WHEN CAST(substr(NEW.username, 6) AS INT) <= 30
        BEGIN SELECT abs(-9223372036854775807 - 1); END",
    );

    let mut routers = routers(180);
    exchange(cluster, &mut routers[..30], &[SOLICIT, REQUEST]);
    exchange(cluster, &mut routers[30..], &[SOLICIT, REQUEST]);

    // Nobody renews, so only the interval causes these updates.
    let updated = format!("{OPEN_SESSIONS} AND acctsessiontime >= 10");
    expect_rows(cluster, server, &updated, &leases(&routers[30..]));

    server.sql("DROP TRIGGER broken");
    expect_rows(cluster, server, OPEN_SESSIONS, &leases(&routers));
}
