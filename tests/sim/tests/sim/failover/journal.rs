//! R12: what a crash or power cut costs with a journal, and the duplicate that each safeguard prevents.

use super::{TIMEOUT, assert_renews, bound_clients, secs};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_model::session::SessionBatch;
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::sabotage::{Mechanism, switch_off};
use leasehold_proto::types::{Prefix, UpdateSeq};
use leasehold_sim::disk::{Disk, DiskHealth};
use leasehold_sim::pair::{Client, Pair, STEP, network};
use leasehold_store_core::machine::{Command, RangeStatus, SessionView};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

const A: &str = "fe-a";
const B: &str = "fe-b";

/// Frontends with journals, and a pool whose leases outlast every scenario.
fn site(addresses: u32, frontends: &[&str]) -> Pair {
    let mut network = network(addresses, 0);
    let pool = &mut network.pools[0];
    pool.mclt_secs = 3600;
    pool.valid_lifetime_secs = 7200;
    pool.autonomy_ms = 3_600_000;
    if frontends.len() == 1 {
        network.relationships[0].secondary.clear();
    }
    let mut pair = Pair::new(network);
    pair.entries_per_check = 10;
    for (machine, name) in (1..).zip(frontends) {
        pair.disks.insert((*name).to_owned(), Disk::new(machine));
        pair.start(name);
    }
    pair.advance(secs(4));
    pair
}

fn disk<'p>(pair: &'p mut Pair, name: &str) -> &'p mut Disk {
    pair.disks.get_mut(name).expect("the frontend has a disk")
}

fn restart(pair: &mut Pair, name: &str) {
    pair.set_store_up(true);
    pair.start(name);
    pair.advance(secs(1));
}

fn cut_power(pair: &mut Pair, name: &str) {
    pair.crash(name);
    disk(pair, name).lose_power();
}

fn closed_ranges(pair: &Pair) -> usize {
    pair.machine
        .ranges()
        .filter(|range| range.status == RangeStatus::Closed)
        .count()
}

fn current_session(pair: &Pair) -> SessionView {
    pair.machine
        .sessions()
        .find(|session| session.current && session.frontend.as_str() == A)
        .expect("a session")
}

/// Serves new clients, numbered from `first`, until one gets no lease or there are `max`.
fn serve(pair: &mut Pair, first: u16, max: u16) -> Vec<Client> {
    let obtain = |number| {
        let mut client = Client::new(number);
        client.obtain(pair, secs(8))?.lease().and(Some(client))
    };
    (first..first + max).map_while(obtain).collect()
}

fn leases(clients: &[Client]) -> BTreeSet<Prefix> {
    clients.iter().filter_map(Client::lease).collect()
}

/// Fills the pool after a scenario, and checks that its clients' addresses are reassigned only without the safeguard.
fn assert_prevents_duplicates(safeguard: Mechanism, scenario: impl Fn() -> (Pair, Vec<Client>)) {
    for off in [&[][..], &[safeguard]] {
        switch_off(off);
        let (mut pair, holders) = scenario();
        let duplicates = leases(&serve(&mut pair, 1000, 300))
            .intersection(&leases(&holders))
            .count();
        switch_off(&[]);
        assert_eq!(
            duplicates > 0,
            !off.is_empty(),
            "{duplicates} duplicates with {off:?} disabled"
        );
    }
}

// Covers R12.
#[test]
fn crash_during_an_outage_loses_and_closes_nothing() {
    for frontends in [&[A][..], &[A, B]] {
        let mut pair = site(256, frontends);
        let mut clients = bound_clients(&mut pair, 5);
        pair.set_store_up(false);
        if frontends.len() == 2 {
            pair.set_deaf(B, true);
        }
        clients.extend(serve(&mut pair, 6, 20));
        let released = clients[24].lease().unwrap();
        clients
            .pop()
            .unwrap()
            .exchange(&mut pair, msg::RELEASE, TIMEOUT)
            .unwrap();
        // A process that never reaches the store leaves the journal to the next.
        for _ in 0..3 {
            pair.crash(A);
            pair.start(A);
            pair.advance(secs(1));
        }
        pair.set_store_up(true);
        pair.advance(secs(2));
        assert_eq!(
            (closed_ranges(&pair), pair.state(released)),
            (0, Some(LeaseState::Free))
        );
        assert!(
            leases(&clients)
                .iter()
                .all(|lease| pair.state(*lease) == Some(LeaseState::Active))
        );
        assert_renews(&mut pair, &mut clients[20]);
    }
}

