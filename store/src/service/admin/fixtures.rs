//! A replica with numbered leases, for tests.

use std::sync::Arc;

use leasehold_proto::v1;
use leasehold_store_core::machine::Machine;
use leasehold_store_raft::TimedLock;
use prost::Message;

use crate::replica::{Replica, SharedReplica};

/// The row of a relayed lease with its own DUID, MAC address, link-local address, name and port.
fn row(n: u32) -> (Vec<u8>, Vec<u8>) {
    let [address, peer] = [0x2001_0db8_u128, 0xfe80_0000]
        .map(|high| (high << 96 | u128::from(n)).to_be_bytes().to_vec());
    let number = n.to_be_bytes();
    let port = format!("port-{n:07}");
    let chain = [
        &[12; 18][..],
        &peer,
        &[0, 79, 0, 8, 0, 1, 2, 0],
        &number,
        &[0, 18, 0, 12],
        port.as_bytes(),
    ];

    let lease = v1::Lease {
        prefix: Some(v1::Prefix {
            address: address.clone(),
            length_bits: 128,
        }),
        pool: 1,
        binding: Some(v1::BindingKey {
            link: 1,
            duid: [&[0, 4][..], &address].concat(),
            kind: 1,
            iaid: 1,
        }),
        state: v1::LeaseState::Active.into(),
        relay: Some(v1::RelayData {
            relay_chain: chain.concat(),
            peer_address: peer,
            ..Default::default()
        }),
        name: Some(v1::NameState {
            fqdn: format!("pc-{n}.example.org."),
            ..Default::default()
        }),
        ..Default::default()
    };

    ([&[7][..], &address, &[128]].concat(), lease.encode_to_vec())
}

pub(super) fn replica_with(leases: u32) -> SharedReplica {
    let mut replica = Replica::new(Default::default(), Arc::default());
    replica.machine =
        Machine::from_rows(&mut Machine::default().rows().chain((0..leases).map(row))).unwrap();
    Arc::new(TimedLock::new(replica))
}
