//! The choice between mutual TLS and plaintext on loopback.

use std::net::SocketAddr;
use std::sync::Arc;

use leasehold_proto::v1::Warning;

use super::error::TlsError;
use super::expiry::{ca_warning, certificate_warning};
use super::material::{Material, TlsFiles};
use super::watch::{self, MutualTls};
use crate::identity::Identity;

/// A node's transport security settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum SecurityConfig {
    /// Mutual TLS with these files.
    Tls(TlsFiles),
    /// Plaintext, allowed only on loopback addresses.
    InsecureLoopback,
}

impl SecurityConfig {
    /// Loads the certificates, if any.
    pub fn open(&self) -> Result<Security, TlsError> {
        match self {
            Self::Tls(files) => Security::open(files.clone()),
            Self::InsecureLoopback => Ok(Security::InsecureLoopback),
        }
    }
}

/// Transport security for both incoming and outgoing connections. Cheap to clone.
#[derive(Clone, Debug)]
pub enum Security {
    /// Mutual TLS.
    Mutual(Arc<MutualTls>),
    /// Plaintext on loopback (`insecure_loopback = true`). Peers have no identity and pass every role check.
    InsecureLoopback,
}

impl Security {
    /// Loads the certificates for mutual TLS.
    pub fn open(files: TlsFiles) -> Result<Self, TlsError> {
        Ok(Self::Mutual(Arc::new(MutualTls::open(files)?)))
    }

    /// The certificates in use; `None` in plain text.
    #[must_use]
    pub fn material(&self) -> Option<Arc<Material>> {
        match self {
            Self::Mutual(tls) => Some(tls.current()),
            Self::InsecureLoopback => None,
        }
    }

    /// The certificate files; `None` in plain text.
    #[must_use]
    pub fn files(&self) -> Option<&TlsFiles> {
        match self {
            Self::Mutual(tls) => Some(tls.files()),
            Self::InsecureLoopback => None,
        }
    }

    /// A warning to log at startup if this configuration is insecure.
    #[must_use]
    pub fn insecurity_warning(&self) -> Option<&'static str> {
        match self {
            Self::InsecureLoopback => Some(
                "`insecure_loopback` is on: any local user can impersonate a store node, frontend or \
                 administrator and change leases; use [tls] except for testing",
            ),
            Self::Mutual(tls) if !tls.has_revocation_list() => Some(
                "[tls] has no `crl`, so a compromised certificate cannot be revoked; set `crl` to the \
                 crl.pem maintained by `leasehold certs`",
            ),
            Self::Mutual(_) => None,
        }
    }

    /// Warnings about the expiry of this node's certificate and its CA.
    #[must_use]
    pub fn warnings(&self) -> Vec<Warning> {
        let Some(material) = self.material() else {
            return Vec::new();
        };

        let now = watch::unix_now();
        certificate_warning(&material, now)
            .into_iter()
            .chain(ca_warning(&material, now))
            .collect()
    }

    /// This node's identity, or `None` in plaintext mode.
    #[must_use]
    pub fn identity(&self) -> Option<Identity> {
        self.material().map(|material| material.identity().clone())
    }
}

/// Whether plain text may be used with this address.
pub(super) fn is_loopback(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}
