//! Driver for Roy Marples' `dhcpcd`, DHCPv6 only.
//!
//! Pitfalls:
//! - `/var/lib/dhcpcd` (DUID, leases) and `/run/dhcpcd` (pid, sockets) are compiled in. In the mount namespace of `ip
//!   netns exec`, the launcher mounts a tmpfs on `/var/lib` and `/run`, and a lab directory on `/var/lib/dhcpcd`. The
//!   binary is copied first, since these mounts could hide it.
//! - If a user `dhcpcd` exists, it drops privileges and chroots. For uniform behaviour, an `/etc/passwd` without that
//!   user is mounted; it then prints `no such user` and continues.
//! - Without `noipv6rs` it waits for a Router Advertisement before soliciting. `nodev` disables udev.
//! - SIGHUP restarts it from its lease, which with a prefix means a Rebind (script reason RECONFIGURE, then REBIND6).
//!   On SIGALRM it sends one Release and exits without waiting. On SIGTERM it removes its addresses and sends
//!   nothing.
//! - It leaves DAD to the kernel and ignores the result (9.4.1). If a duplicate stays tentative, it keeps waiting for
//!   DAD to finish. If the kernel removed the duplicate, it re-adds the address on renewal.
//! - It sends Reconfigure Accept only if configured to request that option, and then requests only options listed by
//!   their DHCPv6 names. It checks a Reconfigure's digest, and that the replay value differs from the last one (9.4.1
//!   should refuse any value that is not higher, but its comparison ignores the sign).
//! - It delays its first Solicit by up to a second (RFC 9915 §18.2.1, SOL_MAX_DELAY).

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::Signal;

use super::client::{Ability, ClientMode, DhcpClient, Message, ScriptedClient, Verdicts};
use super::event::{ClientEvent, RECORD, parse_events};
use super::lab::Lab;
use super::node::Node;
use super::process::Proc;
use crate::debian;

/// How long the program may take to end after its release.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(20);

/// DHCPv6 only, with no effects outside the lab. The IA settings are appended.
const CONFIG: &str = "duid\nipv6only\nnoipv6rs\nnodev\nnohook resolv.conf, hostname, timesyncd\n\
    option dhcp6_name_servers, dhcp6_domain_search, dhcp6_reconfigure_accept\ninterface eth0\nipv6\n";

/// Mounts over the compiled-in directories and `exec`s the program. `$1` is the client's directory.
const LAUNCH: &str = r#"#!/bin/sh
set -e
folder=$1
shift
mount -t tmpfs lab /var/lib
mkdir /var/lib/dhcpcd
mount --bind "$folder/lib" /var/lib/dhcpcd
mount -t tmpfs lab /run
mkdir /run/dhcpcd
grep -v -E '^_?dhcpcd:' /etc/passwd > "$folder/passwd"
mount --bind "$folder/passwd" /etc/passwd
exec "$@"
"#;

/// A `dhcpcd` in a namespace of the lab.
#[derive(Debug)]
pub struct Dhcpcd<'lab> {
    lab: &'lab Lab,
    node: Node,
    argv: Vec<OsString>,
    dir: PathBuf,
    running: Option<Proc>,
    past_output: String,
}

impl<'lab> Dhcpcd<'lab> {
    /// Prepares a client in the namespace of `node`; fetches the program if needed. Nothing is started yet.
    ///
    /// # Errors
    /// When the program is not available or files cannot be written.
    pub fn new(lab: &'lab Lab, node: Node, mode: ClientMode) -> Result<Self> {
        let program = debian::program("dhcpcd")?;
        let dir = lab.dir().join(format!("dhcpcd-{node}"));
        fs::create_dir_all(dir.join("lib"))
            .with_context(|| format!("cannot create {}", dir.display()))?;
        let copy = dir.join("dhcpcd");
        fs::copy(program.path(), &copy)
            .with_context(|| format!("cannot copy {}", program.path().display()))?;
        let events = dir.join("events");
        let script = format!("#!/bin/sh\nevents={}\n{RECORD}exit 0\n", events.display());
        let mode_config = match mode {
            ClientMode::Address => "ia_na 1\n",
            ClientMode::Prefix => "ia_pd 2\n",
            ClientMode::Both => "ia_na 1\nia_pd 2\n",
            ClientMode::Information => "inform6\n",
        };
        let config = format!("{CONFIG}{mode_config}");
        for (name, text) in [
            ("config", config.as_str()),
            ("launch", LAUNCH),
            ("script", &script),
        ] {
            let path = dir.join(name);
            fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))?;
            fs::set_permissions(&path, fs::Permissions::from_mode(0o755))
                .with_context(|| format!("cannot make {} executable", path.display()))?;
        }
        let mut argv: Vec<OsString> = vec![dir.join("launch").into(), dir.clone().into()];
        argv.push(copy.into());
        argv.extend(["-6", "-B", "-d", "-f"].map(OsString::from));
        argv.extend([
            dir.join("config").into(),
            "-c".into(),
            dir.join("script").into(),
            "eth0".into(),
        ]);
        Ok(Self {
            lab,
            node,
            argv,
            dir,
            running: None,
            past_output: String::new(),
        })
    }
}

