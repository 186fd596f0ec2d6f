//! Formats route changes as a line-oriented feed.

use leasehold_common::exit::Failure;
use leasehold_common::format::Output;
use leasehold_proto::v1::Revision;
use serde_json::json;

use super::table::{Change, Hop};

/// Formats the changes of one revision. A snapshot starts with `reset`, which makes the consumer drop its routes.
pub(super) fn lines(
    output: Output,
    revision: Revision,
    changes: &[Change],
    is_snapshot: bool,
) -> Result<String, Failure> {
    let revision = format!("{}.{}", revision.incarnation, revision.index);
    let change = |(prefix, hop): &Change| match hop {
        Some(Hop { via, interface }) => {
            let device = interface
                .as_ref()
                .map(|name| format!(" dev {name}"))
                .unwrap_or_default();
            let record = json!({ "event": "add", "prefix": prefix.to_string(), "via": via, "interface": interface });
            (record, format!("add {prefix} via {via}{device}"))
        }
        None => (
            json!({ "event": "remove", "prefix": prefix.to_string() }),
            format!("remove {prefix}"),
        ),
    };
    let reset = is_snapshot.then(|| (json!({ "event": "reset" }), "reset".to_owned()));
    let end = (
        json!({ "event": "revision", "revision": revision }),
        format!("revision {revision}"),
    );
    let all = reset
        .into_iter()
        .chain(changes.iter().map(change))
        .chain([end]);
    let lines: Result<Vec<_>, _> = all
        .map(|(record, text)| output.render_item(&record, |_| text))
        .collect();
    Ok(lines?.join("\n"))
}
