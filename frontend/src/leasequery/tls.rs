//! Mutual TLS with requestors (LQ-12). Any CA can be configured, and certificates need no role.

use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use leasehold_proto_grpc::text;
use leasehold_proto_grpc::tls::{TlsFiles, crypto_provider, explain_pem};
use rustls::crypto::CryptoProvider;
use rustls::pki_types::pem::{Error, PemObject};
use rustls::pki_types::{CertificateDer, PrivateKeyDer, UnixTime};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio_rustls::TlsAcceptor;

/// How often an open connection checks the CA and CRL files for changes.
const RECHECK_INTERVAL: Duration = Duration::from_secs(1);

/// Reads all PEM items of type `T`. Fails if there are none.
fn read_pem<T: PemObject>(file: &Path, expected: &str) -> Result<Vec<T>, String> {
    let text = text::read_lossy(file)
        .map_err(|error| format!("cannot read {}: {error}", file.display()))?;

    let items = match T::pem_slice_iter(text.as_bytes()).collect::<Result<Vec<T>, Error>>() {
        Ok(items) if items.is_empty() => Err(Error::NoItemsFound),
        items => items,
    };
    items.map_err(|error| {
        format!(
            "{}: {}",
            file.display(),
            explain_pem(&error, text.as_bytes(), expected)
        )
    })
}

fn verifier(
    files: &TlsFiles,
    provider: &Arc<CryptoProvider>,
) -> Result<Arc<dyn ClientCertVerifier>, String> {
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(read_pem(&files.ca, "certificate")?);
    let revoked = match &files.crl {
        Some(file) => read_pem(file, "revocation list")?,
        None => Vec::new(),
    };

    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(provider))
        .with_crls(revoked)
        .only_check_end_entity_revocation();
    verifier
        .build()
        .map_err(|error| format!("{}: {error}", files.ca.display()))
}

/// Resolves with the error once a changed CA or CRL rejects `chain`. Certificate expiry and unreadable files do not
/// close a connection.
pub(super) async fn wait_for_rejection(
    files: &TlsFiles,
    chain: &[CertificateDer<'_>],
) -> rustls::Error {
    let provider = crypto_provider();
    let accepted_at = UnixTime::now();

    let mut checked = None;
    loop {
        let stamps = Some((changed_at(&files.ca), files.crl.as_deref().map(changed_at)));
        if stamps != checked
            && let (Ok(verifier), Some((leaf, intermediates))) =
                (verifier(files, &provider), chain.split_first())
        {
            if let Err(error) = verifier.verify_client_cert(leaf, intermediates, accepted_at) {
                return error;
            }
            checked = stamps;
        }
        tokio::time::sleep(RECHECK_INTERVAL).await;
    }
}

/// When a file was last changed, in seconds and nanoseconds.
fn changed_at(file: &Path) -> Option<(i64, i64)> {
    let metadata = file.metadata().ok()?;
    Some((metadata.ctime(), metadata.ctime_nsec()))
}

/// Loads the TLS files. Called for each connection, so they can change without a restart.
pub(super) fn acceptor(files: &TlsFiles) -> Result<TlsAcceptor, String> {
    let provider = crypto_provider();
    let verifier = verifier(files, &provider)?;
    let chain = read_pem(&files.cert, "certificate")?;
    let key = read_pem::<PrivateKeyDer<'static>>(&files.key, "private key")?.remove(0);

    let config = ServerConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .and_then(|builder| {
            builder
                .with_client_cert_verifier(verifier)
                .with_single_cert(chain, key)
        })
        .map_err(|error| format!("{}: {error}", files.cert.display()))?;
    Ok(Arc::new(config).into())
}
