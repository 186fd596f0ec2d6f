//! Many concurrent clients obtain, renew and rebind addresses, prefixes or both.
//!
//! All clients perform each step together, so a step costs only one wait. [`super::confirm_release`] continues from
//! here.

use std::collections::BTreeSet;
use std::time::Duration;

use anyhow::{Result, ensure};

use super::site::{ClientSite, Program};
use crate::dhcp::kind;
use crate::netns::{ClientMode, Node, Prefix, Side};

/// A firewall rule that drops direct Renews: UDP to port 547 with a first byte of 5.
const DROP_RENEWS: &str = "add rule inet lab in iifname \"eth0\" udp dport 547 @th,64,8 5 drop\n";

/// How late the timers of `systemd-networkd` may fire.
const TIMER_SLACK: Duration = Duration::from_secs(10);

/// Starts all clients. Each must get the leases it requests, from the right pools and without duplicates. The active
/// frontend is killed on the first Request.
///
/// # Errors
///
/// If a client does not get its leases, or the store does not record them.
pub fn obtain(site: &mut ClientSite<'_>, case: impl Fn(ClientMode) -> &'static str) -> Result<()> {
    let since = site.now()?;
    for subject in &mut site.subjects {
        subject.client.start()?;
    }
    site.kill_active_on(kind::REQUEST, since, Duration::ZERO)?;
    let all: Vec<usize> = (0..site.subjects.len()).collect();
    let mut results = Vec::new();
    for index in &all {
        results.push((*index, site.wait_obtained(*index, since)?));
    }
    check_leases(site)?;
    site.check_partner_answered(&results)?;
    site.wait_recorded(&all, &["active"])?;
    for mode in [ClientMode::Address, ClientMode::Prefix, ClientMode::Both] {
        let matching: Vec<_> = results
            .iter()
            .filter(|(index, _)| site.subjects[*index].mode == mode)
            .cloned()
            .collect();
        if !matching.is_empty() {
            let clients = matching.len() / site.by_program(&all).len();
            // Whether a client uses its prefix shows only when it renews it.
            let used = if mode.has_address() {
                "used, recorded"
            } else {
                "recorded"
            };
            let many = if clients == 1 {
                String::new()
            } else {
                format!("{clients} clients, distinct, ")
            };
            let note = format!("{many}{used}");
            site.add_rows(case(mode), &matching, &note);
        }
    }
    site.recover()
}

/// Checks that every lease lies in its pool and that no two clients have the same one.
fn check_leases(site: &ClientSite<'_>) -> Result<()> {
    let config = site.config();
    let mut seen = BTreeSet::new();
    for subject in &site.subjects {
        for lease in &subject.held {
            let pools = [
                config.direct_addresses,
                config.relayed_addresses,
                config.delegated,
            ];
            ensure!(
                pools.iter().any(|pool| pool.contains(*lease)),
                "{subject:?} holds {lease}, which is in no pool"
            );
            let length = if config.delegated.contains(*lease) {
                config.delegated_length
            } else {
                128
            };
            ensure!(
                lease.length == length,
                "{subject:?} holds {lease}, whose length is wrong"
            );
            ensure!(
                seen.insert(*lease),
                "{subject:?} holds {lease}, and so does another client"
            );
        }
        let expected =
            usize::from(subject.mode.has_address()) + usize::from(subject.mode.has_prefix());
        ensure!(
            subject.held.len() == expected,
            "{subject:?} holds {:?}",
            subject.held
        );
    }
    Ok(())
}

/// Each client's next Renew must extend its leases, with no Rebind before it. The active frontend is killed before
/// any Renew is due.
///
/// # Errors
///
/// If a Renew gets any other result.
pub fn renew(site: &mut ClientSite<'_>) -> Result<()> {
    let since = site.now()?;
    site.kill_active()?;
    let due = site.config().t1 + TIMER_SLACK;
    let mut results = Vec::new();
    for index in 0..site.subjects.len() {
        results.push((index, site.wait_extended(index, kind::RENEW, since, due)?));
        let subject = &site.subjects[index];
        let rebinds = site
            .traffic
            .count_sent(subject.address, kind::REBIND, since);
        ensure!(rebinds == 0, "{subject:?} had to rebind");
    }
    site.check_partner_answered(&results)?;
    site.add_rows("renew", &results, "same leases");
    site.recover()
}

/// Drops Renews until each client rebinds at T2, which must extend its leases. The active frontend is killed on the
/// first Rebind.
///
/// # Errors
///
/// If a Rebind is not answered.
pub fn rebind(site: &mut ClientSite<'_>) -> Result<()> {
    for side in [Side::A, Side::B] {
        site.lab.firewall(Node::Frontend(side), DROP_RENEWS)?;
    }
    let since = site.now()?;
    let due = site.config().t2 + TIMER_SLACK;
    site.kill_active_on(kind::REBIND, since, due)?;
    let mut results = Vec::new();
    for index in 0..site.subjects.len() {
        results.push((index, site.wait_extended(index, kind::REBIND, since, due)?));
    }
    for side in [Side::A, Side::B] {
        site.lab.heal(Node::Frontend(side))?;
    }
    site.check_partner_answered(&results)?;
    site.add_rows("rebind", &results, "at T2, same leases");
    site.recover()
}

/// Adds clients of every program: one for an address, one for a prefix, and one for both.
///
/// # Errors
/// When a program or a namespace is not available.
pub fn add_all_clients(site: &mut ClientSite<'_>) -> Result<()> {
    for mode in [ClientMode::Address, ClientMode::Prefix, ClientMode::Both] {
        for program in Program::ALL {
            site.add(program, mode)?;
        }
    }
    Ok(())
}

/// Filters out delegated prefixes.
pub(super) fn addresses(leases: &BTreeSet<Prefix>) -> Vec<Prefix> {
    leases
        .iter()
        .filter(|lease| lease.length == 128)
        .copied()
        .collect()
}
