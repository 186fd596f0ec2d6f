//! Asks the store of a local cluster, and waits until it answers.

use std::path::Path;
use std::time::{Duration, Instant};

use leasehold_proto::v1;

use super::{LayoutError, LocalCluster, LocalError, POLL};
use crate::admin::connect::{AdminError, StoreAccess};
use crate::config::NetworkConfig;

/// How long to wait for the store's answer.
const STORE_PATIENCE: Duration = Duration::from_secs(30);

impl LocalCluster {
    /// Asks the store until it answers, or until its patience is over.
    ///
    /// # Errors
    /// When a process ended, the store refuses, or it does not answer in time.
    pub fn ask<T>(
        &mut self,
        what: &str,
        ask: impl AsyncFn(&StoreAccess) -> Result<T, AdminError>,
    ) -> Result<T, LocalError> {
        self.wait_until(what, STORE_PATIENCE, |cluster| {
            cluster.runtime.block_on(ask(&cluster.access)).map(Some).map_err(|e| e.to_string())
        })
    }

    /// Calls `look` until it returns something. `Ok(None)` and `Err` both mean "not yet".
    ///
    /// # Errors
    /// When a process ended, or there is no answer in time.
    pub fn wait_until<T>(
        &mut self,
        what: &str,
        patience: Duration,
        mut look: impl FnMut(&mut Self) -> Result<Option<T>, String>,
    ) -> Result<T, LocalError> {
        let began = Instant::now();
        loop {
            let last = match look(self) {
                Ok(Some(answer)) => return Ok(answer),
                Ok(None) => "not ready".to_owned(),
                Err(message) => message,
            };
            self.check_alive()?;
            if began.elapsed() > patience {
                return Err(LocalError::Late { what: what.to_owned(), waited: patience, last });
            }
            // Asking costs the cluster time, so a long wait asks less often.
            std::thread::sleep((began.elapsed() / 2).clamp(POLL, 15 * POLL));
        }
    }

    /// The status of the cluster.
    ///
    /// # Errors
    /// As [`LocalCluster::ask`].
    pub fn status(&mut self) -> Result<v1::StatusAnswer, LocalError> {
        self.ask("the cluster status", async |access| {
            access.call(async |mut store| store.status(v1::StatusRequest { stale: false }).await).await
        })
    }

    /// All committed leases, by a linearizable read.
    ///
    /// # Errors
    /// As [`LocalCluster::ask`].
    pub fn leases(&mut self) -> Result<Vec<v1::LeaseInfo>, LocalError> {
        self.leases_of(&v1::ListLeasesRequest::default())
    }

    /// The committed leases that match a request.
    ///
    /// # Errors
    /// As [`LocalCluster::ask`].
    pub fn leases_of(&mut self, request: &v1::ListLeasesRequest) -> Result<Vec<v1::LeaseInfo>, LocalError> {
        self.ask("the list of leases", async |access| access.leases(request).await)
    }

    /// The frontends as the store sees them.
    ///
    /// # Errors
    /// As [`LocalCluster::ask`].
    pub fn frontends(&mut self) -> Result<Vec<v1::FrontendInfo>, LocalError> {
        self.ask("the list of frontends", async |access| {
            let request = v1::ListFrontendsRequest { stale: false };
            access.call(async |mut store| store.list_frontends(request).await).await
        })
        .map(|answer| answer.frontends)
    }

    /// The name of the leader.
    ///
    /// # Errors
    /// When there is none in time.
    pub fn leader(&mut self) -> Result<String, LocalError> {
        self.wait_until("a leader", STORE_PATIENCE, |cluster| {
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
        let request = v1::ApplyNetworkRequest { network: Some(config.to_wire()), ..Default::default() };
        self.ask("the network configuration to be applied", async |access| {
            access.call(async |mut store| store.apply_network(request.clone()).await).await
        })
        .map(|answer| answer.version)
    }

    /// Waits until these frontends serve: each has a session, the configuration, and ranges.
    ///
    /// # Errors
    /// When they do not in time.
    pub fn wait_serving(&mut self, names: &[&str]) -> Result<(), LocalError> {
        self.wait_until("all frontends to start serving", STORE_PATIENCE, |cluster| {
            let known = cluster.frontends().map_err(|e| e.to_string())?;
            let missing: Vec<&str> = names
                .iter()
                .filter(|name| {
                    let serves = |f: &&v1::FrontendInfo| {
                        f.name == **name
                            && f.current
                            && f.live
                            && f.ranges_granted > 0
                            && f.network_version > 0
                    };
                    known.iter().find(serves).is_none()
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
