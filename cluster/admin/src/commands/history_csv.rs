//! The results of `leasehold history` as CSV. The columns have the names of the history log's fields.

use leasehold_client::hosts::value_cell;
use leasehold_common::exit::Failure;
use leasehold_proto::v1;
use leasehold_store_formats::history::{ChangeView, ClientView, format_timestamp};
use serde_json::{Value, json};

const CLIENT_COLUMNS: [&str; 13] = [
    "lease",
    "ia",
    "iaid",
    "duid",
    "link",
    "pool",
    "relay",
    "link_address",
    "peer_address",
    "interface_id",
    "remote_id",
    "subscriber_id",
    "link_layer",
];

pub(super) fn assignments(assignments: &[v1::Holding]) -> Result<String, Failure> {
    let rows = assignments.iter().map(|assignment| {
        let mut row = json!(ClientView::from(
            &assignment.holder.clone().unwrap_or_default()
        ));
        row["from"] = json!(format_timestamp(assignment.from_unix_ms));
        row["until"] = json!(format_timestamp(assignment.until_unix_ms));
        row["end"] = json!(assignment.end);
        row
    });
    write(&["from", "until", "end"], rows, true)
}

pub(super) fn changes<'c>(
    changes: impl Iterator<Item = &'c ChangeView>,
    has_header: bool,
) -> Result<String, Failure> {
    let rows = changes.map(|change| json!(change));
    write(&["at", "change", "since", "until"], rows, has_header)
}

/// The client's columns follow `first_columns`. The last line has no line break.
fn write(
    first_columns: &[&str],
    rows: impl Iterator<Item = Value>,
    has_header: bool,
) -> Result<String, Failure> {
    let columns = [first_columns, &CLIENT_COLUMNS].concat();
    let header = has_header.then(|| Vec::from_iter(columns.iter().map(|name| (*name).to_owned())));
    let rows = rows.map(|row| Vec::from_iter(columns.iter().map(|name| value_cell(&row[name]))));

    let mut out = csv::Writer::from_writer(Vec::new());
    header
        .into_iter()
        .chain(rows)
        .try_for_each(|row| out.write_record(row))
        .and_then(|()| Ok(out.flush()?))
        .map_err(|error| Failure::other(format!("cannot write CSV: {error}")))?;
    Ok(String::from_utf8_lossy(out.get_ref())
        .trim_end_matches('\n')
        .to_owned())
}
