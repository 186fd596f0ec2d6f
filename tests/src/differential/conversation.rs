//! Runs a script's exchanges against one server and records the responses without checking them.
//!
//! To detect that a message was dropped, each one is followed by a probe over the same transport: an
//! Information-request, which every server answers. Servers handle one socket's datagrams in order, so if the probe
//! is answered first, the message was dropped. A late response shows up in the next step, with the wrong transaction
//! ID.

use std::cell::Cell;
use std::collections::BTreeSet;
use std::io::ErrorKind;
use std::net::{Ipv6Addr, SocketAddrV6, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, bail};

use super::response::{RequestContext, normal_form};
use crate::dhcp::{CLIENT_PORT, Level, Message, Parsed, SERVER_PORT, code, kind};
use crate::netns::{Lab, Node, Place, Prefix, Side, wait_until};

/// How long a server may take to answer a probe before it counts as dead.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);
/// How long a server may take to notice that a pool is exhausted.
const SETTLE_TIMEOUT: Duration = Duration::from_secs(10);
/// The first transaction ID for probes. Scripts use only lower ones.
const FIRST_PROBE_ID: u32 = 0x00f0_0000;
const IDS_PER_SCRIPT: u32 = 0x100;
/// The link address in relayed probes.
const FAR_RELAY: &str = "2001:db8:2::1";
/// Recorded in place of a message when a script aborts.
const END: &str = "end";
/// A port that relays do not use without the Relay Source Port option.
const ODD_PORT: u16 = 10_547;

/// How a client's message is sent.
#[derive(Clone, Debug)]
pub enum Transport {
    /// From the direct link, to ff02::1:2.
    Multicast,
    /// From the direct link, to the server's link-local address.
    Unicast,
    /// Through relays, the innermost first, to the server's global address.
    Relays(Vec<Level>),
    /// Like `Relays`, but the outermost relay's source port is not 547.
    RelaysFromOddPort(Vec<Level>),
}

/// The client and relay sockets for one server.
#[derive(Debug)]
pub struct Sockets {
    client: UdpSocket,
    relay: UdpSocket,
    odd_relay: UdpSocket,
    multicast: SocketAddrV6,
    unicast: SocketAddrV6,
    global: SocketAddrV6,
    probes: Cell<u32>,
}

impl Sockets {
    /// Opens the sockets in a lab whose first frontend is the server.
    ///
    /// # Errors
    ///
    /// If a namespace or socket cannot be created.
    pub fn open(lab: &Lab) -> Result<Self> {
        let client_node = lab.add_client(Place::Direct)?;
        let open = |node: Node, port: u16| -> Result<UdpSocket> {
            let socket = lab.inside(node, || UdpSocket::bind((Ipv6Addr::UNSPECIFIED, port)))?;
            let socket = socket.with_context(|| format!("port {port} in {node} is unavailable"))?;
            socket.set_read_timeout(Some(PROBE_TIMEOUT))?;
            Ok(socket)
        };
        let scope = lab.inside(client_node, || nix::net::if_::if_nametoindex("eth0"))??;
        let all_servers = Ipv6Addr::new(0xff02, 0, 0, 0, 0, 0, 1, 2);
        Ok(Self {
            client: open(client_node, CLIENT_PORT)?,
            relay: open(Node::Relay, SERVER_PORT)?,
            odd_relay: open(Node::Relay, ODD_PORT)?,
            multicast: SocketAddrV6::new(all_servers, SERVER_PORT, 0, scope),
            unicast: SocketAddrV6::new(lab.link_local(Side::A), SERVER_PORT, 0, scope),
            global: SocketAddrV6::new(lab.near_address(Side::A), SERVER_PORT, 0, 0),
            probes: Cell::new(FIRST_PROBE_ID),
        })
    }

    /// Probes the server until it responds, and returns its DUID.
    ///
    /// # Errors
    ///
    /// On timeout.
    pub fn server_id(&self, timeout: Duration) -> Result<Vec<u8>> {
        let probe = self.probe();
        self.client
            .set_read_timeout(Some(Duration::from_millis(200)))?;
        let found = wait_until("the server's first answer", timeout, || {
            // The kernel assigns the client's link-local address shortly after the link comes up.
            if self.client.send_to(probe.bytes(), self.multicast).is_err() {
                return Ok(None);
            }
            match receive(&self.client) {
                Ok(response) => Ok(Parsed::from_server(&response)?
                    .server_id()
                    .map(<[u8]>::to_vec)),
                Err(_) => Ok(None),
            }
        })?;
        // Earlier requests may still be answered.
        while receive(&self.client).is_ok() {}
        self.client.set_read_timeout(Some(PROBE_TIMEOUT))?;
        Ok(found)
    }

