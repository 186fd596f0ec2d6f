//! The failure table: a line for each failure.

use std::fmt;

use anyhow::Result;

use crate::table;

const HEAD: &str = "failure | longest wait Renew, ms | longest wait new lease, ms | committed leases lost | assigned twice | note";

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Line {
    /// What failed.
    pub failure: String,
    /// The longest wait of a generated client from its first Renew or Rebind to the Reply, milliseconds.
    pub renew_ms: u64,
    /// The longest wait of a generated client from its first Solicit to the Reply, milliseconds.
    pub new_ms: u64,
    /// Leases committed before the failure and missing afterwards.
    pub lost: usize,
    /// Replies that promised a lease which another client held.
    pub duplicates: u64,
    pub note: String,
}

impl fmt::Display for Line {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            failure,
            renew_ms,
            new_ms,
            lost,
            duplicates,
            note,
        } = self;
        write!(
            out,
            "{failure} | {renew_ms} | {new_ms} | {lost} | {duplicates} | {note}"
        )
    }
}

/// Prints a line and puts it into the table.
///
/// # Errors
/// When the file cannot be read or written.
pub fn add(line: &Line) -> Result<()> {
    println!("{HEAD}\n{line}");
    table::put("failures", HEAD, 1, &[line.to_string()])
}
