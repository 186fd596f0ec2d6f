//! R11: running frontends rebuild a lost store.

mod closed_pools;

use leasehold_frontend_core::codec::wire::{msg, opt};
use leasehold_frontend_core::codec::{LeaseTimes, TransactionId, Writer};
use leasehold_model::host::Access;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::reconfigure::ReconfigureSecret;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, Prefix};
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, STEP, network};
use leasehold_store_core::machine::{Command, Machine, OldRows, RestoreOptions};
use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::ops::Range;
use std::time::Duration;

const BOTH: [&str; 2] = ["fe-a", "fe-b"];
const TIMEOUT: Duration = Duration::from_secs(8);

/// The pool starts at 0x1000.
fn address(n: u16) -> Prefix {
    Prefix::address(0x2001_0db8_0001 << 80 | u128::from(n))
}

fn host(client: u16, at: Prefix) -> v1::Host {
    v1::Host {
        name: format!("h{client}"),
        duid: Client::new(client).duid,
        fixed: vec![at.into()],
        ..Default::default()
    }
}

fn put_hosts(pair: &mut Pair, hosts: Vec<v1::Host>) {
    pair.command(Command::PutHosts {
        hosts,
        replace: true,
    });
    pair.advance(TIMEOUT);
}

/// The clients that get a lease, up to the first that does not.
fn obtain(pair: &mut Pair, numbers: Range<u16>) -> Vec<Client> {
    let served = numbers.map(Client::new).map_while(|mut client| {
        let assigned = client.obtain(pair, TIMEOUT)?.lease()?;
        // The Advertise may have offered another address.
        client.leases.retain(|(_, prefix)| *prefix == assigned);
        Some(client)
    });
    served.collect()
}

/// Restores the store, and rebuilds it from its rows at every step of the handover.
fn restore(pair: &mut Pair, rows: OldRows) {
    pair.restore(rows, RestoreOptions::default());
    for _ in 0..20 {
        pair.advance(STEP);
        pair.machine = Machine::from_rows(&mut pair.backup().0.into_iter()).expect("valid rows");
    }
    pair.advance(Duration::from_secs(4));
}

fn is_open(pair: &Pair) -> bool {
    pair.machine.grants_held_until() == ClusterTime::ZERO
}

/// Each client gets its lease when it renews, and again after a reboot, which needs proof.
#[track_caller]
fn assert_kept(pair: &mut Pair, clients: &mut [Client]) {
    for client in clients {
        let before = client.leases.clone();
        client
            .exchange(pair, msg::RENEW, TIMEOUT)
            .expect("no Reply to a Renew");
        assert_eq!(client.leases, before);
        client.forget();
        client.obtain(pair, TIMEOUT);
        assert_eq!(client.leases, before);
    }
}

/// Leases everything that the frontends will assign, and returns how much that was.
#[track_caller]
fn fill(pair: &mut Pair, holders: &[Client]) -> usize {
    let new = obtain(pair, 1000..1300);
    let distinct: BTreeSet<_> = new.iter().chain(holders).map(Client::lease).collect();
    assert_eq!(
        distinct.len(),
        new.len() + holders.len(),
        "an address was assigned twice"
    );
    new.len()
}

#[test]
fn a_restore_does_not_bring_back_a_replaced_reconfigure_secret() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    let old = ReconfigureSecret::new([5; ReconfigureSecret::LEN]);
    pair.command(Command::InitSecret(old.clone()));
    let rows = pair.backup();

    let new = old.successor([6; ReconfigureSecret::LEN]);
    pair.command(Command::InitSecret(new.clone()));
    pair.advance(Duration::from_secs(10));
    pair.set_store_up(false);
    pair.restore(rows, RestoreOptions::default());
    assert_eq!(pair.machine.reconfigure_secret(), Some(&old));

    pair.advance(TIMEOUT);
    assert_eq!(pair.machine.reconfigure_secret(), Some(&new));
}

