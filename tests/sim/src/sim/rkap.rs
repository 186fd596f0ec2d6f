//! Client-side RKAP (RFC 9915 §20.4): parses the Authentication option and verifies Reconfigure signatures.
//!
//! Written from the RFC, independently of the frontend's code.

use hmac::{Hmac, KeyInit, Mac};
use leasehold_frontend_core::codec::Options;
use leasehold_frontend_core::codec::options::OptionBudget;
use leasehold_frontend_core::codec::wire::{msg, opt};
use md5::Md5;

/// A key, or a digest.
pub(super) type AuthValue = [u8; 16];
/// Protocol RKAP, algorithm HMAC-MD5, replay detection by monotonic counter.
const HEADER: [u8; 3] = [3, 1, 0];
const TYPE_KEY: u8 = 1;
const TYPE_DIGEST: u8 = 2;

/// An Authentication option's data.
struct Authentication {
    replay: u64,
    kind: u8,
    value: AuthValue,
}

fn authentication(data: &[u8]) -> Option<Authentication> {
    let (header, rest) = data.split_first_chunk::<3>()?;
    let (replay, rest) = rest.split_first_chunk::<8>()?;
    let (kind, value) = rest.split_first()?;
    if *header != HEADER {
        return None;
    }
    let value: AuthValue = value.try_into().ok()?;
    Some(Authentication {
        replay: u64::from_be_bytes(*replay),
        kind: *kind,
        value,
    })
}

/// Parses the replay value and key from a Reply's Authentication option.
pub(super) fn parse_key(data: &[u8]) -> Option<(u64, AuthValue)> {
    let auth = authentication(data).filter(|a| a.kind == TYPE_KEY)?;
    Some((auth.replay, auth.value))
}

pub(super) struct ReconfigureMessage<'a> {
    pub(super) server: &'a [u8],
    pub(super) client: &'a [u8],
    /// The message type that the client is to send.
    pub(super) message: u8,
    pub(super) replay: u64,
    digest: AuthValue,
    bytes: &'a [u8],
}

impl<'a> ReconfigureMessage<'a> {
    /// Parses a Reconfigure in the form SV-403 requires: transaction ID 0 and exactly four options.
    pub(super) fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (header, body) = bytes.split_first_chunk::<4>()?;
        let options = Options::parse(body, &mut OptionBudget::new()).ok()?;
        let signed = authentication(options.first(opt::AUTH)?).filter(|a| a.kind == TYPE_DIGEST)?;
        let [message] = options.first(opt::RECONF_MSG)? else {
            return None;
        };
        let well_formed = *header == [msg::RECONFIGURE, 0, 0, 0] && options.iter().count() == 4;
        well_formed.then_some(Self {
            server: options.first(opt::SERVER_ID)?,
            client: options.first(opt::CLIENT_ID)?,
            message: *message,
            replay: signed.replay,
            digest: signed.value,
            bytes,
        })
    }

    /// Verifies the digest, which covers the whole message with the digest field zeroed (SV-404).
    pub(super) fn is_signed_by(&self, key: &AuthValue) -> bool {
        let Some(at) = self
            .bytes
            .windows(self.digest.len())
            .position(|w| w == self.digest)
        else {
            return false;
        };
        let mut unsigned = self.bytes.to_vec();
        unsigned[at..at + self.digest.len()].fill(0);
        let mut mac = Hmac::<Md5>::new_from_slice(key).expect("HMAC takes keys of any length");
        mac.update(&unsigned);
        mac.verify_slice(&self.digest).is_ok()
    }
}
