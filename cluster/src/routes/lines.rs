//! Formats route changes as a line-oriented feed.

use leasehold_common::exit::Failure;
use leasehold_common::format::Output;
use leasehold_proto::v1::Revision;
use serde_json::{Value, json};

use super::table::{Change, Hop};

/// Formats the changes of one revision. `reset` makes the consumer drop its routes.
pub(super) fn lines(
    output: Output,
    revision: Revision,
    changes: &[Change],
    is_reset: bool,
) -> Result<String, Failure> {
    let mut items = Vec::new();
    if is_reset {
        items.push((json!({ "event": "reset" }), "reset".to_owned()));
    }
    items.extend(changes.iter().map(item));

    let revision = format!("{}.{}", revision.incarnation, revision.index);
    items.push((
        json!({ "event": "revision", "revision": revision }),
        format!("revision {revision}"),
    ));

    let mut lines = Vec::new();
    for (record, text) in items {
        lines.push(output.render_item(&record, |_| text)?);
    }
    Ok(lines.join("\n"))
}

/// A change as JSON and as text.
fn item((prefix, hop): &Change) -> (Value, String) {
    let Some(Hop { via, interface }) = hop else {
        let record = json!({ "event": "remove", "prefix": prefix.to_string() });
        return (record, format!("remove {prefix}"));
    };

    let device = interface
        .as_ref()
        .map(|name| format!(" dev {name}"))
        .unwrap_or_default();
    let record =
        json!({ "event": "add", "prefix": prefix.to_string(), "via": via, "interface": interface });
    (record, format!("add {prefix} via {via}{device}"))
}
