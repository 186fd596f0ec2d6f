//! Queries against a local cluster's store, with retries.

use std::path::Path;
use std::time::{Duration, Instant};

use leasehold_client::{AdminError, StoreAccess};
use leasehold_config::NetworkConfig;
use leasehold_proto::v1;

use super::layout::LayoutError;
use super::{LocalCluster, LocalError, POLL_INTERVAL};

const STORE_TIMEOUT: Duration = Duration::from_secs(60);

impl LocalCluster {
    /// Retries `request` until it succeeds.
    ///
    /// # Errors
    ///
    /// Fails if a process exits or the request keeps failing until the timeout.
    pub fn query<T>(
        &mut self,
        what: &str,
        request: impl AsyncFn(&StoreAccess) -> Result<T, AdminError>,
    ) -> Result<T, LocalError> {
        self.wait_until(what, STORE_TIMEOUT, |cluster| {
            cluster
                .runtime
                .block_on(request(&cluster.access))
                .map(Some)
                .map_err(|e| e.to_string())
        })
    }

    /// Calls `probe` until it returns a value. `Ok(None)` and `Err` both mean "not yet".
    ///
    /// # Errors
    ///
    /// Fails if a process exits or the timeout elapses.
    pub fn wait_until<T>(
        &mut self,
        what: &str,
        timeout: Duration,
        mut probe: impl FnMut(&mut Self) -> Result<Option<T>, String>,
    ) -> Result<T, LocalError> {
        let started = Instant::now();
        loop {
            let last = match probe(self) {
                Ok(Some(value)) => return Ok(value),
                Ok(None) => "not ready".to_owned(),
                Err(message) => message,
            };

            self.check_alive()?;
            if started.elapsed() > timeout {
                return Err(LocalError::Timeout {
                    what: what.to_owned(),
                    waited: timeout,
                    last,
                });
            }

            // Back off, because polling adds load to the cluster.
            std::thread::sleep((started.elapsed() / 2).clamp(POLL_INTERVAL, 15 * POLL_INTERVAL));
        }
    }

    /// The cluster status.
    ///
    /// # Errors
    ///
    /// See [`LocalCluster::query`].
    pub fn status(&mut self) -> Result<v1::StatusAnswer, LocalError> {
        self.query("the cluster status", async |access| {
            access
                .call(async |mut store| store.status(v1::StatusRequest { stale: false }).await)
                .await
        })
    }

    /// All committed leases, from a linearizable read.
    ///
    /// # Errors
    ///
    /// See [`LocalCluster::query`].
    pub fn leases(&mut self) -> Result<Vec<v1::LeaseInfo>, LocalError> {
        self.leases_matching(&v1::ListLeasesRequest::default())
    }

    /// The committed leases that match `request`.
    ///
    /// # Errors
    ///
    /// See [`LocalCluster::query`].
    pub(crate) fn leases_matching(
        &mut self,
        request: &v1::ListLeasesRequest,
    ) -> Result<Vec<v1::LeaseInfo>, LocalError> {
        self.query("the list of leases", async |access| {
            access.leases(request).await
        })
    }

    /// The store's view of the frontends.
    ///
    /// # Errors
    ///
    /// See [`LocalCluster::query`].
    pub fn frontends(&mut self) -> Result<Vec<v1::FrontendInfo>, LocalError> {
        self.query("the list of frontends", async |access| {
            let request = v1::ListFrontendsRequest {
                stale: false,
                latest: false,
            };
            access
                .call(async |mut store| store.list_frontends(request).await)
                .await
        })
        .map(|response| response.frontends)
    }

    /// Waits for a leader and returns its name.
    ///
    /// # Errors
    ///
    /// Fails on timeout.
    pub fn leader(&mut self) -> Result<String, LocalError> {
        self.wait_until("a leader", STORE_TIMEOUT, |cluster| {
            let status = cluster.status().map_err(|e| e.to_string())?;
            Ok((!status.leader.is_empty()).then_some(status.leader))
        })
    }

    /// Applies a network file.
    ///
    /// # Errors
    /// When it has errors, or the store refuses it.
    pub fn apply_network(&mut self, file: &Path) -> Result<u64, LocalError> {
        let config = NetworkConfig::load(file).map_err(LayoutError::from)?;
        let request = v1::ApplyNetworkRequest {
            network: Some(config.to_wire()),
            ..Default::default()
        };
        self.query("the network configuration to be applied", async |access| {
            access
                .call(async |mut store| store.apply_network(request.clone()).await)
                .await
        })
        .map(|response| response.version)
    }

    /// Waits until each of these frontends has a session, the configuration and ranges.
    ///
    /// # Errors
    ///
    /// Fails on timeout.
    pub fn wait_serving(&mut self, names: &[&str]) -> Result<(), LocalError> {
        self.wait_until("all frontends to start serving", STORE_TIMEOUT, |cluster| {
            let known = cluster.frontends().map_err(|e| e.to_string())?;
            let missing: Vec<&str> = names
                .iter()
                .filter(|name| {
                    !known
                        .iter()
                        .any(|info| info.name == **name && is_serving(info))
                })
                .copied()
                .collect();
            if missing.is_empty() {
                Ok(Some(()))
            } else {
                Err(format!("not serving yet: {}", missing.join(", ")))
            }
        })
    }
}

fn is_serving(frontend: &v1::FrontendInfo) -> bool {
    frontend.current && frontend.live && frontend.ranges_granted > 0 && frontend.network_version > 0
}
