//! Serves `/metrics`, `/livez` and `/readyz` over HTTP and reports the process state to systemd.
//!
//! Store nodes and frontends keep their own counters; this module maps them to the metrics in
//! docs/reference/metrics.md.

mod frontend;
mod gateway;
mod http;
mod metric_set;
mod process;
mod store;
mod systemd;

use std::net::TcpListener;
use std::sync::Arc;
use std::time::Duration;

use crate::logging::limit;
pub(crate) use frontend::MonitoredFrontend;
pub(crate) use gateway::MonitoredStore;
pub(crate) use http::listen;
pub(crate) use process::Monitored;
pub(crate) use systemd::notify_stopping;

/// Interval between reports to systemd.
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

/// Notifies systemd that the process has started, then serves HTTP and reports to systemd until dropped.
pub(crate) async fn monitor(process: Arc<dyn Monitored>, listener: Option<TcpListener>) -> ! {
    let mut systemd = systemd::Notifier::notify_ready();
    let _serving = listener.map(|listener| {
        let mut serving = tokio::task::JoinSet::new();
        serving.spawn(http::serve(listener, Arc::clone(&process)));
        serving
    });
    loop {
        systemd.report(&*process);
        limit::report_suppressed();
        // The allocator returns freed memory to the system only when it is called, which an idle process seldom does.
        mimalloc::collect(false);
        tokio::time::sleep(REPORT_INTERVAL).await;
    }
}
