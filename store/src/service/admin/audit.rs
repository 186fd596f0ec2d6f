//! Reading the audit, and what its records say of requests.

use super::super::replica::lock;
use super::{AdminService, words};
use leasehold_proto::v1::{self, reconfigure_request::Whom};
use leasehold_proto::words::Duid;
use leasehold_store_core::machine::{Command, FORMAT_VERSION};
use std::net::Ipv6Addr;
use tonic::Status;

/// The most records in one answer.
const PIECE_RECORDS: usize = 1000;

impl AdminService {
    pub(super) async fn audit(&self, request: v1::ListAuditRequest) -> Result<v1::ListAuditAnswer, Status> {
        if !request.stale {
            self.lead(words::no_quorum_to_read).await?;
            if lock(&self.replica).machine.format() == FORMAT_VERSION {
                // Records that wait go into the log before a command that comes after them.
                self.propose(Command::NoteCalls(Vec::new())).await?;
            }
        }
        let replica = lock(&self.replica);
        let mut all = replica.machine.audit_after(request.after);
        let info = |(number, record): (u64, &v1::AuditRecord)| v1::AuditInfo {
            number,
            record: Some(record.clone()),
        };
        let records = all.by_ref().take(PIECE_RECORDS).map(info).collect();
        Ok(v1::ListAuditAnswer { records, more: all.next().is_some() })
    }
}

pub(super) fn address(octets: &[u8]) -> String {
    <[u8; 16]>::try_from(octets).map(|octets| Ipv6Addr::from(octets).to_string()).unwrap_or_default()
}

/// The first few of a list, and how many more there are.
pub(super) fn some<T>(items: &[T], text: impl Fn(&T) -> String) -> String {
    let shown = items.iter().take(3).map(text).collect::<Vec<_>>().join(", ");
    match items.len().saturating_sub(3) {
        0 => shown,
        more => format!("{shown} and {more} more"),
    }
}

/// A subject, and a word on the flag of its request if that is set.
pub(super) fn flagged(subject: &str, is_set: bool, word: &str) -> String {
    if is_set { format!("{subject} ({word})") } else { subject.to_owned() }
}

pub(super) fn whom(request: &v1::ReconfigureRequest) -> String {
    match &request.whom {
        Some(Whom::Duid(duid)) => Duid::new(duid).map(|duid| format!("client {duid}")).unwrap_or_default(),
        Some(Whom::Link(link)) => format!("link {link}"),
        Some(Whom::Pool(pool)) => format!("pool {pool}"),
        Some(Whom::Everyone(_)) | None => "all clients".to_owned(),
    }
}
