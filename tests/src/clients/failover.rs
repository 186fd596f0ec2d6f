//! Clients keep their leases when the active frontend is killed or silently cut off, and through an outage of both.
//!
//! These cases use the programs that have a hook script, so they also check what each client accepted.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::lifecycle;
use super::site::{ClientSite, Program, TIMEOUT, name_of};
use crate::dhcp::kind;
use crate::netns::relay::{self, Upstream};
use crate::netns::{
    ClientMode, Message, Node, Outcome, Place, Prefix, Reason, Side, uptime, wait_until,
};

const CLIENTS: [(Program, Place); 4] = [
    (Program::Dhclient, Place::Direct),
    (Program::Dhcpcd, Place::Direct),
    (Program::Dhclient, Place::Relayed),
    (Program::Dhcpcd, Place::Relayed),
];

/// Clients renew and rebind before and after the active frontend is killed. They release while it is down.
pub fn kill(site: &mut ClientSite<'_>) -> Result<()> {
    let servers = [Side::A, Side::B]
        .map(|side| site.lab.near_address(side))
        .to_vec();
    let _relay = relay::start(site.lab, &Upstream::Unicast(servers))?;
    let bound = obtain(site)?;
    renew_and_rebind(site, &bound, "before kill -9")?;
    site.cluster
        .kill_node(Node::Frontend(site.cluster.active_side()?))?;
    renew_and_rebind(site, &bound, "after kill -9")?;
    release(site)
}

/// Clients renew and rebind before and after the active frontend's client-facing network is cut silently, in both
/// directions (RFC 7031 §4.7).
pub fn silent_cut(site: &mut ClientSite<'_>) -> Result<()> {
    // With a unicast address, the relay's kernel would drop the first messages after the cut while neighbour
    // discovery is pending.
    let _relay = relay::start(site.lab, &Upstream::Servers)?;
    let bound = obtain(site)?;
    renew_and_rebind(site, &bound, "before a silent cut")?;
    let active = Node::Frontend(site.cluster.active_side()?);
    site.lab.cut(active, "eth0")?;
    renew_and_rebind(site, &bound, "after a silent cut")?;
    // Neither client retransmits a Release, although RFC 9915 §18.2.7 provides for that. It would be lost if the
    // partner deferred it to a frontend that the store still considers live.
    site.lab.heal(active)?;
    release(site)
}

/// Both frontends are disconnected until every client has passed T2. Its Rebind must then return the same leases.
pub fn outage(site: &mut ClientSite<'_>) -> Result<()> {
    let _relay = relay::start(site.lab, &Upstream::RelayAgentsAndServers)?;
    let bound = obtain(site)?;
    let frontends = [Side::A, Side::B].map(Node::Frontend);
    for frontend in frontends {
        site.lab.cut(frontend, "eth0")?;
    }
    let mark = Mark::now(site)?;
    let timeout = site.config().t2 + TIMEOUT;
    for subject in &mut site.subjects {
        let what = format!("{subject:?} to send a Rebind at T2");
        wait_until(&what, timeout, || {
            Ok((subject.scripted()?.sent(Message::Rebind) > 0).then_some(()))
        })?;
    }
    for frontend in frontends {
        site.lab.heal(frontend)?;
    }
    wait_unchanged(
        site,
        &bound,
        &mark,
        &Reason::Rebound,
        "rebind after an outage",
    )?;
    release(site)
}

/// The start of a step.
struct Mark {
    /// On the capture's clock.
    at: Duration,
    /// How many events each client had reported.
    events: Vec<usize>,
    /// How many Rebinds each client had sent.
    rebinds: Vec<usize>,
}

impl Mark {
    fn now(site: &mut ClientSite<'_>) -> Result<Self> {
        let mut mark = Self {
            at: site.now()?,
            events: Vec::new(),
            rebinds: Vec::new(),
        };
        for subject in &mut site.subjects {
            let client = subject.scripted()?;
            mark.events.push(client.events()?.len());
            mark.rebinds.push(client.sent(Message::Rebind));
        }
        Ok(mark)
    }
}

