//! `leasehold events`: lists cluster events.

use leasehold_client::StoreAccess;
use leasehold_common::exit::Failure;
use leasehold_common::table::{table, text};
use leasehold_proto::event::event_label;
use leasehold_proto::v1;
use leasehold_store_formats::history::format_timestamp;

use crate::datetime;
use crate::hints::hint_if;
use crate::options::GlobalOptions;
use crate::view::{JsonRecord, ago};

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

    let record = |event: &_| record(event, now_ms);
    global.render_list(events, record, |events| format_table(events, now_ms))
}

pub fn record(info: &v1::EventInfo, now_ms: u64) -> JsonRecord {
    let time = if info.unix_ms > 0 {
        format_timestamp(info.unix_ms)
    } else {
        None
    };
    JsonRecord(vec![
        ("number", info.number.into()),
        ("at_ms", info.at_ms.into()),
        ("ago_ms", now_ms.saturating_sub(info.at_ms).into()),
        ("subject", info.subject.as_str().into()),
        ("what", info.what.as_str().into()),
        ("label", event_label(&info.what).into()),
        ("reason", info.reason.as_str().into()),
        ("time", time.into()),
        ("alarm", info.alarm.into()),
    ])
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