// Covers R12.
#[test]
fn long_journal_is_reported_in_several_batches() {
    let mut pair = site(16_384, &[A]);
    pair.entries_per_check = 1000;
    pair.set_store_up(false);
    let clients = serve(&mut pair, 1, 2500);
    assert_eq!(clients.len(), 2500);
    pair.crash(A);
    restart(&mut pair, A);
    assert_eq!(closed_ranges(&pair), 0);
    assert!(
        leases(&clients)
            .iter()
            .all(|lease| pair.state(*lease) == Some(LeaseState::Active))
    );
}

// Covers R12.
#[test]
fn journal_stays_short_while_the_store_is_reachable() {
    let mut pair = site(256, &[A]);
    pair.entries_per_check = 1000;
    let mut client = bound_clients(&mut pair, 1).remove(0);
    for _ in 0..3000 {
        assert_renews(&mut pair, &mut client);
        pair.advance(Duration::from_millis(200));
    }
    let len = disk(&mut pair, A).cached.journal.len();
    assert!((200_000..300_000).contains(&len), "{len}");
}

// Covers R12.
#[test]
fn sealed_journal_outlasts_a_reboot() {
    for crashes_first in [false, true] {
        let mut pair = site(256, &[A]);
        pair.set_store_up(false);
        let clients = bound_clients(&mut pair, 10);
        if crashes_first {
            pair.crash(A);
            pair.start(A);
        }
        pair.terminate(A);
        disk(&mut pair, A).lose_power();
        restart(&mut pair, A);
        assert_eq!(closed_ranges(&pair), 0);
        assert!(
            leases(&clients)
                .iter()
                .all(|lease| pair.state(*lease) == Some(LeaseState::Active))
        );
    }
}

// Covers R12.
#[test]
fn power_cut_closes_only_the_working_set() {
    for frontends in [&[A][..], &[A, B]] {
        let mut pair = site(256, frontends);
        let mut clients = bound_clients(&mut pair, 40);
        pair.advance(secs(5));
        pair.set_store_up(false);
        clients.extend(serve(&mut pair, 41, 5));
        for name in frontends {
            cut_power(&mut pair, name);
        }
        for name in frontends {
            restart(&mut pair, name);
        }
        assert!(
            (5..=10).contains(&closed_ranges(&pair)),
            "{}",
            closed_ranges(&pair)
        );
        let new = leases(&serve(&mut pair, 1000, 300));
        assert!(
            new.len() >= 206 && new.is_disjoint(&leases(&clients)),
            "{}",
            new.len()
        );
    }
}

// Covers R12.
#[test]
fn failing_disk_stops_nobody_while_the_store_is_reachable() {
    for health in [DiskHealth::Slow, DiskHealth::Full, DiskHealth::ReadOnly] {
        let mut pair = site(256, &[A]);
        disk(&mut pair, A).health = health;
        let clients = serve(&mut pair, 1, 20);
        assert_eq!(clients.len(), 20, "{health:?}");
        // The files are used again once the disk has recovered.
        disk(&mut pair, A).health = DiskHealth::Good;
        pair.advance(secs(70));
        pair.crash(A);
        restart(&mut pair, A);
        assert_eq!(closed_ranges(&pair), 0, "{health:?}");
    }
}

// Covers R12.
#[test]
fn full_disk_stops_nobody_during_an_outage() {
    let mut pair = site(256, &[A]);
    disk(&mut pair, A).health = DiskHealth::Full;
    pair.set_store_up(false);
    let clients = bound_clients(&mut pair, 20);
    pair.crash(A);
    restart(&mut pair, A);
    assert!(leases(&serve(&mut pair, 1000, 300)).is_disjoint(&leases(&clients)));
}

/// A site that has lost its store. Its pool has one range, which is in the working set.
fn site_in_outage(before_outage: impl FnOnce(&mut Pair)) -> Pair {
    let mut network = network(16, 0);
    let pool = &mut network.pools[0];
    pool.mclt_secs = 3600;
    pool.range_bits = Some(4);
    network.relationships[0].secondary.clear();
    let mut pair = Pair::new(network);
    pair.disks.insert(A.to_owned(), Disk::new(1));
    pair.start(A);
    pair.advance(secs(4));
    bound_clients(&mut pair, 1);
    before_outage(&mut pair);
    pair.advance(Duration::from_millis(100));
    pair.set_store_up(false);
    pair
}

