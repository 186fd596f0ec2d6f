//! The text from which a version was applied.

use leasehold_config::NetworkConfig;
use leasehold_config::parser::Checked;
use leasehold_proto::v1;

use crate::{AdminError, StoreAccess};

/// The files of a configuration, in the form that the store keeps.
pub fn source_files(file: &Checked<NetworkConfig>) -> Vec<v1::SourceFile> {
    file.source
        .files()
        .into_iter()
        .map(|(name, text)| v1::SourceFile {
            name,
            text: text.to_owned(),
        })
        .collect()
}

/// Fetches a version's files; 0 selects the active one.
pub async fn fetch(
    access: &StoreAccess,
    version: u64,
    stale: bool,
) -> Result<v1::NetworkSource, AdminError> {
    let request = v1::ShowNetworkRequest {
        stale,
        version,
        only: None,
    };
    access
        .call(async |mut store| store.show_network_source(request.clone()).await)
        .await
}

/// A version's files. Empty if it has none.
pub async fn stored(
    access: &StoreAccess,
    version: u64,
    stale: bool,
) -> Result<Vec<v1::SourceFile>, AdminError> {
    match fetch(access, version, stale).await {
        Err(AdminError::NotFound { .. }) => Ok(Vec::new()),
        result => result.map(|source| source.files),
    }
}
