//! What can keep the certificate authority from doing what it was asked.

use std::io;
use std::path::PathBuf;

use leasehold_proto::identity::{Identity, IdentityError};

use super::authority::MAX_DAYS;

/// Why the authority could not do what it was asked.
#[derive(Debug, thiserror::Error)]
pub enum CertsError {
    /// A file would be overwritten.
    #[error("{} already exists; move it away or choose another directory (with `certs issue`, use --out)", path.display())]
    Exists {
        /// The file.
        path: PathBuf,
    },
    /// A file cannot be read or written.
    #[error("cannot read or write {}: {source}", path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The system's answer.
        source: io::Error,
    },
    /// A file does not hold what it should.
    #[error("cannot use {}: {detail}", path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        detail: String,
    },
    /// There is no authority in the folder.
    #[error("no CA found in {}; create one with `leasehold certs init`", dir.display())]
    NoAuthority {
        /// The folder.
        dir: PathBuf,
    },
    /// The authority's key can be read by everybody.
    #[error("{} is accessible to all users (mode {mode:03o}); run `chmod 600` on it", path.display())]
    KeyExposed {
        /// The key file.
        path: PathBuf,
        /// Its permission bits.
        mode: u32,
    },
    /// A cluster or node name is not usable.
    #[error(transparent)]
    Identity(#[from] IdentityError),
    /// The number of days is out of bounds.
    #[error("invalid validity period of {days} days; expected 1 to {MAX_DAYS}")]
    Days {
        /// What was asked for.
        days: u32,
    },
    /// Another authority signed the certificate.
    #[error("{} was not signed by the CA in {}; set --dir to the directory of the CA that issued it", path.display(), dir.display())]
    NotOurs {
        /// The certificate file.
        path: PathBuf,
        /// The authority's folder.
        dir: PathBuf,
    },
    /// The certificate is on the list already.
    #[error("{identity} in {} is already revoked", path.display())]
    AlreadyRevoked {
        /// The certificate file.
        path: PathBuf,
        /// Its holder.
        identity: Box<Identity>,
    },
    /// A revoked certificate was to be renewed.
    #[error("{identity} in {} is revoked and cannot be renewed; create a new key and certificate with \
             `leasehold certs issue`", path.display())]
    Revoked {
        /// The certificate file.
        path: PathBuf,
        /// Its holder.
        identity: Box<Identity>,
    },
    /// A certificate was to be revoked by its holder's name, and there is no copy of one.
    #[error("{} has no valid certificate for {identity}; specify the certificate file instead", dir.display())]
    NotIssued {
        /// Where the copies are.
        dir: PathBuf,
        /// The holder that was named.
        identity: Box<Identity>,
    },
    /// A key cannot be replaced by one of the same owner.
    #[error("cannot preserve the owner and group of {}; run this command as root", path.display())]
    Owner {
        /// The key file.
        path: PathBuf,
    },
    /// The authority that signed a certificate is still trusted, but cannot sign any more.
    #[error("cannot revoke or renew {}: the key of its CA is missing from {}; replace that CA with \
             `leasehold certs rotate`", path.display(), dir.display())]
    NoKey {
        /// The certificate file.
        path: PathBuf,
        /// The authority's folder.
        dir: PathBuf,
    },
    /// A step of a rotation was asked for before its turn.
    #[error("an earlier step is incomplete; run `leasehold certs rotate {first} --dir {}` first", dir.display())]
    TooEarly {
        /// The step that is due.
        first: &'static str,
        /// The authority's folder.
        dir: PathBuf,
    },
    /// The certificate library failed.
    #[error("cannot create the certificate: {0}")]
    Make(#[from] rcgen::Error),
}
