//! Driver for ISC `dhclient -6`.
//!
//! Pitfalls:
//! - It binds to a link-local address and exits if that is missing or tentative (the lab disables DAD).
//! - With `-N -P` it requests an address and a prefix in one exchange, and runs its script once for each.
//! - It leaves DAD to its script, and declines if that exits with 3 on BOUND6, REBIND6 or REBOOT6. Debian's script
//!   never does; this one waits for the kernel's result. With DAD enabled, the kernel removes a duplicate with a
//!   finite lifetime and flags an infinite one.
//! - Its DUID is stored with its leases; `-D LL` keeps it stable when they are lost.
//! - It cannot be forced to rebind while running. After SIGKILL (so that nothing is sent) and a restart with a prefix
//!   in its lease file, it sends a Rebind (RFC 9915 §18.2.12). With addresses only, it sends a Confirm.
//! - Releasing takes a second run with `-r` and the same files, after the first has exited. Contrary to RFC 9915
//!   §18.2.7, it sends one Release and exits without waiting or retransmitting.
//! - Paths must be absolute, and the lease file must exist.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};

use super::client::{Ability, ClientMode, DhcpClient, Message, ScriptedClient};
use super::event::{ClientEvent, RECORD, parse_events};
use super::lab::Lab;
use super::node::Node;
use super::process::Proc;
use crate::debian::{self, Program};

/// How long the program may take to end after its release.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(20);

/// Sets the leased address on the interface. Tests read the recorded events instead.
const APPLY: &str = r#"case "$reason" in
PREINIT6) ip link set "$interface" up ;;
BOUND6 | RENEW6 | REBIND6 | REBOOT6)
    if [ -n "$new_ip6_address" ]; then
        ip -6 addr replace "$new_ip6_address/128" dev "$interface" \
            valid_lft "$new_max_life" preferred_lft "$new_preferred_life"
        state() { ip -6 -o addr show dev "$interface" to "$new_ip6_address/128"; }
        while state | grep tentative | grep -q -v dadfailed; do sleep 0.05; done
        if ! state | grep -q -v dadfailed; then
            ip -6 addr del "$new_ip6_address/128" dev "$interface"
            exit 3
        fi
    fi ;;
EXPIRE6 | RELEASE6 | STOP6)
    if [ -n "$old_ip6_address" ]; then ip -6 addr del "$old_ip6_address/128" dev "$interface"; fi ;;
esac
exit 0
"#;

/// A `dhclient -6` in a namespace of the lab.
#[derive(Debug)]
pub struct Dhclient<'lab> {
    lab: &'lab Lab,
    node: Node,
    program: Program,
    mode: ClientMode,
    dir: PathBuf,
    running: Option<Proc>,
    past_output: String,
}

impl<'lab> Dhclient<'lab> {
    /// Prepares a client in the namespace of `node`; fetches the program if needed. Nothing is started yet.
    ///
    /// # Errors
    /// When the program is not available or files cannot be written.
    pub fn new(lab: &'lab Lab, node: Node, mode: ClientMode) -> Result<Self> {
        let program = debian::program("dhclient")?;
        let dir = lab.dir().join(format!("dhclient-{node}"));
        fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let client = Self {
            lab,
            node,
            program,
            mode,
            dir,
            running: None,
            past_output: String::new(),
        };
        // The IAID is derived from a random hardware address. As text it may contain a quotation mark, which dhclient
        // writes to its lease file but cannot parse.
        client.write(
            "config",
            "lease-id-format hex;\nalso request dhcp6.name-servers, dhcp6.domain-search;\n",
        )?;
        let events = client.dir.join("events");
        client.write(
            "script",
            &format!("#!/bin/sh\nevents={}\n{RECORD}{APPLY}", events.display()),
        )?;
        let script = client.dir.join("script");
        fs::set_permissions(&script, fs::Permissions::from_mode(0o755))
            .context("cannot make a script executable")?;
        Ok(client)
    }

    fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.dir.join(name);
        fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    }

    fn spawn(&self, extra_args: &[&str]) -> Result<Proc> {
        let mut argv = self.program.argv();
        argv.extend(["-6", "-d", "-v", "-D", "LL"].map(OsString::from));
        let mode_args: &[&str] = match self.mode {
            ClientMode::Address => &["-N"],
            ClientMode::Prefix => &["-P"],
            ClientMode::Both => &["-N", "-P"],
            ClientMode::Information => &["-S"],
        };
        argv.extend(mode_args.iter().map(OsString::from));
        argv.extend(extra_args.iter().map(OsString::from));
        for (option, name) in [
            ("-cf", "config"),
            ("-lf", "leases"),
            ("-pf", "pid"),
            ("-sf", "script"),
        ] {
            argv.extend([option.into(), self.dir.join(name).into_os_string()]);
        }
        argv.push("eth0".into());
        self.lab.spawn(self.node, &argv)
    }
}

impl DhcpClient for Dhclient<'_> {
    fn program(&self) -> &'static str {
        "dhclient -6"
    }

    fn unsupported_reason(&self, ability: Ability) -> Option<&'static str> {
        match ability {
            Ability::Confirm | Ability::Decline | Ability::Release => None,
            Ability::Reconfigure | Ability::ReconfigureOtherTypes | Ability::RefuseReplay => {
                Some("version 4.4.3 does not implement Reconfigure")
            }
        }
    }

    fn as_scripted(&mut self) -> Option<&mut dyn ScriptedClient> {
        Some(self)
    }

    fn start(&mut self) -> Result<()> {
        ensure!(self.running.is_none(), "dhclient is running already");
        for name in ["leases", "events"] {
            self.write(name, "")?;
        }
        self.past_output.clear();
        self.running = Some(self.spawn(&[])?);
        Ok(())
    }

    fn crash(&mut self) -> Result<()> {
        let mut process = self.running.take().context("dhclient is not running")?;
        if let Some(status) = process.status()? {
            anyhow::bail!(
                "dhclient exited unexpectedly ({status}): {}",
                process.output()
            );
        }
        process.kill()?;
        self.past_output += &process.output();
        Ok(())
    }

    fn has_exited(&mut self) -> Result<bool> {
        let Some(process) = &mut self.running else {
            return Ok(false);
        };
        let exited = process.status()?.is_some();
        if exited {
            self.past_output += &process.output();
            self.running = None;
        }
        Ok(exited)
    }

    fn restart(&mut self) -> Result<()> {
        ensure!(self.running.is_none(), "dhclient is running already");
        self.running = Some(self.spawn(&[])?);
        Ok(())
    }

    fn release(&mut self) -> Result<()> {
        self.crash()?;
        // The killed process left this file behind. With it, -r would signal whatever process has that id now.
        let pid_file = self.dir.join("pid");
        if pid_file.exists() {
            fs::remove_file(&pid_file)
                .with_context(|| format!("cannot remove {}", pid_file.display()))?;
        }
        let mut process = self.spawn(&["-r"])?;
        let status = process.wait_exit(RELEASE_TIMEOUT)?;
        self.past_output += &process.output();
        ensure!(
            status.success(),
            "dhclient -r failed ({status}): {}",
            process.output()
        );
        Ok(())
    }
}

impl ScriptedClient for Dhclient<'_> {
    fn rebind_now(&mut self) -> Result<()> {
        self.crash()?;
        self.restart()
    }

    fn sent(&self, message: Message) -> usize {
        let line = match message {
            Message::Solicit => "XMT: Solicit on",
            Message::Renew => "XMT: Renew on",
            Message::Rebind => "XMT: Rebind on",
            Message::Release => "XMT: Release on",
        };
        let current = self.running.as_ref().map(Proc::output).unwrap_or_default();
        self.past_output.matches(line).count() + current.matches(line).count()
    }

    fn events(&self) -> Result<Vec<ClientEvent>> {
        let path = self.dir.join("events");
        parse_events(
            &fs::read_to_string(&path)
                .with_context(|| format!("cannot read {}", path.display()))?,
        )
    }
}
