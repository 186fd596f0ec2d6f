//! Routers that each need an address and a prefix. They retransmit at a fixed interval, so that the wait is the server's.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::ops::Range;
use std::time::{Duration, Instant};

use anyhow::Result;
use leasehold_tests::dhcp::{Level, Message, Parsed, Relay, cidr, code, kind};
use leasehold_tests::netns::{Lab, Prefix, Side};

const RETRANSMIT_AFTER: Duration = Duration::from_millis(250);
const GROUP_SIZE: u8 = 10;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Group {
    Renewing = 1,
    Rebooted,
    /// They appear during the outage, and reboot afterwards.
    FromOutage,
    Reserved,
    New,
}

impl Group {
    pub(super) fn numbers(self) -> Range<u8> {
        self as u8 * GROUP_SIZE..(self as u8 + 1) * GROUP_SIZE
    }
}

/// The DUID, address and prefix of a reserved router.
pub(super) fn reservation(number: u8) -> [String; 3] {
    [
        format!("000300010200000000{number:02x}"),
        format!("2001:db8:2::{number}"),
        format!("2001:db8:e{number}::/56"),
    ]
}

pub(super) struct Clients {
    relay: Relay,
    link: Ipv6Addr,
    /// The last Reply to each router.
    bound: BTreeMap<u8, Parsed>,
    round: u8,
}

impl Clients {
    pub(super) fn new(lab: &Lab) -> Result<Self> {
        let relay = Relay::in_lab(lab, Ipv6Addr::UNSPECIFIED, &[Side::A, Side::B])?;
        Ok(Self {
            relay,
            link: lab.relay_link_address(),
            bound: BTreeMap::new(),
            round: 0,
        })
    }

    pub(super) fn leases(&self) -> BTreeSet<(u8, Prefix)> {
        let mut all = BTreeSet::new();
        for (number, reply) in &self.bound {
            all.extend(reply.assigned().into_iter().map(|lease| (*number, lease)));
        }
        all
    }

    pub(super) fn duplicates(&self) -> usize {
        let leases = self.leases();
        let distinct: BTreeSet<_> = leases.iter().map(|(_, lease)| lease).collect();
        leases.len() - distinct.len()
    }

    /// From now on, the relay reaches only these machines.
    pub(super) fn reach(&mut self, lab: &Lab, sides: &[Side]) {
        self.relay.set_servers(lab, sides);
    }

    /// Returns when the last router of each group had both its leases.
    pub(super) fn serve(
        &mut self,
        groups: &[Group],
        timeout: Duration,
    ) -> Result<Vec<Option<Duration>>> {
        let numbers: Vec<_> = groups.iter().map(|group| group.numbers()).collect();
        self.serve_numbers(&numbers, timeout)
    }

    /// Routers with numbers beyond the groups are new.
    pub(super) fn serve_numbers(
        &mut self,
        groups: &[Range<u8>],
        timeout: Duration,
    ) -> Result<Vec<Option<Duration>>> {
        self.round += 1;
        let mut pending = BTreeMap::new();
        for group in groups {
            for number in group.clone() {
                let held = self
                    .bound
                    .get(&number)
                    .filter(|_| Group::Renewing.numbers().contains(&number));
                let kind = if held.is_some() {
                    kind::RENEW
                } else {
                    kind::SOLICIT
                };
                pending.insert(number, self.message(number, kind, held));
            }
        }

        let started = Instant::now();
        let mut send_at = started;
        let mut waits = vec![None; groups.len()];
        while !pending.is_empty() && started.elapsed() < timeout {
            if Instant::now() >= send_at {
                send_at = Instant::now() + RETRANSMIT_AFTER;
                for (number, message) in &pending {
                    self.send(*number, message, started.elapsed())?;
                }
            }

            if let Some(response) = self.relay.receive(Duration::from_millis(10))? {
                self.handle(response, &mut pending)?;
            }
            for (group, wait) in groups.iter().zip(&mut waits) {
                if pending.range(group.clone()).next().is_none() {
                    wait.get_or_insert(started.elapsed());
                }
            }
        }
        Ok(waits)
    }

    fn handle(&mut self, response: Parsed, pending: &mut BTreeMap<u8, Message>) -> Result<()> {
        let [_, round, kind, number] = response.transaction_id.to_be_bytes();
        let is_awaited = round == self.round
            && pending
                .get(&number)
                .is_some_and(|sent| sent.bytes()[0] == kind);
        let is_acceptable = if Group::Reserved.numbers().contains(&number) {
            let [_, address, prefix] = reservation(number);
            response.assigned() == [cidr(&format!("{address}/128")), cidr(&prefix)]
        } else {
            response.assigned().len() == 2
        };
        if !is_awaited || !is_acceptable {
            return Ok(());
        }

        if response.kind == kind::ADVERTISE {
            let request = self.message(number, kind::REQUEST, Some(&response));
            self.send(number, &request, Duration::ZERO)?;
            pending.insert(number, request);
        } else {
            pending.remove(&number);
            self.bound.insert(number, response);
        }
        Ok(())
    }

    fn message(&self, number: u8, kind: u8, earlier: Option<&Parsed>) -> Message {
        let listed = |ia| {
            earlier
                .map(|response| response.assigned_to(ia, 1))
                .unwrap_or_default()
        };
        Message::new(kind, u32::from_be_bytes([0, self.round, kind, number]))
            .identifiers(
                &[0, 3, 0, 1, 2, 0, 0, 0, 0, number],
                earlier.and_then(Parsed::server_id).unwrap_or_default(),
            )
            .na(1, &listed(code::IA_NA))
            .pd(1, &listed(code::IA_PD))
    }

    fn send(&self, number: u8, message: &Message, elapsed: Duration) -> Result<()> {
        let hundredths = u16::try_from(elapsed.as_millis() / 10)?;
        let message = message
            .clone()
            .option(code::ELAPSED_TIME, hundredths.to_be_bytes());
        self.relay
            .forward(&Level::new(self.link, number.into()), &message)
    }
}
