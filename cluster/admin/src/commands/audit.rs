//! `leasehold audit`: who changed what, from where, and with which certificate or token.

use leasehold_client::StoreAccess;
use leasehold_client::view::non_empty;
use leasehold_common::exit::Failure;
use leasehold_common::output::sanitize;
use leasehold_common::table::{or_dash, table, text};
use leasehold_proto::v1;
use leasehold_store_formats::history::format_timestamp;
use serde::Serialize;

use crate::datetime;
use crate::options::GlobalOptions;

/// The JSON form, whose field names are stable.
#[derive(Serialize)]
struct AuditView {
    number: u64,
    unix_ms: u64,
    time: Option<String>,
    call: String,
    subject: Option<String>,
    role: Option<String>,
    name: Option<String>,
    certificate: Option<String>,
    token: Option<String>,
    from: String,
    result: String,
    reason: Option<String>,
}

fn view(info: v1::AuditInfo) -> AuditView {
    let record = info.record.unwrap_or_default();
    AuditView {
        number: info.number,
        unix_ms: record.unix_ms,
        time: format_timestamp(record.unix_ms),
        subject: non_empty(&record.subject),
        role: non_empty(&record.role),
        name: non_empty(&record.name),
        certificate: non_empty(&record.certificate),
        token: non_empty(&record.token),
        result: non_empty(&record.result).unwrap_or_else(|| "unknown".to_owned()),
        reason: non_empty(&record.reason),
        call: record.call,
        from: record.from,
    }
}

fn format_table(views: &[AuditView]) -> String {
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
    for view in views {
        let who = view
            .role
            .as_ref()
            .zip(view.name.as_ref())
            .map(|(role, name)| format!("{name} (role {role})"));
        // The last bytes of the serial number are enough to identify a certificate.
        let serial = view
            .certificate
            .as_ref()
            .map(|all| all.get(all.len().saturating_sub(11)..).unwrap_or(all));
        let token = view.token.as_ref().map(|id| format!("token {id}"));
        let reason = view
            .reason
            .as_ref()
            .map(|reason| format!(": {}", sanitize(reason)));

        rows.add_row([
            view.number.to_string(),
            datetime::text(view.unix_ms),
            or_dash(who.as_ref()),
            view.from.clone(),
            or_dash(serial.map(|end| format!("..{end}")).or(token).as_ref()),
            view.call.clone(),
            sanitize(&or_dash(view.subject.as_ref())),
            view.result.clone() + &reason.unwrap_or_default(),
        ]);
    }
    text(&rows)
}

pub(super) async fn run(
    global: &GlobalOptions,
    access: &StoreAccess,
    after: u64,
    last: u32,
) -> Result<String, Failure> {
    let mut views: Vec<AuditView> = Vec::new();
    loop {
        let request = v1::ListAuditRequest {
            stale: global.stale,
            after: views.last().map_or(after, |v| v.number),
            // `--last` selects where the first page starts. Later pages continue from there.
            last: if views.is_empty() { last } else { 0 },
        };
        let response = access
            .call(async |mut store| store.list_audit(request).await)
            .await?;
        views.extend(response.records.into_iter().map(view));
        if !response.more {
            return global.render_rows(views, format_table);
        }
    }
}
