//! The interface between tests and DHCPv6 clients.
//!
//! Every driver implements [`DhcpClient`]. Drivers for programs that report changes to a hook script also implement
//! [`ScriptedClient`], which returns obtained or extended leases as an [`Outcome`].

use std::net::Ipv6Addr;
use std::time::Duration;

use anyhow::{Context as _, Result};

use super::event::{ClientEvent, Prefix, Reason};
use super::wait_until;

/// Message types that a client logs when it sends them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Message {
    Solicit,
    Renew,
    Rebind,
    Release,
}

/// An address and a prefix that a client holds, as last reported.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Outcome {
    /// When the later of the two was reported, as time since boot.
    pub at: Duration,
    /// The address of the IA_NA.
    pub address: Ipv6Addr,
    /// The prefix of the IA_PD.
    pub prefix: Prefix,
    /// The address's valid lifetime, seconds.
    pub valid_secs: u32,
    /// The server's DUID.
    pub server_id: Vec<u8>,
    pub dns_servers: Vec<Ipv6Addr>,
    /// Search list, without trailing dots.
    pub dns_search: Vec<String>,
}

/// What a client requests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum ClientMode {
    /// One address: an IA_NA.
    Address,
    /// One prefix: an IA_PD.
    Prefix,
    /// One of each.
    Both,
    /// Configuration only, by Information-request.
    Information,
}

impl ClientMode {
    pub fn has_address(self) -> bool {
        matches!(self, Self::Address | Self::Both)
    }

    pub fn has_prefix(self) -> bool {
        matches!(self, Self::Prefix | Self::Both)
    }
}

/// Abilities that some programs lack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Ability {
    /// Sends a Confirm for an address that it finds in its files when it starts (RFC 9915 §18.2.3).
    Confirm,
    /// Sends a Decline for an address that duplicate address detection finds in use (RFC 9915 §18.2.8).
    Decline,
    /// Sends a Release on shutdown (RFC 9915 §18.2.7).
    Release,
    /// Accepts Reconfigure, and sends a Renew when a Reconfigure asks for one (RFC 9915 §18.2.11).
    Reconfigure,
    /// Sends a Rebind or an Information-request when a Reconfigure asks for one.
    ReconfigureOtherTypes,
    /// Refuses a Reconfigure that it has received before (RFC 9915 §20.3).
    RefuseReplay,
}

/// Counts of accepted and refused Reconfigures, from a client's log.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Verdicts {
    /// How many had a valid digest and were accepted.
    pub accepted: usize,
    /// How many it refused for their digest or replay value.
    pub refused: usize,
}

/// A client on `eth0` of its namespace.
pub trait DhcpClient {
    /// The program's name, for tables.
    fn program(&self) -> &'static str;

    /// Why the program cannot do something, or `None` if it can.
    fn unsupported_reason(&self, ability: Ability) -> Option<&'static str>;

    /// What the client has logged about Reconfigures since it was started; all zero if it does not support them.
    fn verdicts(&self) -> Verdicts {
        Verdicts::default()
    }

    /// The client's own reports, if its program has a hook script.
    fn as_scripted(&mut self) -> Option<&mut dyn ScriptedClient> {
        None
    }

    /// Starts the client without a lease, so that it solicits. If it had a DUID before, it keeps it.
    ///
    /// # Errors
    /// When it runs already or cannot be started.
    fn start(&mut self) -> Result<()>;

    /// Kills the client as a power loss would: it sends nothing and keeps its files.
    ///
    /// # Errors
    ///
    /// If it is not running or has already exited.
    fn crash(&mut self) -> Result<()>;

    /// Whether the client has exited on its own. If so, it can be started again.
    ///
    /// # Errors
    ///
    /// If its status cannot be read.
    fn has_exited(&mut self) -> Result<bool>;

    /// Starts a client that has crashed, with the files that it left.
    ///
    /// # Errors
    /// When it runs already or cannot be started.
    fn restart(&mut self) -> Result<()>;

    /// Makes the client release its leases, and waits for it to exit.
    ///
    /// # Errors
    ///
    /// If it is not running, does not support Release, or times out.
    fn release(&mut self) -> Result<()>;
}

/// A client that records every change through a hook script, and can be forced to rebind.
pub trait ScriptedClient: DhcpClient {
    /// Makes the client send a Rebind now for what it holds.
    ///
    /// # Errors
    /// When it is not running or cannot be restarted.
    fn rebind_now(&mut self) -> Result<()>;

    /// How often the client has sent a message since [`DhcpClient::start`].
    fn sent(&self, message: Message) -> usize;

    /// All runs of the client's script since [`DhcpClient::start`], oldest first.
    ///
    /// # Errors
    /// When the record cannot be read.
    fn events(&self) -> Result<Vec<ClientEvent>>;

    /// Waits until events with `reason`, after the first `since` events, have reported an address and a prefix.
    ///
    /// # Errors
    ///
    /// On timeout. The error includes the events.
    fn wait_for(&self, since: usize, reason: &Reason, timeout: Duration) -> Result<Outcome> {
        let what = format!("{reason:?} in {}", self.program());
        let outcome = wait_until(&what, timeout, || {
            Ok(outcome(self.events()?.get(since..), reason))
        });
        outcome.with_context(|| {
            format!(
                "events since then: {:#?}",
                self.events().unwrap_or_default().get(since..)
            )
        })
    }
}

/// The address and the prefix last reported by events with `reason`, once both are known.
fn outcome(events: Option<&[ClientEvent]>, reason: &Reason) -> Option<Outcome> {
    let matching = || {
        events
            .unwrap_or_default()
            .iter()
            .rev()
            .filter(|event| event.reason == *reason)
    };
    let with_address = matching().find(|event| event.address.is_some())?;
    let with_prefix = matching().find(|event| event.prefix.is_some())?;
    Some(Outcome {
        at: with_address.at.max(with_prefix.at),
        address: with_address.address?,
        prefix: with_prefix.prefix?,
        valid_secs: with_address.valid_secs?,
        server_id: with_address.server_id.clone(),
        dns_servers: with_address.dns_servers.clone(),
        dns_search: with_address.dns_search.clone(),
    })
}
