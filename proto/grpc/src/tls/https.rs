//! TLS for the HTTP port, where client certificates are optional and the operator may supply the server's.

use std::path::PathBuf;
use std::sync::Arc;

use parking_lot::Mutex;
use rustls::ServerConfig;
use rustls::sign::CertifiedKey;
use serde::Serialize;

use super::error::{FileKind, TlsError};
use super::material::{certificates, load_key};
use super::provider::crypto_provider;
use super::verify::parsed;
use super::watch::{MutualTls, Stamp, stamp};

/// A certificate chain from any CA, and its key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct HttpsFiles {
    pub cert: PathBuf,
    pub key: PathBuf,
}

impl HttpsFiles {
    /// Validates the files, and returns the certificate's expiry in Unix time.
    pub fn check(&self) -> Result<i64, TlsError> {
        Ok(parsed(&self.load()?.cert[0])
            .map_or(i64::MAX, |own| own.validity().not_after.timestamp()))
    }

    fn load(&self) -> Result<Arc<CertifiedKey>, TlsError> {
        let chain = certificates(FileKind::Cert, &self.cert)?;
        load_key(&self.cert, &self.key, chain, &crypto_provider()).map(Arc::new)
    }

    fn stamps(&self) -> [Stamp; 2] {
        [stamp(&self.cert), stamp(&self.key)]
    }
}

#[derive(Debug)]
struct Supplied {
    files: HttpsFiles,
    seen: [Stamp; 2],
    key: Arc<CertifiedKey>,
}

impl Supplied {
    fn current(&mut self) -> Arc<CertifiedKey> {
        let now = self.files.stamps();
        if std::mem::replace(&mut self.seen, now) != now {
            match self.files.load() {
                Ok(key) => self.key = key,
                Err(error) => {
                    // Log reference: The changed `cert` or `key` under `[http]` cannot be loaded, so the previous ones
                    // remain in use. Fix the files before the next restart.
                    tracing::warn!(event = "http_certificate_unusable", %error, "cannot load the changed HTTPS certificate; continuing with the previous one");
                }
            }
        }
        Arc::clone(&self.key)
    }
}

/// The certificates of an HTTPS server, reloaded when their files change.
#[derive(Debug)]
pub struct Https {
    node: Arc<MutualTls>,
    supplied: Option<Mutex<Supplied>>,
}

impl Https {
    /// Without `files`, the server presents the node's certificate.
    pub fn open(node: Arc<MutualTls>, files: Option<HttpsFiles>) -> Result<Self, TlsError> {
        let supplied = match files {
            Some(files) => Some(Mutex::new(Supplied {
                seen: files.stamps(),
                key: files.load()?,
                files,
            })),
            None => None,
        };
        Ok(Self { node, supplied })
    }

    /// The configuration for one handshake.
    pub fn config(&self) -> Result<Arc<ServerConfig>, TlsError> {
        let key = self.supplied.as_ref().map(|own| own.lock().current());
        self.node.current().https_config(key)
    }
}
