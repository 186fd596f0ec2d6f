//! Addresses for store nodes.

use leasehold_store::raft::NodeAddress;
use std::net::{Ipv4Addr, TcpListener};

/// Each node gets a random loopback address, so that other tests cannot take its port while it is stopped.
pub(crate) fn addresses(names: &[&str]) -> Vec<NodeAddress> {
    let of = |name: &&str| {
        let [b, c, ..] = getrandom::u32().unwrap().to_le_bytes();
        let listener = TcpListener::bind((Ipv4Addr::new(127, b, c, 2), 0)).unwrap();
        NodeAddress { name: (*name).to_owned(), address: listener.local_addr().unwrap().to_string() }
    };
    names.iter().map(of).collect()
}
