//! Pools skip the addresses of frontends, relays and the servers that options name.

use super::{BOTH, TIMEOUT, secs};
use leasehold_proto::v1;
use leasehold_sim::pair::{Client, Pair, Relay, network};
use std::collections::BTreeSet;

#[test]
fn a_small_pool_yields_all_other_addresses() {
    let relay = Relay::new(1, "port");
    let first = relay.address().to_bits();
    let [dns_server, of_primary, of_secondary] = [first + 2, first + 5, first + 9];

    let mut network = network(16, 0);
    network.pools[0].first = first.to_be_bytes().to_vec();
    network.pools[0].last = (first + 15).to_be_bytes().to_vec();
    network.options = Some(v1::DhcpOptions {
        options: vec![v1::DhcpOption {
            code: 23,
            data: [1, dns_server].map(u128::to_be_bytes).concat(),
            forced: false,
        }],
        ..v1::DhcpOptions::default()
    });

    let mut pair = Pair::serving(network, &BOTH);
    pair.set_own_addresses("fe-a", &[of_primary]);
    pair.set_own_addresses("fe-b", &[of_secondary]);
    pair.advance(secs(1));

    let obtain = |number| {
        let mut client = Client::new(number);
        client.relays.push(relay.clone());
        Some(client.obtain(&mut pair, TIMEOUT)?.lease()?.bits())
    };
    let assigned: BTreeSet<u128> = (1..=16).filter_map(obtain).collect();

    let taken = [first, dns_server, of_primary, of_secondary];
    let others = (first..first + 16).filter(|address| !taken.contains(address));
    assert_eq!(assigned, others.collect());
}
