//! Operator-initiated Reconfigure before T1 (RFC 9915 §18.2.11, §18.3.11, §20.4).
//!
//! Another host on the link also sends forged Reconfigures. The client programs verify the digests themselves
//! ([`Verdicts`]). Leases must be long enough that no Renew falls due during the case.

use std::net::{Ipv6Addr, SocketAddrV6, UdpSocket};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::site::{ACTIVE, ClientSite, Frontends, Program, TIMEOUT};
use super::traffic::{CapturedReconfigure, ReplySummary};
use crate::dhcp::{code, kind};
use crate::netns::relay::{self, Upstream};
use crate::netns::{Ability, ClientMode, Node, Place, Side, Verdicts, wait_until};

const CASE: &str = "reconfigure";
/// The replay value, type and digest end the option, which ends the message.
const REPLAY_FROM_END: usize = 8 + 1 + 16;

/// A Reconfigure sent to a client, and the renewal that followed.
struct Reconfiguration {
    index: usize,
    trigger: CapturedReconfigure,
    replies: ReplySummary,
}

impl Reconfiguration {
    fn is_relayed(&self) -> bool {
        !self.trigger.message.levels.is_empty()
    }
}

/// Tests Reconfigure with direct and relayed clients.
///
/// - A client that supports it accepts the Reconfigure, renews immediately and keeps its leases.
/// - It refuses a tampered or replayed Reconfigure.
/// - It accepts a second genuine one.
/// - Other clients never send Reconfigure Accept and never receive a Reconfigure.
///
/// The active frontend is killed before the first request and restarted before the second.
///
/// # Errors
///
/// If a client behaves differently.
pub fn reconfigure(site: &mut ClientSite<'_>) -> Result<()> {
    for program in Program::ALL {
        site.add(program, ClientMode::Address)?;
        let far = site.lab.add_client(Place::Relayed)?;
        site.add_at(far, program, ClientMode::Address)?;
    }
    let servers = [Side::A, Side::B]
        .map(|side| site.lab.near_address(side))
        .to_vec();
    let _relay = relay::start(site.lab, &Upstream::Unicast(servers))?;
    let forger = site.lab.add_client(Place::Direct)?;
    let started = site.now()?;
    for subject in &mut site.subjects {
        subject.client.start()?;
    }
    let all: Vec<usize> = (0..site.subjects.len()).collect();
    for index in &all {
        site.wait_obtained(*index, started)?;
    }
    site.wait_recorded(&all, &["active"])?;
    let (supported, unsupported): (Vec<usize>, Vec<usize>) = all.into_iter().partition(|index| {
        site.subjects[*index]
            .client
            .unsupported_reason(Ability::Reconfigure)
            .is_none()
    });
    for index in &supported {
        check_key_received(site, *index, started)?;
    }

    let sender = site.kill_active_and_wait()?;
    let first = force_renew(site, &supported, sender, started)?;
    for result in first.iter().filter(|result| !result.is_relayed()) {
        check_refused(site, result, forger, &tamper(&result.trigger.payload)?)?;
        if site.subjects[result.index]
            .client
            .unsupported_reason(Ability::RefuseReplay)
            .is_none()
        {
            check_refused(site, result, forger, &result.trigger.payload)?;
        }
    }
    for result in &first {
        let forged = if result.is_relayed() {
            ""
        } else {
            "; forged message rejected"
        };
        add_row(
            site,
            result,
            CASE,
            &format!("digest verified, renewed before T1{forged}"),
        );
    }
    site.recover()?;
    let second = force_renew(site, &supported, ACTIVE, started)?;
    for (first, second) in first.iter().zip(&second) {
        check_second_request(site, first, second, started)?;
    }

    for message in ["rebind", "information-request"] {
        check_other_type_verified(site, &supported, message)?;
    }
    for index in &supported {
        check_other_types_ignored(site, *index, started)?;
    }
    for index in &unsupported {
        check_never_reconfigured(site, *index, started)?;
    }
    for (program, indices) in site.by_program(&supported) {
        let why = site.subjects[indices[0]]
            .client
            .unsupported_reason(Ability::ReconfigureOtherTypes)
            .unwrap_or_default();
        let remark = format!("digest verified, but ignored: {why}");
        site.add_row(
            program,
            "reconfigure for Rebind or Information-request",
            None,
            remark,
        );
    }
    for (program, indices) in site.by_program(&unsupported) {
        let why = site.subjects[indices[0]]
            .client
            .unsupported_reason(Ability::Reconfigure)
            .unwrap_or_default();
        site.add_row(
            program,
            CASE,
            None,
            format!("no Reconfigure Accept, so neither key nor Reconfigure: {why}"),
        );
    }
    Ok(())
}