// Covers R12.
#[test]
fn no_reply_is_sent_while_an_outdated_journal_is_valid() {
    assert_prevents_duplicates(Mechanism::JournalInvalidated, || {
        let mut pair = site_in_outage(|_| {});
        disk(&mut pair, A).health = DiskHealth::ReadOnly;
        let clients = serve(&mut pair, 2, 4);
        pair.crash(A);
        disk(&mut pair, A).health = DiskHealth::Good;
        disk(&mut pair, A).marker.clear();
        restart(&mut pair, A);
        (pair, clients)
    });
}

// Covers R12.
#[test]
fn journal_behind_the_store_is_refused() {
    assert_prevents_duplicates(Mechanism::JournalPosition, || {
        let mut pair = site(4096, &[A]);
        pair.entries_per_check = 1000;
        pair.cut(A);
        // The journal has two batches, and the store has used the number of the first.
        let clients = serve(&mut pair, 2000, 1100);
        pair.crash(A);
        commit_forgotten(&mut pair, 1, Vec::new());
        restart(&mut pair, A);
        (pair, clients)
    });
}

// Covers R12.
#[test]
fn unsealed_journal_is_refused_after_a_reboot() {
    assert_prevents_duplicates(Mechanism::JournalBoot, || {
        let mut pair = site_in_outage(|_| {});
        let files = disk(&mut pair, A);
        files.durable = files.cached.clone();
        let clients = serve(&mut pair, 2, 4);
        cut_power(&mut pair, A);
        restart(&mut pair, A);
        (pair, clients)
    });
}

// Covers R12.
#[test]
fn journal_that_lost_writes_without_a_reboot_is_refused() {
    assert_prevents_duplicates(Mechanism::JournalMarker, || {
        let mut pair = site_in_outage(|_| {});
        let files = disk(&mut pair, A);
        files.durable = files.cached.clone();
        let clients = serve(&mut pair, 2, 4);
        pair.crash(A);
        disk(&mut pair, A).remount();
        restart(&mut pair, A);
        (pair, clients)
    });
}

// Covers R12.
#[test]
fn leases_in_reopened_ranges_can_be_adopted_after_another_power_cut() {
    let mut pair = site(16, &[A]);
    for _ in 0..4 {
        cut_power(&mut pair, A);
        pair.set_store_up(false);
        restart(&mut pair, A);
        pair.advance(secs(4));
    }
    pair.set_store_up(false);
    let mut clients = bound_clients(&mut pair, 3);
    cut_power(&mut pair, A);
    restart(&mut pair, A);
    for client in &mut clients {
        assert_renews(&mut pair, client);
    }
}

// Covers R12.
#[test]
fn truncated_journal_is_refused() {
    assert_prevents_duplicates(Mechanism::JournalChecksum, || {
        let mut pair = site_in_outage(|_| {});
        let len = disk(&mut pair, A).cached.journal.len();
        let clients = serve(&mut pair, 2, 4);
        pair.crash(A);
        disk(&mut pair, A).cached.journal.truncate(len);
        disk(&mut pair, A).marker.clear();
        restart(&mut pair, A);
        (pair, clients)
    });
}

// Covers R12.
#[test]
fn new_lease_waits_for_the_working_set() {
    assert_prevents_duplicates(Mechanism::WorkingSetSynced, || {
        let mut pair = site(16, &[A]);
        pair.set_store_up(false);
        disk(&mut pair, A).health = DiskHealth::Slow;
        let clients = serve(&mut pair, 1, 1);
        cut_power(&mut pair, A);
        disk(&mut pair, A).health = DiskHealth::Good;
        restart(&mut pair, A);
        (pair, clients)
    });
}

// Covers R12.
#[test]
fn range_with_unreported_leases_stays_in_the_working_set() {
    assert_prevents_duplicates(Mechanism::WorkingSetKept, || {
        let mut pair = site(16, &[A]);
        pair.set_store_up(false);
        let clients = bound_clients(&mut pair, 2);
        pair.advance(secs(10));
        cut_power(&mut pair, A);
        restart(&mut pair, A);
        (pair, clients)
    });
}

