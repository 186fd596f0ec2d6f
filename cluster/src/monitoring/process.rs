//! What store nodes and frontends have in common: health checks and basic metrics.

use std::time::{SystemTime, UNIX_EPOCH};

use leasehold_proto::process::VERSION;
use leasehold_proto_grpc::process::CertificateHealth;

use super::metric_set::MetricSet;
use crate::logging;

/// A store node or a frontend.
pub(crate) trait Monitored: Send + Sync + 'static {
    /// Fails if the process has stalled and needs a restart.
    fn liveness(&self) -> Result<(), String>;

    /// Fails with the reason if the process cannot currently serve.
    fn readiness(&self) -> Result<(), String>;

    /// Adds the role-specific metrics.
    fn write(&self, out: &mut MetricSet);
}

/// Collects all metrics of a process.
pub(super) fn collect(process: &dyn Monitored) -> MetricSet {
    let mut out = MetricSet::default();
    out.gauges(
        "build_info",
        "Always 1, labelled with the version",
        ["version"],
        [([VERSION], 1)],
    );
    out.gauge(
        "ready",
        "1 if /readyz reports ready",
        process.readiness().is_ok(),
    );

    let now = SystemTime::now()
        .duration_since(UNIX_EPOCH)
        .unwrap_or_default();
    out.gauge(
        "time_seconds",
        "Wall-clock time of this machine, in Unix seconds",
        now,
    );
    out.counter(
        "log_lines_lost",
        "Log lines dropped by rate limiting or a blocked output",
        logging::lost_lines(),
    );
    process.write(&mut out);
    out
}

/// Adds the metrics common to store nodes and frontends.
pub(super) fn write_common(
    out: &mut MetricSet,
    network_version: u64,
    certificate: Option<CertificateHealth>,
) {
    out.gauge(
        "network_version",
        "Version of the active network configuration; 0 if there is none",
        network_version,
    );

    let until = certificate.map(|own| ([""; 0], u64::try_from(own.until_unix_secs).unwrap_or(0)));
    out.gauges(
        "certificate_expiry_timestamp_seconds",
        "Expiry time of this process's certificate; absent with insecure_loopback",
        [],
        until,
    );
    out.gauges(
        "certificate_renews",
        "1 if this process's certificate renews automatically and no renewal is overdue",
        [],
        certificate.map(|own| ([""; 0], own.renews)),
    );
}
