//! The Reconfiguration Key Authentication Protocol: key derivation, the Authentication option (11) and signing (RFC
//! 9915 §18.3.11, §20.4, §21.11; RFC 2104).
//!
//! Keys are derived from the cluster's secret on demand, and are never stored or displayed (SEC-07).

use super::clients::Target;
use crate::codec::wire::{msg, opt};
use crate::codec::{EncodeError, TransactionId, Writer};
use hmac::{Hmac, KeyInit, Mac};
use leasehold_proto::reconfigure::ReconfigureSecret;
use md5::Md5;
use sha2::Sha256;
use std::fmt;

/// Size in bytes of a key, and of an HMAC-MD5 digest.
const KEY_LEN: usize = 16;
/// Size of the option's data: protocol, algorithm, RDM, replay value, type, and key or digest.
const OPTION_LEN: usize = 3 + 8 + 1 + KEY_LEN;
/// Protocol RKAP (RFC 9915 §20.4), algorithm HMAC-MD5, replay detection by monotonic counter.
const HEADER: [u8; 3] = [3, 1, 0];
/// Values of the type field.
const TYPE_KEY: u8 = 1;
const TYPE_DIGEST: u8 = 2;
/// Fits the header, two 130-byte DUIDs and the fixed options.
const LEN_MAX: usize = 512;
/// Domain separator for keys derived from the secret.
const PURPOSE: &[u8] = b"reconfigure key";

/// A client's key.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct ClientKey([u8; KEY_LEN]);

impl fmt::Debug for ClientKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("ClientKey(not shown)")
    }
}

/// Derives clients' keys: HMAC-SHA256 keyed by the cluster's secret.
pub(crate) struct Keys(Hmac<Sha256>);

impl fmt::Debug for Keys {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Keys(not shown)")
    }
}

impl Keys {
    pub(crate) fn new(secret: &ReconfigureSecret) -> Self {
        Self(keyed(secret.expose()))
    }

    /// The key of one client with one logical server. Both partners derive the same key, also after a crash (SV-402).
    ///
    /// Random keys stored with the lease would be lost in a crash before the commit, would not cover clients
    /// without a lease, and would put secrets into lease records.
    pub(crate) fn of_client(&self, server_duid: &[u8], client_duid: &[u8]) -> ClientKey {
        let mut mac = self.0.clone();
        mac.update(PURPOSE);
        // The length prefix stops different splits of the same bytes from giving the same key.
        mac.update(&(server_duid.len() as u64).to_be_bytes());
        mac.update(server_duid);
        mac.update(client_duid);

        let whole = mac.finalize().into_bytes();
        let mut key = [0; KEY_LEN];
        key.copy_from_slice(&whole[..KEY_LEN]);
        ClientKey(key)
    }
}

fn keyed<M: KeyInit>(key: &[u8]) -> M {
    M::new_from_slice(key).expect("HMAC takes keys of any length")
}

/// Replaces the contents of `out` with a signed Reconfigure (SV-403, SV-404).
pub(crate) fn write_reconfigure(
    target: &Target,
    server_duid: &[u8],
    key: &ClientKey,
    out: &mut Vec<u8>,
) -> Result<(), EncodeError> {
    let mut writer = Writer::new(out, LEN_MAX);
    writer.message(msg::RECONFIGURE, TransactionId([0; 3]))?;
    writer.option(opt::SERVER_ID, server_duid)?;
    writer.option(opt::CLIENT_ID, target.duid.as_bytes())?;
    writer.option_u8(opt::RECONF_MSG, target.message.msg_type())?;

    // Written last, so that the digest ends the message. It is zero while being computed.
    writer.option(
        opt::AUTH,
        &option(target.replay, TYPE_DIGEST, &[0; KEY_LEN]),
    )?;
    writer.finish()?;

    let digest = digest(key, out);
    let digest_at = out.len() - KEY_LEN;
    out[digest_at..].copy_from_slice(&digest);
    Ok(())
}

/// HMAC-MD5 of a message whose digest field is zero (SV-404).
fn digest(key: &ClientKey, message: &[u8]) -> [u8; KEY_LEN] {
    let mut mac: Hmac<Md5> = keyed(&key.0);
    mac.update(message);
    mac.finalize().into_bytes().into()
}

