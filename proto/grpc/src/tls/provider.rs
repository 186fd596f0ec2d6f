//! The cryptography behind every TLS connection.

use std::sync::Arc;

use rustls::crypto::CryptoProvider;

/// The provider for all TLS clients, servers and certificate checks.
#[expect(
    deprecated,
    reason = "ring has no post-quantum key exchange, but certificates, TSIG and S3 signatures use it too"
)]
pub fn crypto_provider() -> Arc<CryptoProvider> {
    Arc::new(rustls::crypto::ring::default_provider())
}
