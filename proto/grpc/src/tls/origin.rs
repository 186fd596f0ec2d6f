//! Links a certificate to its renewals, so that one revocation covers them all.
//!
//! Any store node can renew a certificate without recording it, so there is no list of serial numbers to revoke.
//! Instead, every renewal repeats the origin of the first certificate.

use std::collections::BTreeMap;

use data_encoding::HEXLOWER;

use crate::identity::Identity;
use crate::token::sha256;

/// Certificates are backdated in case a peer's clock is behind.
pub const BACKDATE_SECS: i64 = 86_400;

/// The start of the common name of a CA that `leasehold certs` created.
pub const CA_NAME: &str = "leasehold certificate authority";

const URI_PREFIX: &str = "urn:leasehold:origin:";

/// The store's revocations: a certificate is refused if its origin is older than the Unix time for its identity.
pub type RevokedBefore = BTreeMap<Identity, i64>;

/// Whether the store has revoked a certificate's identity, or the machine to which it belongs.
#[must_use]
pub fn is_revoked(
    revoked: &RevokedBefore,
    identity: &Identity,
    renews: bool,
    origin_unix_secs: i64,
) -> bool {
    let machine = identity.machine(renews);
    machine
        .iter()
        .chain([identity])
        .filter_map(|owner| revoked.get(owner))
        .any(|before| origin_unix_secs < *before)
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Origin {
    /// The number that stands for all these certificates in a revocation list.
    pub serial: Vec<u8>,
    /// When the first one was issued.
    pub unix_secs: i64,
}

impl Origin {
    /// The origin for a key's first certificate.
    #[must_use]
    pub fn of_key(key: &[u8], unix_secs: i64) -> Self {
        // The first byte keeps the DER encoding free of padding.
        Self {
            serial: [&[0x41][..], &sha256(key)[..16]].concat(),
            unix_secs,
        }
    }

    pub(crate) fn to_uri(&self) -> String {
        format!(
            "{URI_PREFIX}{}:{}",
            HEXLOWER.encode(&self.serial),
            self.unix_secs
        )
    }

    pub(super) fn from_uri(uri: &str) -> Option<Self> {
        let (serial, unix_secs) = uri.strip_prefix(URI_PREFIX)?.split_once(':')?;
        Some(Self {
            serial: HEXLOWER.decode(serial.as_bytes()).ok()?,
            unix_secs: unix_secs.parse().ok()?,
        })
    }
}
