//! When an address may be reassigned, and from which pool (FO-501 to FO-606).

use super::{BOTH, LONG, TIMEOUT, assert_renews, frontend, secs};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::lease::LeaseState;
use leasehold_sim::pair::{Client, Pair, network};
use leasehold_store_core::machine::{Command, QuarantineAction, QuarantineRequest};

// Covers FO-501, FO-502, FO-503, FO-604.
#[test]
fn released_address_is_reused_after_both_partners_acknowledge() {
    let mut pair = Pair::serving(network(1, 0), &BOTH);
    let mut one = Client::new(1);
    let address = one.obtain(&mut pair, TIMEOUT).unwrap().lease().unwrap();
    pair.advance(secs(2));
    pair.set_paused("fe-b", true);
    one.exchange_at(&mut pair, Some("fe-a"), msg::RELEASE, TIMEOUT)
        .expect("released");
    pair.advance(secs(3));
    assert_eq!(
        pair.state(address),
        Some(LeaseState::Released),
        "fe-b could still extend it"
    );
    let mut two = Client::new(2);
    assert_eq!(two.obtain_at(&mut pair, Some("fe-a"), secs(8)), None);
    pair.set_paused("fe-b", false);
    pair.run_until("both have read it", |p| {
        p.state(address) == Some(LeaseState::Free)
    });
    assert_eq!(
        two.obtain_at(&mut pair, Some("fe-a"), TIMEOUT)
            .unwrap()
            .lease(),
        Some(address)
    );
}

// Covers FO-504, FO-505, FO-506, FO-507, FO-508.
#[test]
fn crashed_partners_range_reopens_after_full_expiry() {
    let mut pair = Pair::serving(network(1, 0), &BOTH);
    let mut one = Client::new(1);
    let address = one
        .obtain_at(&mut pair, Some("fe-b"), TIMEOUT)
        .unwrap()
        .lease()
        .unwrap();
    pair.crash("fe-b");
    let mut two = Client::new(2);
    assert_eq!(
        two.obtain(&mut pair, secs(40)),
        None,
        "MCLT alone is not enough: fe-b may only be disconnected"
    );
    // The range reopens after autonomy (300 s), MCLT (60 s) and the safety margin.
    pair.advance(LONG);
    assert_eq!(
        two.obtain(&mut pair, TIMEOUT).unwrap().lease(),
        Some(address)
    );
}

// Covers FO-704.
#[test]
fn declaring_a_dead_frontend_down_opens_its_ranges_after_its_last_promises() {
    for is_declared in [false, true] {
        let mut pair = Pair::serving(network(1, 0), &BOTH);
        // fe-b owns the only address. It is free, so only the closed range keeps it from fe-a.
        let mut one = Client::new(1);
        let address = one
            .obtain_at(&mut pair, Some("fe-b"), TIMEOUT)
            .unwrap()
            .lease()
            .unwrap();
        one.exchange_at(&mut pair, Some("fe-b"), msg::RELEASE, TIMEOUT)
            .expect("released");
        pair.advance(secs(5));
        assert_eq!(pair.state(address), Some(LeaseState::Free));
        pair.crash("fe-b");
        let crashed = pair.now();
        if is_declared {
            let newest = pair.machine.newest_epoch();
            pair.command(Command::DeclareDown {
                frontend: frontend("fe-b"),
                newest,
            });
        }
        let mut two = Client::new(2);
        assert_eq!(
            two.obtain(&mut pair, secs(40)),
            None,
            "an unreported lease may last for one MCLT"
        );
        // After MCLT (60 s) and the safety margin, but long before autonomy (300 s) would end.
        pair.advance((crashed + secs(90)).saturating_since(pair.now()));
        let obtained = two
            .obtain(&mut pair, TIMEOUT)
            .and_then(|reply| reply.lease());
        let expected = if is_declared { Some(address) } else { None };
        assert_eq!(obtained, expected, "declared down: {is_declared}");
    }
}

// Covers FO-509.
#[test]
fn declined_address_is_quarantined() {
    let mut pair = Pair::serving(network(16, 0), &BOTH);
    let mut one = Client::new(1);
    let address = one.obtain(&mut pair, TIMEOUT).unwrap().lease().unwrap();
    pair.advance(secs(1));
    one.exchange(&mut pair, msg::DECLINE, TIMEOUT)
        .expect("declined");
    pair.advance(secs(5));
    assert_eq!(pair.state(address), Some(LeaseState::Abandoned));
    for number in 2..=16 {
        let reply = Client::new(number).obtain(&mut pair, TIMEOUT);
        assert_ne!(reply.and_then(|s| s.lease()), Some(address));
    }
    pair.advance(secs(1100));
    assert_eq!(
        pair.state(address),
        Some(LeaseState::Free),
        "the quarantine is over"
    );
}

// Covers FO-601, FO-602, FO-603.
#[test]
fn each_partner_assigns_only_from_its_own_ranges() {
    let mut pair = Pair::serving(network(64, 0), &BOTH);
    for number in 1..=12 {
        let side = BOTH[usize::from(number % 2)];
        let mut client = Client::new(number);
        let assigned = client
            .obtain_at(&mut pair, Some(side), TIMEOUT)
            .unwrap()
            .lease()
            .unwrap();
        pair.advance(secs(1));
        let lease = pair.lease(assigned).expect("reported");
        let range = pair
            .machine
            .pool(lease.pool)
            .unwrap()
            .range_of(assigned)
            .unwrap();
        let owner = pair
            .machine
            .ranges()
            .find(|r| r.range == range)
            .and_then(|r| r.owner)
            .unwrap();
        assert_eq!(owner.1, frontend(side));
    }
}

// Covers FO-605, FO-606.
#[test]
fn rebalancing_moves_spare_ranges_and_keeps_leases() {
    let mut pair = Pair::serving(network(16, 0), &BOTH);
    let mut clients = Vec::new();
    for number in 1..=10 {
        let mut client = Client::new(number);
        client
            .obtain_at(&mut pair, Some("fe-a"), TIMEOUT)
            .expect("fe-a has, or gets, what it needs");
        clients.push(client);
    }
    for number in 11..=16 {
        let mut client = Client::new(number);
        client
            .obtain_at(&mut pair, Some("fe-b"), TIMEOUT)
            .expect("the rest goes to fe-b");
        clients.push(client);
    }
    for client in &mut clients {
        assert_renews(&mut pair, client);
    }
}

#[test]
fn a_frontend_that_has_acknowledged_the_end_of_a_lease_does_not_withdraw_the_next_one() {
    let mut pair = Pair::serving(network(1, 0), &BOTH);
    let mut client = Client::new(1);
    client.obtain_at(&mut pair, Some("fe-b"), TIMEOUT).unwrap();
    let address = client.lease().unwrap();
    pair.advance(secs(2));

    pair.command(Command::Quarantine(QuarantineRequest {
        prefix: address,
        binding: pair.lease(address).unwrap().binding.clone(),
        action: QuarantineAction::End,
    }));
    pair.advance(secs(55));

    // fe-a acknowledges that the quarantine is over, but only fe-b learns that the address is free.
    pair.cut("fe-b");
    pair.advance(secs(30));
    assert_eq!(pair.state(address), Some(LeaseState::Reset));
    pair.cut("fe-a");
    pair.heal("fe-b");
    pair.advance(secs(5));

    client.forget();
    client.obtain_at(&mut pair, Some("fe-b"), TIMEOUT).unwrap();
    assert_eq!(client.lease(), Some(address));
    let reply = client.exchange_at(&mut pair, Some("fe-a"), msg::RENEW, secs(5));
    assert_eq!(reply, None);
}
