//! Lists the samples of traffic and pool usage.

use std::collections::BTreeMap;

use leasehold_model::network::auto::configured_name;
use leasehold_proto::v1;
use leasehold_store_core::machine::Machine;
use tonic::Status;

use super::scan::link_filter;
use crate::replica::samples::pool_key;

pub(super) fn list(machine: &Machine, link: &str) -> Result<v1::ListSamplesAnswer, Status> {
    let link = link_filter(machine, link)?;
    let mut keys = BTreeMap::new();
    for pool in machine.network().iter().flat_map(|network| &network.pools) {
        if Some(pool.link) == link {
            keys.insert(configured_name(&pool.name), pool_key(&pool.name));
        }
    }

    let mut samples = Vec::new();
    for row in machine.samples() {
        let usage = |(name, key): (&&str, &u64)| v1::PoolSample {
            name: (*name).to_owned(),
            in_use: row
                .pools
                .binary_search(key)
                .ok()
                .and_then(|at| row.in_use.get(at).copied())
                .unwrap_or(0),
        };
        samples.push(v1::Sample {
            unix_ms: row.unix_ms,
            traffic: row.traffic.clone(),
            in_use: row.in_use.iter().sum(),
            pools: keys.iter().map(usage).collect(),
        });
    }
    Ok(v1::ListSamplesAnswer { samples })
}
