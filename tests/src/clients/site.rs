//! The fixture for one case: a cluster and its clients.
//!
//! Kills and restarts the active frontend, and provides the common checks: what a client was assigned, whether it
//! uses it, and what the store records. With one frontend, the partner is killed before any client starts. With a
//! pair, both are up when a case starts.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::net::Ipv6Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::rows::{self, Row};
use super::traffic::{ReplySummary, Traffic, now};
use crate::dhcp::kind;
use crate::interop::{Deployment, ServerConfig, Setup};
use crate::netns::{
    ClientMode, Dhclient, DhcpClient, Dhcpcd, Dibbler, Lab, Networkd, Node, Place, Prefix,
    ScriptedClient, Side, Wide, in_lab, wait_until,
};

/// How late a response may be: four retransmissions of an initial Solicit (RFC 9915 §7.6).
pub const TIMEOUT: Duration = Duration::from_secs(30);

/// The frontend that answers: in hot standby, the primary.
pub(super) const ACTIVE: Side = Side::A;

/// How many frontends serve.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Frontends {
    /// One; its partner is dead from the start.
    One,
    /// Two partners, of which the serving one is killed (SIGKILL) in the middle of each case.
    Pair,
    /// Two partners, which the shared steps leave running. The case causes its own failure.
    Both,
}

impl fmt::Display for Frontends {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(match self {
            Self::One => "one",
            Self::Pair => "pair, kill -9",
            Self::Both => "pair",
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
    pub const ALL: [Self; 5] = [
        Self::Dhclient,
        Self::Dhcpcd,
        Self::Dibbler,
        Self::Wide,
        Self::Networkd,
    ];

    fn client<'lab>(
        self,
        lab: &'lab Lab,
        node: Node,
        mode: ClientMode,
    ) -> Result<Box<dyn DhcpClient + 'lab>> {
        Ok(match self {
            Self::Dhclient => Box::new(Dhclient::new(lab, node, mode)?),
            Self::Dhcpcd => Box::new(Dhcpcd::new(lab, node, mode)?),
            Self::Dibbler => Box::new(Dibbler::new(lab, node, mode)?),
            Self::Wide => Box::new(Wide::new(lab, node, mode)?),
            Self::Networkd => Box::new(Networkd::new(lab, node, mode)?),
        })
    }
}

/// A client under test and its leases.
pub struct Subject<'lab> {
    /// Its namespace.
    pub node: Node,
    /// Its link-local address, which identifies it in the traffic.
    pub address: Ipv6Addr,
    pub mode: ClientMode,
    pub client: Box<dyn DhcpClient + 'lab>,
    pub held: BTreeSet<Prefix>,
}

impl Subject<'_> {
    pub(super) fn scripted(&mut self) -> Result<&mut dyn ScriptedClient> {
        self.client
            .as_scripted()
            .context("the program has no hook script")
    }
}

impl fmt::Debug for Subject<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            out,
            "{} in {} ({:?}, {})",
            self.client.program(),
            self.node,
            self.mode,
            self.address
        )
    }
}

/// A cluster, its clients, and the capture of their traffic.
#[derive(Debug)]
pub struct ClientSite<'lab> {
    pub lab: &'lab Lab,
    pub frontends: Frontends,
    pub cluster: Deployment<'lab>,
    pub traffic: Traffic,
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
        rows::save(&site.rows)
    });
    result.unwrap_or_else(|error| panic!("{error:?}"));
}

impl<'lab> ClientSite<'lab> {
    fn start(lab: &'lab Lab, frontends: Frontends, setup: Setup) -> Result<Self> {
        let traffic = Traffic::open(lab)?;
        let mut cluster = Deployment::start_with(lab, setup)?;
        if frontends == Frontends::One {
            cluster.kill_node(Node::Frontend(ACTIVE.other()))?;
        }
        Ok(Self {
            lab,
            frontends,
            cluster,
            traffic,
            subjects: Vec::new(),
            rows: Vec::new(),
        })
    }

    /// Prepares a client on the frontends' own link.
    ///
    /// # Errors
    /// When a namespace or the program is not available.
    pub fn add(&mut self, program: Program, mode: ClientMode) -> Result<()> {
        let node = self.lab.add_client(Place::Direct)?;
        self.add_at(node, program, mode)
    }

    /// As [`ClientSite::add`], in an existing namespace.
    ///
    /// # Errors
    /// When the program is not available.
    pub fn add_at(&mut self, node: Node, program: Program, mode: ClientMode) -> Result<()> {
        // The kernel assigns the address shortly after the interface comes up.
        let address = wait_until("a link-local address", TIMEOUT, || {
            Ok(self.lab.link_local_of(node).ok())
        })?;
        let client = program.client(self.lab, node, mode)?;
        self.subjects.push(Subject {
            node,
            address,
            mode,
            client,
            held: BTreeSet::new(),
        });
        Ok(())
    }

