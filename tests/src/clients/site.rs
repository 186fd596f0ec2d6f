//! A cluster and the clients of one case, on one set of links.
//!
//! Starts the cluster and the clients, kills the serving frontend and starts it again. Has the checks that every case
//! needs: what a client was given, whether it uses it, and what the store says. With one frontend, the partner is dead
//! before any client starts. With a pair, both frontends serve when a case begins.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::Ipv6Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::message::kind;
use super::rows::{self, Row};
use super::traffic::{Gain, Traffic, now};
use crate::interop::{Deployment, Setup};
use crate::netns::scenario::{Facts, ServerUnderTest as _};
use crate::netns::{
    Ask, Dhclient, DhcpClient, Dhcpcd, Dibbler, Lab, Networkd, Node, Place, Prefix, Side, Wide, in_lab,
    wait_until,
};

/// How long after its due time an answer may come: four retransmissions of a first Solicit (RFC 9915 §7.6).
pub const PATIENCE: Duration = Duration::from_secs(30);

/// The frontend that answers: in hot standby, the primary.
pub(super) const SERVING: Side = Side::A;

/// How many frontends serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Frontends {
    /// One; its partner is dead from the start.
    One,
    /// Two partners, of which the serving one is killed (SIGKILL) in the middle of each case.
    Pair,
}

impl fmt::Display for Frontends {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::One => "one",
            Self::Pair => "pair, kill -9",
        })
    }
}

/// A client program.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Program {
    /// `dhclient -6`.
    Dhclient,
    /// `dhcpcd`.
    Dhcpcd,
    /// `dibbler-client`.
    Dibbler,
    /// WIDE's `dhcp6c`.
    Wide,
    /// `systemd-networkd`.
    Networkd,
}

impl Program {
    /// All of them.
    pub const ALL: [Self; 5] = [Self::Dhclient, Self::Dhcpcd, Self::Dibbler, Self::Wide, Self::Networkd];

    fn client<'lab>(self, lab: &'lab Lab, node: Node, ask: Ask) -> Result<Box<dyn DhcpClient + 'lab>> {
        Ok(match self {
            Self::Dhclient => Box::new(Dhclient::new(lab, node, ask)?),
            Self::Dhcpcd => Box::new(Dhcpcd::new(lab, node, ask)?),
            Self::Dibbler => Box::new(Dibbler::new(lab, node, ask)?),
            Self::Wide => Box::new(Wide::new(lab, node, ask)?),
            Self::Networkd => Box::new(Networkd::new(lab, node, ask)?),
        })
    }
}

/// A client, and what it was given.
pub struct Subject<'lab> {
    /// Its namespace.
    pub node: Node,
    /// Its link-local address, which identifies it in the traffic.
    pub address: Ipv6Addr,
    /// What it asks for.
    pub ask: Ask,
    /// The client.
    pub client: Box<dyn DhcpClient + 'lab>,
    /// What it holds.
    pub held: BTreeSet<Prefix>,
}

impl fmt::Debug for Subject<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} in {} ({:?}, {})", self.client.program(), self.node, self.ask, self.address)
    }
}

/// A cluster, its clients, and the capture of their traffic.
#[derive(Debug)]
pub struct ClientSite<'lab> {
    /// The lab in which they run.
    pub lab: &'lab Lab,
    /// Who serves.
    pub frontends: Frontends,
    /// The cluster.
    pub cluster: Deployment<'lab>,
    /// The captured traffic.
    pub traffic: Traffic,
    /// The clients.
    pub subjects: Vec<Subject<'lab>>,
    rows: Vec<Row>,
}