    /// Sends a message and returns all responses, including malformed ones.
    fn exchange(&self, transport: &Transport, message: &Message) -> Result<Vec<Vec<u8>>> {
        let relayed_probe = |level: Level| Message::relayed(&level, &self.probe());
        let (socket, to, probe, probe_to) = match transport {
            Transport::Multicast => (&self.client, self.multicast, self.probe(), self.multicast),
            // A server need not answer unicast, so the probe is sent by multicast.
            Transport::Unicast => (&self.client, self.unicast, self.probe(), self.multicast),
            Transport::Relays(_) => (
                &self.relay,
                self.global,
                relayed_probe(Level::on(FAR_RELAY)),
                self.global,
            ),
            Transport::RelaysFromOddPort(_) => {
                // The level has a Relay Source Port option, so the answer comes back to the port from which the probe
                // was sent.
                let level = Level::on(FAR_RELAY).option(code::RELAY_SOURCE_PORT, [0, 0]);
                (
                    &self.odd_relay,
                    self.global,
                    relayed_probe(level),
                    self.global,
                )
            }
        };
        socket.send_to(message.bytes(), to).context("cannot send")?;
        socket
            .send_to(probe.bytes(), probe_to)
            .context("cannot send")?;
        let mut responses = Vec::new();
        loop {
            let datagram =
                receive(socket).context("the server does not answer an Information-request")?;
            if Parsed::from_server(&datagram)
                .is_ok_and(|response| response.transaction_id == self.probes.get())
            {
                break;
            }
            responses.push(datagram);
        }
        if matches!(transport, Transport::RelaysFromOddPort(_)) {
            // An answer that was sent to the wrong port counts too.
            responses.extend(self.strays(&self.relay)?);
        }
        Ok(responses)
    }

    /// Sends a message without a probe, for configurations that might not answer one.
    pub(super) fn request(
        &self,
        message: &Message,
        transaction_id: u32,
        timeout: Duration,
    ) -> Result<Option<Parsed>> {
        let (socket, to) = match message.bytes() {
            [kind::RELAY_FORWARD, ..] => (&self.relay, self.global),
            _ => (&self.client, self.multicast),
        };
        socket.set_read_timeout(Some(timeout))?;
        socket.send_to(message.bytes(), to).context("cannot send")?;
        while let Ok(datagram) = receive(socket) {
            let response = Parsed::from_server(&datagram)?;
            if response.transaction_id == transaction_id {
                return Ok(Some(response));
            }
        }
        Ok(None)
    }

    /// Drains a socket that should not have received anything.
    fn strays(&self, socket: &UdpSocket) -> Result<Vec<Vec<u8>>> {
        socket.set_nonblocking(true)?;
        let mut found = Vec::new();
        while let Ok(datagram) = receive(socket) {
            found.push(datagram);
        }
        socket.set_nonblocking(false)?;
        Ok(found)
    }

    /// An Information-request from a new client each time, to avoid per-client rate limits.
    fn probe(&self) -> Message {
        self.probes.set(self.probes.get() + 1);
        let client_id = [&[0, 4][..], b"probe", &self.probes.get().to_be_bytes()].concat();
        Message::new(kind::INFORMATION_REQUEST, self.probes.get())
            .option(code::CLIENT_ID, client_id)
    }
}

fn receive(socket: &UdpSocket) -> Result<Vec<u8>> {
    let mut buffer = vec![0; 65_536];
    loop {
        match socket.recv_from(&mut buffer) {
            Ok((length, _)) => {
                buffer.truncate(length);
                return Ok(buffer);
            }
            Err(error) if error.kind() == ErrorKind::Interrupted => {}
            Err(error) => return Err(error).context("nothing came"),
        }
    }
}

/// One message of a script, and the answer to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Step {
    /// The message, by its number in the script and its type.
    pub message: String,
    /// The response in normal form.
    pub response: Vec<String>,
}

impl Step {
    /// Whether this step marks an aborted script rather than a message.
    #[must_use]
    pub fn is_abort(&self) -> bool {
        self.message == END
    }
}

/// The response, if any, from which a script reads its leases.
#[derive(Debug, Default)]
pub struct Received(Option<Parsed>);