// Covers R12.
#[test]
fn working_set_from_a_reverted_disk_is_refused() {
    assert_prevents_duplicates(Mechanism::WorkingSetVersion, || {
        let mut pair = site(16, &[A]);
        let snapshot = disk(&mut pair, A).durable.clone();
        bound_clients(&mut pair, 1);
        pair.set_store_up(false);
        let clients = serve(&mut pair, 2, 2);
        disk(&mut pair, A).durable = snapshot;
        cut_power(&mut pair, A);
        restart(&mut pair, A);
        (pair, clients)
    });
}

// Covers R12.
#[test]
fn snapshot_of_an_idle_disk_is_refused_after_ten_seconds_of_contact() {
    for idle_secs in 5..14 {
        assert_prevents_duplicates(Mechanism::WorkingSetRefreshed, || {
            let mut pair = site(16, &[A]);
            bound_clients(&mut pair, 1);
            pair.advance(secs(idle_secs));
            let snapshot = disk(&mut pair, A).durable.clone();
            pair.advance(secs(10));

            pair.set_store_up(false);
            let clients = serve(&mut pair, 2, 4);
            disk(&mut pair, A).durable = snapshot;
            cut_power(&mut pair, A);

            // The leader's memory may be lost with the same machine.
            pair.revert(pair.backup());
            restart(&mut pair, A);
            pair.advance(secs(3));
            (pair, clients)
        });
    }
}

// Covers R12.
#[test]
fn power_cut_closes_nothing_at_any_step_of_a_refresh() {
    for health in [DiskHealth::Good, DiskHealth::Slow] {
        for steps in 0..6 {
            let mut pair = site(16, &[A]);
            disk(&mut pair, A).health = health;
            pair.run_until("a refresh", |pair| pair.disks[A].synced_at().is_some());

            let step = match health {
                DiskHealth::Slow => Duration::from_millis(1100),
                _ => STEP,
            };
            pair.advance(step * steps);
            cut_power(&mut pair, A);
            restart(&mut pair, A);

            assert_eq!(closed_ranges(&pair), 0, "{health:?} after {steps} steps");
        }
    }
}

#[test]
fn idle_frontend_refreshes_its_working_set_without_more_batches() {
    let mut pair = site(16, &[A]);
    pair.advance(secs(10));
    let before = current_session(&pair).applied_sequence;

    pair.advance(secs(90));
    assert!(current_session(&pair).applied_sequence.0 - before.0 <= 10);

    // Without the store, a new version would outdate nothing.
    pair.set_store_up(false);
    pair.advance(secs(1));
    let file = disk(&mut pair, A).durable.working_set.clone();
    pair.advance(secs(30));
    assert_eq!(disk(&mut pair, A).durable.working_set, file);
}

// Covers R12.
#[test]
fn working_set_is_refused_while_its_session_is_heard() {
    let mut pair = site(256, &[A]);
    let owned = pair
        .machine
        .ranges()
        .filter(|range| range.status == RangeStatus::Granted)
        .count();
    // The original's last heartbeat is recent, and its connection stays open.
    disk(&mut pair, A).lose_power();
    restart(&mut pair, A);
    assert_eq!(closed_ranges(&pair), owned);
}

// Covers R12.
#[test]
fn release_after_a_power_cut_frees_the_lease() {
    let mut pair = site(16, &[A, B]);
    let mut clients = bound_clients(&mut pair, 2);
    pair.advance(secs(5));
    cut_power(&mut pair, A);
    restart(&mut pair, A);
    for (client, expected) in clients
        .iter_mut()
        .zip([LeaseState::Released, LeaseState::Free])
    {
        let lease = client.lease().unwrap();
        client.exchange(&mut pair, msg::RELEASE, TIMEOUT).unwrap();
        pair.advance(secs(15));
        assert_eq!(
            pair.state(lease),
            Some(expected),
            "only the first Release is within the safety margin"
        );
    }
}

