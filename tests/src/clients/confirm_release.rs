//! Confirm, on the same link or another, and Release.
//!
//! The clients obtained their leases in [`super::lifecycle`].

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::lifecycle::addresses;
use super::site::{ClientSite, TIMEOUT};
use super::traffic::Exchange;
use crate::dhcp::{kind, status};
use crate::netns::{Ability, ClientMode, Place, wait_until};

/// Reboots the clients that hold an address. Those that support Confirm must get Success; the others solicit and must
/// get the same address. The active frontend is killed while they are down.
///
/// # Errors
///
/// If a client gets any other response.
pub fn confirm(site: &mut ClientSite<'_>) -> Result<()> {
    let (supported, unsupported) = address_clients(site);
    let all = [&supported[..], &unsupported].concat();
    reboot(site, &all, None)?;

    let since = site.now()?;
    site.kill_active()?;
    for index in &all {
        site.subjects[*index].client.restart()?;
    }

    for index in &supported {
        let exchange = wait_for_reply(site, *index, kind::CONFIRM, since)?;
        let subject = &site.subjects[*index];
        ensure!(
            exchange.reply.status == Some(status::SUCCESS) && exchange.reply.ias.is_empty(),
            "{subject:?} received {:?}",
            exchange.reply
        );
        site.wait_configured(*index)?;
        add_row(
            site,
            *index,
            "confirm after reboot",
            &exchange,
            "Success, address used again",
        );
    }

    for index in &unsupported {
        let before = site.subjects[*index].held.clone();
        let replies = site.wait_obtained(*index, since)?;
        let subject = &site.subjects[*index];
        ensure!(
            replies.leases == before,
            "{subject:?} held {before:?}, now {:?}",
            replies.leases
        );
        let program = subject.client.program();
        let reason = subject.client.unsupported_reason(Ability::Confirm);
        let why = reason.unwrap_or_default();
        let responder = site.responder_note(&replies.from);
        let remark =
            format!("no Confirm: {why}; its Solicit was given the same address{responder}");
        site.add_row(program, "confirm after reboot", None, remark);
    }

    site.recover()
}

/// Reboots the clients that support Confirm on the relayed link. They must get NotOnLink and then an address on that
/// link. The active frontend is killed during the move.
///
/// # Errors
///
/// If a client gets any other response.
pub fn confirm_elsewhere(site: &mut ClientSite<'_>) -> Result<()> {
    let (supported, unsupported) = address_clients(site);
    reboot(site, &supported, Some(Place::Relayed))?;

    let since = site.now()?;
    site.kill_active()?;
    for index in &supported {
        site.subjects[*index].client.restart()?;
    }

    let pool = site.config().relayed_addresses;
    for index in &supported {
        let exchange = wait_for_reply(site, *index, kind::CONFIRM, since)?;
        let subject = &site.subjects[*index];
        ensure!(
            exchange.reply.status == Some(status::NOT_ON_LINK) && exchange.reply.ias.is_empty(),
            "{subject:?} received {:?}",
            exchange.reply
        );
        let replies = site.wait_obtained(*index, since)?;
        let subject = &site.subjects[*index];
        ensure!(
            replies.leases.iter().all(|lease| pool.contains(*lease)),
            "{subject:?} holds {:?}",
            replies.leases
        );
        add_row(
            site,
            *index,
            "confirm on another link",
            &exchange,
            "NotOnLink, then an address of that link",
        );
    }

    for index in unsupported {
        let subject = &site.subjects[index];
        let why = subject
            .client
            .unsupported_reason(Ability::Confirm)
            .unwrap_or_default();
        let program = subject.client.program();
        let remark = format!("not run: {why}");
        site.add_row(program, "confirm on another link", None, remark);
    }

    site.recover()
}

/// Kills the active frontend, has every client that supports it release its leases, and checks the store.
///
/// # Errors
///
/// If a client sends no Release, or its lease stays active.
pub fn release(site: &mut ClientSite<'_>) -> Result<()> {
    let since = site.now()?;
    site.kill_active()?;

    let all: Vec<usize> = (0..site.subjects.len()).collect();
    for (program, list) in site.by_program(&all) {
        let reason = site.subjects[list[0]]
            .client
            .unsupported_reason(Ability::Release);
        if let Some(why) = reason {
            site.add_row(program, "release", None, format!("not run: {why}"));
            continue;
        }

        for index in &list {
            let subject = &mut site.subjects[*index];
            let released = subject.client.release();
            released.with_context(|| format!("{subject:?} could not release"))?;
        }

        for index in &list {
            let exchange = wait_for_reply(site, *index, kind::RELEASE, since)?;
            let subject = &site.subjects[*index];
            let reply = &exchange.reply;
            ensure!(
                reply.status == Some(status::SUCCESS) && reply.ias.is_empty(),
                "{subject:?} received {reply:?}"
            );
        }

        site.wait_recorded(&list, &["released", "pending_free", "free", "free_backup"])?;
        let results: Vec<_> = list
            .iter()
            .map(|index| {
                (
                    *index,
                    site.traffic.summarize_replies(
                        site.subjects[*index].address,
                        &[kind::RELEASE],
                        since,
                    ),
                )
            })
            .collect();
        site.add_rows("release", &results, "recorded in the store");
    }

    site.recover()
}

/// The clients that hold only an address, in two lists: those that support Confirm, and the others.
fn address_clients(site: &ClientSite<'_>) -> (Vec<usize>, Vec<usize>) {
    let subjects = site.subjects.iter().enumerate();
    let indices = subjects
        .filter(|(_, subject)| subject.mode == ClientMode::Address)
        .map(|(index, _)| index);
    indices.partition(|index| {
        site.subjects[*index]
            .client
            .unsupported_reason(Ability::Confirm)
            .is_none()
    })
}

/// Simulates a power loss. With `place`, also moves the clients to that link.
fn reboot(site: &mut ClientSite<'_>, indices: &[usize], place: Option<Place>) -> Result<()> {
    for index in indices {
        let subject = &mut site.subjects[*index];
        ensure!(
            addresses(&subject.held).len() == 1,
            "{subject:?} holds {:?}",
            subject.held
        );
        subject.client.crash()?;
        site.lab.flush_addresses(subject.node)?;
        if let Some(place) = place {
            site.lab.move_client(subject.node, place)?;
        }
    }
    Ok(())
}

/// Waits for the first Reply to a client's messages of type `msg_type`.
fn wait_for_reply(
    site: &ClientSite<'_>,
    index: usize,
    msg_type: u8,
    since: Duration,
) -> Result<Exchange> {
    let subject = &site.subjects[index];
    wait_until(
        &format!("an answer to a message of type {msg_type} of {subject:?}"),
        TIMEOUT,
        || {
            Ok(site
                .traffic
                .first_exchange(subject.address, msg_type, since))
        },
    )
}

fn add_row(site: &mut ClientSite<'_>, index: usize, case: &str, exchange: &Exchange, what: &str) {
    let program = site.subjects[index].client.program();
    let responder = site.responder_note(&[exchange.from].into());
    let took = exchange.at.saturating_sub(exchange.since);
    site.add_row(program, case, Some(took), format!("{what}{responder}"));
}