impl Received {
    /// The first address in the IA_NA with this IAID.
    ///
    /// # Errors
    ///
    /// If there is none.
    pub fn na(&self, iaid: u32) -> Result<Prefix> {
        self.lease(code::IA_NA, iaid)
    }

    /// The first prefix in the IA_PD with this IAID.
    ///
    /// # Errors
    ///
    /// If there is none.
    pub fn pd(&self, iaid: u32) -> Result<Prefix> {
        self.lease(code::IA_PD, iaid)
    }

    fn lease(&self, ia_code: u16, iaid: u32) -> Result<Prefix> {
        let leases = self
            .0
            .as_ref()
            .map(|response| response.assigned_to(ia_code, iaid))
            .unwrap_or_default();
        leases
            .first()
            .copied()
            .context("the script cannot go on: no lease was given")
    }
}

/// The exchange of one script with one server.
#[derive(Debug)]
pub struct Conversation<'w> {
    sockets: &'w Sockets,
    server_id: &'w [u8],
    client_id: Vec<u8>,
    duid_suffix: [u8; 8],
    transaction_id: Cell<u32>,
    transport: Transport,
    steps: Vec<Step>,
    known: BTreeSet<Prefix>,
}

impl<'w> Conversation<'w> {
    /// Starts a conversation whose clients are unique to script `number`.
    ///
    /// # Panics
    ///
    /// If there are too many scripts for the transaction ID space.
    pub(super) fn new(sockets: &'w Sockets, server_id: &'w [u8], number: u32) -> Self {
        let first_id = (number + 1) * IDS_PER_SCRIPT;
        assert!(first_id < FIRST_PROBE_ID, "too many scripts");
        let mut conv = Self {
            sockets,
            server_id,
            client_id: Vec::new(),
            duid_suffix: u64::from(number).to_be_bytes(),
            transaction_id: Cell::new(first_id),
            transport: Transport::Multicast,
            steps: Vec::new(),
            known: BTreeSet::new(),
        };
        conv.use_client(1);
        conv
    }

    pub(super) fn into_steps(self) -> Vec<Step> {
        self.steps
    }

    /// Sends the next messages as another client; the first client is 1.
    pub fn use_client(&mut self, client: u8) {
        // DUID-UUID: opaque, and no server can read a hardware address out of it.
        self.client_id = [&[0, 4][..], b"script\0", &[client], &self.duid_suffix].concat();
    }

    /// The current client's DUID.
    pub fn client_id(&self) -> &[u8] {
        &self.client_id
    }