// Covers R11.
#[test]
fn frontends_rebuild_the_store_without_rows() {
    for without_waiting in [false, true] {
        let mut pair = Pair::serving(network(64, 0), &BOTH);
        let secret = ReconfigureSecret::new([5; ReconfigureSecret::LEN]);
        pair.command(Command::InitSecret(secret.clone()));
        let port = v1::Host {
            duid: Vec::new(),
            interface_id: b"port".to_vec(),
            ..host(99, address(9))
        };
        put_hosts(
            &mut pair,
            vec![host(0, address(0x1001)), host(15, address(5)), port],
        );
        pair.advance(Duration::from_secs(100));
        let mut clients = obtain(&mut pair, 0..10);
        pair.set_store_up(false);
        clients.extend(obtain(&mut pair, 10..20));
        pair.restore(
            OldRows::default(),
            RestoreOptions {
                without_waiting,
                ..Default::default()
            },
        );
        pair.advance(TIMEOUT);
        assert!(is_open(&pair));
        assert_eq!(
            (pair.machine.all_held().len(), pair.machine.unconfirmed()),
            (20, (0, 0))
        );
        assert_eq!(pair.machine.reconfigure_secret(), Some(&secret));
        assert_eq!(
            pair.machine.reservation(address(9)).unwrap().access,
            Access::Open
        );
        let left = pair
            .lease(clients[19].lease().unwrap())
            .unwrap()
            .valid_until
            .saturating_since(pair.machine.time());
        assert!(
            (45..=60).contains(&left.as_secs()),
            "{left:?} of one MCLT are left"
        );
        assert_kept(&mut pair, &mut clients);
        assert_eq!(fill(&mut pair, &clients), 64 - 19);
        put_hosts(&mut pair, vec![host(50, address(6))]);
        assert!(!pair.machine.is_reservation_waiting(address(6)));
    }
}

// Covers R11.
#[test]
fn a_newer_network_is_adopted_as_written_and_its_frontends_are_admitted() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    let mut clients = obtain(&mut pair, 0..10);
    let backup = pair.backup();
    let auto = v1::Auto {
        frontends: ["fe-c", "fe-a", "fe-b"].map(String::from).into(),
        ..Default::default()
    };
    let mut file = v1::Network {
        auto: Some(auto),
        relationships: Vec::new(),
        ..network(256, 16)
    };
    file.pools[1].valid_lifetime_secs = 6000;
    pair.configure(file.clone());
    pair.start("fe-c");
    pair.advance(Duration::from_secs(15));
    for client in &mut clients {
        client.exchange(&mut pair, msg::REBIND, TIMEOUT);
    }
    clients.extend(obtain(&mut pair, 10..20));
    let written = pair.machine.version(2).unwrap();
    for name in BOTH {
        pair.cut(name);
    }
    restore(&mut pair, backup);
    assert_eq!(pair.machine.version(2), Some(written));
    assert_eq!(
        pair.machine
            .awaited_frontends()
            .map(|name| name.as_str())
            .collect::<Vec<_>>(),
        BOTH
    );
    assert!(pair.machine.grants_held_until() > pair.machine.time() + Duration::from_secs(6000));
    for name in BOTH {
        pair.heal(name);
    }
    pair.advance(TIMEOUT);
    assert!(
        pair.machine
            .pool_views()
            .all(|pool| pool.restore_hold_until == ClusterTime::ZERO)
    );
    let adopted = pair.machine.network().unwrap().to_wire().clone();
    pair.configure(file);
    assert_eq!(
        pair.machine.network().unwrap().to_wire(),
        &v1::Network {
            version: 3,
            ..adopted
        }
    );
    for client in &mut clients {
        let before = client.lease();
        assert_eq!(
            client
                .exchange(&mut pair, msg::RENEW, TIMEOUT)
                .unwrap()
                .lease(),
            before
        );
    }
}

// Covers R11.
#[test]
fn the_newest_hosts_win_in_either_order() {
    for late in BOTH {
        let mut pair = Pair::serving(network(4, 0), &BOTH);
        put_hosts(
            &mut pair,
            vec![
                host(1, address(0x1000)),
                host(2, address(2)),
                host(3, address(3)),
            ],
        );
        let backup = pair.backup();
        pair.command(Command::RemoveHosts(vec!["h1".into(), "h2".into()]));
        put_hosts(
            &mut pair,
            vec![
                host(3, address(2)),
                host(4, address(3)),
                host(9, address(9)),
            ],
        );
        let mut clients = obtain(&mut pair, 10..14);
        clients.extend(obtain(&mut pair, 3..5));
        pair.cut("fe-b");
        pair.command(Command::RemoveHosts(vec!["h9".into()]));
        put_hosts(&mut pair, vec![host(5, address(5))]);
        clients.push(Client::new(5));
        clients[6]
            .obtain_at(&mut pair, Some("fe-a"), TIMEOUT)
            .unwrap();
        let hosts: Vec<_> = pair.machine.hosts_after("").cloned().collect();
        pair.heal("fe-b");
        pair.cut(late);
        restore(&mut pair, backup);
        pair.heal(late);
        pair.advance(TIMEOUT);
        assert!(pair.machine.hosts_after("").eq(&hosts), "{late}");
        assert!(
            pair.machine.is_reservation_waiting(address(9)),
            "fe-b could still assign it"
        );
        assert_kept(&mut pair, &mut clients);
    }
}

