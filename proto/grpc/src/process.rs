//! Collects the status that this process reports to the leader.

use std::time::{SystemTime, UNIX_EPOCH};

use leasehold_proto::process::VERSION;
use leasehold_proto::v1::{ProcessInfo, Warning, WarningCode};

use crate::tls::Security;

/// The status of this process. Callers add their own problems.
#[must_use]
pub fn process_info(security: &Security) -> ProcessInfo {
    let material = security.material();
    let mut info = ProcessInfo {
        version: VERSION.to_owned(),
        unix_ms: unix_ms(),
        accepts_signer: true,
        authority: material.as_ref().and_then(|material| material.ca()).unwrap_or_default().to_owned(),
        trusted: material.as_ref().map(|material| material.trusted().to_vec()).unwrap_or_default(),
        ..ProcessInfo::default()
    };
    info.add_problems(
        security.expiry_warning().map(|text| Warning::new(WarningCode::CertificateExpiring, text)),
    );
    info
}

/// Wall-clock time in milliseconds since the Unix epoch.
#[must_use]
pub fn unix_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
