//! Directly attached clients: MAC addresses from the neighbour table, and interface patterns.

use std::net::{SocketAddrV6, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use leasehold_tests::cluster::TIMEOUT;
use leasehold_tests::dhcp::{Message, Parsed, code, kind};
use leasehold_tests::interop::{Deployment, ExtraConfig, Setup};
use leasehold_tests::netns::{Lab, Node, Side, in_lab, wait_until};

const NETWORK: &str = r#"
link = [
    { name = "lan", prefixes = ["2001:db8:1::/64"], rapid_commit = true },
    { name = "guests", prefixes = ["2001:db8:2::/64"] },
]
pool = [
    { name = "lan", link = "lan", addresses = "2001:db8:1:0:1::/80" },
    { name = "guests", link = "guests", addresses = "2001:db8:2:0:1::/80" },
]
relationship = [{ name = "r", primary = "fe-a", secondary = "fe-b", pools = ["lan", "guests"] }]
host = [
    { name = "one", link_layer = "52:54:00:00:00:01", addresses = ["2001:db8:1::101"] },
    { name = "two", link_layer = "52:54:00:00:00:02", addresses = ["2001:db8:1::102"] },
]
"#;

/// A client whose DUID and link-local address contain no MAC address.
struct Client {
    number: u8,
    socket: UdpSocket,
    servers: SocketAddrV6,
}

impl Client {
    fn new(lab: &Lab, bridge: &str, number: u8) -> Result<Self> {
        let node = lab.add_client_on(bridge)?;
        lab.configure(
            node,
            &format!(
                "link set eth0 down; link set eth0 address 52:54:00:00:00:0{number} addrgenmode none; \
             link set eth0 up; address add fe80::77:{number}/64 dev eth0 nodad"
            ),
        )?;
        let socket = lab.inside(node, || UdpSocket::bind("[::]:546"))??;
        let index = lab.inside(node, || nix::net::if_::if_nametoindex("eth0"))??;
        Ok(Self {
            number,
            socket,
            servers: SocketAddrV6::new("ff02::1:2".parse()?, 547, 0, index),
        })
    }

    /// Sends a Solicit with Rapid Commit.
    fn solicit(&self) -> Result<()> {
        let duid = [&[0, 4][..], &[self.number; 16]].concat();
        let message = Message::new(kind::SOLICIT, 1)
            .option(code::CLIENT_ID, duid)
            .option(code::ELAPSED_TIME, [0, 0])
            .option(code::RAPID_COMMIT, [])
            .na(0, &[]);
        Ok(self
            .socket
            .send_to(message.bytes(), self.servers)
            .map(drop)?)
    }

    fn receive(&self, timeout: Duration) -> Result<String> {
        let mut buffer = [0; 2048];
        self.socket.set_read_timeout(Some(timeout))?;
        let len = self.socket.recv(&mut buffer)?;
        let response = Parsed::from_server(&buffer[..len])?;
        ensure!(
            response.levels.is_empty() && matches!(response.kind, kind::ADVERTISE | kind::REPLY)
        );
        Ok(response
            .listed()
            .first()
            .context("no address")?
            .address
            .to_string())
    }

    /// The address in the first response.
    fn obtain(&self) -> Result<String> {
        wait_until("a response", TIMEOUT, || {
            Ok(self
                .solicit()
                .and_then(|()| self.receive(Duration::from_secs(1)))
                .ok())
        })
    }
}

#[test]
#[ignore = "suite: system"]
fn reservation_by_mac_matches_the_first_solicit_on_both_partners() -> Result<()> {
    in_lab("MAC addresses of direct clients", |lab| {
        let [primary, secondary] = [Side::A, Side::B].map(Node::Frontend);
        let wrapper = ["setpriv", "--bounding-set=-all,+net_bind_service"]
            .map(Into::into)
            .to_vec();
        let wrappers = vec![(primary, wrapper.clone()), (secondary, wrapper)];
        let one = Client::new(lab, "near", 1)?;
        let two = Client::new(lab, "near", 2)?;
        let mut cluster = Deployment::start_with(
            lab,
            Setup {
                network: Some(NETWORK.into()),
                wrappers,
                ..Setup::default()
            },
        )?;
        wait_until("the reservations to take effect", TIMEOUT, || {
            Ok((cluster.admin(&["status"])?["reservations_waiting"] == 0).then_some(()))
        })?;
        assert_eq!(one.obtain()?, "2001:db8:1::101");

        // The secondary holds this message until it takes over.
        cluster.signal(primary, nix::sys::signal::Signal::SIGSTOP)?;
        two.solicit()?;
        cluster.kill_node(primary)?;
        assert_eq!(
            two.receive(Duration::from_secs(5))
                .or_else(|_| two.obtain())?,
            "2001:db8:1::102"
        );
        Ok(())
    })
}

#[test]
#[ignore = "suite: system"]
fn pattern_serves_a_new_interface_on_the_link_of_its_address() -> Result<()> {
    in_lab("interface patterns", |lab| {
        let extra = ExtraConfig {
            frontend: "[[interface]]\nname = 'v*'\nlink = '*'".into(),
            ..ExtraConfig::default()
        };
        let _cluster = Deployment::start_with(
            lab,
            Setup {
                network: Some(NETWORK.into()),
                extra,
                ..Setup::default()
            },
        )?;
        lab.plug(Node::Frontend(Side::A), "v7", "far")?;
        lab.configure(
            Node::Frontend(Side::A),
            "address add fe80::a/64 dev v7; address add 2001:db8:2::a/64 dev v7",
        )?;
        assert!(
            Client::new(lab, "far", 9)?
                .obtain()?
                .starts_with("2001:db8:2:")
        );
        Ok(())
    })
}
