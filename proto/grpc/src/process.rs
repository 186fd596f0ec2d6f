//! Collects the status that this process reports to the leader.

use std::time::{SystemTime, UNIX_EPOCH};

use leasehold_proto::process::VERSION;
use leasehold_proto::v1::{ProcessInfo, WarningCode};

use crate::tls::Security;

/// The status of this process. Callers add their own problems.
#[must_use]
pub fn process_info(security: &Security) -> ProcessInfo {
    let material = security.material();
    let mut info = ProcessInfo {
        version: VERSION.to_owned(),
        unix_ms: unix_ms(),
        accepts_signer: true,
        authority: material
            .as_ref()
            .and_then(|material| material.ca())
            .unwrap_or_default()
            .to_owned(),
        trusted: material
            .as_ref()
            .map(|material| material.trusted().to_vec())
            .unwrap_or_default(),
        ..ProcessInfo::default()
    };
    info.add_problems(security.warnings());
    info
}

/// The state of this process's certificate, for its metrics.
#[derive(Clone, Copy, Debug)]
pub struct CertificateHealth {
    pub until_unix_secs: i64,
    /// It renews automatically, and no renewal is overdue.
    pub renews: bool,
}

impl CertificateHealth {
    /// Returns `None` without TLS.
    #[must_use]
    pub fn of(security: &Security) -> Option<Self> {
        let material = security.material()?;
        let is_overdue = security
            .warnings()
            .iter()
            .any(|warning| warning.code() == WarningCode::RenewalFailing);
        let renews = material.renew_at_unix_secs().is_some() && !is_overdue;

        Some(Self {
            until_unix_secs: material.not_after_unix_secs(),
            renews,
        })
    }
}

/// Wall-clock time in milliseconds since the Unix epoch.
#[must_use]
pub fn unix_ms() -> u64 {
    let since = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