// Covers R11.
#[test]
fn a_survivor_serves_from_its_own_ranges_even_after_a_second_disaster() {
    let mut pair = Pair::serving(network(256, 0), &BOTH);
    let mut clients = obtain(&mut pair, 0..10);
    pair.advance(TIMEOUT);
    pair.set_store_up(false);
    for mut client in (10..20).map(Client::new) {
        client.obtain_at(&mut pair, Some("fe-b"), TIMEOUT).unwrap();
        clients.push(client);
    }
    pair.crash("fe-b");
    pair.start("fe-b");
    for _ in 0..2 {
        restore(&mut pair, OldRows::default());
        assert!(!is_open(&pair));
        assert_eq!(pair.machine.pools_not_held().collect::<Vec<_>>(), ["na"]);
        assert_kept(&mut pair, &mut clients[..10]);
    }
    assert!(fill(&mut pair, &clients) > 0);
}

// Covers R11.
#[test]
fn a_session_past_its_autonomy_proves_no_range() {
    let mut pair = Pair::serving(network(16, 0), &BOTH);
    pair.cut("fe-a");
    pair.advance(Duration::from_secs(400));
    let clients = obtain(&mut pair, 0..16);
    pair.crash("fe-b");
    pair.heal("fe-a");
    restore(&mut pair, OldRows::default());
    assert_eq!((clients.len(), fill(&mut pair, &clients)), (16, 0));
}

// Covers R11.
#[test]
fn all_frontends_together_need_no_autonomy() {
    let mut pair = Pair::serving(network(16, 0), &BOTH);
    let mut clients = obtain(&mut pair, 0..4);
    pair.advance(TIMEOUT);
    assert_kept(&mut pair, &mut clients);
    pair.set_store_up(false);
    pair.advance(Duration::from_secs(400));
    restore(&mut pair, OldRows::default());
    assert_kept(&mut pair, &mut clients);
    assert_eq!(fill(&mut pair, &clients), 12);
}

// Covers R11.
#[test]
fn ranges_of_a_crashed_session_stay_closed_even_if_their_pool_was_replaced() {
    for is_replaced in [false, true] {
        let mut file = network(64, 0);
        let mut pair = Pair::serving(file.clone(), &BOTH);
        pair.cut("fe-b");
        let mut client = Client::new(1);
        client.obtain_at(&mut pair, Some("fe-b"), TIMEOUT).unwrap();
        pair.crash("fe-b");
        pair.start("fe-b");
        if is_replaced {
            file.relationships[0].name = "renamed".into();
            pair.configure(file);
        }
        pair.advance(TIMEOUT);
        restore(&mut pair, OldRows::default());
        assert!(is_open(&pair) && fill(&mut pair, &[client]) > 0);
    }
}

// Covers R11.
#[test]
fn no_client_is_withdrawn_wherever_a_handover_is_interrupted() {
    for steps in 1..12 {
        let mut pair = Pair::serving(network(8, 0), &BOTH);
        let backup = pair.backup();
        pair.configure(network(64, 0));
        put_hosts(&mut pair, vec![host(0, address(5))]);
        let mut clients = obtain(&mut pair, 0..12);
        pair.advance(TIMEOUT);
        pair.restore(backup, RestoreOptions::default());
        pair.advance(STEP * steps);
        pair.set_store_up(false);
        for client in &mut clients {
            let before = client.leases.clone();
            client.exchange(&mut pair, msg::RENEW, Duration::from_secs(1));
            assert_eq!(client.leases, before, "after {steps} steps");
        }
        pair.set_store_up(true);
        pair.run_until("the handover", is_open);
        assert_kept(&mut pair, &mut clients);
    }
}

