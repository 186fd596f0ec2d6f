//! During decoding, options are checked only for their length (SV-111). These always pass:
//!
//! - unknown options, which are ignored (SV-108);
//! - vendor options, because their enterprise may be unknown;
//! - options used only if configured ([`super::client_info`], Client FQDN) or not at all (network interface);
//! - obsolete options (IA_TA, Server Unicast) and relay options, which are ignored in a client message (V-01,
//!   SV-156).
//!
//! dhcproto 0.15 ignores the length of fixed-size options and, with overflow checks enabled, panics on a short Status
//! Code.

use super::discard::Discard;
use super::options::{Oro, RawOption};
use super::wire::{DUID_LEN_MAX, DUID_LEN_MIN, opt};

/// The fixed part of an Authentication option (protocol, algorithm, RDM, replay detection), in bytes.
const AUTH_LEN_MIN: usize = 11;

/// Checks one top-level option of a client message. IAs are checked while they are read.
pub(super) fn check_client_option(option: RawOption<'_>) -> Result<(), Discard> {
    let data = option.data;
    match option.code {
        opt::CLIENT_ID | opt::SERVER_ID => check_duid(data),
        opt::RAPID_COMMIT | opt::RECONF_ACCEPT => exactly(data, 0),
        opt::PREFERENCE | opt::RECONF_MSG => exactly(data, 1),
        opt::ELAPSED_TIME => exactly(data, 2),
        opt::INFO_REFRESH_TIME | opt::SOL_MAX_RT | opt::INF_MAX_RT => exactly(data, 4),
        opt::STATUS_CODE => at_least(data, 2),
        opt::AUTH => at_least(data, AUTH_LEN_MIN),
        opt::ORO => Oro::read(data).map(|_| ()),
        _ => Ok(()),
    }
}

/// A DUID is opaque, so only its length is checked (SV-106).
fn check_duid(data: &[u8]) -> Result<(), Discard> {
    if (DUID_LEN_MIN..=DUID_LEN_MAX).contains(&data.len()) {
        Ok(())
    } else {
        Err(Discard::BadDuidLength)
    }
}

fn exactly(data: &[u8], len: usize) -> Result<(), Discard> {
    if data.len() == len {
        Ok(())
    } else {
        Err(Discard::BadOptionLength)
    }
}

fn at_least(data: &[u8], len: usize) -> Result<(), Discard> {
    if data.len() >= len {
        Ok(())
    } else {
        Err(Discard::BadOptionLength)
    }
}
