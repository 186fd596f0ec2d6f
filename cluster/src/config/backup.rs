//! `[backup]` in the file of a store node.

use std::path::Path;
use std::time::Duration;

use leasehold_config::parser::{Shape, Source, Table};
use leasehold_config::{format_duration, parse_duration};
use leasehold_store::BackupConfig;
use serde::Serialize;

const EVERY_DEFAULT: Duration = Duration::from_secs(3600);
const COPIES_DEFAULT: usize = 24;
const COPIES_MAX: u64 = 1000;

/// Reads the table, if present. `data` is the node's data directory.
pub(super) fn read(
    root: &mut Table<'_>,
    source: &Source,
    data: Option<&Path>,
    has_history: bool,
) -> Option<BackupConfig> {
    let mut table = root.table("backup")?;

    let dir = table.required("folder", "specify the directory for the backups", |text| {
        if text.is_empty() {
            return Err("must not be empty; specify a directory".to_owned());
        }
        let dir = source.resolve(text);
        if data.is_some_and(|data| dir.starts_with(data)) {
            return Err(
                "is in the data directory, which a recovery may empty; choose another".to_owned(),
            );
        }
        Ok(dir)
    });

    table.declare("every", Shape::Duration(None), false);
    let every = table.parsed("every", |text| {
        let every = parse_duration(text)?;
        if every.as_secs() == 0 {
            return Err(
                "must be at least one second; to stop the backups, remove [backup]".to_owned(),
            );
        }
        Ok(every)
    });

    let copies = table.number("copies", 1, COPIES_MAX);
    let copies = copies.and_then(|copies| copies.value.try_into().ok());

    let history = table.bool("history");
    if let Some(history) = &history
        && history.value
        && !has_history
    {
        table.problem(history.at, "history", "requires a [history] table");
    }
    table.finish();

    Some(BackupConfig {
        dir: dir?.value,
        every: every.map_or(EVERY_DEFAULT, |every| every.value),
        copies: copies.unwrap_or(COPIES_DEFAULT),
        history: history.map_or(has_history, |history| history.value),
    })
}

/// The serialized form.
#[derive(Serialize)]
pub(super) struct BackupText<'c> {
    folder: &'c Path,
    every: String,
    copies: usize,
    history: bool,
}

impl<'c> BackupText<'c> {
    pub(super) fn new(config: &'c BackupConfig) -> Self {
        Self {
            folder: &config.dir,
            every: format_duration(config.every),
            copies: config.copies,
            history: config.history,
        }
    }
}
