//! The file given to `store --restore`.
//!
//! With `bootstrap = false`, an export creates only one cluster. Otherwise an option left in a unit file would silently
//! restore old data after the next disk loss. The node that performs the restore records that in `FILE.restored`,
//! which outlives the data directory. One record is enough, because bootstrapping requires all nodes.

use std::fs::{File, OpenOptions};
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use data_encoding::HEXLOWER;
use leasehold_store_formats::export::{self, Export, ExportError};
use prost::Message;
use sha2::{Digest, Sha256};

/// Options for restoring a cluster from an export.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct RestoreFrom {
    /// The export of the old cluster.
    pub file: PathBuf,
    /// Override: grant ranges immediately, although the old cluster's promises may not have expired.
    pub without_waiting: bool,
    /// The network has not changed since the export, so very large pools can grant ranges immediately.
    pub same_network: bool,
}

/// Reads an export and checks that it belongs to `cluster`.
pub(crate) fn read_export(file: &Path, cluster: &str) -> Result<Export, ExportError> {
    let export = export::read(file)?;
    if export.header.cluster != cluster {
        let detail = format!(
            "the file is from cluster `{}`, but this node is configured for `{cluster}`: correct the node \
             file, or use another export",
            export.header.cluster
        );
        return Err(ExportError::Damaged {
            path: file.to_owned(),
            detail,
        });
    }
    Ok(export)
}

/// Identifies an export. The header names the cluster and the log entry, which determine the rows.
pub(crate) fn fingerprint(export: &Export) -> String {
    HEXLOWER.encode(&Sha256::digest(export.header.encode_to_vec())[..8])
}

impl RestoreFrom {
    /// A description that is equal on two nodes only if they would restore the same cluster.
    pub(crate) fn describe(&self, fingerprint: &str) -> String {
        let same_network = if self.same_network {
            " --same-network"
        } else {
            ""
        };
        let without_waiting = if self.without_waiting {
            " --without-waiting"
        } else {
            ""
        };
        format!("was started with --restore (export {fingerprint}){same_network}{without_waiting}")
    }

    /// Whether the export has created a cluster. Fails if that could not be recorded.
    pub(crate) fn is_used(&self, fingerprint: &str) -> Result<bool, ExportError> {
        self.with_marker(|file| Ok(io::read_to_string(file)?.contains(fingerprint)))
    }

    pub(crate) fn mark_used(&self, fingerprint: &str) -> Result<(), ExportError> {
        self.with_marker(|mut file| {
            file.write_all(format!("{fingerprint}\n").as_bytes())?;
            file.sync_all()?;
            File::open(self.file.with_file_name("."))?.sync_all()
        })
    }

    fn with_marker<T>(&self, action: impl FnOnce(File) -> io::Result<T>) -> Result<T, ExportError> {
        let path = self.file.with_added_extension("restored");
        let opened = OpenOptions::new()
            .read(true)
            .append(true)
            .create(true)
            .open(&path);

        opened.and_then(action).map_err(|error| {
            let source = io::Error::other(format!(
                "{error}; move the export to a directory that this node can write to, or start the node \
                 without --restore and run `leasehold recover FILE`"
            ));
            ExportError::File { path, source }
        })
    }
}