// Covers R11.
#[test]
fn a_snapshot_is_proof_for_one_successor() {
    let mut pair = Pair::serving(network(64, 0), &["fe-a"]);
    pair.restore(OldRows::default(), RestoreOptions::default());
    pair.run_until("the last part", |pair| {
        pair.machine.frontends_handed_over().count() == 1
    });
    pair.cut("fe-a");
    pair.start("fe-b");
    let clients = obtain(&mut pair, 0..4);
    pair.crash("fe-b");
    pair.heal("fe-a");
    pair.restore(
        OldRows::default(),
        RestoreOptions {
            predecessors: vec![ClusterId(1)],
            ..Default::default()
        },
    );
    assert_eq!((clients.len(), fill(&mut pair, &clients)), (4, 0));
}

// Covers R11.
#[test]
fn sessions_of_another_cluster_prove_nothing_but_their_clients_renew() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    let mut clients = obtain(&mut pair, 0..4);
    pair.restore(
        OldRows::default(),
        RestoreOptions {
            predecessors: vec![ClusterId(77)],
            ..Default::default()
        },
    );
    pair.advance(TIMEOUT);
    assert_eq!(
        (fill(&mut pair, &clients), pair.machine.unconfirmed()),
        (0, (4, 0))
    );
    assert_kept(&mut pair, &mut clients);
}

// Covers R11.
#[test]
fn sessions_of_a_cluster_that_knew_of_lost_data_prove_nothing() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    let clients = obtain(&mut pair, 0..4);
    pair.bootstrap_again();
    pair.configure(network(64, 0));
    pair.run_until("the report", |pair| !pair.machine.data_loss().is_empty());

    // The new processes know only the empty cluster, which is then lost too.
    for name in BOTH {
        pair.crash(name);
        pair.start(name);
    }
    pair.advance(TIMEOUT);
    let options = RestoreOptions {
        predecessors: vec![pair.machine.cluster_id()],
        ..Default::default()
    };
    pair.restore(OldRows::default(), options);
    pair.advance(TIMEOUT);

    assert!(pair.machine.network().is_some());
    assert_eq!(fill(&mut pair, &clients), 0);
}

// Covers R11.
#[test]
fn without_survivors_the_first_network_determines_the_wait() {
    let mut pair = Pair::new(network(64, 0));
    restore(&mut pair, OldRows::default());
    assert_eq!(pair.machine.grants_held_until(), ClusterTime::NEVER);
    pair.configure(network(64, 0));
    // Autonomy, T1, the valid lifetime, MCLT and the margin.
    assert_eq!(
        pair.machine.grants_held_until().as_millis() / 1000,
        300 + 150 + 600 + 60 + 7
    );
}

// Covers R11.
#[test]
fn hosts_that_span_several_parts_are_merged() {
    let mut pair = Pair::serving(network(4, 0), &BOTH);
    let hosts = |step| {
        (1..4000)
            .step_by(step)
            .map(|n| host(n, address(n)))
            .collect::<Vec<_>>()
    };
    put_hosts(&mut pair, hosts(3));
    let backup = pair.backup();
    pair.command(Command::RemoveHosts(
        hosts(3).into_iter().map(|host| host.name).collect(),
    ));
    put_hosts(&mut pair, hosts(2));
    let before: Vec<_> = pair.machine.hosts_after("").cloned().collect();
    pair.crash("fe-b");
    restore(&mut pair, backup);
    assert!(pair.machine.hosts_after("").eq(&before));
    let usable = pair
        .machine
        .reservations_above(None)
        .map(|r| r.access == Access::Open && r.confirmation.is_confirmed());
    assert!(usable.eq([true; 2000]));
}

// Covers R11.
#[test]
fn addresses_that_were_freed_since_the_backup_are_assigned_again() {
    // The survivor's own ranges, and then the whole pool.
    for (frontends, size) in [(&BOTH[..1], 8), (&BOTH[..], 200)] {
        let mut pair = Pair::serving(network(size.into(), 0), frontends);
        let mut clients = obtain(&mut pair, 0..size);
        pair.advance(TIMEOUT);
        let backup = pair.backup();
        for mut client in clients.drain(2..) {
            client.exchange(&mut pair, msg::RELEASE, TIMEOUT);
        }
        pair.advance(TIMEOUT);
        pair.set_store_up(false);
        // The partner may have extended this one.
        clients[0]
            .clone()
            .exchange(&mut pair, msg::RELEASE, TIMEOUT)
            .unwrap();
        restore(&mut pair, backup);
        let assigned = fill(&mut pair, &clients);
        assert!(
            assigned == usize::from(size) - 2 || assigned > 0 && !is_open(&pair),
            "{assigned}"
        );
    }
}

