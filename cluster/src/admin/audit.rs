//! `leasehold admin audit`: who changed what, from where, and with which certificate.

use leasehold_proto::v1;
use leasehold_store::history::moment_text;
use serde::Serialize;

use super::connect::StoreAccess;
use super::history::moment;
use super::table::{or_dash, table, text};
use super::view::some;
use super::{AdminCommand, print};
use crate::exit::Failure;
use crate::output::harmless;

/// The JSON form, whose field names are stable.
#[derive(Serialize)]
struct CallView {
    number: u64,
    unix_ms: u64,
    time: Option<String>,
    call: String,
    subject: Option<String>,
    role: Option<String>,
    name: Option<String>,
    certificate: Option<String>,
    from: String,
    result: String,
    reason: Option<String>,
}

fn view(info: v1::AuditInfo) -> CallView {
    let record = info.record.unwrap_or_default();
    CallView {
        number: info.number,
        unix_ms: record.unix_ms,
        time: moment_text(record.unix_ms),
        subject: some(&record.subject),
        role: some(&record.role),
        name: some(&record.name),
        certificate: some(&record.certificate),
        result: some(&record.result).unwrap_or_else(|| "unknown".to_owned()),
        reason: some(&record.reason),
        call: record.call,
        from: record.from,
    }
}

fn words(views: &[CallView]) -> String {
    let mut rows = table(["number", "time", "user", "from", "certificate", "request", "subject", "result"]);
    for view in views {
        let who =
            view.role.as_ref().zip(view.name.as_ref()).map(|(role, name)| format!("{name} (role {role})"));
        // The last octets of a serial number tell certificates apart.
        let serial =
            view.certificate.as_ref().map(|all| all.get(all.len().saturating_sub(11)..).unwrap_or(all));
        let reason = view.reason.as_ref().map(|reason| format!(": {}", harmless(reason)));
        rows.add_row([
            view.number.to_string(),
            moment::text(view.unix_ms),
            or_dash(who.as_ref()),
            view.from.clone(),
            serial.map_or_else(|| "-".to_owned(), |end| format!("..{end}")),
            view.call.clone(),
            harmless(&or_dash(view.subject.as_ref())),
            view.result.clone() + &reason.unwrap_or_default(),
        ]);
    }
    text(&rows)
}

pub(super) async fn act(command: &AdminCommand, access: &StoreAccess, after: u64) -> Result<String, Failure> {
    let mut views: Vec<CallView> = Vec::new();
    loop {
        let request =
            v1::ListAuditRequest { stale: command.stale, after: views.last().map_or(after, |v| v.number) };
        let answer = access.call(async |mut store| store.list_audit(request).await).await?;
        views.extend(answer.records.into_iter().map(view));
        if !answer.more {
            return print(command, &command.filter.kept(views)?, |views| words(views));
        }
    }
}
