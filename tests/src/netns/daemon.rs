//! Runs a client or relay program in the foreground through a launcher script.
//!
//! The launcher mounts private directories over the program's compiled-in paths and then `exec`s it. It runs in the
//! mount namespace created by `ip netns exec`, so the host is unaffected. The program's directory outlives the
//! process.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::{Context as _, Result, bail, ensure};
use nix::sys::signal::Signal;

use super::lab::Lab;
use super::node::Node;
use super::process::Proc;

/// How long a program may take to exit after SIGTERM.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// Launcher commands that mount a tmpfs on `/run`, and subdirectories of the program's directory on `/var/lib` and
/// `/etc`. The files in `/etc` that libraries read are copied.
pub(super) const PRIVATE_MOUNTS: &str = r#"mkdir -p "$folder/etc" "$folder/lib"
for name in passwd group nsswitch.conf ld.so.cache; do
    if [ -e "/etc/$name" ]; then cp "/etc/$name" "$folder/etc/"; fi
done
mount -t tmpfs lab /run
mount --bind "$folder/etc" /etc
mount --bind "$folder/lib" /var/lib
"#;

/// A program in a namespace, whether it runs or not.
#[derive(Debug)]
pub(super) struct Daemon<'lab> {
    lab: &'lab Lab,
    node: Node,
    name: &'static str,
    dir: PathBuf,
    argv: Vec<OsString>,
    running: Option<Proc>,
}

impl<'lab> Daemon<'lab> {
    /// Prepares a program with its own directory. `prelude` holds shell commands to run before the `exec`, which can
    /// use `$folder`.
    pub(super) fn new(
        lab: &'lab Lab,
        node: Node,
        name: &'static str,
        prelude: &str,
        program: Vec<OsString>,
    ) -> Result<Self> {
        let dir = lab.dir().join(format!("{name}-{node}"));
        fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let launcher = dir.join("launch");
        let script = format!("#!/bin/sh\nset -e\nfolder=$1\nshift\n{prelude}exec \"$@\"\n");
        fs::write(&launcher, script)
            .with_context(|| format!("cannot write {}", launcher.display()))?;
        fs::set_permissions(&launcher, fs::Permissions::from_mode(0o755))
            .context("cannot make a script executable")?;
        let mut argv: Vec<OsString> = vec![launcher.into(), dir.clone().into()];
        argv.extend(program);
        Ok(Self {
            lab,
            node,
            name,
            dir,
            argv,
            running: None,
        })
    }

    /// Writes a file in the program's directory, creating parent directories.
    pub(super) fn write(&self, name: &str, text: &str) -> Result<()> {
        let path = self.dir.join(name);
        let parent = path.parent().unwrap_or(&self.dir);
        fs::create_dir_all(parent)
            .with_context(|| format!("cannot create {}", parent.display()))?;
        fs::write(&path, text).with_context(|| format!("cannot write {}", path.display()))
    }

    /// Removes a file from the program's directory if it exists.
    pub(super) fn remove(&self, name: &str) -> Result<()> {
        let path = self.dir.join(name);
        if path.exists() {
            fs::remove_file(&path).with_context(|| format!("cannot remove {}", path.display()))?;
        }
        Ok(())
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    pub(super) fn start(&mut self) -> Result<()> {
        ensure!(self.running.is_none(), "{} is running already", self.name);
        self.running = Some(self.lab.spawn(self.node, &self.argv)?);
        Ok(())
    }

    /// Waits until the output contains `text`.
    pub(super) fn wait_output(&mut self, text: &str, timeout: Duration) -> Result<()> {
        let process = self
            .running
            .as_mut()
            .with_context(|| format!("{} is not running", self.name))?;
        process.wait_output(text, timeout)
    }

    /// Everything that the running program has printed; empty if it does not run.
    pub(super) fn output(&self) -> String {
        self.running.as_ref().map(Proc::output).unwrap_or_default()
    }

    /// Kills the program. Fails if it has already exited.
    pub(super) fn crash(&mut self) -> Result<()> {
        self.take_running()?.kill()
    }

    /// Whether the program has exited on its own. If so, it can be started again.
    pub(super) fn has_exited(&mut self) -> Result<bool> {
        let Some(process) = &mut self.running else {
            return Ok(false);
        };
        let exited = process.status()?.is_some();
        if exited {
            self.running = None;
        }
        Ok(exited)
    }

    /// Sends SIGTERM and waits for the program to exit.
    pub(super) fn stop(&mut self) -> Result<()> {
        let mut process = self.take_running()?;
        process.signal(Signal::SIGTERM)?;
        process.wait_exit(STOP_TIMEOUT).map(drop)
    }

    fn take_running(&mut self) -> Result<Proc> {
        let mut process = self
            .running
            .take()
            .with_context(|| format!("{} is not running", self.name))?;
        if let Some(status) = process.status()? {
            bail!(
                "{} exited unexpectedly ({status}): {}",
                self.name,
                process.output()
            );
        }
        Ok(process)
    }
}
