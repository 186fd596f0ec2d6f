//! A virtual machine whose power can be cut: Debian's user-mode Linux, with ext4 on a block device.
//!
//! The guest has its own kernel, so killing it loses the page cache. It sees the host's files read-only, except for one
//! shared directory, to which it writes without a cache. Its only network is its own loopback interface.

use std::fs::{self, File};
use std::io::{BufRead as _, BufReader, Write as _};
use std::os::unix::fs::PermissionsExt as _;
use std::os::unix::process::CommandExt as _;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::mpsc::{self, Receiver};
use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use nix::sys::signal::{Signal, killpg};
use nix::unistd::Pid;

use crate::cluster::binary;

const IMAGE: &str = "disk.image";
const IMAGE_LEN: u64 = 2 << 30;
/// For one script. System calls are slow in the guest.
const TIMEOUT: Duration = Duration::from_secs(180);

/// Prepares the machine, then runs the scripts that are named on the console.
const INIT: &str = r#"
set -e
export PATH=/run/bin:/usr/sbin:/usr/bin:/sbin:/bin TMPDIR=/run HOME=/run
mount -t proc proc /proc
mount -t sysfs sys /sys
mount -t tmpfs run /run
mountpoint -q /dev || mount -t devtmpfs dev /dev
mkdir -p /dev/shm /run/bin /run/disk /run/shared /run/modules/lib
ln -s "$BINARY" /run/bin/leasehold

ln -s /usr/lib/uml/modules /run/modules/lib/modules
modprobe -d /run/modules ipv6
ip link set lo up

mount -t hostfs -o "$SHARED" shared /run/shared
mount -t ext4 /dev/ubda /run/disk
cd /run/disk

echo "exit status 0"
while read -r script; do
    status=0
    sh -e "/run/shared/$script.sh" </dev/null >"/run/shared/$script.out" 2>"/run/shared/$script.err" || status=$?
    echo "exit status $status"
done
"#;

/// A running guest. Dropping it cuts its power.
#[derive(Debug)]
pub struct Guest {
    kernel: Child,
    console: Receiver<String>,
    shared: PathBuf,
    scripts: u32,
}

impl Guest {
    /// Boots from the disk in `dir`, which is created if necessary. `shared` is the guest's `/run/shared`.
    ///
    /// # Errors
    /// If user-mode Linux is not installed or does not boot.
    pub fn boot(dir: &Path, shared: &Path) -> Result<Self> {
        let image = dir.join(IMAGE);
        if !image.exists() {
            File::create(&image)?.set_len(IMAGE_LEN)?;
            let status = Command::new("mkfs.ext4").arg("-q").arg(&image).status()?;
            ensure!(status.success(), "cannot format {}", image.display());
        }

        fs::create_dir_all(shared)?;
        let init = shared.join("init");
        let variables = format!(
            "BINARY='{}' SHARED='{}'",
            binary().display(),
            shared.display()
        );
        fs::write(&init, format!("#!/bin/sh\n{variables}{INIT}"))?;
        fs::set_permissions(&init, fs::Permissions::from_mode(0o755))?;

        let mut kernel = Command::new("linux.uml")
            .args([
                "mem=768M",
                "root=/dev/root",
                "rootfstype=hostfs",
                "ro",
                "quiet",
                "con=null",
                "con0=fd:0,fd:1",
            ])
            .arg(format!("ubda={}", image.display()))
            .arg(format!("init={}", init.display()))
            .arg(format!("uml_dir={}", shared.display()))
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .process_group(0)
            .spawn()
            .context("cannot run linux.uml; run `scripts/build/setup.sh guest`")?;

        let output = BufReader::new(kernel.stdout.take().context("no console")?);
        let (lines, console) = mpsc::channel();
        std::thread::spawn(move || {
            output
                .lines()
                .map_while(Result::ok)
                .try_for_each(|line| lines.send(line))
        });

        let guest = Self {
            kernel,
            console,
            shared: shared.to_owned(),
            scripts: 0,
        };
        guest.wait_status()?;
        Ok(guest)
    }

    /// Runs a shell script on the disk, and returns its output. `leasehold` is the binary under test.
    ///
    /// # Errors
    /// If a command fails, or on timeout.
    pub fn run(&mut self, script: &str) -> Result<String> {
        self.scripts += 1;
        let file = self.shared.join(self.scripts.to_string());
        fs::write(file.with_extension("sh"), script)?;
        writeln!(
            self.kernel.stdin.as_ref().context("no console")?,
            "{}",
            self.scripts
        )?;

        let status = self.wait_status().with_context(|| script.to_owned())?;
        let output = fs::read_to_string(file.with_extension("out"))?;
        let errors = fs::read_to_string(file.with_extension("err"))?;
        ensure!(
            status == 0,
            "`{script}` failed with status {status}:\n{output}{errors}"
        );
        Ok(output)
    }

    fn wait_status(&self) -> Result<u8> {
        let mut others = Vec::new();
        loop {
            let line = self.console.recv_timeout(TIMEOUT);
            let line =
                line.with_context(|| format!("the guest stopped after:\n{}", others.join("\n")))?;
            match line.trim().rsplit_once("exit status ") {
                Some((_, status)) => return Ok(status.parse()?),
                None => others.push(line),
            }
        }
    }
}

impl Drop for Guest {
    fn drop(&mut self) {
        // The group includes the guest's processes, and the helper that writes to the disk.
        let _ = killpg(
            Pid::from_raw(self.kernel.id().cast_signed()),
            Signal::SIGKILL,
        );
        let _ = self.kernel.wait();

        // The console closes when the last of them has exited.
        while self.console.recv_timeout(TIMEOUT).is_ok() {}
    }
}
