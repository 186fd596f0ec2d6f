//! A declined address stays unused for `decline_quarantine`, and no longer.

use super::{BOTH, TIMEOUT, assert_renews, boot, secs};
use leasehold_frontend_core::codec::wire::msg;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, network};
use leasehold_store_core::machine::{Command, Outcome, QuarantineAction, QuarantineRequest};

#[test]
fn a_quarantine_does_not_last_until_the_declined_lease_would_have_ended() {
    let mut network = network(1, 0);
    network.pools[0].decline_quarantine_secs = 20;
    let mut pair = Pair::serving(network, &BOTH);

    let mut client = Client::new(1);
    let address = boot(&mut pair, &mut client);
    assert_eq!(
        assert_renews(&mut pair, &mut client).leases,
        [(address, 600)]
    );
    pair.advance(secs(1));
    client.exchange(&mut pair, msg::DECLINE, TIMEOUT).unwrap();

    pair.advance(secs(18));
    assert_eq!(pair.state(address), Some(LeaseState::Abandoned));
    pair.advance(secs(4));
    assert_eq!(boot(&mut pair, &mut Client::new(2)), address);
}

#[test]
fn an_operator_can_lift_the_decline_of_a_reserved_address() {
    let reserved: Prefix = "2001:db8:1::9/128".parse().unwrap();
    let mut client = Client::new(1);
    let mut pair = Pair::serving(network(16, 0), &BOTH);
    pair.command(Command::PutHosts {
        hosts: vec![v1::Host {
            name: "printer".into(),
            duid: client.duid.clone(),
            fixed: vec![reserved.into()],
            ..Default::default()
        }],
        replace: true,
    });
    pair.advance(secs(1));

    assert_eq!(boot(&mut pair, &mut client), reserved);
    client.exchange(&mut pair, msg::DECLINE, TIMEOUT).unwrap();
    pair.advance(secs(1));
    assert_ne!(boot(&mut pair, &mut client), reserved);

    let declined = pair
        .machine
        .reservation(reserved)
        .unwrap()
        .lease
        .clone()
        .unwrap();
    let lift = Command::Quarantine(QuarantineRequest {
        prefix: reserved,
        binding: declined.binding.clone(),
        action: QuarantineAction::Lift,
    });
    assert_eq!(pair.command(lift), Outcome::Quarantined(true));
    pair.advance(secs(1));
    assert_eq!(boot(&mut pair, &mut client), reserved);
}
