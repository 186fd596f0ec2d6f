//! Runs every client program behind every relay arrangement.

use std::collections::BTreeSet;

use anyhow::{Context as _, Result, ensure};

use super::site::{ClientSite, Program};
use super::traffic::ReplySummary;
use crate::dhcp::kind;
use crate::netns::relays::{ARRANGEMENTS, Arrangement, arrange};
use crate::netns::{Ability, ClientMode};

/// Behind each arrangement, every program obtains an address and a prefix, renews them and, if supported, releases
/// them. Each Reply must traverse all of the relays. The active frontend is killed between obtaining and renewing.
///
/// # Errors
///
/// If a client is not answered, or a Reply takes a different path.
#[expect(
    clippy::too_many_lines,
    reason = "a scenario reads best from top to bottom"
)]
pub fn through_relays(site: &mut ClientSite<'_>) -> Result<()> {
    let lab = site.lab;
    let mut relays = Vec::new();
    let mut client_groups: Vec<Vec<usize>> = Vec::new();
    for (number, arrangement) in (1..).zip(&ARRANGEMENTS) {
        let running =
            arrange(lab, number, arrangement).with_context(|| format!("{arrangement:?}"))?;
        let mut clients = Vec::new();
        for program in Program::ALL {
            clients.push(site.subjects.len());
            site.add_at(
                lab.add_client_on(&running.bridge)?,
                program,
                ClientMode::Both,
            )?;
        }
        client_groups.push(clients);
        relays.push(running);
    }
    let since = site.now()?;
    for subject in &mut site.subjects {
        subject.client.start()?;
    }
    let pool = site.config().relayed_addresses;
    for (arrangement, clients) in ARRANGEMENTS.iter().zip(&client_groups) {
        let mut results = Vec::new();
        for index in clients {
            let replies = site
                .wait_obtained(*index, since)
                .with_context(|| format!("{arrangement:?}"))?;
            let in_pool = replies
                .leases
                .iter()
                .all(|lease| lease.length != 128 || pool.contains(*lease));
            ensure!(
                in_pool,
                "{:?} holds {:?}",
                site.subjects[*index],
                replies.leases
            );
            results.push(replies);
        }
        add_row(
            site,
            arrangement,
            "obtain",
            &results,
            "all programs, an address and a prefix each",
        )?;
    }
    let all: Vec<usize> = client_groups.iter().flatten().copied().collect();
    site.wait_recorded(&all, &["active"])?;

    site.kill_active()?;
    let since = site.now()?;
    let due = site.config().t2;
    for (arrangement, clients) in ARRANGEMENTS.iter().zip(&client_groups) {
        let mut results = Vec::new();
        for index in clients {
            results.push(
                site.wait_extended(*index, kind::RENEW, since, due)
                    .with_context(|| format!("{arrangement:?}"))?,
            );
        }
        add_row(
            site,
            arrangement,
            "renew",
            &results,
            "all programs, same leases",
        )?;
    }

    for (arrangement, clients) in ARRANGEMENTS.iter().zip(&client_groups) {
        let supported: Vec<usize> = clients
            .iter()
            .copied()
            .filter(|index| {
                site.subjects[*index]
                    .client
                    .unsupported_reason(Ability::Release)
                    .is_none()
            })
            .collect();
        let since = site.now()?;
        for index in &supported {
            site.subjects[*index].client.release()?;
        }
        site.wait_recorded(
            &supported,
            &["released", "pending_free", "free", "free_backup"],
        )?;
        let released = |index: &usize| {
            site.traffic
                .summarize_replies(site.subjects[*index].address, &[kind::RELEASE], since)
        };
        let results: Vec<ReplySummary> = supported.iter().map(released).collect();
        add_row(
            site,
            arrangement,
            "release",
            &results,
            "all programs that support it; recorded in the store",
        )?;
    }
    drop(relays);
    site.recover()
}

/// Adds a row for an arrangement, after checking that all answers came through all of its relays.
fn add_row(
    site: &mut ClientSite<'_>,
    arrangement: &Arrangement,
    step: &str,
    results: &[ReplySummary],
    note: &str,
) -> Result<()> {
    for replies in results {
        let levels = usize::from(arrangement.levels);
        ensure!(
            replies.levels == levels,
            "{arrangement:?}, {step}: {replies:?}"
        );
    }
    let took = results.iter().map(|replies| replies.wait).max();
    let from: BTreeSet<_> = results
        .iter()
        .flat_map(|replies| replies.from.iter().copied())
        .collect();
    let responder = site.responder_note(&from);
    let levels = if arrangement.levels == 1 {
        "one level"
    } else {
        "two levels"
    };
    let delivery = if arrangement.unicast {
        "unicast"
    } else {
        "multicast"
    };
    site.add_row(
        arrangement.name(),
        &format!("{levels}, {delivery}: {step}"),
        took,
        format!("{note}{responder}"),
    );
    Ok(())
}
