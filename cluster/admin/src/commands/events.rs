//! `leasehold events`: lists cluster events.

use leasehold_client::StoreAccess;
use leasehold_common::exit::Failure;
use leasehold_common::table::{table, text};
use leasehold_proto::event::event_label;
use leasehold_proto::v1;

use crate::datetime;
use crate::hints::hint_if;
use crate::options::GlobalOptions;
use crate::view::ago;

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    after: u64,
) -> Result<String, Failure> {
    let request = v1::ListEventsRequest {
        after,
        stale: global.stale,
    };
    let response = access
        .call(async |mut store| store.list_events(request).await)
        .await?;
    let events = &response.events;
    let now_ms = response.cluster_time_ms;

    // An empty result is normal if `after` is the newest event, but not if no such event exists yet.
    if after > 0 && events.is_empty() {
        let request = v1::ListEventsRequest {
            after: after - 1,
            stale: global.stale,
        };
        let inclusive = access
            .call(async |mut store| store.list_events(request).await)
            .await?;
        let hint = format!(
            "there is no event {after}; the cluster may have been restored or \
             replaced. Omit --after to list all events"
        );
        hint_if(inclusive.events.is_empty(), Some(hint));
    }

    global.render_messages(events, |events| format_table(events, now_ms))
}

fn format_table(events: &[v1::EventInfo], now_ms: u64) -> String {
    let mut rows = table(["number", "time", "subject", "event", "reason"]);
    for event in events {
        rows.add_row([
            event.number.to_string(),
            if event.unix_ms == 0 {
                ago(now_ms, event.at_ms)
            } else {
                datetime::text(event.unix_ms)
            },
            event.subject.clone(),
            event_label(&event.what),
            event.reason.clone(),
        ]);
    }
    text(&rows)
}
