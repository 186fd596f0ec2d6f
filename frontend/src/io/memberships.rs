//! Holds multicast memberships on sockets that serve no other purpose.
//!
//! Linux charges each membership to its socket, up to `net.core.optmem_max`, which by default allows a few hundred. The
//! server's socket receives a group's datagrams whichever socket has joined it.

use std::collections::BTreeMap;
use std::io;
use std::net::Ipv6Addr;

use nix::errno::Errno;
use socket2::{Domain, Socket, Type};

use super::socket::errno;

/// Well within the default limit. The kernel also searches a socket's memberships one by one.
const PER_SOCKET_MAX: usize = 128;

#[derive(Debug, Default)]
pub(super) struct Memberships {
    /// Each socket, with the number of its memberships.
    sockets: Vec<(Socket, usize)>,
    /// The position of the socket, by group and interface index.
    held: BTreeMap<(Ipv6Addr, u32), usize>,
}

impl Memberships {
    /// Joins a group. It is left first, because the socket does not notice when the interface drops its groups.
    pub(super) fn join(&mut self, group: Ipv6Addr, interface_index: u32) -> Result<(), Errno> {
        self.leave(group, interface_index);

        let at = self.socket_with_room().map_err(|error| errno(&error))?;
        let (socket, count) = &mut self.sockets[at];
        socket
            .join_multicast_v6(&group, interface_index)
            .map_err(|error| errno(&error))?;

        *count += 1;
        self.held.insert((group, interface_index), at);
        Ok(())
    }

    /// Leaves a group on an interface, which may no longer exist. Idempotent.
    pub(super) fn leave(&mut self, group: Ipv6Addr, interface_index: u32) {
        if let Some(at) = self.held.remove(&(group, interface_index)) {
            let (socket, count) = &mut self.sockets[at];
            // Fails only if the socket is not a member.
            let _ = socket.leave_multicast_v6(&group, interface_index);
            *count -= 1;
        }
    }

    fn socket_with_room(&mut self) -> io::Result<usize> {
        if let Some(at) = self
            .sockets
            .iter()
            .position(|(_, count)| *count < PER_SOCKET_MAX)
        {
            return Ok(at);
        }

        self.sockets
            .push((Socket::new(Domain::IPV6, Type::DGRAM, None)?, 0));
        Ok(self.sockets.len() - 1)
    }
}
