//! `network show --source`: prints the text from which a version was applied.

use leasehold_client::StoreAccess;
use leasehold_client::network::fetch_source;
use leasehold_common::exit::Failure;
use leasehold_common::output::sanitize;
use leasehold_proto::v1;
use serde_json::json;

use crate::options::GlobalOptions;

pub(super) async fn show(
    global: &GlobalOptions,
    access: &StoreAccess,
    version: u64,
) -> Result<String, Failure> {
    let source = fetch_source(access, version, global.stale).await?;
    let files: Vec<_> = source
        .files
        .iter()
        .map(|file| json!({ "name": file.name, "text": file.text }))
        .collect();
    let titled =
        |file: &v1::SourceFile| format!("# ==> {} <==\n{}", sanitize(&file.name), file.text);
    global.render(
        &json!({ "version": source.version, "files": files }),
        |_| match &source.files[..] {
            [only] => only.text.clone(),
            files => files.iter().map(titled).collect::<Vec<_>>().join("\n"),
        },
    )
}
