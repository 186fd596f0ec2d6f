//! Plans for a new cluster, and their exports, in `recovery/` in the data directory.
//!
//! A plan is saved as `plan.next`. At the next start the node moves its data aside, and only then renames the file to
//! `plan`, so a crash at any point repeats the move. The plan is removed once the cluster exists, so that it cannot
//! create a second one. All functions block.

use std::fs::{self, File};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER;
use leasehold_proto::v1::{RecoveryPlan, SavedPlan};
use leasehold_store_raft::rocks::{self, DiskLimits};
use prost::Message;

const ACTIVE: &str = "plan";
const NEXT: &str = "plan.next";
const EXPORT_PREFIX: &str = "export-";

#[derive(Clone, Debug)]
pub(crate) struct Plans {
    data_dir: PathBuf,
    dir: PathBuf,
}

/// The digest of the export that a plan restores, if any.
pub(crate) fn export_of(plan: &RecoveryPlan) -> Option<&[u8]> {
    Some(plan.restore.as_ref()?.export.as_slice()).filter(|digest| !digest.is_empty())
}

impl Plans {
    pub(crate) fn new(data_dir: &Path) -> Self {
        Self {
            data_dir: data_dir.to_owned(),
            dir: data_dir.join("recovery"),
        }
    }

    /// The plan with which the node started.
    pub(crate) fn active(&self) -> io::Result<Option<SavedPlan>> {
        self.read(ACTIVE)
    }

    /// The plan for the next start.
    pub(crate) fn next(&self) -> io::Result<Option<SavedPlan>> {
        self.read(NEXT)
    }

    /// The newer of the two.
    pub(crate) fn latest(&self) -> io::Result<Option<RecoveryPlan>> {
        Ok(self.next()?.or(self.active()?).and_then(|saved| saved.plan))
    }

    /// Durably saves a plan for the next start.
    pub(crate) fn save(&self, plan: &SavedPlan) -> io::Result<()> {
        let temp = self.temp_file()?;
        let mut file = File::create(&temp)?;
        file.write_all(&plan.encode_to_vec())?;
        file.sync_all()?;
        self.rename(&temp, &self.dir.join(NEXT))
    }

    /// Activates a newly saved plan, and returns the active one. The databases must be closed.
    pub(crate) fn activate(&self, limits: &DiskLimits) -> io::Result<Option<RecoveryPlan>> {
        if self.next()?.is_some() {
            if let Some(aside) =
                rocks::leave_cluster(&self.data_dir, limits).map_err(io::Error::other)?
            {
                tracing::info!(
                    event = "old_data_set_aside",
                    aside = %aside.display(),
                    "the previous cluster's data was set aside; delete it once the new cluster is backed up"
                );
            }
            self.rename(&self.dir.join(NEXT), &self.dir.join(ACTIVE))?;
        }
        self.latest()
    }

    /// Removes the active plan and its export.
    pub(crate) fn finish(&self) -> io::Result<()> {
        fs::remove_file(self.dir.join(ACTIVE))?;
        File::open(&self.dir)?.sync_all()?;
        self.remove_unused_exports()
    }

    /// Returns the path for a file that is being written.
    pub(crate) fn temp_file(&self) -> io::Result<PathBuf> {
        fs::create_dir_all(&self.dir)?;
        File::open(&self.data_dir)?.sync_all()?;
        let temp = self.dir.join("temp");
        if temp.exists() {
            fs::remove_file(&temp)?;
        }
        Ok(temp)
    }

    pub(crate) fn export_file(&self, digest: &[u8]) -> PathBuf {
        self.dir
            .join(format!("{EXPORT_PREFIX}{}", HEXLOWER.encode(digest)))
    }

    /// Keeps an uploaded file in place of earlier uploads.
    pub(crate) fn add_export(&self, file: &Path, digest: &[u8]) -> io::Result<()> {
        self.remove_unused_exports()?;
        self.rename(file, &self.export_file(digest))
    }

    /// The digests of the uploaded exports.
    pub(crate) fn exports(&self) -> Vec<Vec<u8>> {
        let digest = |name: &str| {
            HEXLOWER
                .decode(name.strip_prefix(EXPORT_PREFIX)?.as_bytes())
                .ok()
        };
        let files = fs::read_dir(&self.dir).into_iter().flatten().flatten();
        files
            .filter_map(|file| digest(file.file_name().to_str()?))
            .collect()
    }

    fn remove_unused_exports(&self) -> io::Result<()> {
        let plan = self.latest()?;
        let used = plan.as_ref().and_then(export_of);
        for digest in self.exports() {
            if Some(digest.as_slice()) != used {
                fs::remove_file(self.export_file(&digest))?;
            }
        }
        Ok(())
    }

    fn read(&self, name: &str) -> io::Result<Option<SavedPlan>> {
        let path = self.dir.join(name);
        let bytes = match fs::read(&path) {
            // This includes an inaccessible data directory, which is reported with a remedy when it is opened.
            Err(_) if !path.exists() => return Ok(None),
            result => result?,
        };

        let plan = SavedPlan::decode(bytes.as_slice()).map_err(|_| {
            let remedy = "remove it, start the node and run `leasehold recover`";
            io::Error::other(format!("{} is damaged; {remedy}", path.display()))
        })?;
        Ok(Some(plan))
    }

    fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        fs::rename(from, to)?;
        File::open(&self.dir)?.sync_all()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn interrupted_move_is_completed_once_and_keeps_the_history() {
        let dir = tempfile::tempdir().unwrap();
        let plans = Plans::new(dir.path());
        let limits = DiskLimits::default();
        let plan = Some(RecoveryPlan {
            cluster_id: 7,
            ..Default::default()
        });
        plans
            .save(&SavedPlan {
                plan: plan.clone(),
                call: None,
            })
            .unwrap();
        for name in ["replaced.tmp/log", "state-1", "history"] {
            fs::create_dir_all(dir.path().join(name)).unwrap();
        }

        assert_eq!(plans.activate(&limits).unwrap(), plan);
        fs::create_dir(dir.path().join("state-1")).unwrap();
        assert_eq!(plans.activate(&limits).unwrap(), plan);
        for name in ["replaced-1/log", "replaced-1/state-1", "history", "state-1"] {
            assert!(dir.path().join(name).exists(), "{name}");
        }

        plans.finish().unwrap();
        assert_eq!(plans.activate(&limits).unwrap(), None);
    }
}
