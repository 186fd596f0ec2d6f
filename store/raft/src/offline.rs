//! Reads a node's state database and the log entries that follow it, without Raft.
//!
//! RocksDB's lock excludes other processes. The files remain owned by the node's user, whoever reads them. A torn or
//! damaged log is read up to the damage. Entries at the end of the log may be uncommitted.

use std::path::Path;

use bytes::Bytes;

use crate::codec;
use crate::rocks::{DataDir, DiskError, DiskLimits, LogDb, StateDb};
use crate::state::writer::mark_of;
use crate::types::EntryPayload;

/// The contents of a data directory.
pub struct NodeData {
    /// The rows of the state database, in key order.
    pub rows: Vec<(Vec<u8>, Vec<u8>)>,
    /// Index and payload of the later log entries. On a running node, the rows may include the first few.
    pub entries: Vec<(u64, Bytes)>,
    /// The error that prevented reading the rest of the log.
    pub log_error: Option<String>,
}

/// Reads a data directory. Returns `None` if no node has stored anything there.
///
/// # Errors
/// The directory is in use by a running node, or more than the tail of the log is damaged.
pub fn read(data_dir: &Path, limits: &DiskLimits) -> Result<Option<NodeData>, DiskError> {
    match std::fs::metadata(data_dir) {
        Ok(found) if found.is_dir() => {}
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            return Err(DiskError::system(
                "opening the data directory",
                data_dir,
                &error,
            ));
        }
        _ => return Ok(None),
    }

    let dir = DataDir::open(data_dir)?;
    let Some(state_path) = dir.current_state()? else {
        return Ok(None);
    };

    // Open the log first: its lock proves that no node is using the directory.
    let log = LogDb::open(&dir.log(), limits)?;
    let state = StateDb::open(&state_path, limits)?;
    let data = read_databases(&state, &log)?;

    // Close the databases first, since closing writes files.
    drop((log, state));
    dir.restore_ownership();
    Ok(Some(data))
}

pub(crate) fn read_databases(state: &StateDb, log: &LogDb) -> Result<NodeData, DiskError> {
    // Read the mark before the rows, so that no entry is missed on a running node.
    let mut next = mark_of(state)?
        .applied
        .map_or(0, |id| id.index.saturating_add(1));

    let mut reader = state.rows()?;
    let mut rows = Vec::new();
    while let Some((key, value)) = reader.read()? {
        rows.push((key.to_vec(), value.to_vec()));
    }

    let mut entries = Vec::new();
    let mut log_error = None;
    let scanned = log.scan(next, u64::MAX, |index, bytes| {
        let entry = match codec::entry_from_bytes(bytes) {
            Ok(entry) if index == next => entry,
            Ok(_) => {
                log_error = Some(format!("entry {next} is missing from the log"));
                return Ok(false);
            }
            Err(error) => {
                log_error = Some(format!("log entry {index}: {error}"));
                return Ok(false);
            }
        };

        if let EntryPayload::Normal(payload) = entry.payload {
            entries.push((index, payload.0));
        }
        next = index.saturating_add(1);
        Ok(true)
    });
    if let Err(error) = scanned {
        log_error = Some(error.to_string());
    }

    Ok(NodeData {
        rows,
        entries,
        log_error,
    })
}