// Covers R12.
#[test]
fn release_from_before_a_termination_waits_for_that_session() {
    assert_prevents_duplicates(Mechanism::ReleaseAfterTermination, || {
        let mut pair = site(4, &[A, B]);
        let mut clients = bound_clients(&mut pair, 1);
        pair.advance(secs(5));
        // One partner receives the Release. The client then gets the lease back from the other, which loses power.
        pair.set_store_up(false);
        clients[0]
            .exchange_at(&mut pair, Some(B), msg::RELEASE, TIMEOUT)
            .unwrap();
        clients[0].forget();
        clients[0].obtain_at(&mut pair, Some(A), TIMEOUT).unwrap();
        cut_power(&mut pair, A);
        pair.cut(B);
        restart(&mut pair, A);
        pair.advance(secs(15));
        pair.heal(B);
        pair.advance(secs(2));
        (pair, clients)
    });
}

/// Commits batches that the frontend will not remember. The first has `updates`.
fn commit_forgotten(pair: &mut Pair, batches: u64, mut updates: Vec<LeaseUpdate>) {
    let SessionView {
        epoch,
        applied_sequence,
        ..
    } = current_session(pair);
    for n in 1..=batches {
        let sequence = UpdateSeq(applied_sequence.0 + n);
        let updates = std::mem::take(&mut updates);
        let batch = SessionBatch {
            epoch,
            sequence,
            updates,
            nonce: n,
            ..SessionBatch::default()
        };
        pair.command(Command::Session(Arc::new(batch)));
    }
}

#[test]
fn reverted_frontend_reports_its_leases_and_opens_a_new_session() {
    for forgotten in [1, 40] {
        let mut pair = site(256, &[A]);
        let old = current_session(&pair).epoch;
        pair.cut(A);
        commit_forgotten(&mut pair, forgotten, Vec::new());
        let mut clients = bound_clients(&mut pair, 3);
        pair.heal(A);
        pair.advance(secs(2));
        assert!(current_session(&pair).epoch > old && closed_ranges(&pair) > 3);
        clients.extend(serve(&mut pair, 4, 1));
        assert_eq!(clients.len(), 4);
        assert!(
            leases(&clients)
                .iter()
                .all(|lease| pair.state(*lease) == Some(LeaseState::Active))
        );
    }
}

#[test]
fn reverted_frontend_does_not_reassign_a_forgotten_lease() {
    assert_prevents_duplicates(Mechanism::RevertedFrontend, || {
        let mut future = site(4, &[A]);
        let mut pair = site(4, &[A]);
        let clients = bound_clients(&mut future, 1);
        let lease = future.lease(clients[0].lease().unwrap()).unwrap();
        let update = LeaseUpdate {
            unix_secs: 0,
            requested: false,
            kind: UpdateKind::Promise,
            prefix: lease.prefix,
            pool: lease.pool,
            binding: lease.binding.clone(),
            valid_until: lease.valid_until,
            preferred: lease.preferred,
            valid: lease.valid,
            ack_until: lease.acked_until,
            client_last_contact: lease.client_last_contact,
            contact_unix_ms: 0,
            base_version: lease.version,
            extra: None,
        };
        pair.cut(A);
        commit_forgotten(&mut pair, 1, vec![update]);
        pair.heal(A);
        pair.advance(secs(2));
        (pair, clients)
    });
}

// Covers R4.
#[test]
fn small_clock_step_during_an_outage_only_shortens_autonomy() {
    let mut pair = Pair::serving(network(256, 0), &[A]);
    pair.set_store_up(false);
    pair.step_clock(A, secs(100));
    assert_eq!(serve(&mut pair, 1, 1).len(), 1);
    // The pool's autonomy is 300 s.
    pair.advance(secs(200));
    assert!(serve(&mut pair, 2, 1).is_empty());

    let mut pair = Pair::serving(network(256, 0), &[A]);
    pair.set_store_up(false);
    pair.step_clock(A, secs(121));
    assert!(serve(&mut pair, 1, 1).is_empty());
}

// Covers R12.
#[test]
fn copied_disk_causes_duplicates_only_with_the_same_hardware_identity() {
    for is_same_hardware in [false, true] {
        let mut pair = site(64, &[A]);
        let mut copy = disk(&mut pair, A).clone();
        pair.cut(A);
        let holders = serve(&mut pair, 1, 10);
        assert_eq!(holders.len(), 10);

        // The store cannot tell this from an original that stays cut off.
        pair.crash(A);
        copy.lose_power();
        if !is_same_hardware {
            copy.hardware.system_id = "replica".to_owned();
        }
        *disk(&mut pair, A) = copy;
        restart(&mut pair, A);

        let assigned = leases(&serve(&mut pair, 1000, 64));
        assert!(!assigned.is_empty());
        assert_eq!(assigned.is_disjoint(&leases(&holders)), !is_same_hardware);
    }
}

