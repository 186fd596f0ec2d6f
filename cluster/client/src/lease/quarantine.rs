//! Ends leases, and puts their addresses in quarantine or releases them from it.

use std::net::Ipv6Addr;

use leasehold_config::parse_duration;
use leasehold_proto::v1;

use crate::{AdminError, StoreAccess};

pub fn parse_quarantine_ms(text: &str) -> Result<u64, String> {
    if text == "ever" {
        return Ok(u64::MAX);
    }

    match u64::try_from(parse_duration(text)?.as_millis()) {
        Ok(0) => {
            Err("the duration must be greater than 0; to end a lease without quarantine, use `lease end`"
                .to_owned())
        }
        millis => Ok(millis.unwrap_or(u64::MAX)),
    }
}

pub async fn end(access: &StoreAccess, address: Ipv6Addr) -> Result<v1::LeaseInfo, AdminError> {
    let request = v1::EndLeaseRequest {
        address: address.octets().to_vec(),
    };
    access
        .call(async |mut store| store.end_lease(request.clone()).await)
        .await
}

/// Without `for_ms`, the quarantine lasts for the pool's `decline_quarantine`.
pub async fn quarantine(
    access: &StoreAccess,
    address: Ipv6Addr,
    for_ms: Option<u64>,
) -> Result<v1::LeaseInfo, AdminError> {
    let request = v1::QuarantineLeaseRequest {
        address: address.octets().to_vec(),
        for_ms: for_ms.unwrap_or(0),
    };
    access
        .call(async |mut store| store.quarantine_lease(request.clone()).await)
        .await
}

pub async fn unquarantine(
    access: &StoreAccess,
    address: Ipv6Addr,
) -> Result<v1::LeaseInfo, AdminError> {
    let request = v1::UnquarantineLeaseRequest {
        address: address.octets().to_vec(),
    };
    access
        .call(async |mut store| store.unquarantine_lease(request.clone()).await)
        .await
}
