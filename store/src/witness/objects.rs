//! Creates, reads and deletes the witness's objects, in a directory or an S3 bucket.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto_grpc::tls::crypto_provider;
use leasehold_store_core::witness::IoError;
use object_store::aws::AmazonS3Builder;
use object_store::local::LocalFileSystem;
use object_store::path::Path;
use object_store::{ClientOptions, ObjectStore, ObjectStoreExt, PutMode, RetryConfig};
use tokio::sync::Semaphore;

use super::{BucketConfig, WitnessConfig};

const TIMEOUT: Duration = Duration::from_secs(3);
/// Objects hold a node's name.
const OBJECT_BYTES_MAX: u64 = 256;

#[derive(Debug, thiserror::Error)]
pub enum WitnessError {
    #[error("[witness]: cannot read {}: {error}", path.display())]
    Secret {
        path: PathBuf,
        error: std::io::Error,
    },
    #[error("[witness]: {0}")]
    Store(#[from] object_store::Error),
    #[error("[witness]: {0}")]
    Location(#[from] object_store::path::Error),
}

pub(super) struct Objects {
    store: Arc<dyn ObjectStore>,
    prefix: Path,
    /// A share that hangs blocks a thread with each request, so only one runs at a time.
    running: Arc<Semaphore>,
}

impl Objects {
    /// Does not touch the witness.
    pub(super) fn open(config: &WitnessConfig) -> Result<Self, WitnessError> {
        let (store, prefix): (Arc<dyn ObjectStore>, _) = match config {
            WitnessConfig::Directory(path) => (
                Arc::new(LocalFileSystem::new().with_fsync(true)),
                Path::from_absolute_path(path)?,
            ),
            WitnessConfig::Bucket(bucket) => {
                let prefix = bucket.location.splitn(4, '/').nth(3);
                (open_bucket(bucket)?, Path::parse(prefix.unwrap_or(""))?)
            }
        };

        Ok(Self {
            store,
            prefix,
            running: Arc::new(Semaphore::new(1)),
        })
    }

    pub(super) async fn create(&self, name: &str, text: &str) -> Result<bool, IoError> {
        let payload = text.to_owned().into();
        let create = |store: Arc<dyn ObjectStore>, path| async move {
            match store.put_opts(&path, payload, PutMode::Create.into()).await {
                Err(object_store::Error::AlreadyExists { .. }) => Ok(false),
                result => result.map(|_| true),
            }
        };
        self.run(name, create).await
    }

    pub(super) async fn read(&self, name: &str) -> Result<Option<String>, IoError> {
        let read = |store: Arc<dyn ObjectStore>, path| async move {
            match store.get_range(&path, 0..OBJECT_BYTES_MAX).await {
                Err(object_store::Error::NotFound { .. }) => Ok(None),
                result => result.map(|bytes| Some(String::from_utf8_lossy(&bytes).into_owned())),
            }
        };
        self.run(name, read).await
    }

    pub(super) async fn delete(&self, name: &str) -> Result<(), IoError> {
        let delete = |store: Arc<dyn ObjectStore>, path| async move {
            match store.delete(&path).await {
                Err(object_store::Error::NotFound { .. }) => Ok(()),
                result => result,
            }
        };
        self.run(name, delete).await
    }

    async fn run<T, F>(
        &self,
        name: &str,
        request: impl FnOnce(Arc<dyn ObjectStore>, Path) -> F,
    ) -> Result<T, IoError>
    where
        T: Send + 'static,
        F: Future<Output = object_store::Result<T>> + Send + 'static,
    {
        let no_response = || IoError(format!("no response within {} s", TIMEOUT.as_secs()));
        let permit = Arc::clone(&self.running)
            .try_acquire_owned()
            .map_err(|_| no_response())?;

        let request = request(Arc::clone(&self.store), self.prefix.clone().join(name));
        let task = tokio::spawn(async move {
            let _permit = permit;
            request.await
        });

        match tokio::time::timeout(TIMEOUT, task).await {
            Ok(Ok(result)) => result.map_err(|error| IoError(root_cause(&error))),
            _ => Err(no_response()),
        }
    }
}

fn open_bucket(config: &BucketConfig) -> Result<Arc<dyn ObjectStore>, WitnessError> {
    let path = &config.secret_file;
    let secret = std::fs::read_to_string(path).map_err(|error| WitnessError::Secret {
        path: path.clone(),
        error,
    })?;

    // The HTTP client uses the process's default. An error means that it is already set.
    let _ = Arc::unwrap_or_clone(crypto_provider()).install_default();
    let options = ClientOptions::new()
        .with_timeout(TIMEOUT)
        .with_allow_http(true);
    let retries = RetryConfig {
        max_retries: 1,
        ..RetryConfig::default()
    };

    let mut builder = AmazonS3Builder::new()
        .with_url(&config.location)
        .with_access_key_id(&config.access_key_id)
        .with_secret_access_key(secret.trim_start_matches('\u{feff}').trim())
        .with_client_options(options)
        // Not every service has the request for several objects.
        .with_disable_bulk_delete(true)
        .with_retry(retries);
    if let Some(endpoint) = &config.endpoint {
        builder = builder.with_endpoint(endpoint);
    }
    if let Some(region) = &config.region {
        builder = builder.with_region(region);
    }
    Ok(Arc::new(builder.build()?))
}

/// The outer messages repeat it, and add the object's random name.
fn root_cause(mut error: &dyn std::error::Error) -> String {
    while let Some(source) = error.source() {
        error = source;
    }

    // A service's XML response has several lines.
    error.to_string().lines().collect()
}
