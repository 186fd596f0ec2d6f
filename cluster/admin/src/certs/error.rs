//! Errors of the certificate authority.

use std::io;
use std::path::PathBuf;

use leasehold_common::exit::{ExitKind, Failure};
use leasehold_proto_grpc::identity::{Identity, IdentityError};

#[derive(Debug, thiserror::Error)]
pub enum CertsError {
    /// A file would be overwritten.
    #[error("{} already exists; move it away or choose another directory (with `certs issue`, use --out)", path.display())]
    Exists { path: PathBuf },
    #[error("cannot read or write {}: {source}", path.display())]
    File { path: PathBuf, source: io::Error },
    /// A file's contents are invalid.
    #[error("cannot use {}: {detail}", path.display())]
    Content { path: PathBuf, detail: String },
    #[error("no CA found in {}; create one with `leasehold certs init`", dir.display())]
    NoCa { dir: PathBuf },
    #[error("{} is accessible to all users (mode {mode:03o}); run `chmod 600` on it", path.display())]
    KeyExposed { path: PathBuf, mode: u32 },
    #[error(transparent)]
    Identity(#[from] IdentityError),
    #[error("invalid validity period of {days} days; expected 1 to {max}")]
    Days { days: u32, max: u32 },
    #[error("{} was not signed by the CA in {}; set --dir to the directory of the CA that issued it", path.display(), dir.display())]
    ForeignCa { path: PathBuf, dir: PathBuf },
    #[error("{identity} in {} is already revoked", path.display())]
    AlreadyRevoked {
        path: PathBuf,
        identity: Box<Identity>,
    },
    #[error("{identity} in {} is revoked and cannot be renewed; create a new key and certificate with \
             `leasehold certs issue`", path.display())]
    Revoked {
        path: PathBuf,
        identity: Box<Identity>,
    },
    /// Revocation by name found no saved certificate.
    #[error("{} has no valid certificate for {identity}; specify the certificate file instead, or omit --dir if it joined by token", dir.display())]
    NotIssued {
        /// The CA directory.
        dir: PathBuf,
        identity: Box<Identity>,
    },
    /// A key cannot be replaced without changing its owner.
    #[error("cannot preserve the owner and group of {}; run this command as root", path.display())]
    Owner { path: PathBuf },
    /// The issuing CA is still trusted, but its key is missing.
    #[error("cannot revoke or renew {}: the key of its CA is missing from {}; replace that CA with \
             `leasehold certs rotate`", path.display(), dir.display())]
    NoKey { path: PathBuf, dir: PathBuf },
    /// A rotation step was run out of order.
    #[error("an earlier step is incomplete; run `leasehold certs rotate {first} --dir {}` first", dir.display())]
    TooEarly {
        /// The step that must run first.
        first: &'static str,
        dir: PathBuf,
    },
    #[error("cannot create the certificate: {0}")]
    Generate(#[from] rcgen::Error),
}

impl From<CertsError> for Failure {
    fn from(error: CertsError) -> Self {
        Self::new(ExitKind::Other, error)
    }
}
