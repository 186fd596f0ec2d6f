//! Hanging or full disks, and power cuts: small loop-mounted ext4 images in a private mount namespace. Needs root.

use std::ffi::OsString;
use std::fs;
use std::io::{BufRead as _, BufReader, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};

/// Mounts a disk on each argument and keeps the namespace alive until stdin closes. Disabling extents prevents
/// preallocation, so RocksDB notices a full disk immediately. The disks are thawed even if the test is killed,
/// because a process writing to a frozen disk cannot exit.
const KEEPER: &str = r#"
trap '' INT TERM
for folder; do
    mkdir -p "$folder" && truncate -s 128M "$folder.image" &&
        mkfs.ext4 -q -F -O ^extent,^64bit "$folder.image" && mount -o loop "$folder.image" "$folder" || exit
done
echo mounted
cat
for folder; do fsfreeze -u "$folder" 2>/dev/null; done
"#;
/// An image lacks what is only in its file system's cache, which unmounting would write.
const POWER_CUT: &str = r#"
for folder; do cp "$folder.image" "$folder.cut" || exit; done
for folder; do
    umount "$folder" && mv "$folder.cut" "$folder.image" && mount -o loop "$folder.image" "$folder" || exit
done
cat /proc/sys/kernel/random/uuid >"$1.boot" && mount --bind "$1.boot" /proc/sys/kernel/random/boot_id
"#;
/// Hides the real machine's adapters and UUID.
const HARDWARE: &str = r#"
mount -t tmpfs none /sys/class && mkdir -p /sys/class/dmi/id && echo "$1" >/sys/class/dmi/id/product_uuid
"#;
const FILLER: &str = "filler";

/// One disk per directory. If a disk may be frozen, drop this before the processes that use it.
#[derive(Debug)]
pub struct Disks {
    keeper: Child,
}

impl Disks {
    /// Mounts an empty disk on each directory.
    ///
    /// # Errors
    ///
    /// Without root or loop devices.
    pub fn mount(dirs: &[PathBuf]) -> Result<Self> {
        let mut command = Command::new("unshare");
        command
            .args(["--mount", "--", "sh", "-c", KEEPER, "sh"])
            .args(dirs);
        let keeper = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut disks = Self {
            keeper: keeper.context("cannot run unshare")?,
        };
        let output = BufReader::new(disks.keeper.stdout.take().context("no output")?);
        let is_mounted = output
            .lines()
            .map_while(Result::ok)
            .any(|line| line == "mounted");
        ensure!(
            is_mounted,
            "no file system can be mounted here (it needs root and loop devices)"
        );
        Ok(disks)
    }

    /// The command prefix that runs a program in the disks' namespace.
    #[must_use]
    pub fn enter(&self) -> Vec<OsString> {
        [
            "nsenter",
            "--target",
            &self.keeper.id().to_string(),
            "--mount",
            "--",
        ]
        .map(OsString::from)
        .to_vec()
    }

    /// Makes every write to a disk hang.
    ///
    /// # Errors
    /// When the disk is frozen already.
    pub fn freeze(&self, dir: &Path) -> Result<()> {
        self.fsfreeze("--freeze", dir)
    }

    /// Resumes writes.
    ///
    /// # Errors
    ///
    /// If the disk is not frozen.
    pub fn thaw(&self, dir: &Path) -> Result<()> {
        self.fsfreeze("--unfreeze", dir)
    }

    /// Uses up all free space on a disk.
    ///
    /// # Errors
    ///
    /// On any I/O error other than a full disk.
    pub fn fill(&self, dir: &Path) -> Result<()> {
        let mut file =
            fs::File::create(self.host_path(dir).join(FILLER)).context("cannot fill the disk")?;
        let mut chunk: &[u8] = &[0; 64 * 1024];
        while !chunk.is_empty() {
            match file.write_all(chunk) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => {
                    chunk = &chunk[..chunk.len() / 2]
                }
                Err(error) => return Err(error).context("cannot fill the disk"),
            }
        }
        Ok(())
    }

    /// Undoes [`Self::fill`].
    ///
    /// # Errors
    ///
    /// If the disk was not filled.
    pub fn free(&self, dir: &Path) -> Result<()> {
        fs::remove_file(self.host_path(dir).join(FILLER)).context("cannot free the disk")
    }

    /// Deletes everything on a disk.
    ///
    /// # Errors
    /// When something cannot be deleted.
    pub fn wipe(&self, dir: &Path) -> Result<()> {
        for entry in fs::read_dir(self.host_path(dir))? {
            let path = entry?.path();
            let removed = if path.is_dir() {
                fs::remove_dir_all(&path)
            } else {
                fs::remove_file(&path)
            };
            removed.with_context(|| format!("cannot delete {}", path.display()))?;
        }
        Ok(())
    }

    /// Drops what has not been written back to the disks, and changes the boot ID. Kill their processes first.
    ///
    /// # Errors
    ///
    /// If a disk cannot be copied or mounted.
    pub fn cut_power(&self, dirs: &[PathBuf]) -> Result<()> {
        let enter = self.enter();
        let status = Command::new(&enter[0])
            .args(&enter[1..])
            .args(["sh", "-c", POWER_CUT, "sh"])
            .args(dirs)
            .status()?;
        ensure!(status.success(), "cannot cut the power: {status}");
        Ok(())
    }

    /// Sets the machine's UUID for the processes that start from now on.
    ///
    /// # Errors
    ///
    /// If nothing can be mounted below `/sys`.
    pub fn set_hardware(&self, uuid: &str) -> Result<()> {
        let enter = self.enter();
        let status = Command::new(&enter[0])
            .args(&enter[1..])
            .args(["sh", "-c", HARDWARE, "sh", uuid])
            .status()?;
        ensure!(status.success(), "cannot set the hardware: {status}");
        Ok(())
    }

    fn fsfreeze(&self, flag: &str, dir: &Path) -> Result<()> {
        let status = Command::new("fsfreeze")
            .arg(flag)
            .arg(self.host_path(dir))
            .status()?;
        ensure!(
            status.success(),
            "fsfreeze {flag} {}: {status}",
            dir.display()
        );
        Ok(())
    }

    /// The path by which a process outside the namespace reaches a disk.
    #[must_use]
    pub fn host_path(&self, dir: &Path) -> PathBuf {
        let mut path = OsString::from(format!("/proc/{}/root", self.keeper.id()));
        path.push(dir);
        path.into()
    }
}

impl Drop for Disks {
    fn drop(&mut self) {
        // Closes the keeper's input first.
        let _ = self.keeper.wait();
    }
}
