//! A relay agent's socket, for tests that build their own messages.

use std::net::{Ipv6Addr, SocketAddrV6, UdpSocket};
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};

use super::{Level, Message, Parsed, SERVER_PORT, code, kind};
use crate::netns::{Lab, Node, Side, wait_until};

/// The position in a client's or server's message.
const TRANSACTION_ID: Range<usize> = 1..4;

/// Sends each message to all of its servers.
#[derive(Debug)]
pub struct Relay {
    socket: UdpSocket,
    port: u16,
    servers: Vec<SocketAddrV6>,
}

impl Relay {
    /// A relay on a free loopback port.
    pub fn on_loopback(servers: &[SocketAddrV6]) -> Result<Self> {
        let socket = UdpSocket::bind("[::1]:0")?;
        Ok(Self {
            port: socket.local_addr()?.port(),
            socket,
            servers: servers.to_vec(),
        })
    }

    /// A relay on port 547 of this address, in the lab's relay namespace.
    pub fn in_lab(lab: &Lab, address: Ipv6Addr, sides: &[Side]) -> Result<Self> {
        // A process that another test is spawning holds a copy of the previous socket until it calls exec.
        let bind = || {
            Ok(lab
                .inside(Node::Relay, || UdpSocket::bind((address, SERVER_PORT)))?
                .ok())
        };
        let socket = wait_until("port 547 to be free", Duration::from_secs(10), bind)?;
        let mut relay = Self {
            socket,
            port: SERVER_PORT,
            servers: Vec::new(),
        };
        relay.set_servers(lab, sides);
        Ok(relay)
    }

    pub fn set_servers(&mut self, lab: &Lab, sides: &[Side]) {
        self.servers = sides
            .iter()
            .map(|side| SocketAddrV6::new(lab.near_address(*side), SERVER_PORT, 0, 0))
            .collect();
    }

    /// Sends a client's message in a Relay-forward.
    pub fn forward(&self, level: &Level, message: &Message) -> Result<()> {
        let mut level = level.clone();
        if self.port != SERVER_PORT {
            level = level.option(code::RELAY_SOURCE_PORT, [0, 0]);
        }
        let relayed = Message::relayed(&level, message);
        for server in &self.servers {
            self.socket.send_to(relayed.bytes(), server)?;
        }
        Ok(())
    }

    /// The next response, or `None` on timeout.
    ///
    /// # Errors
    ///
    /// Unless it is a well-formed Advertise or Reply in a Relay-reply.
    pub fn receive(&self, timeout: Duration) -> Result<Option<Parsed>> {
        let mut buffer = [0; 1500];
        self.socket.set_read_timeout(Some(timeout))?;
        let Ok(length) = self.socket.recv(&mut buffer) else {
            return Ok(None);
        };
        let response = Parsed::from_server(&buffer[..length])?;
        ensure!(
            !response.levels.is_empty(),
            "not a Relay-reply: {response:?}"
        );
        ensure!(
            matches!(response.kind, kind::ADVERTISE | kind::REPLY),
            "not a response: {response:?}"
        );
        Ok(Some(response))
    }

    /// Forwards a message once, and waits a second for its response.
    ///
    /// Like a client, it ignores other transactions. The port may get late responses to its previous user, which can be
    /// another test.
    pub fn exchange(&self, level: &Level, message: &Message) -> Result<Option<Parsed>> {
        self.forward(level, message)?;

        let deadline = Instant::now() + Duration::from_secs(1);
        while let Some(timeout) = deadline.checked_duration_since(Instant::now()) {
            match self.receive(timeout.max(Duration::from_millis(1)))? {
                Some(response)
                    if response.bytes.get(TRANSACTION_ID)
                        != message.bytes().get(TRANSACTION_ID) => {}
                response => return Ok(response),
            }
        }
        Ok(None)
    }
}
