//! Reads the earlier values of changed and removed hosts from the audit log.

use std::collections::HashSet;
use std::ops::RangeInclusive;

use leasehold_common::exit::Failure;
use leasehold_proto::v1;
use prost::Message;

use crate::StoreAccess;

/// Calls `visit` for each host that these audit records changed or removed, as it was before the first such change.
pub async fn for_each_previous(
    access: &StoreAccess,
    stale: bool,
    numbers: RangeInclusive<u64>,
    mut visit: impl FnMut(v1::Host),
) -> Result<(), Failure> {
    let first = *numbers.start();
    let mut request = v1::ListAuditRequest {
        stale,
        after: first.saturating_sub(1),
        last: 0,
        all_hosts: true,
    };

    let mut names = HashSet::new();
    while request.after < *numbers.end() {
        let page = access
            .call(async |mut store| store.list_audit(request).await)
            .await?;
        if request.after < first && page.records.first().is_none_or(|info| info.number != first) {
            return Err(Failure::other(format!(
                "there is no audit record {first}; see `leasehold audit`"
            )));
        }

        for info in page.records {
            request.after = info.number;
            if numbers.contains(&info.number) {
                let hosts = hosts_of(info)?.into_iter();
                hosts
                    .filter(|host| names.insert(host.name.clone()))
                    .for_each(&mut visit);
            }
        }
        if !page.more {
            break;
        }
    }

    if names.is_empty() {
        return Err(Failure::other(
            "these audit records have no previous host reservations; see `leasehold audit`",
        ));
    }
    Ok(())
}

fn hosts_of(info: v1::AuditInfo) -> Result<Vec<v1::Host>, Failure> {
    let record = info.record.unwrap_or_default();
    match v1::PreviousHosts::decode(record.previous_hosts) {
        Ok(v1::PreviousHosts { hosts, .. })
            if hosts.len() == record.previous_host_count as usize =>
        {
            Ok(hosts)
        }
        _ => Err(Failure::other(format!(
            "the store no longer has the host reservations of audit record {}; select later records",
            info.number
        ))),
    }
}
