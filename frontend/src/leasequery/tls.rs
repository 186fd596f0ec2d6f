//! Mutual TLS with requestors (LQ-12). Their certificates come from any authority, and need no role.

use std::path::Path;
use std::sync::Arc;

use leasehold_proto::tls::{TlsFiles, explain_pem, pem_text};
use rustls::pki_types::PrivateKeyDer;
use rustls::pki_types::pem::{Error, PemObject};
use rustls::server::WebPkiClientVerifier;
use rustls::{RootCertStore, ServerConfig};
use tokio_rustls::TlsAcceptor;

/// All items of one kind in a file, at least one.
fn read<T: PemObject>(file: &Path, wanted: &str) -> Result<Vec<T>, String> {
    let text =
        pem_text(std::fs::read(file).map_err(|error| format!("{} cannot be read: {error}", file.display()))?);
    let items = T::pem_slice_iter(&text).collect::<Result<Vec<T>, Error>>();
    let items = items.and_then(|items| if items.is_empty() { Err(Error::NoItemsFound) } else { Ok(items) });
    items.map_err(|error| format!("{}: {}", file.display(), explain_pem(&error, &text, wanted)))
}

/// Reads the files. It is called for each connection, so they can change without a restart.
pub(super) fn acceptor(files: &TlsFiles) -> Result<TlsAcceptor, String> {
    let provider = Arc::new(rustls::crypto::ring::default_provider());
    let mut roots = RootCertStore::empty();
    roots.add_parsable_certificates(read(&files.ca, "certificate")?);
    let revoked =
        files.crl.as_ref().map(|file| read(file, "revocation list")).transpose()?.unwrap_or_default();
    let verifier = WebPkiClientVerifier::builder_with_provider(roots.into(), Arc::clone(&provider))
        .with_crls(revoked)
        .only_check_end_entity_revocation();
    let verifier = verifier.build().map_err(|error| format!("{}: {error}", files.ca.display()))?;
    let (chain, key) = (
        read(&files.cert, "certificate")?,
        read::<PrivateKeyDer<'static>>(&files.key, "private key")?.remove(0),
    );
    let config = ServerConfig::builder_with_provider(provider).with_safe_default_protocol_versions();
    let config =
        config.and_then(|config| config.with_client_cert_verifier(verifier).with_single_cert(chain, key));
    Ok(Arc::new(config.map_err(|error| format!("{}: {error}", files.cert.display()))?).into())
}
