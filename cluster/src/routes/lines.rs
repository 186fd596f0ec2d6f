//! The routes as a feed of lines.

use leasehold_proto::v1::Revision;
use serde_json::json;

use super::table::{Change, Hop};
use crate::admin::Output;

/// The lines for the changes of one revision. With `is_all`, the reader is first told to drop the routes that it has.
pub(super) fn lines(output: Output, revision: Revision, changes: &[Change], is_all: bool) -> String {
    let revision = format!("{}.{}", revision.incarnation, revision.index);
    let line = |(prefix, hop): &Change| match (output, hop) {
        (Output::Json, Some(Hop { via, interface })) => {
            json!({ "event": "add", "prefix": prefix.to_string(), "via": via, "interface": interface })
                .to_string()
        }
        (Output::Json, None) => json!({ "event": "remove", "prefix": prefix.to_string() }).to_string(),
        (Output::Table, Some(Hop { via, interface: Some(name) })) => {
            format!("add {prefix} via {via} dev {name}")
        }
        (Output::Table, Some(Hop { via, .. })) => format!("add {prefix} via {via}"),
        (Output::Table, None) => format!("remove {prefix}"),
    };
    let (reset, end) = match output {
        Output::Json => (
            json!({ "event": "reset" }).to_string(),
            json!({ "event": "revision", "revision": revision }).to_string(),
        ),
        Output::Table => ("reset".to_owned(), format!("revision {revision}")),
    };
    is_all
        .then_some(reset)
        .into_iter()
        .chain(changes.iter().map(line))
        .chain([end])
        .collect::<Vec<_>>()
        .join("\n")
}