    /// The configuration of the cluster.
    #[must_use]
    pub fn config(&self) -> ServerConfig {
        self.cluster.config()
    }

    /// With [`Frontends::Pair`], kills the serving frontend; otherwise does nothing.
    ///
    /// # Errors
    /// When the frontend is not running.
    pub fn kill_active(&mut self) -> Result<()> {
        match self.frontends {
            Frontends::One | Frontends::Both => Ok(()),
            Frontends::Pair => self.cluster.kill_node(Node::Frontend(ACTIVE)),
        }
    }

    /// Like [`ClientSite::kill_active`], but waits for the store to notice. Returns the frontend that is then active.
    ///
    /// # Errors
    ///
    /// If the frontend is not running, or on timeout.
    pub fn kill_active_and_wait(&mut self) -> Result<Side> {
        self.kill_active()?;
        match self.frontends {
            Frontends::One | Frontends::Both => Ok(ACTIVE),
            Frontends::Pair => wait_until("the store to notice a frontend's loss", TIMEOUT, || {
                // The store may have no leader for a moment.
                let Ok(serving) = self.cluster.active_side() else {
                    return Ok(None);
                };
                Ok((serving != ACTIVE).then_some(serving))
            }),
        }
    }

    /// With a pair, kills the active frontend as soon as any client sends `msg_type` after `since`.
    ///
    /// # Errors
    ///
    /// If none does within `due` plus [`TIMEOUT`].
    pub fn kill_active_on(&mut self, msg_type: u8, since: Duration, due: Duration) -> Result<()> {
        if self.frontends == Frontends::Pair {
            wait_until("the message that triggers the kill", due + TIMEOUT, || {
                let sent = self
                    .subjects
                    .iter()
                    .any(|s| self.traffic.count_sent(s.address, msg_type, since) > 0);
                Ok(sent.then_some(()))
            })?;
        }
        self.kill_active()
    }

    /// With a pair, starts the killed frontend again, and waits until both serve.
    ///
    /// # Errors
    /// When it does not start to serve.
    pub fn recover(&mut self) -> Result<()> {
        if self.frontends == Frontends::Pair {
            self.cluster.run(Node::Frontend(ACTIVE))?;
            self.cluster.wait_serving(&[ACTIVE, ACTIVE.other()])?;
        }
        Ok(())
    }

    /// Waits until a client has obtained all requested leases by Solicit or Request after `since`, and uses them.
    /// Returns the first leases assigned and the time since its first Solicit.
    ///
    /// If a partner is killed during a Request, both may answer, and the client uses the first Reply
    /// (docs/reference/limitations.md#service-limits).
    ///
    /// # Errors
    ///
    /// On timeout.
    pub fn wait_obtained(&mut self, index: usize, since: Duration) -> Result<ReplySummary> {
        let subject = &self.subjects[index];
        let what = format!("leases for {subject:?}");
        let mut replies = wait_until(&what, TIMEOUT, || {
            let replies = self.traffic.summarize_replies(
                subject.address,
                &[kind::SOLICIT, kind::REQUEST],
                since,
            );
            let has = |address: bool| {
                replies
                    .leases
                    .iter()
                    .any(|lease| (lease.length == 128) == address)
            };
            let complete = (!subject.mode.has_address() || has(true))
                && (!subject.mode.has_prefix() || has(false));
            Ok(complete.then_some(replies))
        })?;
        let solicited = self
            .traffic
            .first_sent(subject.address, kind::SOLICIT, since);
        replies.wait = replies
            .at
            .saturating_sub(solicited.with_context(|| format!("{subject:?} never solicited"))?);
        let first = |address: bool| {
            replies
                .in_order
                .iter()
                .find(|lease| (lease.length == 128) == address)
        };
        replies.leases = [first(true), first(false)]
            .into_iter()
            .flatten()
            .copied()
            .collect();
        self.subjects[index].held.clone_from(&replies.leases);
        self.wait_configured(index)?;
        Ok(replies)
    }

    /// Waits until a client's interface has all addresses that the client holds.
    ///
    /// # Errors
    /// When it does not in time.
    pub fn wait_configured(&self, index: usize) -> Result<()> {
        let subject = &self.subjects[index];
        let addresses: BTreeSet<Ipv6Addr> = subject
            .held
            .iter()
            .filter(|lease| lease.length == 128)
            .map(|lease| lease.address)
            .collect();
        let what = format!("{addresses:?} to be used by {subject:?}");
        wait_until(&what, TIMEOUT, || {
            Ok(self
                .lab
                .global_addresses(subject.node)?
                .is_superset(&addresses)
                .then_some(()))
        })
    }

