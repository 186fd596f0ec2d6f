//! Prefix Exclude: the part of a delegated prefix that the delegating router keeps (PD-08 to PD-10; RFC 6603 §4.2,
//! §6.2).
//!
//! The option holds the excluded prefix's length, then its bits after the delegated length, left-aligned. It is
//! configured per pool and sent only to clients that request it.

use super::context::Context;
use crate::codec::wire::opt;
use crate::codec::{EncodeError, IaLease, Writer};
use leasehold_proto::types::Prefix;
use smallvec::SmallVec;

/// Writes the option of a delegated prefix, if its pool excludes something and the client asks for the option (PD-08).
pub(crate) fn write(
    cx: &Context<'_, '_>,
    delegated: Prefix,
    out: &mut Writer<'_>,
) -> Result<(), EncodeError> {
    if !cx.message.oro.contains(opt::PD_EXCLUDE) {
        return Ok(());
    }

    match excluded_of(cx, delegated) {
        Some(excluded) => out.option(opt::PD_EXCLUDE, &encode(delegated, excluded)),
        None => Ok(()),
    }
}

/// PD-10: whether the client sent an excluded prefix that does not match the delegated one. False if it sent none, or
/// if the pool was removed and the exclusion is unknown (PD-14).
pub(super) fn is_mismatch(cx: &Context<'_, '_>, lease: &IaLease<'_>, delegated: Prefix) -> bool {
    let Some(sent) = lease.options.first(opt::PD_EXCLUDE) else {
        return false;
    };
    if cx.topology.pool_of(delegated).is_none() {
        return false;
    }

    // dhcpcd 10.0.2 sends an empty option. Treat malformed ones as absent.
    decode(delegated, sent).is_some_and(|sent| Some(sent) != excluded_of(cx, delegated))
}

/// Whether the client may be assigned a prefix. One that does not request the option would use the excluded part
/// (PD-08).
pub(super) fn is_assignable(cx: &Context<'_, '_>, delegated: Prefix) -> bool {
    delegated.is_address()
        || cx.message.oro.contains(opt::PD_EXCLUDE)
        || excluded_of(cx, delegated).is_none()
}

/// The excluded part of a delegated prefix, as configured for its pool.
///
/// Prefixes of a removed pool are renewed without the option, because the setting is removed with the pool.
fn excluded_of(cx: &Context<'_, '_>, delegated: Prefix) -> Option<Prefix> {
    cx.topology.pool_of(delegated)?.exclude?.of(delegated)
}

/// Encodes the option's data (PD-09).
fn encode(delegated: Prefix, excluded: Prefix) -> SmallVec<u8, 17> {
    let subnet_bits = excluded.len_bits().saturating_sub(delegated.len_bits());
    let subnet = excluded
        .bits()
        .checked_shl(u32::from(delegated.len_bits()))
        .unwrap_or(0)
        .to_be_bytes();

    let mut data = SmallVec::new();
    data.push(excluded.len_bits());
    data.extend_from_slice_copy(&subnet[..usize::from(subnet_bits.div_ceil(8))]);
    data
}

/// Returns `None` if the option is malformed. Bits past the length are ignored.
fn decode(delegated: Prefix, data: &[u8]) -> Option<Prefix> {
    let (len_bits, subnet) = data.split_first()?;
    let subnet_bits = len_bits
        .checked_sub(delegated.len_bits())
        .filter(|bits| *bits > 0)?;
    if *len_bits > 128 || subnet.len() != usize::from(subnet_bits.div_ceil(8)) {
        return None;
    }

    let mut bytes = [0; 16];
    bytes[..subnet.len()].copy_from_slice(subnet);
    let subnet = u128::from_be_bytes(bytes)
        .checked_shr(u32::from(delegated.len_bits()))
        .unwrap_or(0);
    Prefix::containing(delegated.bits() | subnet, u32::from(*len_bits)).ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn prefix(text: &str) -> Prefix {
        text.parse().expect("a prefix")
    }

    // Covers PD-09, RFC 6603.
    #[test]
    fn option_matches_the_rfc_test_vector() {
        let delegated = prefix("2001:db8:dead:bee0::/59");
        let excluded = prefix("2001:db8:dead:beef::/64");
        assert_eq!(encode(delegated, excluded).as_slice(), [0x40, 0x78]);
        assert_eq!(decode(delegated, &[0x40, 0x78]), Some(excluded));
        assert_eq!(
            decode(delegated, &[0x40, 0x7f]),
            Some(excluded),
            "unused bits are ignored"
        );
        assert_eq!(
            decode(delegated, &[0x40, 0x70]),
            Some(prefix("2001:db8:dead:beee::/64"))
        );
    }

    // Covers PD-09.
    #[test]
    fn lengths_at_byte_boundaries_round_trip() {
        let delegated = prefix("2001:db8:8000::/48");
        for (excluded, data) in [
            ("2001:db8:8000:8000::/49", &[49, 0x80][..]),
            ("2001:db8:8000:ff00::/56", &[56, 0xff]),
            ("2001:db8:8000:ff80::/57", &[57, 0xff, 0x80]),
            ("2001:db8:8000:ffff::/64", &[64, 0xff, 0xff]),
        ] {
            assert_eq!(encode(delegated, prefix(excluded)).as_slice(), data);
            assert_eq!(decode(delegated, data), Some(prefix(excluded)));
        }
    }

    // Covers PD-09.
    #[test]
    fn malformed_option_is_rejected() {
        let delegated = prefix("2001:db8:8000::/48");
        for data in [
            &[][..],
            &[64],
            &[64, 1],
            &[64, 1, 2, 3],
            &[48],
            &[40, 1],
            &[129, 1, 2, 3, 4, 5, 6, 7, 8, 9, 1],
        ] {
            assert_eq!(decode(delegated, data), None, "{data:?}");
        }
    }
}
