//! WIDE's `dhcp6c` as a client of the lab.
//!
//! Pitfalls:
//! - Its DUID is in `/var/lib/dhcpv6`, which is compiled in. It stores nothing else, so it solicits whenever it
//!   starts.
//! - It sends one message for each IA, never two IAs in one message. At SIGTERM it releases each IA in a message of
//!   its own.
//! - It accepts no T1 below three tenths and no T2 below half of the valid lifetime, and raises lower values to these.
//! - It sets addresses without a lifetime, does no duplicate address detection, and has no code that sends a Decline
//!   or a Confirm.

use anyhow::Result;

use super::client::{Ability, ClientMode, DhcpClient};
use super::daemon::{Daemon, PRIVATE_MOUNTS};
use super::lab::Lab;
use super::node::Node;
use crate::debian;

/// A `dhcp6c` in a namespace of the lab.
#[derive(Debug)]
pub struct Wide<'lab>(Daemon<'lab>);

impl<'lab> Wide<'lab> {
    /// Prepares a client in the namespace of `node`; fetches the program if needed. Nothing is started yet.
    ///
    /// # Errors
    /// When the program is not available or files cannot be written.
    pub fn new(lab: &'lab Lab, node: Node, mode: ClientMode) -> Result<Self> {
        let mut program = debian::program("dhcp6c")?.argv();
        program.extend(
            [
                "-D",
                "-f",
                "-c",
                "/etc/dhcp6c.conf",
                "-p",
                "/run/dhcp6c.pid",
                "eth0",
            ]
            .map(Into::into),
        );
        let daemon = Daemon::new(lab, node, "dhcp6c", PRIVATE_MOUNTS, program)?;
        let (sends, associations) = match mode {
            ClientMode::Address => ("send ia-na 1;\n", "id-assoc na 1 { };\n"),
            ClientMode::Prefix => ("send ia-pd 2;\n", "id-assoc pd 2 { };\n"),
            ClientMode::Both => (
                "send ia-na 1;\nsend ia-pd 2;\n",
                "id-assoc na 1 { };\nid-assoc pd 2 { };\n",
            ),
            ClientMode::Information => ("information-only;\n", ""),
        };
        let requests = "request domain-name-servers;\nrequest domain-name;\n";
        daemon.write(
            "etc/dhcp6c.conf",
            &format!("interface eth0 {{\n{sends}{requests}}};\n{associations}"),
        )?;
        std::fs::create_dir_all(daemon.dir().join("lib/dhcpv6"))?;
        Ok(Self(daemon))
    }
}

impl DhcpClient for Wide<'_> {
    fn program(&self) -> &'static str {
        "WIDE dhcp6c"
    }

    fn unsupported_reason(&self, ability: Ability) -> Option<&'static str> {
        match ability {
            Ability::Confirm => Some("it keeps no leases on disk and never sends a Confirm"),
            Ability::Decline => Some("it detects no duplicates and never sends a Decline"),
            Ability::Reconfigure | Ability::ReconfigureOtherTypes | Ability::RefuseReplay => {
                Some("it does not implement Reconfigure")
            }
            Ability::Release => None,
        }
    }

    fn start(&mut self) -> Result<()> {
        self.0.start()
    }

    fn crash(&mut self) -> Result<()> {
        self.0.crash()
    }

    fn has_exited(&mut self) -> Result<bool> {
        self.0.has_exited()
    }

    fn restart(&mut self) -> Result<()> {
        self.0.start()
    }

    fn release(&mut self) -> Result<()> {
        self.0.stop()
    }
}