    pub fn server_id(&self) -> &'w [u8] {
        self.server_id
    }

    pub fn set_transport(&mut self, transport: Transport) {
        self.transport = transport;
    }

    /// Sends subsequent messages through one relay with this link-address.
    pub fn via_relay(&mut self, link: &str) {
        self.transport = Transport::Relays(vec![Level::on(link)]);
    }

    /// A message of this type without any option.
    pub fn bare(&self, kind: u8) -> Message {
        self.transaction_id.set(self.transaction_id.get() + 1);
        Message::new(kind, self.transaction_id.get())
    }

    /// A message of this type with Client ID and Elapsed Time.
    pub fn to_all(&self, kind: u8) -> Message {
        self.bare(kind)
            .option(code::CLIENT_ID, &self.client_id)
            .option(code::ELAPSED_TIME, [0, 0])
    }

    /// A message of this type with Client ID, Server ID and Elapsed Time.
    pub fn to_server(&self, kind: u8) -> Message {
        self.to_all(kind).option(code::SERVER_ID, self.server_id)
    }

    pub fn solicit(&self) -> Message {
        self.to_all(kind::SOLICIT)
    }

    /// A Request to this server.
    pub fn request(&self) -> Message {
        self.to_server(kind::REQUEST)
    }

    pub fn confirm(&self) -> Message {
        self.to_all(kind::CONFIRM)
    }

    /// A Renew to this server.
    pub fn renew(&self) -> Message {
        self.to_server(kind::RENEW)
    }

    pub fn rebind(&self) -> Message {
        self.to_all(kind::REBIND)
    }

    /// A Release to this server.
    pub fn release(&self) -> Message {
        self.to_server(kind::RELEASE)
    }

    /// A Decline to this server.
    pub fn decline(&self) -> Message {
        self.to_server(kind::DECLINE)
    }

    pub fn information(&self) -> Message {
        self.to_all(kind::INFORMATION_REQUEST)
    }

    /// Sends a message whose answer is compared.
    ///
    /// # Errors
    /// When the server does not answer the probe.
    pub fn send(&mut self, message: Message) -> Result<Received> {
        let name = name_of(&message);
        let wrapped = self.wrap(message);
        let responses = self.sockets.exchange(&self.transport, &wrapped)?;
        let (received, lines) = self.read(&wrapped, &responses);
        self.steps.push(Step {
            message: format!("{} {name}", self.steps.len() + 1),
            response: lines,
        });
        Ok(received)
    }

    /// Sends a setup message, whose response is not compared.
    ///
    /// # Errors
    ///
    /// If it is not answered.
    pub fn setup(&mut self, message: Message) -> Result<Received> {
        let wrapped = self.wrap(message);
        let responses = self.sockets.exchange(&self.transport, &wrapped)?;
        let (received, lines) = self.read(&wrapped, &responses);
        match received.0 {
            Some(_) => Ok(received),
            None => bail!("the script cannot go on: {}", lines.join("; ")),
        }
    }

    /// Retransmits a message until it is answered, and compares that response. A server may need time to discover
    /// that a pool is exhausted.
    ///
    /// # Errors
    ///
    /// On timeout.
    pub fn send_until_answered(&mut self, message: Message) -> Result<Received> {
        let name = name_of(&message);
        let wrapped = self.wrap(message);
        let responses = wait_until("an answer", SETTLE_TIMEOUT, || {
            let responses = self.sockets.exchange(&self.transport, &wrapped)?;
            Ok((!responses.is_empty()).then_some(responses))
        })?;
        let (received, lines) = self.read(&wrapped, &responses);
        self.steps.push(Step {
            message: format!("{} {name}", self.steps.len() + 1),
            response: lines,
        });
        Ok(received)
    }

    /// Sends a message and waits for a delayed response, since the server may have to query its store.
    ///
    /// # Errors
    ///
    /// If no response arrives within five seconds.
    pub fn send_and_wait(&mut self, message: Message) -> Result<Received> {
        let name = name_of(&message);
        let wrapped = self.wrap(message);
        let mut responses = self.sockets.exchange(&self.transport, &wrapped)?;
        if responses.is_empty() {
            responses.push(receive(&self.sockets.client)?);
        }
        let (received, lines) = self.read(&wrapped, &responses);
        self.steps.push(Step {
            message: format!("{} {name}", self.steps.len() + 1),
            response: lines,
        });
        Ok(received)
    }

    /// Records that the script aborted.
    pub(super) fn record_abort(&mut self, error: &anyhow::Error) {
        self.steps.push(Step {
            message: END.to_owned(),
            response: vec![format!("{error:#}")],
        });
    }

    fn wrap(&self, message: Message) -> Message {
        match &self.transport {
            Transport::Multicast | Transport::Unicast => message,
            Transport::Relays(levels) | Transport::RelaysFromOddPort(levels) => levels
                .iter()
                .fold(message, |inner, level| Message::relayed(level, &inner)),
        }
    }

    fn read(&mut self, sent: &Message, responses: &[Vec<u8>]) -> (Received, Vec<String>) {
        let request = RequestContext {
            sent: sent.bytes(),
            transaction_id: self.transaction_id.get(),
            server_id: self.server_id,
            known: &self.known,
        };
        let (received, lines) = match responses {
            [] => (Received::default(), vec!["silence".to_owned()]),
            [response] => match Parsed::from_server(response) {
                Ok(response) => {
                    let lines = normal_form(&response, &request);
                    (Received(Some(response)), lines)
                }
                Err(error) => (
                    Received::default(),
                    vec![format!("unreadable answer: {error:#}")],
                ),
            },
            many => (Received::default(), vec![format!("{} answers", many.len())]),
        };
        if let Some(response) = &received.0 {
            self.known.extend(response.listed());
        }
        (received, lines)
    }
}

fn name_of(message: &Message) -> String {
    let name = match message.bytes().first() {
        Some(&kind::SOLICIT) => "Solicit",
        Some(&kind::REQUEST) => "Request",
        Some(&kind::CONFIRM) => "Confirm",
        Some(&kind::RENEW) => "Renew",
        Some(&kind::REBIND) => "Rebind",
        Some(&kind::RELEASE) => "Release",
        Some(&kind::DECLINE) => "Decline",
        Some(&kind::INFORMATION_REQUEST) => "Information-request",
        Some(&kind::RELAY_FORWARD) => "Relay-forward",
        Some(other) => return format!("message of type {other}"),
        None => "nothing",
    };
    name.to_owned()
}
