//! Remembers which version the files in a directory were fetched from, so that applying them undoes no later one.

use std::path::Path;

use leasehold_client::StoreAccess;
use leasehold_client::network::list_versions;
use leasehold_common::exit::Failure;
use leasehold_proto::v1;

const FILE_NAME: &str = ".leasehold-version";

/// The time distinguishes the version from one of another cluster.
fn describe(info: &v1::NetworkVersionInfo) -> String {
    let unix_ms = info.about.as_ref().map_or(0, |about| about.at_unix_ms);
    format!("{} {unix_ms}", info.version)
}

/// `None` if the files were not fetched from this cluster, or the version is no longer retained.
pub(super) async fn read(access: &StoreAccess, dir: &Path) -> Result<Option<u64>, Failure> {
    let Ok(text) = std::fs::read_to_string(dir.join(FILE_NAME)) else {
        return Ok(None);
    };

    let versions = list_versions(access, false).await?;
    let found = versions.iter().find(|info| describe(info) == text.trim());
    Ok(found.map(|info| info.version))
}

pub(super) async fn write(
    access: &StoreAccess,
    dir: &Path,
    version: u64,
    stale: bool,
) -> Result<(), Failure> {
    // Automatic changes under `[auto]` have a number, but are not retained.
    let versions = list_versions(access, stale).await?;
    let Some(info) = versions.iter().rfind(|info| info.version <= version) else {
        return Ok(());
    };

    let path = dir.join(FILE_NAME);
    std::fs::write(&path, describe(info) + "\n")
        .map_err(|error| Failure::other(format!("cannot write {}: {error}", path.display())))
}