/// Client 0 releases its lease at `fe-a` in a store outage, and may get it back from `fe-b`. The store is then restored,
/// and the frontend `late` hands over last.
fn release_in_outage(pair: &mut Pair, late: &str, returns: bool) -> Client {
    let mut client = obtain(pair, 0..1).remove(0);
    let lease = client.lease();
    pair.advance(TIMEOUT);
    let backup = pair.backup();
    pair.set_store_up(false);
    pair.advance(TIMEOUT);

    let reply = client
        .clone()
        .exchange_at(pair, Some("fe-a"), msg::RELEASE, TIMEOUT);
    assert!(reply.is_some());
    if returns {
        let reply = client.obtain_at(pair, Some("fe-b"), TIMEOUT);
        assert_eq!(reply.and_then(|reply| reply.lease()), lease);
    }

    pair.cut(late);
    restore(pair, backup);
    pair.heal(late);
    pair.advance(TIMEOUT);
    client
}

// Covers R11.
#[test]
fn a_release_during_the_outage_counts_unless_the_client_has_returned() {
    for late in BOTH {
        for (returns, state) in [(true, LeaseState::Active), (false, LeaseState::Released)] {
            let mut pair = Pair::serving(network(4, 0), &BOTH);
            let client = release_in_outage(&mut pair, late, returns);

            assert_eq!(pair.state(client.lease().unwrap()), Some(state), "{late}");
            assert_eq!(fill(&mut pair, &[client]), 3, "the address stays blocked");
        }
    }
}

// Covers R10, R11.
#[test]
fn the_release_of_a_fixed_lease_during_the_outage_counts_too() {
    for late in BOTH {
        for (returns, state) in [(true, LeaseState::Active), (false, LeaseState::Released)] {
            let mut pair = Pair::serving(network(4, 0), &BOTH);
            put_hosts(&mut pair, vec![host(0, address(5))]);
            release_in_outage(&mut pair, late, returns);

            let reservation = pair.machine.reservation(address(5)).unwrap();
            assert_eq!(reservation.lease.as_ref().unwrap().state, state, "{late}");
        }
    }
}

/// Whether a new client's registration of this address is acknowledged.
fn can_register(pair: &mut Pair, at: Prefix) -> bool {
    let times = LeaseTimes {
        preferred_secs: 100,
        valid_secs: 100,
    };
    let mut message = Vec::new();
    let mut write = || {
        let mut w = Writer::new(&mut message, 1400);
        w.message(msg::ADDR_REG_INFORM, TransactionId([1, 2, 3]))?;
        w.option(opt::CLIENT_ID, &Client::new(77).duid)?;
        w.ia_address(at.bits(), times)
    };
    write().expect("a short message");

    pair.take_replies();
    pair.multicast(Ipv6Addr::from_bits(at.bits()), &message);
    pair.advance(Duration::from_secs(2));
    !pair.take_replies().is_empty()
}

// Covers SV-381, R11.
#[test]
fn a_fixed_address_cannot_be_registered_after_its_reservation_was_lost() {
    let mut file = network(64, 0);
    file.links[0].register_addresses = true;
    let mut pair = Pair::serving(file, &["fe-a"]);
    let backup = pair.backup();
    put_hosts(&mut pair, vec![host(0, address(5))]);
    assert_eq!(obtain(&mut pair, 0..1)[0].lease(), Some(address(5)));

    // The frontend misses the first restore, so the second prefers the backup's hosts to its own.
    pair.cut("fe-a");
    restore(&mut pair, backup);
    let backup = pair.backup();
    pair.heal("fe-a");
    restore(&mut pair, backup);
    assert!(pair.machine.reservation(address(5)).is_none());

    assert!(can_register(&mut pair, address(6)));
    assert!(!can_register(&mut pair, address(5)));

    pair.idle(Duration::from_secs(620));
    assert!(can_register(&mut pair, address(5)));
}
