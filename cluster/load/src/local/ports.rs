//! Chooses loopback ports for clusters that share a machine.
//!
//! A port stays unbound until its node starts, and again while the node is stopped. So that nothing
//! takes it then, the ports lie below Linux's ephemeral range, and each process reserves its own
//! blocks of them.

use std::io;
use std::net::{Ipv6Addr, SocketAddrV6, TcpListener, UdpSocket};
use std::ops::Range;

use parking_lot::Mutex;

const PORTS: Range<u16> = 10_000..29_000;
const BLOCK_LEN: u16 = 50;

#[derive(Debug, thiserror::Error)]
#[error("no free port on [::1]: {0}; check that IPv6 is enabled on the loopback interface")]
pub struct NoFreePort(io::Error);

/// Returns a loopback address whose TCP and UDP ports are free. No other call returns it while this
/// process runs, even in another process.
///
/// # Errors
///
/// Fails if no port can be bound.
pub fn free_address() -> Result<SocketAddrV6, NoFreePort> {
    static RESERVED: Mutex<Reserved> = Mutex::new(Reserved::new());
    RESERVED.lock().take()
}

struct Reserved {
    /// Whoever has bound the first port of a block owns the others.
    locks: Vec<UdpSocket>,
    unused: Range<u16>,
}

impl Reserved {
    const fn new() -> Self {
        Self {
            locks: Vec::new(),
            unused: 0..0,
        }
    }

    fn take(&mut self) -> Result<SocketAddrV6, NoFreePort> {
        loop {
            for address in self.unused.by_ref().map(loopback) {
                if TcpListener::bind(address).is_ok() && UdpSocket::bind(address).is_ok() {
                    return Ok(address);
                }
            }
            self.reserve_block()?;
        }
    }

    fn reserve_block(&mut self) -> Result<(), NoFreePort> {
        // The nodes of `demo --keep` outlive their reservation, so avoid reusing a block soon.
        let mut blocks: Vec<u16> = PORTS.step_by(BLOCK_LEN.into()).collect();
        let start = std::process::id() as usize % blocks.len();
        blocks.rotate_left(start);

        let mut last_error = io::ErrorKind::AddrInUse.into();
        for first in blocks {
            match UdpSocket::bind(loopback(first)) {
                Ok(lock) => {
                    self.locks.push(lock);
                    self.unused = first + 1..first + BLOCK_LEN;
                    return Ok(());
                }
                Err(error) => last_error = error,
            }
        }
        Err(NoFreePort(last_error))
    }
}

fn loopback(port: u16) -> SocketAddrV6 {
    SocketAddrV6::new(Ipv6Addr::LOCALHOST, port, 0, 0)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::{BLOCK_LEN, Reserved};

    #[test]
    fn two_owners_never_get_the_same_unbound_port() {
        let mut owners = [Reserved::new(), Reserved::new()];
        let mut taken = BTreeSet::new();
        for _ in 0..2 * BLOCK_LEN {
            for owner in &mut owners {
                assert!(taken.insert(owner.take().unwrap()));
            }
        }
    }
}