// Covers R12.
#[test]
fn sealed_journal_is_refused_after_a_boot_on_other_hardware() {
    for (written_on, reboots, is_accepted) in [
        ("this", true, true),
        ("", true, true),
        ("other", false, true),
        ("other", true, false),
    ] {
        let mut pair = site(64, &[A]);
        pair.crash(A);
        disk(&mut pair, A).hardware.system_id = written_on.to_owned();
        restart(&mut pair, A);
        pair.advance(secs(3));

        pair.set_store_up(false);
        let lease = serve(&mut pair, 1, 1)[0].lease().unwrap();
        pair.terminate(A);
        if reboots {
            disk(&mut pair, A).lose_power();
        }
        disk(&mut pair, A).hardware.system_id = "this".to_owned();
        restart(&mut pair, A);

        assert_eq!(pair.lease(lease).is_some(), is_accepted, "{written_on}");
        assert_eq!(closed_ranges(&pair) == 0, is_accepted, "{written_on}");
    }
}

// Covers R12.
#[test]
fn session_that_reported_a_journal_writes_its_own() {
    let mut pair = site(64, &[A]);

    for number in 1..=2 {
        pair.set_store_up(false);
        let lease = serve(&mut pair, number, 1)[0].lease().unwrap();

        pair.crash(A);
        restart(&mut pair, A);
        pair.advance(secs(3));

        assert_eq!(pair.state(lease), Some(LeaseState::Active));
        assert_eq!(closed_ranges(&pair), 0);
    }
}

#[test]
fn leases_in_an_unsealed_journal_outlast_a_power_cut_without_closing_their_session() {
    // A process that stops before it reaches the store must not seal the partial journal.
    for is_stopped_again in [false, true] {
        let mut pair = site(256, &[A]);
        pair.set_store_up(false);
        let mut written = serve(&mut pair, 1, 10);
        let mut returning = written.pop().unwrap();
        let released = returning.lease();
        returning
            .exchange(&mut pair, msg::RELEASE, TIMEOUT)
            .unwrap();
        let on_disk = disk(&mut pair, A).cached.journal.clone();

        assert_eq!(
            returning.obtain(&mut pair, TIMEOUT).unwrap().lease(),
            released
        );
        let mut lost = serve(&mut pair, 20, 5);
        lost.push(returning);
        disk(&mut pair, A).durable.journal = on_disk;
        cut_power(&mut pair, A);
        if is_stopped_again {
            pair.start(A);
            pair.terminate(A);
        }
        restart(&mut pair, A);

        for client in &mut written {
            let lease = client.lease();
            client.forget();
            assert_eq!(client.obtain(&mut pair, TIMEOUT).unwrap().lease(), lease);
        }
        assert!(leases(&serve(&mut pair, 1000, 300)).is_disjoint(&leases(&lost)));
    }
}

#[test]
fn a_standby_saves_its_position_after_the_leases_of_its_partner() {
    let mut pair = site(256, &[A, B]);
    pair.advance(secs(3));
    let before = disk(&mut pair, B).durable.position.clone();

    serve(&mut pair, 1, 1);
    pair.advance(secs(3));
    assert_ne!(disk(&mut pair, B).durable.position, before);
}

#[test]
fn a_journal_reveals_a_reverted_store_if_the_saved_position_is_too_old() {
    for is_reverted in [false, true] {
        let mut pair = site(256, &[A]);
        let mut clients = serve(&mut pair, 1, 1);
        pair.advance(secs(3));
        let snapshot = pair.backup();
        let position = disk(&mut pair, A).cached.position.clone();

        for _ in 0..2 {
            assert_renews(&mut pair, &mut clients[0]);
            pair.advance(secs(1));
        }
        pair.crash(A);
        disk(&mut pair, A).cached.position = position;
        if is_reverted {
            pair.revert(snapshot);
        }

        restart(&mut pair, A);
        pair.advance(secs(3));
        assert_eq!(pair.machine.is_rolled_back(), is_reverted);
    }
}
