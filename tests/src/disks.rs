//! Disks that hang or are full: small ext4 file systems in files, in a mount namespace of their own. Needs root.

use std::ffi::OsString;
use std::fs;
use std::io::{BufRead as _, BufReader, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context as _, Result, ensure};

/// Mounts a disk on each argument, and keeps the namespace until its input ends. Without extents no file can reserve
/// space, so a full disk is full for RocksDB at once. The disks are thawed also if the test is killed, since a process
/// that writes to a frozen one cannot end.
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
const FILLER: &str = "filler";

/// A disk for each of some folders. Drop it before the processes that use it, if a disk may be frozen.
#[derive(Debug)]
pub struct Disks {
    keeper: Child,
}

impl Disks {
    /// Mounts an empty disk on each folder.
    ///
    /// # Errors
    /// Without root or without loop devices.
    pub fn mount(folders: &[PathBuf]) -> Result<Self> {
        let mut command = Command::new("unshare");
        command.args(["--mount", "--", "sh", "-c", KEEPER, "sh"]).args(folders);
        let keeper = command.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn();
        let mut disks = Self { keeper: keeper.context("cannot run unshare")? };
        let output = BufReader::new(disks.keeper.stdout.take().context("no output")?);
        let is_mounted = output.lines().map_while(Result::ok).any(|line| line == "mounted");
        ensure!(is_mounted, "no file system can be mounted here (it needs root and loop devices)");
        Ok(disks)
    }

    /// The words before a program that is to see the disks.
    #[must_use]
    pub fn enter(&self) -> Vec<OsString> {
        ["nsenter", "--target", &self.keeper.id().to_string(), "--mount", "--"].map(OsString::from).to_vec()
    }

    /// Makes every write to a disk hang.
    ///
    /// # Errors
    /// When the disk is frozen already.
    pub fn freeze(&self, folder: &Path) -> Result<()> {
        self.fsfreeze("--freeze", folder)
    }

    /// Lets the writes go on.
    ///
    /// # Errors
    /// When the disk is not frozen.
    pub fn thaw(&self, folder: &Path) -> Result<()> {
        self.fsfreeze("--unfreeze", folder)
    }

    /// Takes all free space of a disk.
    ///
    /// # Errors
    /// When the disk fails in another way.
    pub fn fill(&self, folder: &Path) -> Result<()> {
        let mut file = fs::File::create(self.outside(folder).join(FILLER)).context("cannot fill the disk")?;
        let mut piece: &[u8] = &[0; 64 * 1024];
        while !piece.is_empty() {
            match file.write_all(piece) {
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::StorageFull => piece = &piece[..piece.len() / 2],
                Err(error) => return Err(error).context("cannot fill the disk"),
            }
        }
        Ok(())
    }

    /// Gives that space back.
    ///
    /// # Errors
    /// When the disk was not filled.
    pub fn free(&self, folder: &Path) -> Result<()> {
        fs::remove_file(self.outside(folder).join(FILLER)).context("cannot free the disk")
    }

    /// Deletes everything on a disk.
    ///
    /// # Errors
    /// When something cannot be deleted.
    pub fn wipe(&self, folder: &Path) -> Result<()> {
        for entry in fs::read_dir(self.outside(folder))? {
            let path = entry?.path();
            let removed = if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            removed.with_context(|| format!("cannot delete {}", path.display()))?;
        }
        Ok(())
    }

    fn fsfreeze(&self, what: &str, folder: &Path) -> Result<()> {
        let status = Command::new("fsfreeze").arg(what).arg(self.outside(folder)).status()?;
        ensure!(status.success(), "fsfreeze {what} {}: {status}", folder.display());
        Ok(())
    }

    /// The path by which a process outside the namespace reaches a disk.
    fn outside(&self, folder: &Path) -> PathBuf {
        let mut path = OsString::from(format!("/proc/{}/root", self.keeper.id()));
        path.push(folder);
        path.into()
    }
}

impl Drop for Disks {
    fn drop(&mut self) {
        // Closes the keeper's input first.
        let _ = self.keeper.wait();
    }
}
