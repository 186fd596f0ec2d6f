//! A machine with its own network namespace and disk.

use std::ffi::OsString;
use std::path::{Path, PathBuf};
use std::time::Duration;

use anyhow::Result;
use leasehold_tests::cluster::binary;
use leasehold_tests::disks::Disks;
use leasehold_tests::netns::{Lab, Node, Proc, Side};
use nix::sys::signal::Signal;

pub(super) struct Machine<'lab> {
    pub(super) lab: &'lab Lab,
    pub(super) side: Side,
    /// Where the disk is mounted.
    pub(super) dir: PathBuf,
    pub(super) services: Vec<Proc>,
    disk: Disks,
}

impl<'lab> Machine<'lab> {
    pub(super) fn new(lab: &'lab Lab, side: Side) -> Result<Self> {
        let dir = lab.dir().join(format!("machine-{side:?}"));
        let disk = Disks::mount(std::slice::from_ref(&dir))?;
        Ok(Self {
            lab,
            side,
            dir,
            services: Vec::new(),
            disk,
        })
    }

    pub(super) fn node(&self) -> Node {
        Node::Frontend(self.side)
    }

    /// The names of its store node and frontend.
    pub(super) fn names(&self) -> [&'static str; 2] {
        match self.side {
            Side::A => ["store-1", "fe-a"],
            Side::B => ["store-2", "fe-b"],
        }
    }

    /// Runs a script on the disk. `$0` is the Leasehold binary.
    pub(super) fn run(&self, script: &str) -> Result<String> {
        self.lab.run(self.node(), &self.shell(script))
    }

    /// Starts a command, in which `$@` stands for `arguments`.
    pub(super) fn spawn(&self, command: &str, arguments: &[OsString]) -> Result<Proc> {
        self.lab.spawn(
            self.node(),
            &[&self.shell(&format!("exec {command}")), arguments].concat(),
        )
    }

    fn shell(&self, script: &str) -> Vec<OsString> {
        let script = format!(
            "cd '{}'; export XDG_CONFIG_HOME=$PWD; {script}",
            self.dir.display()
        );
        let mut argv = self.disk.enter();
        argv.extend(["sh".into(), "-ec".into(), script.into(), binary().into()]);
        argv
    }

    pub(super) fn stop(&mut self) -> Result<()> {
        while let Some(mut service) = self.services.pop() {
            service.signal(Signal::SIGTERM)?;
            service.wait_exit(Duration::from_secs(30))?;
        }
        Ok(())
    }

    /// No connection is closed or refused.
    pub(super) fn power_off(&mut self) -> Result<()> {
        self.lab.cut(self.node(), "eth0")?;
        self.lab.cut(self.node(), "eth1")?;
        self.services.clear();
        Ok(())
    }

    /// Copies the disk as a hypervisor would, while the machine is paused.
    pub(super) fn save_image(&mut self, image: &Path) -> Result<()> {
        self.signal_all(Signal::SIGSTOP);
        let copied = self.run(&format!("cp -a . '{}'", image.display()));
        self.signal_all(Signal::SIGCONT);
        copied.map(drop)
    }

    fn signal_all(&mut self, signal: Signal) {
        for service in &mut self.services {
            // A service may have exited.
            let _ = service.signal(signal);
        }
    }

    /// Replaces the disk's contents with an image, or with nothing. The services stay stopped.
    pub(super) fn load_image(&mut self, image: Option<&Path>) -> Result<()> {
        self.services.clear();
        self.disk.wipe(&self.dir)?;
        if let Some(image) = image {
            self.run(&format!("cp -a '{}/.' .", image.display()))?;
        }
        self.power_cycle()
    }

    /// Neither server syncs a lease before its Reply, so the power fails after the kernel's next writeback.
    pub(super) fn power_cycle(&mut self) -> Result<()> {
        self.run("sync -f .")?;
        self.services.clear();
        self.disk.cut_power(std::slice::from_ref(&self.dir))
    }
}