/// Starts the clients, and returns what each reports once it is bound.
fn obtain(site: &mut ClientSite<'_>) -> Result<Vec<Outcome>> {
    for (program, place) in CLIENTS {
        site.add_at(site.lab.add_client(place)?, program, ClientMode::Both)?;
    }

    let config = site.config();
    let started = uptime()?;
    lifecycle::obtain(site, |_| "obtain, direct and relayed")?;

    let mut bound = Vec::new();
    for (subject, (_, place)) in site.subjects.iter_mut().zip(CLIENTS) {
        let outcome = subject.scripted()?.wait_for(0, &Reason::Bound, TIMEOUT)?;
        ensure!(
            outcome.at <= started + TIMEOUT,
            "{subject:?} was bound too late"
        );
        let pool = match place {
            Place::Direct => config.direct_addresses,
            Place::Relayed => config.relayed_addresses,
        };
        let address = Prefix::host(outcome.address);
        ensure!(
            pool.contains(address),
            "{subject:?} got {address}, which is not in {pool}"
        );
        ensure!(
            subject.held == [address, outcome.prefix].into(),
            "{subject:?} was sent {:?}, but reports {outcome:?}",
            subject.held
        );
        ensure!(
            outcome.dns_servers == config.dns_servers && outcome.dns_search == config.dns_search,
            "{subject:?} received the wrong DNS options: {outcome:?}"
        );
        bound.push(outcome);
    }

    Ok(bound)
}

/// Each client's next Renew must be answered with no Rebind before it. Then each is forced to rebind.
fn renew_and_rebind(site: &mut ClientSite<'_>, bound: &[Outcome], when: &str) -> Result<()> {
    let before = Mark::now(site)?;
    wait_unchanged(
        site,
        bound,
        &before,
        &Reason::Renewed,
        &format!("renew {when}"),
    )?;
    let renewed = Mark::now(site)?;
    for (index, subject) in site.subjects.iter_mut().enumerate() {
        ensure!(
            renewed.rebinds[index] == before.rebinds[index],
            "{subject:?} had to rebind {when}"
        );
        subject.scripted()?.rebind_now()?;
    }
    wait_unchanged(
        site,
        bound,
        &renewed,
        &Reason::Rebound,
        &format!("forced rebind {when}"),
    )
}

/// Waits until each client reports that it has renewed or rebound, with the leases and server DUID of `bound`.
fn wait_unchanged(
    site: &mut ClientSite<'_>,
    bound: &[Outcome],
    since: &Mark,
    reason: &Reason,
    case: &str,
) -> Result<()> {
    let (msg_type, due) = if *reason == Reason::Renewed {
        (kind::RENEW, site.config().t1)
    } else {
        (kind::REBIND, Duration::ZERO)
    };
    let mut results = Vec::new();
    for (index, before) in bound.iter().enumerate() {
        let subject = &mut site.subjects[index];
        let now = subject
            .scripted()?
            .wait_for(since.events[index], reason, due + TIMEOUT)?;
        ensure!(
            now.address == before.address
                && now.prefix == before.prefix
                && now.server_id == before.server_id,
            "{case}: {subject:?} had {before:?}, and now has {now:?}"
        );
        results.push((index, site.wait_extended(index, msg_type, since.at, due)?));
    }
    site.add_rows(
        case,
        &results,
        "direct and relayed, same leases and server DUID",
    );
    Ok(())
}

/// Makes each client release its leases, which the store must record.
fn release(site: &mut ClientSite<'_>) -> Result<()> {
    // A Release loses against an extension by the partner that its frontend has not seen yet (R2). The client gets
    // its Reply regardless, so it does not try again.
    site.cluster.wait_synchronized()?;
    for subject in &mut site.subjects {
        subject
            .client
            .release()
            .with_context(|| format!("{subject:?} could not release"))?;
        wait_until(
            &format!("the store to record the Release of {subject:?}"),
            TIMEOUT,
            || {
                let active = site.cluster.active_leases()?;
                Ok(subject
                    .held
                    .iter()
                    .all(|lease| !active.contains_key(&name_of(*lease)))
                    .then_some(()))
            },
        )?;
    }
    Ok(())
}
