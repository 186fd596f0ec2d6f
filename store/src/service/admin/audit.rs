//! Lists the audit log and formats the subjects of its records.

use std::net::Ipv6Addr;

use leasehold_proto::types::Duid;
use leasehold_proto::v1;
use leasehold_proto::v1::reconfigure_request::Whom;
use leasehold_store_core::machine::Command;
use tonic::Status;

use super::{AdminService, errors};

/// Maximum number of records per response.
const PAGE_RECORDS: usize = 1000;
/// Maximum size of the previous hosts in a response. A single record may exceed it.
const PAGE_HOST_BYTES: usize = 1 << 20;
/// Records with more previous hosts are listed without them, unless the caller asks for all.
const LISTED_HOSTS_MAX: u32 = 10;

impl AdminService {
    pub(super) async fn audit(
        &self,
        request: v1::ListAuditRequest,
    ) -> Result<v1::ListAuditAnswer, Status> {
        if !request.stale {
            self.require_leader(errors::no_quorum_to_read).await?;
            // An empty command flushes the pending records, which precede it in the log.
            self.propose(Command::RecordCalls(Vec::new())).await?;
        }

        let replica = self.replica.lock();
        let newer = || replica.machine.audit_after(request.after);
        let skipped = match request.last {
            0 => 0,
            last => newer().count().saturating_sub(last as usize),
        };

        let mut page = v1::ListAuditAnswer::default();
        let mut bytes = 0;
        for (number, record) in newer().skip(skipped) {
            let mut record = record.clone();
            if record.previous_host_count > LISTED_HOSTS_MAX && !request.all_hosts {
                record.previous_hosts.clear();
            }

            bytes += record.previous_hosts.len();
            let is_full = page.records.len() == PAGE_RECORDS || bytes > PAGE_HOST_BYTES;
            if is_full && !page.records.is_empty() {
                page.more = true;
                break;
            }
            page.records.push(v1::AuditInfo {
                number,
                record: Some(record),
            });
        }
        Ok(page)
    }
}

pub(super) fn address(bytes: &[u8]) -> String {
    <[u8; 16]>::try_from(bytes)
        .map(|bytes| Ipv6Addr::from(bytes).to_string())
        .unwrap_or_default()
}

/// Formats the first few items and a count of the rest.
pub(super) fn summarize<T>(items: &[T], text: impl Fn(&T) -> String) -> String {
    let shown = items
        .iter()
        .take(3)
        .map(text)
        .collect::<Vec<_>>()
        .join(", ");
    match items.len().saturating_sub(3) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// Appends `label` to the subject if the flag is set.
pub(super) fn flagged(subject: &str, is_set: bool, label: &str) -> String {
    if is_set {
        format!("{subject} ({label})")
    } else {
        subject.to_owned()
    }
}

pub(super) fn reconfigure_subject(request: &v1::ReconfigureRequest) -> String {
    match &request.whom {
        Some(Whom::Duid(duid)) => Duid::new(duid)
            .map(|duid| format!("client {duid}"))
            .unwrap_or_default(),
        Some(Whom::Link(link)) => format!("link {link}"),
        Some(Whom::Pool(pool)) => format!("pool {pool}"),
        Some(Whom::Everyone(_)) | None => "all clients".to_owned(),
    }
}
