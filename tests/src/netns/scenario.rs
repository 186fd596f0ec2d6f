//! Server-independent scenarios for real clients.
//!
//! They drive a [`ServerUnderTest`] and [`ScriptedClient`](super::ScriptedClient)s, and return one [`Row`] per
//! [`Subject`] and case. All subjects perform each step together, so a step costs only one wait.

use std::fmt;
use std::net::Ipv6Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::client::{ClientMode, Message, Outcome, ScriptedClient};
use super::dhclient::Dhclient;
use super::dhcpcd::Dhcpcd;
use super::event::{Prefix, Reason};
use super::lab::Lab;
use super::node::{Node, Place, Side};
use super::{uptime, wait_until};

/// How late a response may be: four retransmissions of an initial Solicit (RFC 9915 §7.6).
const TIMEOUT: Duration = Duration::from_secs(30);

/// The server's configuration, against which clients are checked.
#[derive(Clone, Debug)]
pub struct ServerConfig {
    /// T1 of every lease; a few seconds, since scenarios wait for it.
    pub t1: Duration,
    /// T2 of every lease. Clients repeat a Renew only after about 10 s and 30 s (RFC 9915 §18.2.4). So the partner
    /// gets a second chance before clients rebind only if T2 is at least T1 + 12 s.
    pub t2: Duration,
    /// The pool of addresses on the frontends' own link.
    pub direct_addresses: Prefix,
    /// The pool of addresses behind the relay.
    pub relayed_addresses: Prefix,
    /// The prefix that contains all delegated prefixes.
    pub delegated: Prefix,
    /// The length of each delegated prefix, bits.
    pub delegated_length: u8,
    /// The DNS servers sent to all clients.
    pub dns_servers: Vec<Ipv6Addr>,
    /// The search list sent to all clients, without trailing dots.
    pub dns_search: Vec<String>,
}

/// A server with two partner frontends, one in each frontend namespace of the lab.
pub trait ServerUnderTest {
    fn config(&self) -> ServerConfig;

    /// The frontend that currently answers.
    ///
    /// # Errors
    ///
    /// If this cannot be determined.
    fn active_side(&mut self) -> Result<Side>;

    /// Kills a frontend with SIGKILL.
    ///
    /// # Errors
    /// When it is not running.
    fn kill(&mut self, side: Side) -> Result<()>;

    /// Whether the server records an address (length 128) or prefix as leased.
    ///
    /// # Errors
    ///
    /// If the records cannot be read.
    fn is_leased(&mut self, leased: Prefix) -> Result<bool>;

    /// Waits until each running frontend has reported its lease updates and has received those of its partner.
    ///
    /// # Errors
    ///
    /// On timeout, or if the server cannot be queried.
    fn wait_synchronized(&mut self) -> Result<()>;
}

/// How the active frontend fails.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Loss {
    /// SIGKILL.
    Killed,
    /// Its client-facing network is cut silently, in both directions (RFC 7031 §4.7).
    Cut,
}

/// A client under test and its link.
pub struct Subject<'lab> {
    pub place: Place,
    pub client: Box<dyn ScriptedClient + 'lab>,
}

impl fmt::Debug for Subject<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "{} {}", self.client.program(), self.place)
    }
}

/// One result, which is a line of the table.
#[derive(Clone, Debug)]
pub struct Row {
    /// The client program.
    pub program: &'static str,
    pub place: Place,
    pub case: &'static str,
    /// Time from the event described in `note` until the client recorded the response.
    pub took: Duration,
    pub note: String,
}

impl fmt::Display for Row {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let seconds = self.took.as_secs_f64();
        write!(out, "{:<12} {:<8} {:<28} {seconds:6.2} s  {}", self.program, self.place, self.case, self.note)
    }
}

/// One client of each program at each of these places, each in a namespace of its own.
///
/// # Errors
/// When a program is not available or a namespace cannot be made.
pub fn subjects<'lab>(lab: &'lab Lab, places: &[Place]) -> Result<Vec<Subject<'lab>>> {
    let mut subjects = Vec::new();
    for &place in places {
        let client = Box::new(Dhclient::new(lab, lab.add_client(place)?, ClientMode::Both)?);
        subjects.push(Subject { place, client });
        let client = Box::new(Dhcpcd::new(lab, lab.add_client(place)?, ClientMode::Both)?);
        subjects.push(Subject { place, client });
    }
    Ok(subjects)
}

