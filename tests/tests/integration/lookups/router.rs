//! A relayed client that asks for an address and a prefix.

use std::net::Ipv6Addr;
use std::sync::atomic::{AtomicU32, Ordering};

use leasehold_load::local::LocalCluster;
use leasehold_tests::cluster::{TIMEOUT, servers};
use leasehold_tests::dhcp::{Level, Message, Parsed, Relay, code, kind};

use crate::site::admin;

static TRANSACTIONS: AtomicU32 = AtomicU32::new(1);

/// Applies a network file, and returns what the command printed if it fails.
pub(super) fn apply(cluster: &LocalCluster, network: &str) -> Result<(), String> {
    let file = cluster.layout().dir().join("network.toml");
    std::fs::write(&file, network).unwrap();
    let output = admin(cluster, &["network", "apply", file.to_str().unwrap()]);
    if output.status.success() {
        Ok(())
    } else {
        Err(String::from_utf8(output.stderr).unwrap())
    }
}

#[derive(Default)]
pub(crate) struct Router {
    /// The end of its MAC address, which its DUID contains.
    number: u16,
    /// If set, it has a DUID-LLT with this time.
    pub(super) duid_time: Option<u32>,
    pub(super) line: Option<&'static str>,
    /// Replaces the default link-address and link-local address.
    level: Option<Level>,
    pub(super) extra_options: Vec<u8>,
    /// The last Advertise or Reply.
    last: Option<Parsed>,
    pub(super) valid_secs: u32,
}

impl Router {
    pub(crate) fn new(number: u16) -> Self {
        Self {
            number,
            ..Self::default()
        }
    }

    pub(crate) fn on_line(self, interface_id: &'static str) -> Self {
        Self {
            line: Some(interface_id),
            ..self
        }
    }

    /// Uses the link-address `2001:db8:1::RELAY` and the link-local address `fe80::PEER`.
    pub(crate) fn behind(self, relay: u16, peer: u32) -> Self {
        let link = Ipv6Addr::new(0x2001, 0xdb8, 1, 0, 0, 0, 0, relay);
        Self {
            level: Some(Level::new(link, peer)),
            ..self
        }
    }

    pub(super) fn duid(&self) -> String {
        Vec::from_iter(self.duid_bytes().iter().map(|byte| format!("{byte:02x}"))).concat()
    }

    fn duid_bytes(&self) -> Vec<u8> {
        let mut duid = match self.duid_time {
            Some(time) => [[0, 1, 0, 1], time.to_be_bytes()].concat(),
            None => vec![0, 3, 0, 1],
        };
        duid.extend([2, 0, 0, 0]);
        duid.extend(self.number.to_be_bytes());
        duid
    }

    pub(crate) fn address(&self) -> String {
        self.leases(code::IA_NA).trim_end_matches("/128").to_owned()
    }

    pub(crate) fn prefix(&self) -> String {
        self.leases(code::IA_PD)
    }

    fn leases(&self, ia: u16) -> String {
        self.last
            .iter()
            .flat_map(|last| last.assigned_to(ia, 1))
            .map(|lease| lease.to_string())
            .collect()
    }

    pub(super) fn option(&self, code: u16) -> Option<&[u8]> {
        self.last.as_ref()?.option(code)
    }

    /// Sends one message to every frontend. Returns whether it was answered within a second.
    pub(super) fn send(&mut self, cluster: &LocalCluster, kind: u8) -> bool {
        let relay = Relay::on_loopback(&servers(cluster)).expect("a free port");
        self.send_through(&relay, kind, 1)
    }

    /// Retransmits every second, with the same transaction ID.
    pub(super) fn send_through(
        &mut self,
        relay: &Relay,
        kind: u8,
        transmissions_max: usize,
    ) -> bool {
        let mut message = Message::new(kind, TRANSACTIONS.fetch_add(1, Ordering::Relaxed))
            .option(code::CLIENT_ID, self.duid_bytes())
            .oro(&[17, 23, 24, 41, 59, 65000])
            .raw(&self.extra_options);
        let last = if kind == kind::SOLICIT {
            None
        } else {
            self.last.as_ref()
        };
        if let Some(server) = last.and_then(Parsed::server_id) {
            message = message.option(code::SERVER_ID, server);
        }
        let held = |ia| last.map(|last| last.assigned_to(ia, 1)).unwrap_or_default();
        let message = message.na(1, &held(code::IA_NA)).pd(1, &held(code::IA_PD));
        let mut level = self
            .level
            .clone()
            .unwrap_or_else(|| Level::on("2001:db8:1::1"));
        if let Some(line) = self.line {
            level = level.option(code::INTERFACE_ID, line);
        }
        let response =
            (0..transmissions_max).find_map(|_| relay.exchange(&level, &message).unwrap());
        let Some(response) = response else {
            return false;
        };
        self.valid_secs = response
            .leases()
            .map(|lease| lease.valid_secs)
            .max()
            .unwrap_or(0);
        self.last = Some(response);
        true
    }

    /// Repeats a message until it is answered and `check` holds.
    #[track_caller]
    pub(crate) fn repeat(
        &mut self,
        cluster: &mut LocalCluster,
        kind: u8,
        check: impl Fn(&Self) -> bool,
    ) {
        let attempt = |cluster: &mut LocalCluster| {
            let is_done = self.send(cluster, kind) && check(self);
            if is_done {
                Ok(Some(()))
            } else {
                Err(format!(
                    "{} {} {:?}",
                    self.address(),
                    self.prefix(),
                    self.last
                ))
            }
        };
        cluster
            .wait_until("the expected response", TIMEOUT, attempt)
            .unwrap();
    }

    /// Obtains an address and a prefix.
    #[track_caller]
    pub(crate) fn bound(mut self, cluster: &mut LocalCluster) -> Self {
        for kind in [kind::SOLICIT, kind::REQUEST] {
            self.repeat(cluster, kind, |router| {
                !router.address().is_empty() && !router.prefix().is_empty()
            });
        }
        self
    }

    /// Whether two Solicits go unanswered.
    pub(super) fn is_ignored(&mut self, cluster: &LocalCluster) -> bool {
        !self.send(cluster, kind::SOLICIT) && !self.send(cluster, kind::SOLICIT)
    }
}
