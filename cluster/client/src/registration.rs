//! An address that a client chose itself and registered (RFC 9686).

use std::net::Ipv6Addr;

use leasehold_common::bytes::hex;
use leasehold_proto::v1;
use leasehold_store_formats::wall_clock::WallClock;
use serde::Serialize;

/// One registration: the JSON form, whose field names are stable. Times in milliseconds are cluster time.
#[derive(Debug, Serialize)]
pub struct RegistrationView {
    pub address: Option<Ipv6Addr>,
    pub link: String,
    pub duid: String,
    cluster_time_ms: u64,
    since_ms: u64,
    pub valid_until_ms: u64,
    pub valid_for_ms: u64,
    pub frontend: Option<String>,
    epoch: u64,
    version: u64,
    pub since: Option<String>,
    pub valid_until: Option<String>,
}

impl RegistrationView {
    pub fn new(info: &v1::RegistrationInfo, now_ms: u64, clock: &WallClock) -> Self {
        let registration = info.registration.clone().unwrap_or_default();
        let bytes: Option<[u8; 16]> = registration.address.try_into().ok();
        Self {
            address: bytes.map(Ipv6Addr::from),
            link: info.link_name.clone(),
            duid: hex(&registration.duid),
            cluster_time_ms: now_ms,
            since_ms: registration.since_ms,
            valid_until_ms: registration.valid_until_ms,
            valid_for_ms: registration.valid_until_ms.saturating_sub(now_ms),
            frontend: (!info.frontend.is_empty()).then(|| info.frontend.clone()),
            epoch: registration.epoch,
            version: registration.version,
            since: clock.text(registration.since_ms),
            valid_until: clock.text(registration.valid_until_ms),
        }
    }
}