/// Checks that the client sent Reconfigure Accept and received a key in the Reply to its Request.
fn check_key_received(site: &ClientSite<'_>, index: usize, since: Duration) -> Result<()> {
    let subject = &site.subjects[index];
    ensure!(
        site.traffic.accepts_reconfigure(subject.address),
        "{subject:?} does not accept Reconfigure"
    );
    let exchange = site
        .traffic
        .first_exchange(subject.address, kind::REQUEST, since);
    let reply = exchange
        .with_context(|| format!("no Reply to a Request of {subject:?}"))?
        .reply;
    ensure!(
        reply.option(code::RECONF_ACCEPT).is_some()
            && reply
                .authentication()
                .is_some_and(|authentication| authentication.is_key),
        "{subject:?} was given no key: {reply:?}"
    );
    Ok(())
}

/// Requests a Renew from all clients, and waits until those that support Reconfigure have renewed, before their T1.
/// Direct clients must be reconfigured and answered by `sender`. Relayed clients may be served by any live frontend,
/// since a freshly restarted one has not seen the relay yet.
fn force_renew(
    site: &ClientSite<'_>,
    supported: &[usize],
    sender: Side,
    started: Duration,
) -> Result<Vec<Reconfiguration>> {
    let before: Vec<Verdicts> = supported
        .iter()
        .map(|index| site.subjects[*index].client.verdicts())
        .collect();
    let since = site.now()?;
    request_reconfigure(site, "renew", supported.len())?;
    let mut results = Vec::new();
    for (index, before) in supported.iter().zip(before) {
        let subject = &site.subjects[*index];
        let replies = site.wait_extended(*index, kind::RENEW, since, Duration::ZERO)?;
        ensure!(
            replies.at < started + site.config().t1,
            "{subject:?} may have renewed by itself"
        );
        let trigger = site
            .traffic
            .reconfigures(subject.address, since)
            .into_iter()
            .next();
        let trigger = trigger.with_context(|| format!("{subject:?} was not asked"))?;
        let mut senders = addresses(site, sender).to_vec();
        if !trigger.message.levels.is_empty() {
            senders.extend(addresses(site, sender.other()));
        }
        ensure!(
            replies.from.iter().all(|from| senders.contains(from)),
            "{subject:?} was answered by {:?}, not {senders:?}",
            replies.from
        );
        ensure!(
            senders.contains(&trigger.from)
                && trigger.message.reconfigure_type() == Some(kind::RENEW)
                && trigger
                    .message
                    .authentication()
                    .is_some_and(|authentication| !authentication.is_key),
            "{subject:?} was asked by {trigger:?}"
        );
        let renewed = site.traffic.first_sent(subject.address, kind::RENEW, since);
        ensure!(
            renewed > Some(trigger.at),
            "{subject:?} renewed before it was asked"
        );
        wait_until(
            &format!("{subject:?} to verify a Reconfigure"),
            TIMEOUT,
            || Ok((subject.client.verdicts().accepted > before.accepted).then_some(())),
        )?;
        results.push(Reconfiguration {
            index: *index,
            trigger,
            replies,
        });
    }
    Ok(results)
}

/// Runs `leasehold reconfigure`, which must report one lease per client that supports Reconfigure.
fn request_reconfigure(site: &ClientSite<'_>, message: &str, clients: usize) -> Result<()> {
    let answer = site
        .cluster
        .admin(&["reconfigure", "--all", "--message", message])?;
    ensure!(
        answer["leases"].as_u64() == u64::try_from(clients).ok(),
        "{clients} can be asked, not {answer}"
    );
    Ok(())
}

/// Increments a Reconfigure's replay value without updating its digest.
fn tamper(genuine: &[u8]) -> Result<Vec<u8>> {
    let mut payload = genuine.to_vec();
    let last_of_value = payload.len().checked_sub(REPLAY_FROM_END).map(|at| at + 7);
    let byte = last_of_value
        .and_then(|at| payload.get_mut(at))
        .context("a Reconfigure too short")?;
    *byte = byte.wrapping_add(1);
    Ok(payload)
}

/// Sends `payload` from a host without the key, and waits for the client to refuse it.
fn check_refused(
    site: &ClientSite<'_>,
    result: &Reconfiguration,
    forger: Node,
    payload: &[u8],
) -> Result<()> {
    let subject = &site.subjects[result.index];
    let before = subject.client.verdicts();
    send(site, forger, subject.address, payload)?;
    wait_until(
        &format!("{subject:?} to refuse a forged Reconfigure"),
        TIMEOUT,
        || {
            let after = subject.client.verdicts();
            ensure!(
                after.accepted == before.accepted,
                "{subject:?} accepted a forged Reconfigure"
            );
            Ok((after.refused > before.refused).then_some(()))
        },
    )
}

fn send(site: &ClientSite<'_>, forger: Node, client: Ipv6Addr, payload: &[u8]) -> Result<()> {
    let sent = site.lab.inside(forger, || -> Result<usize> {
        let socket = UdpSocket::bind("[::]:0").context("cannot bind the forger's socket")?;
        let interface = nix::net::if_::if_nametoindex("eth0")?;
        Ok(socket.send_to(payload, SocketAddrV6::new(client, 546, 0, interface))?)
    })?;
    sent.map(drop)
}

