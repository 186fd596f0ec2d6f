//! `hosts export`: prints the store's hosts, or their earlier values, as CSV.

use std::ops::RangeInclusive;

use leasehold_client::StoreAccess;
use leasehold_client::hosts::{cells, for_each, for_each_previous, notation, titles};
use leasehold_common::exit::Failure;
use leasehold_proto::v1;

/// `before` are the numbers of audit records.
pub(super) async fn run(
    access: &StoreAccess,
    stale: bool,
    before: Option<RangeInclusive<u64>>,
) -> Result<String, Failure> {
    let notation = notation(access, stale).await?;
    let mut out = csv::Writer::from_writer(Vec::new());
    let mut written = out.write_record(titles());
    let mut write = |host: v1::Host| {
        if written.is_ok() {
            written = out.write_record(cells(&notation, host));
        }
    };

    if let Some(numbers) = before {
        for_each_previous(access, stale, numbers, write).await?;
    } else {
        let request = v1::ListHostsRequest {
            stale,
            sources: vec!["store".to_owned()],
            ..Default::default()
        };
        let visit = |info: v1::HostInfo| {
            info.host.into_iter().for_each(&mut write);
            true
        };
        for_each(access, request, visit).await?;
    }

    written
        .and_then(|()| Ok(out.flush()?))
        .map_err(|error| Failure::other(format!("cannot write CSV: {error}")))?;
    Ok(String::from_utf8_lossy(out.get_ref()).into_owned())
}
