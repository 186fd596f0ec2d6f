//! Fetches versions of the network configuration and converts them to files.

use leasehold_common::exit::{ExitKind, Failure};
use leasehold_config::parser::Checked;
use leasehold_config::{ConfigErrors, NetworkConfig, network_toml};
use leasehold_model::network::{Network, NetworkError};
use leasehold_proto::v1;

use crate::{AdminError, StoreAccess};

/// Fetches a version of the configuration; 0 selects the active one.
pub async fn fetch_version(
    access: &StoreAccess,
    version: u64,
    stale: bool,
) -> Result<v1::Network, AdminError> {
    let request = v1::ShowNetworkRequest {
        stale,
        version,
        only: None,
    };
    access
        .call(async |mut store| store.show_network(request.clone()).await)
        .await
}

/// Fetches the active configuration with at least some of its links and their pools. It may lack the hosts.
pub async fn fetch_part(
    access: &StoreAccess,
    links: v1::LinkSelection,
    stale: bool,
) -> Result<v1::Network, AdminError> {
    let request = v1::ShowNetworkRequest {
        stale,
        version: 0,
        only: Some(links),
    };
    access
        .call(async |mut store| store.show_network(request.clone()).await)
        .await
}

/// The retained versions, oldest first.
pub async fn list_versions(
    access: &StoreAccess,
    stale: bool,
) -> Result<Vec<v1::NetworkVersionInfo>, AdminError> {
    let request = v1::ListNetworkVersionsRequest { stale };
    let answer = access
        .call(async |mut store| store.list_network_versions(request).await)
        .await?;
    Ok(answer.versions)
}

/// A version as the text of a network file.
pub fn as_text(stored: &v1::Network) -> Result<String, Failure> {
    network_toml(&require_valid(Network::from_wire(stored))?).map_err(Failure::other)
}

/// A version as if it were read from a file.
pub fn as_file(stored: &v1::Network) -> Result<Checked<NetworkConfig>, Failure> {
    NetworkConfig::check_text(&format!("version {}", stored.version), &as_text(stored)?)
        .map_err(config_error)
}

/// Converts validation errors in a configuration from the store into a [`Failure`].
pub fn require_valid(result: Result<Network, Vec<NetworkError>>) -> Result<Network, Failure> {
    result.map_err(|errors| {
        let list: Vec<String> = errors.iter().map(ToString::to_string).collect();
        Failure::other(format!(
            "this release cannot read the store's network configuration: {}",
            list.join("; ")
        ))
    })
}

pub fn config_error(errors: ConfigErrors) -> Failure {
    Failure::new(ExitKind::Configuration, errors)
}
