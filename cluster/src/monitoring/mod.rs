//! What a running process shows to machines: `/metrics`, `/livez` and `/readyz` over HTTP, and its state to systemd.
//!
//! Store nodes and frontends keep their own figures. This module names them; docs/reference/metrics.md has the table.

mod frontend;
mod http;
mod sheet;
mod store;
mod systemd;

use std::net::TcpListener;
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use leasehold_proto::process::VERSION;

pub(crate) use frontend::WatchedFrontend;
pub(crate) use http::listen;
use sheet::Sheet;
pub(crate) use systemd::tell_stopping;

use crate::commands::logging;

/// The time between two looks at the process for systemd.
const LOOK_EACH: Duration = Duration::from_secs(1);

/// A store node or a frontend.
pub(crate) trait Watched: Send + Sync + 'static {
    /// Whether the process still does its rounds. If not, only a restart helps.
    fn liveness(&self) -> Result<(), String>;

    /// Whether the process can do its job now. If not, why.
    fn readiness(&self) -> Result<(), String>;

    /// Adds the metrics of its kind.
    fn write(&self, sheet: &mut Sheet);
}

/// Tells systemd that the process is up, and then answers and reports for as long as it is polled.
pub(crate) async fn watch(process: Arc<dyn Watched>, listener: Option<TcpListener>) -> ! {
    let mut systemd = systemd::Supervisor::tell_ready();
    let _serving = listener.map(|listener| {
        let mut serving = tokio::task::JoinSet::new();
        serving.spawn(http::serve(listener, Arc::clone(&process)));
        serving
    });
    loop {
        systemd.report(&*process);
        logging::tell_left_out();
        tokio::time::sleep(LOOK_EACH).await;
    }
}

/// All metrics of a process.
fn sheet(process: &dyn Watched) -> Sheet {
    let mut sheet = Sheet::default();
    sheet.gauges("build_info", "Always 1, labelled with the version", ["version"], [([VERSION], 1)]);
    sheet.gauge("ready", "1 if /readyz reports ready", process.readiness().is_ok());
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    sheet.gauge("time_seconds", "Wall-clock time of this machine, in Unix seconds", now);
    sheet.counter(
        "log_lines_lost",
        "Log lines dropped by rate limiting or a blocked output",
        logging::lost_lines(),
    );
    process.write(&mut sheet);
    sheet
}

/// The metrics that both kinds of process have, from their own sources.
fn write_common(sheet: &mut Sheet, network_version: u64, certificate_until_unix_secs: Option<i64>) {
    sheet.gauge(
        "network_version",
        "Version of the active network configuration; 0 if there is none",
        network_version,
    );
    let until = certificate_until_unix_secs.map(|secs| ([""; 0], u64::try_from(secs).unwrap_or(0)));
    sheet.gauges(
        "certificate_expiry_timestamp_seconds",
        "Expiry time of this process's certificate; absent with insecure_loopback",
        [],
        until,
    );
}
