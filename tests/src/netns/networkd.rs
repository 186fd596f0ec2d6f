//! `systemd-networkd` as a client of the lab, DHCPv6 only, without systemd, D-Bus or udev.
//!
//! Pitfalls:
//! - It waits until udev reports that an interface is initialized, unless `/sys` is read-only: then it assumes that it
//!   runs in a container.
//! - It drops privileges to a user `systemd-network`. Here a private `/etc/passwd` makes this another name of root.
//! - Its DUID is made from the machine's id, so each client has an id of its own.
//! - It waits for the bus's socket to appear, and works without it until then.
//! - Without `WithoutRA=` it waits for a router's advertisement.
//! - Its timers for T1 and T2 may be ten seconds late. If T1 and T2 are closer together than that, it may send no
//!   Renew at all.
//! - As of version 252 it sends neither Release, Decline nor Confirm, and does not support Reconfigure. At SIGTERM it
//!   removes the addresses that it has set.

use std::fs;

use anyhow::{Context as _, Result, bail};

use super::client::{Ability, ClientMode, DhcpClient};
use super::daemon::Daemon;
use super::lab::Lab;
use super::node::Node;
use crate::debian;

const UNSUPPORTED_MESSAGE: &str = "version 252 has no code that sends one";
const UNSUPPORTED_RECONFIGURE: &str = "version 252 has no code for it";

/// Prepares `/run` and `/etc`, and makes `/sys` read-only so that it does not wait for udev.
const LAUNCH: &str = r#"mount -t tmpfs lab /run
mkdir -p /run/systemd/network /run/systemd/netif
cp "$folder/eth0.network" /run/systemd/network/
mkdir -p "$folder/etc"
for name in group nsswitch.conf ld.so.cache; do
    if [ -e "/etc/$name" ]; then cp "/etc/$name" "$folder/etc/"; fi
done
echo 'root:x:0:0::/:/bin/sh' > "$folder/etc/passwd"
echo 'systemd-network:x:0:0::/:/bin/sh' >> "$folder/etc/passwd"
mount --bind "$folder/etc" /etc
mount -o remount,ro,bind /sys
"#;

/// A `systemd-networkd` in a namespace of the lab.
#[derive(Debug)]
pub struct Networkd<'lab>(Daemon<'lab>);

impl<'lab> Networkd<'lab> {
    /// Prepares a client in the namespace of `node`; fetches the program if needed. Nothing is started yet.
    ///
    /// # Errors
    /// When the program is not available or files cannot be written.
    pub fn new(lab: &'lab Lab, node: Node, mode: ClientMode) -> Result<Self> {
        let mut program: Vec<_> = vec!["env".into()];
        program.extend(["SYSTEMD_LOG_LEVEL=debug", "SYSTEMD_LOG_TARGET=console"].map(Into::into));
        program.extend(debian::program("systemd-networkd")?.argv());
        let daemon = Daemon::new(lab, node, "systemd-networkd", LAUNCH, program)?;
        let first_message = if mode == ClientMode::Information {
            "information-request"
        } else {
            "solicit"
        };
        let yes_no = |yes: bool| if yes { "yes" } else { "no" };
        let address = yes_no(mode.has_address());
        let prefix = yes_no(mode.has_prefix());
        let config = format!(
            "[Match]\nName=eth0\n[Network]\nDHCP=ipv6\nIPv6AcceptRA=no\nLinkLocalAddressing=ipv6\n\
             [DHCPv6]\nWithoutRA={first_message}\nUseAddress={address}\nUseDelegatedPrefix={prefix}\n"
        );
        daemon.write("eth0.network", &config)?;
        let random =
            fs::read_to_string("/proc/sys/kernel/random/uuid").context("no random UUID")?;
        daemon.write(
            "etc/machine-id",
            &format!("{}\n", random.trim().replace('-', "")),
        )?;
        Ok(Self(daemon))
    }
}

impl DhcpClient for Networkd<'_> {
    fn program(&self) -> &'static str {
        "systemd-networkd"
    }

    fn unsupported_reason(&self, ability: Ability) -> Option<&'static str> {
        Some(match ability {
            Ability::Confirm | Ability::Decline | Ability::Release => UNSUPPORTED_MESSAGE,
            Ability::Reconfigure | Ability::ReconfigureOtherTypes | Ability::RefuseReplay => {
                UNSUPPORTED_RECONFIGURE
            }
        })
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
        bail!("systemd-networkd does not release")
    }
}