/// Checks that the second request has a higher replay value, and that only the two requests caused renewals.
fn check_second_request(
    site: &mut ClientSite<'_>,
    first: &Reconfiguration,
    second: &Reconfiguration,
    started: Duration,
) -> Result<()> {
    let subject = &site.subjects[first.index];
    let values =
        [first, second].map(|result| result.trigger.message.authentication().map(|a| a.replay));
    ensure!(
        values[0] < values[1],
        "{subject:?} was sent the replay values {values:?}"
    );
    // A Renew triggered by a refused Reconfigure would have arrived before the one for the second request.
    let frontends = [Side::A, Side::B]
        .map(|side| addresses(site, side))
        .concat();
    let triggers = site.traffic.reconfigures(subject.address, started);
    let genuine = triggers
        .iter()
        .filter(|trigger| frontends.contains(&trigger.from))
        .count();
    let renews = site
        .traffic
        .count_transactions(subject.address, kind::RENEW, started);
    ensure!(
        renews <= genuine,
        "{subject:?} was asked {genuine} times, and sent {renews} Renews"
    );
    let what = match subject.client.unsupported_reason(Ability::RefuseReplay) {
        None if second.is_relayed() => "accepted with a higher replay value".to_owned(),
        None => "replay refused; accepted with a higher replay value".to_owned(),
        Some(why) => format!("accepted with a higher replay value, though {why}"),
    };
    add_row(site, second, "reconfigure, second request", &what);
    Ok(())
}

/// Requests another message type. Every client that supports Reconfigure must accept the digest.
fn check_other_type_verified(
    site: &ClientSite<'_>,
    supported: &[usize],
    message: &str,
) -> Result<()> {
    let before: Vec<Verdicts> = supported
        .iter()
        .map(|index| site.subjects[*index].client.verdicts())
        .collect();
    request_reconfigure(site, message, supported.len())?;
    for (index, before) in supported.iter().zip(before) {
        let subject = &site.subjects[*index];
        wait_until(
            &format!("{subject:?} to find a Reconfigure for {message} genuine"),
            TIMEOUT,
            || Ok((subject.client.verdicts().accepted > before.accepted).then_some(())),
        )?;
    }
    Ok(())
}

/// Checks that the client ignored the requests for Rebind and Information-request. Its driver states the reason.
fn check_other_types_ignored(site: &ClientSite<'_>, index: usize, started: Duration) -> Result<()> {
    let subject = &site.subjects[index];
    let reason = subject
        .client
        .unsupported_reason(Ability::ReconfigureOtherTypes);
    let why = reason.with_context(|| {
        format!("{subject:?} supports this, so the test must wait for its message")
    })?;
    for msg_type in [kind::REBIND, kind::INFORMATION_REQUEST] {
        let count = site.traffic.count_sent(subject.address, msg_type, started);
        ensure!(count == 0, "{subject:?} sent type {msg_type}, though {why}");
    }
    Ok(())
}

/// Checks that the client never accepted Reconfigure, and therefore got no key and no Reconfigure.
fn check_never_reconfigured(site: &ClientSite<'_>, index: usize, started: Duration) -> Result<()> {
    let subject = &site.subjects[index];
    let exchange = site
        .traffic
        .first_exchange(subject.address, kind::REQUEST, started);
    let reply = exchange
        .with_context(|| format!("no Reply to a Request of {subject:?}"))?
        .reply;
    ensure!(
        !site.traffic.accepts_reconfigure(subject.address)
            && reply.option(code::RECONF_ACCEPT).is_none()
            && reply.option(code::AUTH).is_none()
            && site
                .traffic
                .reconfigures(subject.address, started)
                .is_empty(),
        "{subject:?} was offered Reconfigure: {reply:?}"
    );
    Ok(())
}

/// Adds a row with the time from the Reconfigure to the Reply.
fn add_row(site: &mut ClientSite<'_>, result: &Reconfiguration, case: &str, what: &str) {
    let program = site.subjects[result.index].client.program();
    let place = if result.is_relayed() {
        ", through dhcrelay"
    } else {
        ""
    };
    let responder = match (
        site.frontends,
        addresses(site, ACTIVE).contains(&result.trigger.from),
    ) {
        (Frontends::One | Frontends::Both, _) => "",
        (Frontends::Pair, true) => "; sent by the restarted frontend",
        (Frontends::Pair, false) => "; sent by the partner",
    };
    let took = result.replies.at.saturating_sub(result.trigger.at);
    site.add_row(
        program,
        &format!("{case}{place}"),
        Some(took),
        format!("{what}{responder}"),
    );
}

/// The addresses from which a frontend sends: on its own link, and to the relay.
fn addresses(site: &ClientSite<'_>, side: Side) -> [Ipv6Addr; 2] {
    [site.lab.link_local(side), site.lab.near_address(side)]
}
