//! Driver for `dibbler-client`.
//!
//! Pitfalls:
//! - `/etc/dibbler/client.conf` and `/var/lib/dibbler` are compiled in; both are mapped to the client's directory.
//! - It loads its leases from `client-AddrMgr.xml` at startup, then confirms an address but solicits a prefix again.
//! - A few seconds after adding an address, it checks once whether it is tentative. By then the kernel has removed a
//!   duplicate with a finite lifetime, which the client treats as "inconclusive", keeping the lease. So it declines
//!   only infinite addresses, which remain tentative.
//! - It segfaults shortly after sending a Decline (version 1.0.1).
//! - On SIGTERM it releases and exits, with or without a Reply. It may take a second to notice the signal.
//! - Without `auth-protocol` it renews on any Reconfigure. With it but without `auth-methods`, it segfaults before
//!   sending anything. It prints the received and expected digests, and ignores a Reconfigure if they differ. It
//!   never compares replay values, even if configured to.
//! - It reuses one transaction ID for different messages.

use anyhow::Result;

use super::client::{Ability, ClientMode, DhcpClient, Verdicts};
use super::daemon::{Daemon, PRIVATE_MOUNTS};
use super::lab::Lab;
use super::node::Node;
use crate::debian;

/// Enables Reconfigure Accept and key verification.
const RECONFIGURE: &str =
    "reconfigure-accept 1\nauth-protocol reconfigure-key\nauth-methods digest-hmac-md5\n";

/// A `dibbler-client` in a namespace of the lab.
#[derive(Debug)]
pub struct Dibbler<'lab>(Daemon<'lab>);

impl<'lab> Dibbler<'lab> {
    /// Prepares a client in the namespace of `node`; fetches the program if needed. Nothing is started yet.
    ///
    /// # Errors
    /// When the program is not available or files cannot be written.
    pub fn new(lab: &'lab Lab, node: Node, mode: ClientMode) -> Result<Self> {
        let mut program = debian::program("dibbler-client")?.argv();
        program.push("run".into());
        let daemon = Daemon::new(lab, node, "dibbler-client", PRIVATE_MOUNTS, program)?;
        let mode_config = match mode {
            ClientMode::Address => "ia\n",
            ClientMode::Prefix => "pd\n",
            ClientMode::Both => "ia\npd\n",
            ClientMode::Information => "stateless\n",
        };
        let config = format!(
            "log-level 8\nlog-mode full\nduid-type duid-ll\n{RECONFIGURE}\
             iface eth0 {{\n{mode_config}option dns-server\noption domain\n}}\n"
        );
        daemon.write("etc/dibbler/client.conf", &config)?;
        std::fs::create_dir_all(daemon.dir().join("lib/dibbler"))?;
        Ok(Self(daemon))
    }
}

impl DhcpClient for Dibbler<'_> {
    fn program(&self) -> &'static str {
        "dibbler-client"
    }

    fn unsupported_reason(&self, ability: Ability) -> Option<&'static str> {
        match ability {
            Ability::ReconfigureOtherTypes => {
                Some("version 1.0.1 sends a Renew, whatever it is asked for")
            }
            Ability::RefuseReplay => Some("version 1.0.1 compares no replay values"),
            Ability::Confirm | Ability::Decline | Ability::Release | Ability::Reconfigure => None,
        }
    }

    fn verdicts(&self) -> Verdicts {
        let output = self.0.output();
        let digests = |label: &str| -> Vec<String> {
            output
                .lines()
                .filter_map(|line| Some(line.split_once(label)?.1.trim().to_owned()))
                .collect()
        };
        let received = digests("Auth:received digest:");
        let expected = digests("Auth:  proper digest:");
        let accepted = received
            .iter()
            .zip(&expected)
            .filter(|(received, expected)| received == expected)
            .count();
        Verdicts {
            accepted,
            refused: received.len().min(expected.len()) - accepted,
        }
    }

    fn start(&mut self) -> Result<()> {
        self.0.remove("lib/dibbler/client-AddrMgr.xml")?;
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
