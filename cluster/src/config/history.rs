//! `[history]` in the file of a store node.

use std::path::Path;
use std::time::Duration;

use leasehold_store::history::{HistoryConfig, Lines, LinesTo};
use serde::Serialize;

use super::document::Table;
use super::error::Source;
use super::outline::Shape;
use super::span::{parse_span, span_text};

/// `keep` below this is surely a slip, such as `6m` for six months.
const KEEP_MIN: Duration = Duration::from_secs(3600);

/// Reads the table, if there is one. `data`: the node's data folder.
pub(super) fn read(root: &mut Table<'_>, source: &Source, data: &Path) -> Option<HistoryConfig> {
    let mut table = root.table("history")?;
    table.knows("keep", Shape::Span(None), true);
    let keep = table.required("keep", "specify how long to keep the lease history, such as \"90d\"", |text| {
        let keep = parse_span(text)?;
        if keep < KEEP_MIN {
            return Err(format!("`{text}` is below the minimum of one hour (`m` means minutes); use days, such as \"180d\""));
        }
        Ok(keep)
    });
    let path = |text: &str| match text {
        "" => Err("must not be empty; specify a path or omit the key".to_owned()),
        text => Ok(source.resolve(text)),
    };
    let folder = table.parsed("folder", path).map_or_else(|| data.join("history"), |folder| folder.value);
    let (file, syslog, hash_key) =
        (table.parsed("file", path), table.parsed("syslog", path), table.parsed("hash_key", path));
    if let (Some(_), Some(syslog)) = (&file, &syslog) {
        table.problem(syslog.at, "syslog", "conflicts with `file`; set only one of them");
    }
    let to =
        file.map(|file| LinesTo::File(file.value)).or(syslog.map(|socket| LinesTo::Syslog(socket.value)));
    if let (None, Some(key)) = (&to, &hash_key) {
        table.problem(key.at, "hash_key", "requires `file` or `syslog`");
    }
    table.done();
    let lines = to.map(|to| Lines { to, hash_key: hash_key.map(|key| key.value) });
    Some(HistoryConfig { folder, keep: keep?.value, lines })
}

/// The table as it is written. TOML leaves out what is `None`.
#[derive(Serialize)]
pub(super) struct HistoryText<'c> {
    keep: String,
    folder: &'c Path,
    file: Option<&'c Path>,
    syslog: Option<&'c Path>,
    hash_key: Option<&'c Path>,
}

impl<'c> HistoryText<'c> {
    pub(super) fn of(config: &'c HistoryConfig) -> Self {
        let lines = config.lines.as_ref();
        let (file, syslog) = match lines.map(|lines| &lines.to) {
            Some(LinesTo::File(file)) => (Some(file.as_path()), None),
            Some(LinesTo::Syslog(socket)) => (None, Some(socket.as_path())),
            None => (None, None),
        };
        let hash_key = lines.and_then(|lines| lines.hash_key.as_deref());
        Self { keep: span_text(config.keep), folder: &config.folder, file, syslog, hash_key }
    }
}
