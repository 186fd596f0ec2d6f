//! `leasehold audit`: who changed what, from where, and with which certificate or token.

use leasehold_client::StoreAccess;
use leasehold_common::exit::Failure;
use leasehold_common::output::sanitize;
use leasehold_common::table::{dash_if_empty, table, text};
use leasehold_proto::v1;

use crate::datetime;
use crate::options::GlobalOptions;

fn format_table(records: &[v1::AuditInfo]) -> String {
    let mut rows = table([
        "number",
        "time",
        "user",
        "from",
        "certificate",
        "request",
        "subject",
        "result",
    ]);
    for info in records {
        let record = info.record.clone().unwrap_or_default();
        let user = if record.role.is_empty() || record.name.is_empty() {
            "-".to_owned()
        } else {
            format!("{} (role {})", record.name, record.role)
        };

        rows.add_row([
            info.number.to_string(),
            datetime::text(record.unix_ms),
            user,
            record.from.clone(),
            credential(&record),
            record.call.clone(),
            sanitize(&dash_if_empty(&record.subject)),
            result(&record),
        ]);
    }
    text(&rows)
}

fn credential(record: &v1::AuditRecord) -> String {
    match (record.certificate.as_str(), record.token.as_str()) {
        ("", "") => "-".to_owned(),
        ("", id) => format!("token {id}"),
        // The last bytes of the serial number are enough to identify a certificate.
        (serial, _) => {
            let end = serial.get(serial.len().saturating_sub(11)..);
            format!("..{}", end.unwrap_or(serial))
        }
    }
}

fn result(record: &v1::AuditRecord) -> String {
    let result = match record.result.as_str() {
        "" => "unknown",
        result => result,
    };
    let result = match record.previous_host_count {
        0 => result.to_owned(),
        1 => format!("{result} (1 previous host)"),
        count => format!("{result} ({count} previous hosts)"),
    };
    match record.reason.as_str() {
        "" => result,
        reason => format!("{result}: {}", sanitize(reason)),
    }
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    after: u64,
    last: u32,
    all_hosts: bool,
) -> Result<String, Failure> {
    // `show` needs only the page that starts with its record, but all of that record's hosts.
    let shown = global
        .selection
        .name()
        .and_then(|number| number.parse::<u64>().ok());
    let after = shown.map_or(after, |number| number.saturating_sub(1));

    let mut records: Vec<v1::AuditInfo> = Vec::new();
    loop {
        let request = v1::ListAuditRequest {
            stale: global.stale,
            after: records.last().map_or(after, |last| last.number),
            // `--last` selects where the first page starts. Later pages continue from there.
            last: if records.is_empty() { last } else { 0 },
            all_hosts: all_hosts || shown.is_some(),
        };
        let response = access
            .call(async |mut store| store.list_audit(request).await)
            .await?;
        records.extend(response.records);
        if !response.more || shown.is_some() {
            return global.render_messages(&records, format_table);
        }
    }
}
