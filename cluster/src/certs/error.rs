//! What can keep the certificate authority from doing what it was asked.

use std::io;
use std::path::PathBuf;

use leasehold_proto::identity::{Identity, IdentityError};

use super::authority::MAX_DAYS;

/// Why the authority could not do what it was asked.
#[derive(Debug, thiserror::Error)]
pub enum CertsError {
    /// A file would be overwritten.
    #[error("{} exists already and is not overwritten: choose another folder (a new certificate of the same name goes to one by `--out`), or move it away", path.display())]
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
    #[error("{} is not usable: {detail}", path.display())]
    Content {
        /// The file.
        path: PathBuf,
        /// What is wrong with it.
        detail: String,
    },
    /// There is no authority in the folder.
    #[error("there is no certificate authority in {}: make one with `leasehold certs init`", dir.display())]
    NoAuthority {
        /// The folder.
        dir: PathBuf,
    },
    /// The authority's key can be read by everybody.
    #[error("{} can be read by everyone on this host (mode {mode:03o}): run `chmod 600` on it", path.display())]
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
    #[error("a certificate cannot be valid for {days} days: use 1 to {MAX_DAYS}")]
    Days {
        /// What was asked for.
        days: u32,
    },
    /// Another authority signed the certificate.
    #[error("{} was not signed by the authority in {}: give that authority's folder", path.display(), dir.display())]
    NotOurs {
        /// The certificate file.
        path: PathBuf,
        /// The authority's folder.
        dir: PathBuf,
    },
    /// The certificate is on the list already.
    #[error("{identity} in {} is revoked already", path.display())]
    AlreadyRevoked {
        /// The certificate file.
        path: PathBuf,
        /// Its holder.
        identity: Box<Identity>,
    },
    /// A revoked certificate was to be renewed.
    #[error("{identity} in {} is revoked, so its key is not trusted any more: make a new one with `leasehold certs issue`", path.display())]
    Revoked {
        /// The certificate file.
        path: PathBuf,
        /// Its holder.
        identity: Box<Identity>,
    },
    /// A certificate was to be revoked by its holder's name, and there is no copy of one.
    #[error("{} has no certificate of {identity} that is in force: name its file instead", dir.display())]
    NotIssued {
        /// Where the copies are.
        dir: PathBuf,
        /// The holder that was named.
        identity: Box<Identity>,
    },
    /// A key cannot be replaced by one of the same owner.
    #[error("a new {} would have another owner or group, and shut its holder out: run this as root", path.display())]
    Owner {
        /// The key file.
        path: PathBuf,
    },
    /// The authority that signed a certificate is still trusted, but cannot sign any more.
    #[error("the authority that signed {} has no key in {}, so it can neither revoke nor renew that certificate: drop that authority, by `leasehold certs rotate`", path.display(), dir.display())]
    NoKey {
        /// The certificate file.
        path: PathBuf,
        /// The authority's folder.
        dir: PathBuf,
    },
    /// A step of a rotation was asked for before its turn.
    #[error("this step comes later: run `leasehold certs rotate {first} --dir {}` first", dir.display())]
    TooEarly {
        /// The step that is due.
        first: &'static str,
        /// The authority's folder.
        dir: PathBuf,
    },
    /// The certificate library failed.
    #[error("cannot make the certificate: {0}")]
    Make(#[from] rcgen::Error),
}
