//! Adds the metrics of the HTTP API to those of its store node.

use std::sync::Arc;

use leasehold_http::server::Stats;
use leasehold_store::StoreHandle;

use super::metric_set::MetricSet;
use super::process::Monitored;

pub(crate) struct MonitoredStore {
    pub(crate) node: Arc<StoreHandle>,
    pub(crate) http: Arc<Stats>,
}

impl Monitored for MonitoredStore {
    fn liveness(&self) -> Result<(), String> {
        self.node.liveness()
    }

    fn readiness(&self) -> Result<(), String> {
        self.node.readiness()
    }

    fn write(&self, out: &mut MetricSet) {
        self.node.write(out);
        out.counters(
            "store_http_responses",
            "Responses on the HTTP port, by outcome: ok, denied (401, 403), limited (429), refused (other 4xx) or failed (5xx)",
            ["outcome"],
            self.http.responses().map(|(outcome, count)| ([outcome], count)),
        );
        out.gauge(
            "store_http_connections",
            "Open connections to the HTTP port",
            self.http.connections(),
        );
    }
}