/// Runs a case in a lab of its own and stores its rows.
///
/// # Panics
/// When a check fails, or the case cannot be run.
pub fn run_case(
    test: &str,
    frontends: Frontends,
    setup: Setup,
    case: impl FnOnce(&mut ClientSite<'_>) -> Result<()>,
) {
    let result = in_lab(test, |lab| {
        let mut site = ClientSite::start(lab, frontends, setup)?;
        case(&mut site)?;
        site.traffic.close()?;
        rows::keep(&site.rows)
    });
    result.unwrap_or_else(|error| panic!("{error:?}"));
}

impl<'lab> ClientSite<'lab> {
    fn start(lab: &'lab Lab, frontends: Frontends, setup: Setup) -> Result<Self> {
        let traffic = Traffic::open(lab)?;
        let mut cluster = Deployment::start_with(lab, setup)?;
        if frontends == Frontends::One {
            cluster.kill_node(Node::Frontend(SERVING.other()))?;
        }
        Ok(Self { lab, frontends, cluster, traffic, subjects: Vec::new(), rows: Vec::new() })
    }

    /// Prepares a client on the frontends' own link.
    ///
    /// # Errors
    /// When a namespace or the program is not available.
    pub fn add(&mut self, program: Program, ask: Ask) -> Result<()> {
        let node = self.lab.add_client(Place::Direct)?;
        self.add_at(node, program, ask)
    }

    /// As [`ClientSite::add`], in an existing namespace.
    ///
    /// # Errors
    /// When the program is not available.
    pub fn add_at(&mut self, node: Node, program: Program, ask: Ask) -> Result<()> {
        // The kernel makes the address a moment after the interface is up.
        let address = wait_until("a link-local address", PATIENCE, || Ok(self.lab.link_local_of(node).ok()))?;
        let client = program.client(self.lab, node, ask)?;
        self.subjects.push(Subject { node, address, ask, client, held: BTreeSet::new() });
        Ok(())
    }

    /// The configuration of the cluster.
    #[must_use]
    pub fn facts(&self) -> Facts {
        self.cluster.facts()
    }

    /// With a pair, kills the serving frontend; with one frontend, does nothing.
    ///
    /// # Errors
    /// When the frontend is not running.
    pub fn lose(&mut self) -> Result<()> {
        match self.frontends {
            Frontends::One => Ok(()),
            Frontends::Pair => self.cluster.kill_node(Node::Frontend(SERVING)),
        }
    }

    /// As [`ClientSite::lose`], and waits until the store has noticed. Returns which frontend serves then.
    ///
    /// # Errors
    /// When the frontend is not running, or the store does not notice.
    pub fn lose_noticed(&mut self) -> Result<Side> {
        self.lose()?;
        match self.frontends {
            Frontends::One => Ok(SERVING),
            Frontends::Pair => wait_until("the store to notice a frontend's loss", PATIENCE, || {
                // The store may have no leader for a moment.
                let Ok(serving) = self.cluster.serving() else { return Ok(None) };
                Ok((serving != SERVING).then_some(serving))
            }),
        }
    }

    /// With a pair, kills the serving frontend as soon as any client sends a message of type `asked` after the time
    /// `since`.
    ///
    /// # Errors
    /// When no client does within `due` and the usual patience.
    pub fn lose_at(&mut self, asked: u8, since: Duration, due: Duration) -> Result<()> {
        if self.frontends == Frontends::Pair {
            wait_until("a message to lose a frontend at", due + PATIENCE, || {
                let sent = self.subjects.iter().any(|s| self.traffic.asked(s.address, asked, since) > 0);
                Ok(sent.then_some(()))
            })?;
        }
        self.lose()
    }

    /// With a pair, starts the killed frontend again, and waits until both serve.
    ///
    /// # Errors
    /// When it does not start to serve.
    pub fn recover(&mut self) -> Result<()> {
        if self.frontends == Frontends::Pair {
            self.cluster.run(Node::Frontend(SERVING))?;
            self.cluster.wait_serving(&[SERVING, SERVING.other()])?;
        }
        Ok(())
    }

    /// Waits until a client has got everything that it asks for by Solicit or Request since the time `since`, and uses
    /// it. Returns what it was given first, and how long that took from its first Solicit on.
    ///
    /// If one of two partners is lost at the moment of a Request, both may answer it, and the client takes the first
    /// answer (docs/reference/limitations.md#service-limits).
    ///
    /// # Errors
    /// When the client does not get it in time, or does not use it.
    pub fn obtained(&mut self, index: usize, since: Duration) -> Result<Gain> {
        let subject = &self.subjects[index];
        let what = format!("leases for {subject:?}");
        let mut gain = wait_until(&what, PATIENCE, || {
            let gain = self.traffic.gained(subject.address, &[kind::SOLICIT, kind::REQUEST], since);
            let has = |address: bool| gain.leases.iter().any(|lease| (lease.length == 128) == address);
            let complete =
                (!subject.ask.has_address() || has(true)) && (!subject.ask.has_prefix() || has(false));
            Ok(complete.then_some(gain))
        })?;
        let solicited = self.traffic.first_asked(subject.address, kind::SOLICIT, since);
        gain.wait =
            gain.at.saturating_sub(solicited.with_context(|| format!("{subject:?} never solicited"))?);
        let first = |address: bool| gain.in_order.iter().find(|lease| (lease.length == 128) == address);
        gain.leases = [first(true), first(false)].into_iter().flatten().copied().collect();
        self.subjects[index].held.clone_from(&gain.leases);
        self.used(index)?;
        Ok(gain)
    }

    /// Waits until a client's interface has all addresses that the client holds.
    ///
    /// # Errors
    /// When it does not in time.
    pub fn used(&self, index: usize) -> Result<()> {
        let subject = &self.subjects[index];
        let addresses: BTreeSet<Ipv6Addr> =
            subject.held.iter().filter(|lease| lease.length == 128).map(|lease| lease.address).collect();
        let what = format!("{addresses:?} to be used by {subject:?}");
        wait_until(&what, PATIENCE, || {
            Ok(self.lab.global_addresses(subject.node)?.is_superset(&addresses).then_some(()))
        })
    }

    /// Waits until a client's messages of type `asked`, sent since the time `since`, were answered with what it holds.
    ///
    /// # Errors
    /// When they are not answered within `due` and the usual patience, or with something else.
    pub fn extended(&self, index: usize, asked: u8, since: Duration, due: Duration) -> Result<Gain> {
        let subject = &self.subjects[index];
        let what = format!("leases of {subject:?} extended by messages of type {asked}");
        let gain = wait_until(&what, due + PATIENCE, || {
            let gain = self.traffic.gained(subject.address, &[asked], since);
            Ok(gain.leases.is_superset(&subject.held).then_some(gain))
        })?;
        ensure!(gain.leases == subject.held, "{subject:?} held {:?}, now {:?}", subject.held, gain.leases);
        Ok(gain)
    }

    /// Waits until the store shows the leases of these clients in one of these states.
    ///
    /// # Errors
    /// When it does not in time.
    pub fn recorded(&self, of: &[usize], states: &[&str]) -> Result<()> {
        let mut last = BTreeMap::new();
        let held = of.iter().flat_map(|index| &self.subjects[*index].held).copied().collect::<Vec<_>>();
        let waited = wait_until(&format!("{states:?} in the store"), PATIENCE, || {
            // The store may have no leader for a moment.
            let Ok(known) = self.cluster.states() else { return Ok(None) };
            last = held.iter().map(|lease| (*lease, known.get(&name_of(*lease)).cloned())).collect();
            let all =
                last.values().all(|state| state.as_deref().is_some_and(|state| states.contains(&state)));
            Ok(all.then_some(()))
        });
        waited.with_context(|| format!("the store says {last:?}"))
    }

    /// The numbers of these clients, grouped by program, for all programs in their order.
    #[must_use]
    pub fn by_program(&self, of: &[usize]) -> Vec<(&'static str, Vec<usize>)> {
        let mut programs: Vec<(&'static str, Vec<usize>)> = Vec::new();
        for index in of {
            let name = self.subjects[*index].client.program();
            match programs.iter_mut().find(|(program, _)| *program == name) {
                Some((_, list)) => list.push(*index),
                None => programs.push((name, vec![*index])),
            }
        }
        programs
    }

    /// Adds a row for each program about what its clients were given: the longest wait, and with a pair, who answered.
    pub fn note_gains(&mut self, case: &str, gains: &[(usize, Gain)], note: &str) {
        let of: Vec<usize> = gains.iter().map(|(index, _)| *index).collect();
        for (program, list) in self.by_program(&of) {
            let own: Vec<&Gain> =
                gains.iter().filter(|(index, _)| list.contains(index)).map(|(_, gain)| gain).collect();
            let took = own.iter().map(|gain| gain.wait).max();
            let from: BTreeSet<Ipv6Addr> = own.iter().flat_map(|gain| gain.from.iter().copied()).collect();
            let who = self.who(&from);
            self.note(program, case, took, format!("{note}{who}"));
        }
    }

    /// With a pair, checks that the partner answered at least one client. Otherwise the test has shown nothing about
    /// the partner.
    ///
    /// # Errors
    /// When the partner answered none.
    pub fn partner_answered(&self, gains: &[(usize, Gain)]) -> Result<()> {
        let partner = SERVING.other();
        let answered = gains.iter().any(|(_, gain)| self.is_among(partner, &gain.from));
        ensure!(self.frontends == Frontends::One || answered, "the partner answered nobody");
        Ok(())
    }

    fn is_among(&self, side: Side, from: &BTreeSet<Ipv6Addr>) -> bool {
        [self.lab.link_local(side), self.lab.near_address(side)].iter().any(|address| from.contains(address))
    }

    /// Adds a row.
    pub fn note(&mut self, program: &'static str, case: &str, took: Option<Duration>, note: String) {
        self.rows.push(Row { frontends: self.frontends, program, case: case.to_owned(), took, note });
    }

    /// The text for a note that says which frontend of a pair answered.
    #[must_use]
    pub fn who(&self, from: &BTreeSet<Ipv6Addr>) -> &'static str {
        match (self.frontends, self.is_among(SERVING, from), self.is_among(SERVING.other(), from)) {
            (Frontends::One, ..) => "",
            (_, true, false) => "; answered before the kill",
            (_, false, true) => "; answered by the partner",
            (_, true, true) => "; answered by both, before and after the kill",
            (_, false, false) => "; answered by nobody",
        }
    }

    /// The present time, by the clock of the captured traffic.
    ///
    /// # Errors
    /// When the clock is before 1970.
    pub fn mark(&self) -> Result<Duration> {
        now()
    }
}

/// The store's notation of a lease.
fn name_of(lease: Prefix) -> String {
    if lease.length == 128 { lease.address.to_string() } else { lease.to_string() }
}
