//! The text from which a version was applied.

use leasehold_common::exit::Failure;
use leasehold_common::output::sanitize;
use leasehold_config::NetworkConfig;
use leasehold_config::parser::Checked;
use leasehold_proto::v1;
use serde_json::json;

use crate::client::{AdminError, StoreAccess};
use crate::options::GlobalOptions;

/// The files of a configuration, in the form that the store keeps.
pub fn source_files(file: &Checked<NetworkConfig>) -> Vec<v1::SourceFile> {
    file.source
        .files()
        .into_iter()
        .map(|(name, text)| v1::SourceFile { name, text: text.to_owned() })
        .collect()
}

async fn fetch(access: &StoreAccess, version: u64, stale: bool) -> Result<v1::NetworkSource, AdminError> {
    let request = v1::ShowNetworkRequest { stale, version };
    access.call(async |mut store| store.show_network_source(request).await).await
}

/// A version's files. Empty if it has none, or if the store runs an older release.
pub async fn stored(
    access: &StoreAccess,
    version: u64,
    stale: bool,
) -> Result<Vec<v1::SourceFile>, AdminError> {
    match fetch(access, version, stale).await {
        Err(AdminError::NotFound { .. } | AdminError::Refused { code: tonic::Code::Unimplemented, .. }) => {
            Ok(Vec::new())
        }
        result => result.map(|source| source.files),
    }
}

pub(super) async fn show(
    global: &GlobalOptions,
    access: &StoreAccess,
    version: u64,
) -> Result<String, Failure> {
    let source = fetch(access, version, global.stale).await?;
    let files: Vec<_> =
        source.files.iter().map(|file| json!({ "name": file.name, "text": file.text })).collect();
    let titled = |file: &v1::SourceFile| format!("# ==> {} <==\n{}", sanitize(&file.name), file.text);
    global.render(&json!({ "version": source.version, "files": files }), |_| match &source.files[..] {
        [only] => only.text.clone(),
        files => files.iter().map(titled).collect::<Vec<_>>().join("\n"),
    })
}
