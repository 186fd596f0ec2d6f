//! The table of results, with a line for each client program and case.

use std::fmt;
use std::time::Duration;

use anyhow::Result;

use super::site::Frontends;
use crate::table;

const HEAD: &str = "frontends | program | case | longest wait, ms | note";
/// The first columns are the key: frontends, program and case.
const KEY_COLUMNS: usize = 3;

/// One result.
#[derive(Clone, Debug)]
pub struct Row {
    /// How many frontends served.
    pub frontends: Frontends,
    /// The client program; for relayed cases, the relay program.
    pub program: &'static str,
    pub case: String,
    /// The longest client wait, measured from the first transmission of the message under test. `None` if the program
    /// does not support the case.
    pub took: Option<Duration>,
    /// What was seen, or why the program does not support the case.
    pub note: String,
}

impl fmt::Display for Row {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            frontends,
            program,
            case,
            took,
            note,
        } = self;
        let took = took.map_or_else(
            || "-".to_owned(),
            |took| format!("{:.1}", took.as_secs_f64() * 1e3),
        );
        write!(out, "{frontends} | {program} | {case} | {took} | {note}")
    }
}

/// Prints rows and puts them into the table.
///
/// # Errors
/// When the file cannot be read or written.
pub fn save(rows: &[Row]) -> Result<()> {
    let lines: Vec<String> = rows.iter().map(Row::to_string).collect();
    println!("{HEAD}\n{}", lines.join("\n"));
    table::put("clients", HEAD, KEY_COLUMNS, &lines)
}