    /// Waits until Replies to `msg_type` after `since` have extended all of a client's leases.
    ///
    /// # Errors
    ///
    /// If that takes longer than `due` plus [`TIMEOUT`], or the leases differ.
    pub fn wait_extended(
        &self,
        index: usize,
        msg_type: u8,
        since: Duration,
        due: Duration,
    ) -> Result<ReplySummary> {
        let subject = &self.subjects[index];
        let what = format!("leases of {subject:?} extended by messages of type {msg_type}");
        let replies = wait_until(&what, due + TIMEOUT, || {
            let replies = self
                .traffic
                .summarize_replies(subject.address, &[msg_type], since);
            Ok(replies.leases.is_superset(&subject.held).then_some(replies))
        })?;
        ensure!(
            replies.leases == subject.held,
            "{subject:?} held {:?}, now {:?}",
            subject.held,
            replies.leases
        );
        Ok(replies)
    }

    /// Waits until the store shows the leases of these clients in one of these states.
    ///
    /// # Errors
    /// When it does not in time.
    pub fn wait_recorded(&self, indices: &[usize], states: &[&str]) -> Result<()> {
        let mut last = BTreeMap::new();
        let held = indices
            .iter()
            .flat_map(|index| &self.subjects[*index].held)
            .copied()
            .collect::<Vec<_>>();
        let waited = wait_until(&format!("{states:?} in the store"), TIMEOUT, || {
            // The store may have no leader for a moment.
            let Ok(known) = self.cluster.lease_states() else {
                return Ok(None);
            };
            last = held
                .iter()
                .map(|lease| (*lease, known.get(&name_of(*lease)).cloned()))
                .collect();
            let all = last.values().all(|state| {
                state
                    .as_deref()
                    .is_some_and(|state| states.contains(&state))
            });
            Ok(all.then_some(()))
        });
        waited.with_context(|| format!("the store has {last:?}"))
    }

    /// Groups client indices by program, in order of first appearance.
    #[must_use]
    pub fn by_program(&self, indices: &[usize]) -> Vec<(&'static str, Vec<usize>)> {
        let mut programs: Vec<(&'static str, Vec<usize>)> = Vec::new();
        for index in indices {
            let name = self.subjects[*index].client.program();
            match programs.iter_mut().find(|(program, _)| *program == name) {
                Some((_, list)) => list.push(*index),
                None => programs.push((name, vec![*index])),
            }
        }
        programs
    }

    /// Adds one row per program with the longest wait and, for a pair, which frontend answered.
    pub fn add_rows(&mut self, case: &str, results: &[(usize, ReplySummary)], note: &str) {
        let indices: Vec<usize> = results.iter().map(|(index, _)| *index).collect();
        for (program, list) in self.by_program(&indices) {
            let own: Vec<&ReplySummary> = results
                .iter()
                .filter(|(index, _)| list.contains(index))
                .map(|(_, replies)| replies)
                .collect();
            let took = own.iter().map(|replies| replies.wait).max();
            let from: BTreeSet<Ipv6Addr> = own
                .iter()
                .flat_map(|replies| replies.from.iter().copied())
                .collect();
            let responder_note = self.responder_note(&from);
            self.add_row(program, case, took, format!("{note}{responder_note}"));
        }
    }

    /// With a pair, checks that the partner answered at least one client. Otherwise the test has shown nothing about
    /// the partner.
    ///
    /// # Errors
    /// When the partner answered none.
    pub fn check_partner_answered(&self, results: &[(usize, ReplySummary)]) -> Result<()> {
        let partner = ACTIVE.other();
        let answered = results
            .iter()
            .any(|(_, replies)| self.is_among(partner, &replies.from));
        ensure!(
            self.frontends != Frontends::Pair || answered,
            "the partner answered nobody"
        );
        Ok(())
    }

    fn is_among(&self, side: Side, from: &BTreeSet<Ipv6Addr>) -> bool {
        [self.lab.link_local(side), self.lab.near_address(side)]
            .iter()
            .any(|address| from.contains(address))
    }

    pub fn add_row(
        &mut self,
        program: &'static str,
        case: &str,
        took: Option<Duration>,
        note: String,
    ) {
        self.rows.push(Row {
            frontends: self.frontends,
            program,
            case: case.to_owned(),
            took,
            note,
        });
    }

    /// The note suffix that states which frontend of a pair answered.
    #[must_use]
    pub fn responder_note(&self, from: &BTreeSet<Ipv6Addr>) -> &'static str {
        match (
            self.frontends,
            self.is_among(ACTIVE, from),
            self.is_among(ACTIVE.other(), from),
        ) {
            (Frontends::One | Frontends::Both, ..) => "",
            (_, true, false) => "; answered before the kill",
            (_, false, true) => "; answered by the partner",
            (_, true, true) => "; answered by both, before and after the kill",
            (_, false, false) => "; unanswered",
        }
    }

    /// The current time on the capture's clock.
    ///
    /// # Errors
    ///
    /// If the clock is before 1970.
    pub fn now(&self) -> Result<Duration> {
        now()
    }
}

/// Formats a lease as the store does.
pub(super) fn name_of(lease: Prefix) -> String {
    if lease.length == 128 {
        lease.address.to_string()
    } else {
        lease.to_string()
    }
}
