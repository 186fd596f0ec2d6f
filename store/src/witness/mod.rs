//! Takes over automatically, with a witness's consent. `leasehold_store_core::witness` has the rules.

mod environment;
mod objects;
mod task;

use std::path::PathBuf;

pub use objects::WitnessError;
pub(crate) use task::WitnessTask;

/// Where the witness keeps its objects.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum WitnessConfig {
    /// An absolute path.
    Directory(PathBuf),
    Bucket(BucketConfig),
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BucketConfig {
    /// `s3://BUCKET` or `s3://BUCKET/PREFIX`.
    pub location: String,
    /// `None` for Amazon S3.
    pub endpoint: Option<String>,
    pub region: Option<String>,
    pub access_key_id: String,
    pub secret_file: PathBuf,
}

impl WitnessConfig {
    #[must_use]
    pub fn location(&self) -> String {
        match self {
            Self::Directory(path) => path.display().to_string(),
            Self::Bucket(bucket) => bucket.location.clone(),
        }
    }
}
