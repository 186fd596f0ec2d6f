//! `[history]` in the file of a store node.

use std::path::Path;
use std::time::Duration;

use leasehold_config::parser::{Shape, Source, Table};
use leasehold_config::{format_duration, parse_duration};
use leasehold_store::history::{HistoryConfig, LinesConfig, LinesTarget};
use serde::Serialize;

/// A shorter `keep` is almost certainly a mistake, such as `6m` for six months.
const KEEP_MIN: Duration = Duration::from_secs(3600);

/// Reads the table, if present. `data` is the node's data directory.
pub(super) fn read(root: &mut Table<'_>, source: &Source, data: &Path) -> Option<HistoryConfig> {
    let mut table = root.table("history")?;

    table.declare("keep", Shape::Duration(None), true);
    let keep = table.required("keep", "specify how long to keep the lease history, such as \"90d\"", |text| {
        let keep = parse_duration(text)?;
        if keep < KEEP_MIN {
            return Err(format!("`{text}` is below the minimum of one hour (`m` means minutes); use days, such as \"180d\""));
        }
        Ok(keep)
    });

    let path = |text: &str| match text {
        "" => Err("must not be empty; specify a path or omit the key".to_owned()),
        text => Ok(source.resolve(text)),
    };
    let dir = table
        .parsed("folder", path)
        .map_or_else(|| data.join("history"), |dir| dir.value);

    let file = table.parsed("file", path);
    let syslog = table.parsed("syslog", path);
    let hash_key = table.parsed("hash_key", path);
    if let (Some(_), Some(syslog)) = (&file, &syslog) {
        table.problem(
            syslog.at,
            "syslog",
            "conflicts with `file`; set only one of them",
        );
    }

    let to = file
        .map(|file| LinesTarget::File(file.value))
        .or(syslog.map(|socket| LinesTarget::Syslog(socket.value)));
    if let (None, Some(key)) = (&to, &hash_key) {
        table.problem(key.at, "hash_key", "requires `file` or `syslog`");
    }
    table.finish();

    let lines = to.map(|to| LinesConfig {
        to,
        hash_key: hash_key.map(|key| key.value),
    });
    Some(HistoryConfig {
        dir,
        keep: keep?.value,
        lines,
    })
}

/// The serialized form. TOML omits `None` fields.
#[derive(Serialize)]
pub(super) struct HistoryText<'c> {
    keep: String,
    folder: &'c Path,
    file: Option<&'c Path>,
    syslog: Option<&'c Path>,
    hash_key: Option<&'c Path>,
}

impl<'c> HistoryText<'c> {
    pub(super) fn new(config: &'c HistoryConfig) -> Self {
        let lines = config.lines.as_ref();
        let (file, syslog) = match lines.map(|lines| &lines.to) {
            Some(LinesTarget::File(file)) => (Some(file.as_path()), None),
            Some(LinesTarget::Syslog(socket)) => (None, Some(socket.as_path())),
            None => (None, None),
        };
        let hash_key = lines.and_then(|lines| lines.hash_key.as_deref());
        Self {
            keep: format_duration(config.keep),
            folder: &config.dir,
            file,
            syslog,
            hash_key,
        }
    }
}