/// The option data that delivers a client's key.
pub(super) fn key_option(key: &ClientKey, replay: u64) -> [u8; OPTION_LEN] {
    option(replay, TYPE_KEY, &key.0)
}

fn option(replay: u64, kind: u8, value: &[u8; KEY_LEN]) -> [u8; OPTION_LEN] {
    let mut data = [0; OPTION_LEN];
    data[..3].copy_from_slice(&HEADER);
    data[3..11].copy_from_slice(&replay.to_be_bytes());
    data[11] = kind;
    data[12..].copy_from_slice(value);
    data
}

#[cfg(test)]
mod tests {
    use super::*;

    fn hex(bytes: &[u8]) -> String {
        bytes.iter().map(|byte| format!("{byte:02x}")).collect()
    }

    /// RFC 2202 §2, test cases 1 to 5 and 7. Those with 16-byte keys use the same code as client keys.
    // Covers SV-404, RFC 2202.
    #[test]
    fn hmac_md5_matches_the_rfc_test_vectors() {
        let of = |key: [u8; 16], data: &[u8]| hex(&digest(&ClientKey(key), data));
        assert_eq!(
            of([0x0b; 16], b"Hi There"),
            "9294727a3638bb1c13f48ef8158bfc9d"
        );
        assert_eq!(
            of([0xaa; 16], &[0xdd; 50]),
            "56be34521d144c88dbb8c733f0e8b3f6"
        );
        assert_eq!(
            of([0x0c; 16], b"Test With Truncation"),
            "56461ef2342edc00f9bab995690efd4c"
        );
        let other = |key: &[u8], data: &[u8]| {
            let mut mac: Hmac<Md5> = keyed(key);
            mac.update(data);
            hex(&mac.finalize().into_bytes())
        };
        assert_eq!(
            other(b"Jefe", b"what do ya want for nothing?"),
            "750c783e6ab0b503eaa86e310a5db738"
        );
        let key: Vec<u8> = (1..=25).collect();
        assert_eq!(other(&key, &[0xcd; 50]), "697eaf0aca3a3aea3a75164746ffaa79");
        let data = b"Test Using Larger Than Block-Size Key and Larger Than One Block-Size Data";
        assert_eq!(other(&[0xaa; 80], data), "6f630fad67cda0ee1fb1f562db3aa53e");
    }

    /// The expected values come from Python's hmac and hashlib. Changing the derivation would invalidate every key
    /// that clients hold.
    // Covers SV-402.
    #[test]
    fn key_is_derived_from_secret_server_and_client() {
        let keys = Keys::new(&ReconfigureSecret::new([7; 32]));
        let key = keys.of_client(&[0, 2, 0, 0, 0, 1, 1], &[0, 3, 0, 1, 2, 0, 0, 0, 0, 1]);
        assert_eq!(hex(&key.0), "fa8848d68d355000e049c3b9bb66083f");
        assert_ne!(
            key,
            keys.of_client(&[0, 2, 0, 0, 0, 1, 1], &[0, 3, 0, 1, 2, 0, 0, 0, 0, 2])
        );
        assert_ne!(
            key,
            keys.of_client(&[0, 2, 0, 0, 0, 1, 2], &[0, 3, 0, 1, 2, 0, 0, 0, 0, 1])
        );
        assert_ne!(
            keys.of_client(b"aaab", b"bbb"),
            keys.of_client(b"aaa", b"bbbb")
        );
        let others = Keys::new(&ReconfigureSecret::new([8; 32]));
        assert_ne!(
            key,
            others.of_client(&[0, 2, 0, 0, 0, 1, 1], &[0, 3, 0, 1, 2, 0, 0, 0, 0, 1])
        );
    }

    // Covers SEC-07.
    #[test]
    fn keys_are_not_shown() {
        let keys = Keys::new(&ReconfigureSecret::new([0xab; 32]));
        let key = ClientKey([0xcd; KEY_LEN]);
        assert_eq!(
            format!("{keys:?} {key:?}"),
            "Keys(not shown) ClientKey(not shown)"
        );
    }
}
