//! FO-910: a client gets one lease for each IA, however long the partners' updates take.

use super::{BOTH, TIMEOUT, secs};
use leasehold_frontend_core::codec::IaKind;
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, Relay, network};
use std::time::Duration;

/// These end just after the first retransmission, after a hold has timed out, and after a frontend counts as not
/// reporting its leases.
const STALLS: [Duration; 3] = [Duration::from_millis(1600), secs(4), secs(14)];
/// For [`Client::losses`]: neither partner receives the first transmission.
const FIRST_IS_LOST: u32 = 0b11;

fn site(buckets: v1::BucketMode) -> Pair {
    let mut network = network(256, 256);
    network.links[0].rapid_commit = true;
    network.relationships[0].buckets = buckets.into();

    let mut pair = Pair::serving(network, &BOTH);
    pair.entries_per_check = 20;
    pair
}

fn hot_standby() -> Pair {
    site(v1::BucketMode::Unspecified)
}

/// Consecutive numbers cover an address, a prefix and both, directly and through a relay.
fn client(number: u16) -> Client {
    let mut client = match number % 3 {
        0 => Client::new(number),
        1 => Client::with_prefix(number),
        _ => Client::with_both(number),
    };
    if number % 2 == 1 {
        client.relays.push(Relay::new(1, "port"));
    }
    client
}

fn solicit(pair: &mut Pair, client: &mut Client) {
    client
        .exchange(pair, msg::SOLICIT, TIMEOUT)
        .expect("an Advertise");
}

/// Runs an exchange during a stall, and checks the client's leases after it.
fn exchange_in_stall(pair: &mut Pair, client: &mut Client, kind: u8, stall: Duration) {
    let case = format!("{stall:?}, {client:?}");
    pair.stall_commits(stall);
    let reply = client.exchange(pair, kind, TIMEOUT).expect("a Reply");
    pair.advance(stall + secs(1));

    let received: Vec<Prefix> = reply.leases.iter().map(|lease| lease.0).collect();
    assert_eq!(received.len(), client.kinds.len(), "{case}");
    assert_eq!(recorded(pair, client), received, "{case}");
}

fn recorded(pair: &Pair, client: &Client) -> Vec<Prefix> {
    let pools = &pair.machine.network().expect("a network").pools;
    let slots = pools
        .iter()
        .flat_map(|pool| (0..=pool.geometry.last_slot()).map(|slot| pool.geometry.prefix_at(slot)));
    slots
        .filter_map(|prefix| pair.lease(prefix))
        .filter(|lease| lease.state == LeaseState::Active)
        .filter(|lease| lease.binding.duid.as_bytes() == client.duid)
        .map(|lease| lease.prefix)
        .collect()
}

/// Runs a scenario for each kind of client, stall and relationship.
fn for_each_case(scenario: impl Fn(&mut Pair, Client, Duration)) {
    for buckets in [v1::BucketMode::Unspecified, v1::BucketMode::LoadBalancing] {
        for stall in STALLS {
            for number in 0..6 {
                scenario(&mut site(buckets), client(number), stall);
            }
        }
    }
}

// Covers FO-910.
#[test]
fn retransmitted_request_gets_one_lease() {
    for_each_case(|pair, mut client, stall| {
        solicit(pair, &mut client);
        client.losses = FIRST_IS_LOST;
        exchange_in_stall(pair, &mut client, msg::REQUEST, stall);
    });
}

// Covers FO-910.
#[test]
#[ignore = "suite: system"]
fn request_gets_one_lease_whichever_datagrams_are_lost() {
    for losses in 0..128 {
        let mut pair = hot_standby();
        let mut client = Client::with_both(1);
        solicit(&mut pair, &mut client);

        client.losses = losses;
        exchange_in_stall(&mut pair, &mut client, msg::REQUEST, secs(3));
    }
}

// Covers FO-910.
#[test]
fn request_with_an_empty_ia_gets_one_lease() {
    for_each_case(|pair, mut client, stall| {
        solicit(pair, &mut client);
        client.leases.pop();

        client.losses = FIRST_IS_LOST;
        exchange_in_stall(pair, &mut client, msg::REQUEST, stall);
    });
}