impl Dhcpcd<'_> {
    /// Everything that it has printed since [`DhcpClient::start`].
    fn output(&self) -> String {
        self.past_output.clone() + &self.running.as_ref().map(Proc::output).unwrap_or_default()
    }
}

impl DhcpClient for Dhcpcd<'_> {
    fn program(&self) -> &'static str {
        "dhcpcd"
    }

    fn unsupported_reason(&self, ability: Ability) -> Option<&'static str> {
        match ability {
            Ability::Decline => {
                Some("version 9.4.1 ignores the result of duplicate address detection")
            }
            Ability::ReconfigureOtherTypes => Some(
                "version 9.4.1 ignores one for Rebind, and for Information-request while bound",
            ),
            Ability::Confirm | Ability::Release | Ability::Reconfigure | Ability::RefuseReplay => {
                None
            }
        }
    }

    fn verdicts(&self) -> Verdicts {
        let output = self.output();
        Verdicts {
            accepted: output.matches("validated using").count(),
            refused: output.matches("authentication failed from").count(),
        }
    }

    fn as_scripted(&mut self) -> Option<&mut dyn ScriptedClient> {
        Some(self)
    }

    fn start(&mut self) -> Result<()> {
        ensure!(self.running.is_none(), "dhcpcd is running already");
        let lease = self.dir.join("lib/eth0.lease6");
        if lease.exists() {
            fs::remove_file(&lease)
                .with_context(|| format!("cannot remove {}", lease.display()))?;
        }
        fs::write(self.dir.join("events"), "").context("cannot write the event file")?;
        self.past_output.clear();
        self.running = Some(self.lab.spawn(self.node, &self.argv)?);
        Ok(())
    }

    fn crash(&mut self) -> Result<()> {
        let mut process = self.running.take().context("dhcpcd is not running")?;
        if let Some(status) = process.status()? {
            anyhow::bail!(
                "dhcpcd exited unexpectedly ({status}): {}",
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
        ensure!(self.running.is_none(), "dhcpcd is running already");
        self.running = Some(self.lab.spawn(self.node, &self.argv)?);
        Ok(())
    }

    fn release(&mut self) -> Result<()> {
        let mut process = self.running.take().context("dhcpcd is not running")?;
        process.signal(Signal::SIGALRM)?;
        process.wait_exit(RELEASE_TIMEOUT)?;
        self.past_output += &process.output();
        ensure!(
            self.sent(Message::Release) > 0,
            "dhcpcd sent no Release:\n{}",
            process.output()
        );
        Ok(())
    }
}

impl ScriptedClient for Dhcpcd<'_> {
    fn rebind_now(&mut self) -> Result<()> {
        self.running
            .as_mut()
            .context("dhcpcd is not running")?
            .signal(Signal::SIGHUP)
    }

    fn sent(&self, message: Message) -> usize {
        let pattern = match message {
            Message::Solicit => "casting SOLICIT6 (",
            Message::Renew => "casting RENEW6 (",
            Message::Rebind => "casting REBIND6 (",
            Message::Release => "casting RELEASE6 (",
        };
        self.output().matches(pattern).count()
    }

    fn events(&self) -> Result<Vec<ClientEvent>> {
        let path = self.dir.join("events");
        parse_events(
            &fs::read_to_string(&path)
                .with_context(|| format!("cannot read {}", path.display()))?,
        )
    }
}
