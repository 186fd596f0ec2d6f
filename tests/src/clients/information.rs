//! Stateless configuration with Information-request.

use std::time::Duration;

use anyhow::{Result, ensure};

use super::site::{ClientSite, Program, TIMEOUT};
use crate::dhcp::{code, kind};
use crate::netns::{ClientMode, wait_until};

/// Every client must receive the DNS servers and no lease. The active frontend is killed on the first
/// Information-request.
///
/// # Errors
///
/// If a client gets any other result.
pub fn information(site: &mut ClientSite<'_>) -> Result<()> {
    for program in Program::ALL {
        site.add(program, ClientMode::Information)?;
    }

    let since = site.now()?;
    for subject in &mut site.subjects {
        subject.client.start()?;
    }
    site.kill_active_on(kind::INFORMATION_REQUEST, since, Duration::ZERO)?;

    for index in 0..site.subjects.len() {
        let subject = &site.subjects[index];
        let exchange = wait_until(&format!("information for {subject:?}"), TIMEOUT, || {
            Ok(site
                .traffic
                .first_exchange(subject.address, kind::INFORMATION_REQUEST, since))
        })?;
        ensure!(
            exchange.reply.ias.is_empty() && exchange.reply.option(code::DNS_SERVERS).is_some(),
            "{subject:?} received {:?}",
            exchange.reply
        );
        let program = subject.client.program();
        let responder = site.responder_note(&[exchange.from].into());
        let took = exchange.at.saturating_sub(exchange.since);
        site.add_row(
            program,
            "stateless information",
            Some(took),
            format!("DNS servers, no lease{responder}"),
        );
    }

    site.recover()
}
