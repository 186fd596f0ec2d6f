//! Decline, triggered by the client's own duplicate address detection.
//!
//! While the client is powered off, another host takes its address, which the server then assigns to the client
//! again. Leases are infinite because the kernel removes a duplicate address with a finite lifetime, which
//! `dibbler-client` cannot handle. An infinite one stays and is flagged.

use std::collections::BTreeSet;
use std::net::Ipv6Addr;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::lifecycle::addresses;
use super::site::{ClientSite, Program, TIMEOUT};
use crate::dhcp::{kind, status};
use crate::netns::{Ability, ClientMode, Place, wait_until};

/// Each client that supports Decline declines a duplicate and obtains another address, and the store quarantines the
/// first. The active frontend is killed between the Reply and the Decline.
///
/// # Errors
///
/// If a client or the store behaves differently.
pub fn decline(site: &mut ClientSite<'_>) -> Result<()> {
    for program in Program::ALL {
        site.add(program, ClientMode::Address)?;
    }
    let all: Vec<usize> = (0..site.subjects.len()).collect();
    let (supported, unsupported): (Vec<usize>, Vec<usize>) = all.into_iter().partition(|index| {
        site.subjects[*index]
            .client
            .unsupported_reason(Ability::Decline)
            .is_none()
    });
    for index in unsupported {
        let subject = &site.subjects[index];
        let why = subject
            .client
            .unsupported_reason(Ability::Decline)
            .unwrap_or_default();
        let program = subject.client.program();
        let note = format!("not run: {why}");
        site.add_row(program, "decline of a duplicate", None, note);
    }

    let since = site.now()?;
    for index in &supported {
        site.lab.enable_dad(site.subjects[*index].node)?;
        site.subjects[*index].client.start()?;
    }
    let mut duplicates: Vec<(usize, Ipv6Addr)> = Vec::new();
    for index in &supported {
        let replies = site.wait_obtained(*index, since)?;
        let address = addresses(&replies.leases)
            .first()
            .copied()
            .context("an address")?;
        duplicates.push((*index, address.address));
    }
    site.wait_recorded(&supported, &["active"])?;
    let rival = site.lab.add_client(Place::Direct)?;
    for (index, address) in &duplicates {
        let subject = &mut site.subjects[*index];
        subject.client.crash()?;
        site.lab.flush_addresses(subject.node)?;
        site.lab.add_address(rival, *address)?;
    }

    let since = site.now()?;
    for index in &supported {
        site.subjects[*index].client.start()?;
    }
    // Each client has its Reply, and none has found the duplicate yet: detection takes at least a second.
    for (index, address) in &duplicates {
        let subject = &site.subjects[*index];
        wait_until(
            &format!("{address} for {subject:?} once more"),
            TIMEOUT,
            || {
                let replies = site.traffic.summarize_replies(
                    subject.address,
                    &[kind::SOLICIT, kind::REQUEST],
                    since,
                );
                Ok(replies
                    .leases
                    .iter()
                    .any(|lease| lease.address == *address)
                    .then_some(()))
            },
        )?;
    }
    site.kill_active()?;
    for (index, address) in &duplicates {
        check_declined(site, *index, *address, since)?;
    }
    site.recover()
}

/// Checks one client after it was assigned the duplicate.
fn check_declined(
    site: &mut ClientSite<'_>,
    index: usize,
    duplicate: Ipv6Addr,
    since: Duration,
) -> Result<()> {
    let subject = &site.subjects[index];
    let exchange = wait_until(
        &format!("an answer to a Decline of {subject:?}"),
        TIMEOUT,
        || {
            Ok(site
                .traffic
                .first_exchange(subject.address, kind::DECLINE, since))
        },
    )?;
    ensure!(
        exchange.reply.status == Some(status::SUCCESS) && exchange.reply.ias.is_empty(),
        "{subject:?} received {:?}",
        exchange.reply
    );
    let mut died = false;
    let address = site.subjects[index].address;
    let others = wait_until("another address after a Decline", TIMEOUT, || {
        let client = &mut site.subjects[index].client;
        if client.has_exited()? {
            died = true;
            client.start()?;
        }
        let replies =
            site.traffic
                .summarize_replies(address, &[kind::SOLICIT, kind::REQUEST], exchange.at);
        let others: BTreeSet<_> = replies
            .leases
            .into_iter()
            .filter(|lease| lease.address != duplicate)
            .collect();
        Ok((!others.is_empty()).then_some(others))
    })?;
    site.subjects[index].held = others;
    site.wait_configured(index)?;
    site.wait_recorded(&[index], &["active"])?;
    let name = duplicate.to_string();
    wait_until(
        &format!("{name} to be ABANDONED in the store"),
        TIMEOUT,
        || {
            let Ok(states) = site.cluster.lease_states() else {
                return Ok(None);
            };
            Ok((states.get(&name).map(String::as_str) == Some("abandoned")).then_some(()))
        },
    )?;
    let program = site.subjects[index].client.program();
    let responder = site.responder_note(&[exchange.from].into());
    let took = exchange.at.saturating_sub(exchange.since);
    let restart_note = if died {
        "the program exited and was restarted, "
    } else {
        ""
    };
    let note = format!(
        "Success, {restart_note}another address used, the first one ABANDONED in the store{responder}"
    );
    site.add_row(program, "decline of a duplicate", Some(took), note);
    Ok(())
}