/// Clients obtain leases, renew and are forced to rebind. Then the active frontend fails, and they renew and rebind
/// with the partner. Finally they release.
///
/// A killed frontend stays down; a disconnected one is reconnected before the release.
///
/// # Errors
///
/// If a client gets no response or different leases, if it has to rebind although its Renew should have been
/// answered, or if the server's records disagree.
pub fn lifecycle(
    lab: &Lab,
    server: &mut dyn ServerUnderTest,
    subjects: &mut [Subject<'_>],
    loss: Loss,
) -> Result<Vec<Row>> {
    let mut run = Run::obtain(server, subjects)?;
    run.expect_renewal("renewed", "since the last answer")?;
    run.force_rebind("forced to rebind")?;

    let side = run.server.active_side()?;
    let (case, note) = match loss {
        Loss::Killed => {
            run.server.kill(side)?;
            ("renewed by the partner", format!("after kill -9 of frontend {side:?}"))
        }
        Loss::Cut => {
            lab.cut(Node::Frontend(side), "eth0")?;
            ("renewed by the partner", format!("after frontend {side:?} was disconnected"))
        }
    };
    run.expect_renewal(case, &format!("since the last answer, {note}"))?;
    run.force_rebind("rebound by the partner")?;
    if loss == Loss::Cut {
        // Neither client retransmits a Release, although RFC 9915 §18.2.7 provides for that. It would be lost if the
        // partner deferred it to a frontend that the store still considers live.
        lab.heal(Node::Frontend(side))?;
    }
    run.release_all()?;
    Ok(run.rows)
}

/// Clients obtain leases, and both frontends are disconnected until every client has passed T2 and is rebinding.
/// After reconnection, the clients must get the same leases.
///
/// # Errors
///
/// As [`lifecycle`].
pub fn rebind_after_outage(
    lab: &Lab,
    server: &mut dyn ServerUnderTest,
    subjects: &mut [Subject<'_>],
) -> Result<Vec<Row>> {
    let mut run = Run::obtain(server, subjects)?;
    let frontends = [Side::A, Side::B].map(Node::Frontend);
    for frontend in frontends {
        lab.cut(frontend, "eth0")?;
    }
    let event_counts = run.event_counts()?;
    let t2 = run.config.t2;
    for subject in run.subjects.iter() {
        let what = format!("{subject:?} to send a Rebind at T2");
        wait_until(&what, t2 + TIMEOUT, || Ok((subject.client.sent(Message::Rebind) > 0).then_some(())))?;
    }
    let healed = uptime()?;
    for frontend in frontends {
        lab.heal(frontend)?;
    }
    for (index, mark) in event_counts.into_iter().enumerate() {
        let outcome = run.subjects[index].client.wait_for(mark, &Reason::Rebound, TIMEOUT)?;
        let took = outcome.at.saturating_sub(healed);
        run.expect_unchanged(
            index,
            outcome,
            "rebound after an outage",
            took,
            "since the network was healed",
        )?;
    }
    run.release_all()?;
    Ok(run.rows)
}

/// A running scenario.
struct Run<'a, 'lab> {
    server: &'a mut dyn ServerUnderTest,
    subjects: &'a mut [Subject<'lab>],
    config: ServerConfig,
    /// Each subject's current leases.
    held: Vec<Outcome>,
    rows: Vec<Row>,
}

impl<'a, 'lab> Run<'a, 'lab> {
    /// Starts all clients. Each must obtain an address and a prefix from the right pools, and no lease may be given
    /// twice.
    fn obtain(server: &'a mut dyn ServerUnderTest, subjects: &'a mut [Subject<'lab>]) -> Result<Self> {
        let config = server.config();
        let started = uptime()?;
        for subject in subjects.iter_mut() {
            subject.client.start()?;
        }
        let mut run = Self { server, subjects, config, held: Vec::new(), rows: Vec::new() };
        for subject in run.subjects.iter() {
            let outcome = subject.client.wait_for(0, &Reason::Bound, TIMEOUT)?;
            let pool = match subject.place {
                Place::Direct => run.config.direct_addresses,
                Place::Relayed => run.config.relayed_addresses,
            };
            let (address, prefix) = (Prefix::host(outcome.address), outcome.prefix);
            ensure!(pool.contains(address), "{subject:?} got {address}, which is not in {pool}");
            ensure!(
                run.config.delegated.contains(prefix) && prefix.length == run.config.delegated_length,
                "{subject:?} got {prefix}, which is not a /{} of {}",
                run.config.delegated_length,
                run.config.delegated
            );
            let duplicate =
                run.held.iter().any(|other| other.address == outcome.address || other.prefix == prefix);
            ensure!(!duplicate, "{subject:?} got {address} and {prefix}, one of which another client holds");
            let (servers, search) = (&outcome.dns_servers, &outcome.dns_search);
            ensure!(
                (servers, search) == (&run.config.dns_servers, &run.config.dns_search),
                "{subject:?} received the DNS servers {servers:?} and the search list {search:?}"
            );
            let note = format!("{address} and {prefix}, {} s", outcome.valid_secs);
            run.rows.push(row(subject, "obtained", outcome.at.saturating_sub(started), note));
            run.held.push(outcome);
        }
        for outcome in &run.held {
            for leased in [Prefix::host(outcome.address), outcome.prefix] {
                let what = format!("{leased} in the server's records");
                let server = &mut run.server;
                wait_until(&what, TIMEOUT, || Ok(server.is_leased(leased)?.then_some(())))?;
            }
        }
        Ok(run)
    }

    /// For each subject, how many events it has reported.
    fn event_counts(&self) -> Result<Vec<usize>> {
        self.subjects.iter().map(|subject| Ok(subject.client.events()?.len())).collect()
    }

    /// Checks that each client's next Renew is answered, without a Rebind before that.
    fn expect_renewal(&mut self, case: &'static str, note: &str) -> Result<()> {
        let event_counts = self.event_counts()?;
        let rebinds: Vec<usize> =
            self.subjects.iter().map(|subject| subject.client.sent(Message::Rebind)).collect();
        for (index, mark) in event_counts.into_iter().enumerate() {
            let subject = &self.subjects[index];
            let outcome = subject.client.wait_for(mark, &Reason::Renewed, self.config.t1 + TIMEOUT)?;
            let more = subject.client.sent(Message::Rebind) - rebinds[index];
            ensure!(more == 0, "{subject:?} had to rebind ({case}, {note})");
            let took = outcome.at.saturating_sub(self.held[index].at);
            self.expect_unchanged(index, outcome, case, took, note)?;
        }
        Ok(())
    }

    /// Forces each client to rebind, which must return the same leases.
    fn force_rebind(&mut self, case: &'static str) -> Result<()> {
        let event_counts = self.event_counts()?;
        let forced_at = uptime()?;
        for subject in self.subjects.iter_mut() {
            subject.client.rebind_now()?;
        }
        for (index, mark) in event_counts.into_iter().enumerate() {
            let outcome = self.subjects[index].client.wait_for(mark, &Reason::Rebound, TIMEOUT)?;
            let took = outcome.at.saturating_sub(forced_at);
            self.expect_unchanged(index, outcome, case, took, "since the trigger")?;
        }
        Ok(())
    }

    /// Makes each client release its leases, which the server's records must show.
    fn release_all(&mut self) -> Result<()> {
        // A Release loses against an extension by the partner that its frontend has not seen yet (R2). The client gets
        // its Reply regardless, so it does not try again.
        self.server.wait_synchronized()?;
        for (subject, outcome) in self.subjects.iter_mut().zip(&self.held) {
            let start = uptime()?;
            subject.client.release().with_context(|| format!("{subject:?} could not release"))?;
            for leased in [Prefix::host(outcome.address), outcome.prefix] {
                let what = format!("{leased} to be free in the server's records");
                let server = &mut self.server;
                wait_until(&what, TIMEOUT, || Ok((!server.is_leased(leased)?).then_some(())))?;
            }
            let took = uptime()?.saturating_sub(start);
            self.rows.push(row(subject, "released", took, "until the server's records showed it".to_owned()));
        }
        Ok(())
    }

    /// Checks that the leases and server DUID are unchanged, and records the result.
    fn expect_unchanged(
        &mut self,
        index: usize,
        outcome: Outcome,
        case: &'static str,
        took: Duration,
        note: &str,
    ) -> Result<()> {
        let subject = &self.subjects[index];
        let before = &self.held[index];
        ensure!(
            (before.address, before.prefix) == (outcome.address, outcome.prefix),
            "{subject:?} ({case}) held {} and {}, and now {} and {}",
            before.address,
            before.prefix,
            outcome.address,
            outcome.prefix
        );
        ensure!(
            before.server_id == outcome.server_id,
            "{subject:?} ({case}) was answered with another server DUID: {:02x?}, before {:02x?}",
            outcome.server_id,
            before.server_id
        );
        self.rows.push(row(subject, case, took, note.to_owned()));
        self.held[index] = outcome;
        Ok(())
    }
}

fn row(subject: &Subject<'_>, case: &'static str, took: Duration, note: String) -> Row {
    Row { program: subject.client.program(), place: subject.place, case, took, note }
}
