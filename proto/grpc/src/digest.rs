//! The digests with which a request names the host reservations that its author has read.

use leasehold_proto::v1;
use prost::Message;
use sha2::{Digest, Sha256};

const DIGEST_LEN: usize = 16;

/// An entry of `expected_digests`. `None` means that there is no such host.
#[must_use]
pub fn host_digest(host: Option<&v1::Host>) -> Vec<u8> {
    match host {
        Some(host) => Sha256::digest(host.encode_to_vec())[..DIGEST_LEN].to_vec(),
        None => Vec::new(),
    }
}