// Covers FO-910.
#[test]
fn request_for_an_offer_that_was_taken_gets_one_lease() {
    for_each_case(|pair, mut client, stall| {
        solicit(pair, &mut client);
        let mut rival = client.clone();
        rival.duid.push(1);
        rival
            .exchange(pair, msg::REQUEST, TIMEOUT)
            .expect("a Reply");
        pair.advance(secs(1));

        client.losses = FIRST_IS_LOST;
        exchange_in_stall(pair, &mut client, msg::REQUEST, stall);
    });
}

// Covers FO-910.
#[test]
fn retransmitted_rapid_commit_gets_one_lease() {
    for_each_case(|pair, mut client, stall| {
        client.rapid_commit = true;
        client.losses = FIRST_IS_LOST;
        exchange_in_stall(pair, &mut client, msg::SOLICIT, stall);
    });
}

// Covers FO-910.
#[test]
fn ia_added_in_a_renewal_gets_one_lease() {
    for kind in [msg::RENEW, msg::REBIND] {
        for_each_case(|pair, mut client, stall| {
            client.obtain(pair, TIMEOUT).expect("a lease");
            pair.advance(secs(1));

            client.kinds = vec![IaKind::Na, IaKind::Pd];
            client.losses = FIRST_IS_LOST;
            exchange_in_stall(pair, &mut client, kind, stall);
        });
    }
}

// Covers FO-910.
#[test]
fn offer_from_before_a_store_outage_gets_one_lease() {
    let mut pair = hot_standby();
    let mut client = Client::with_both(1);
    solicit(&mut pair, &mut client);

    pair.set_store_up(false);
    client.losses = FIRST_IS_LOST;
    client
        .exchange(&mut pair, msg::REQUEST, TIMEOUT)
        .expect("a Reply");
    pair.advance(secs(3));

    pair.set_store_up(true);
    pair.advance(secs(3));
    assert_eq!(recorded(&pair, &client).len(), 2);
}

// Covers FO-206.
#[test]
fn offer_of_a_deaf_partner_is_honoured_at_the_first_retransmission() {
    for number in 0..6 {
        let mut pair = hot_standby();
        let mut client = client(number);
        solicit(&mut pair, &mut client);
        let offered = client.leases.clone();

        pair.set_deaf("fe-a", true);
        let reply = client
            .exchange(&mut pair, msg::REQUEST, TIMEOUT)
            .expect("a Reply");
        assert!(reply.latency <= Duration::from_millis(1200), "{reply:?}");
        assert_eq!(client.leases, offered);

        let status = pair.engine("fe-a").status(pair.now());
        assert_eq!(status.leases.unknown_renewals, 0, "no sign of data loss");
    }
}

// Covers FO-206.
#[test]
fn deaf_partner_chooses_a_lease_for_an_empty_ia_as_quickly() {
    for number in 0..6 {
        let mut pair = hot_standby();
        let mut client = client(number);
        solicit(&mut pair, &mut client);
        client.leases.pop();

        pair.set_deaf("fe-a", true);
        let reply = client
            .exchange(&mut pair, msg::REQUEST, TIMEOUT)
            .expect("a Reply");
        assert!(reply.latency <= Duration::from_millis(1200), "{reply:?}");

        pair.advance(secs(1));
        assert_eq!(recorded(&pair, &client).len(), client.kinds.len());
    }
}

// Covers FO-201.
#[test]
fn request_does_not_wait_for_a_commit_once_the_owner_is_down() {
    let mut pair = hot_standby();
    let mut client = Client::with_both(1);
    solicit(&mut pair, &mut client);

    pair.stall_commits(secs(10));
    pair.set_deaf("fe-a", true);
    let reply = client.exchange(&mut pair, msg::REQUEST, Duration::from_millis(1500));
    assert_eq!(reply, None);

    pair.crash("fe-a");
    pair.advance(leasehold_sim::pair::STEP);
    let sent = pair.take_replies();
    assert!(sent.iter().any(|reply| reply.bytes[0] == msg::REPLY));
}
