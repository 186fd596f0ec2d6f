//! Puts the engine's replies into the outbox, each for the routing table of its VRF.

use std::collections::BTreeMap;
use std::net::SocketAddrV6;

use leasehold_frontend_core::engine::{ReplySink, ReplyTo};

use crate::io::{InterfaceHealth, Outbox, ReplyPath};

/// The index of each interface's VRF, by the interface's index.
#[derive(Debug, Default)]
pub(super) struct Vrfs(BTreeMap<u32, u32>);

impl Vrfs {
    pub(super) fn new(interfaces: &[InterfaceHealth]) -> Self {
        let member =
            |interface: &InterfaceHealth| Some((interface.index?.get(), interface.vrf?.get()));
        Self(interfaces.iter().filter_map(member).collect())
    }

    /// The outgoing interface that makes the kernel route as for this one: its VRF, or 0 for the main table.
    pub(super) fn of(&self, interface_index: u32) -> u32 {
        self.0.get(&interface_index).copied().unwrap_or(0)
    }

    pub(super) fn sink<'s>(&'s self, out: &'s mut Outbox) -> impl ReplySink + 's {
        Sink { out, vrfs: self }
    }
}

struct Sink<'s> {
    out: &'s mut Outbox,
    vrfs: &'s Vrfs,
}

impl ReplySink for Sink<'_> {
    fn begin(&mut self) -> &mut Vec<u8> {
        self.out.begin()
    }

    fn commit(&mut self, to: ReplyTo) {
        let interface_index = match to.interface_index {
            0 => self.vrfs.of(to.heard_on),
            index => index,
        };

        // The outbox counts a refused reply, and the packet loop reads that count.
        let _ = self.out.commit(ReplyPath {
            destination: SocketAddrV6::new(to.address, to.port, 0, 0),
            interface_index,
            source: to.source,
        });
    }
}
