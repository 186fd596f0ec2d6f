//! `[witness]` in the file of a store node.

use std::path::Path;

use leasehold_config::parser::{Source, Table};
use leasehold_store::{BucketConfig, WitnessConfig};
use leasehold_store_hooks::Url;
use serde::Serialize;

use super::target::non_empty;

const BUCKET_SCHEME: &str = "s3://";

/// Reads the table, if present.
pub(super) fn read(root: &mut Table<'_>, source: &Source) -> Option<WitnessConfig> {
    let mut table = root.table("witness")?;
    let location = table.required(
        "location",
        "specify a shared directory, or a bucket such as \"s3://dhcp/site\"",
        parse_location,
    );
    let endpoint = table.parsed("endpoint", parse_endpoint);
    let region = table.parsed("region", non_empty);
    let access_key_id = table.parsed("access_key_id", non_empty);
    let secret_file = table.parsed("secret_file", non_empty);

    let is_bucket = location
        .as_ref()
        .map(|location| location.value.starts_with(BUCKET_SCHEME));
    for (key, value, is_required) in [
        ("endpoint", &endpoint, false),
        ("region", &region, false),
        ("access_key_id", &access_key_id, true),
        ("secret_file", &secret_file, true),
    ] {
        match (is_bucket, value) {
            (Some(false), Some(value)) => table.problem(value.at, key, "applies only to a bucket"),
            (Some(true), None) if is_required => {
                table.missing(key, "a bucket needs `access_key_id` and `secret_file`");
            }
            _ => {}
        }
    }
    table.finish();

    let location = location?.value;
    if is_bucket == Some(false) {
        return Some(WitnessConfig::Directory(location.into()));
    }
    Some(WitnessConfig::Bucket(BucketConfig {
        location,
        endpoint: endpoint.map(|endpoint| endpoint.value),
        region: region.map(|region| region.value),
        access_key_id: access_key_id?.value,
        secret_file: source.resolve(&secret_file?.value),
    }))
}

fn parse_location(text: &str) -> Result<String, String> {
    let location = text.trim_end_matches('/');
    if location.starts_with(BUCKET_SCHEME) || location.starts_with('/') {
        return Ok(location.to_owned());
    }
    Err(
        "expected the absolute path of a directory on a mounted share, or \"s3://BUCKET/PREFIX\""
            .to_owned(),
    )
}

fn parse_endpoint(text: &str) -> Result<String, String> {
    text.parse::<Url>()
        .map(|_| text.trim_end_matches('/').to_owned())
        .map_err(|_| "expected a URL such as \"https://s3.example.net\"".to_owned())
}

/// The serialized form.
#[derive(Serialize)]
pub(super) struct WitnessText<'c> {
    location: String,
    endpoint: Option<&'c str>,
    region: Option<&'c str>,
    access_key_id: Option<&'c str>,
    secret_file: Option<&'c Path>,
}

impl<'c> WitnessText<'c> {
    pub(super) fn new(config: &'c WitnessConfig) -> Self {
        let bucket = match config {
            WitnessConfig::Directory(_) => None,
            WitnessConfig::Bucket(bucket) => Some(bucket),
        };
        Self {
            location: config.location(),
            endpoint: bucket.and_then(|bucket| bucket.endpoint.as_deref()),
            region: bucket.and_then(|bucket| bucket.region.as_deref()),
            access_key_id: bucket.map(|bucket| bucket.access_key_id.as_str()),
            secret_file: bucket.map(|bucket| bucket.secret_file.as_path()),
        }
    }
}
