//! IA_NA, IA_PD, IA Address and IA Prefix (options 3, 25, 5 and 26; RFC 9915 §21.4, §21.6, §21.21, §21.22). Address
//! registration also uses IA Address (RFC 9686 §4.2).
//!
//! Parsing never recurses and stops at three levels: IA, lease, lease options. A nested IA is skipped like any
//! misplaced option (OP-01). dhcproto 0.15 recurses, so a datagram of nested IAs overflows its stack.

use super::discard::Discard;
use super::options::{OptionBudget, Options, OptionsIter, take_option};
use super::wire::opt;

pub use leasehold_proto::types::IaKind;

/// IAID, T1 and T2, in bytes.
pub(super) const IA_HEADER_LEN: usize = 12;
/// The prefix length of a single address.
pub const ADDRESS_LEN_BITS: u8 = 128;

pub(super) const fn ia_option_code(kind: IaKind) -> u16 {
    match kind {
        IaKind::Na => opt::IA_NA,
        IaKind::Pd => opt::IA_PD,
    }
}

/// The option that carries leases in an IA of this kind.
const fn lease_option_code(kind: IaKind) -> u16 {
    match kind {
        IaKind::Na => opt::IA_ADDR,
        IaKind::Pd => opt::IA_PREFIX,
    }
}

/// An IA's T1 and T2 in wire format.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Timers {
    /// Seconds until the client renews. 0 lets the client choose, and [`super::wire::INFINITY_SECS`] means never.
    pub t1_secs: u32,
    /// Seconds until the client rebinds; same special values.
    pub t2_secs: u32,
}

/// A lease's lifetimes in wire format: seconds relative to the message, or [`super::wire::INFINITY_SECS`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeaseTimes {
    pub preferred_secs: u32,
    pub valid_secs: u32,
}

/// An IA in a client message. The client's T1 and T2 hints are ignored (SV-136).
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Ia<'a> {
    pub kind: IaKind,
    pub iaid: u32,
    /// All options inside the IA, misplaced ones included.
    pub options: Options<'a>,
}

impl<'a> Ia<'a> {
    /// The listed leases in wire order, with host bits cleared. May contain duplicates.
    pub fn leases(&self) -> Leases<'a> {
        Leases {
            kind: self.kind,
            options: self.options.iter(),
            clear_host_bits: true,
        }
    }
}

/// An address or prefix in an IA.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct IaLease<'a> {
    /// The address or left-aligned prefix. Host bits are cleared in client messages and preserved in server messages.
    pub bits: u128,
    /// 128 for an address, 0..=128 for a prefix. `::/0` means no hint, and `::/n` is a length-only hint (PD-04).
    pub len_bits: u8,
    /// Ignored in client messages (SV-136).
    pub preferred_secs: u32,
    /// Ignored in client messages (SV-136).
    pub valid_secs: u32,
    /// Options inside the lease: Status Code, Prefix Exclude.
    pub options: Options<'a>,
}

/// Iterator over the leases of an IA.
#[derive(Clone, Debug)]
pub struct Leases<'a> {
    kind: IaKind,
    options: OptionsIter<'a>,
    clear_host_bits: bool,
}

impl<'a> Leases<'a> {
    /// Iterates without clearing host bits, so that tests see exactly what a server sent.
    pub(super) const fn as_sent(kind: IaKind, options: Options<'a>) -> Self {
        Self {
            kind,
            options: options.iter(),
            clear_host_bits: false,
        }
    }
}

impl<'a> Iterator for Leases<'a> {
    type Item = IaLease<'a>;

    fn next(&mut self) -> Option<IaLease<'a>> {
        let kind = self.kind;
        let option = self
            .options
            .find(|option| option.code == lease_option_code(kind))?;

        let mut lease = read_lease(kind, option.data)?;
        if self.clear_host_bits {
            lease.bits &= prefix_mask(lease.len_bits);
        }
        Some(lease)
    }
}

/// The netmask for `len_bits`, saturating at 128.
pub(super) fn prefix_mask(len_bits: u8) -> u128 {
    let host_bits = u32::from(ADDRESS_LEN_BITS.saturating_sub(len_bits));
    u128::MAX.checked_shl(host_bits).unwrap_or(0)
}

/// Parses a lease option, or returns `None` if it is too short. [`check_lease`] validates the nested options.
fn read_lease(kind: IaKind, data: &[u8]) -> Option<IaLease<'_>> {
    match kind {
        IaKind::Na => {
            let (address, rest) = data.split_first_chunk::<16>()?;
            let (preferred, rest) = rest.split_first_chunk::<4>()?;
            let (valid, rest) = rest.split_first_chunk::<4>()?;
            Some(IaLease {
                bits: u128::from_be_bytes(*address),
                len_bits: ADDRESS_LEN_BITS,
                preferred_secs: u32::from_be_bytes(*preferred),
                valid_secs: u32::from_be_bytes(*valid),
                options: Options::new_unchecked(rest),
            })
        }
        IaKind::Pd => {
            let (preferred, rest) = data.split_first_chunk::<4>()?;
            let (valid, rest) = rest.split_first_chunk::<4>()?;
            let (&len_bits, rest) = rest.split_first()?;
            let (prefix, rest) = rest.split_first_chunk::<16>()?;
            Some(IaLease {
                bits: u128::from_be_bytes(*prefix),
                len_bits,
                preferred_secs: u32::from_be_bytes(*preferred),
                valid_secs: u32::from_be_bytes(*valid),
                options: Options::new_unchecked(rest),
            })
        }
    }
}

/// An IA option, validated down to the options of its leases.
pub(super) struct IaParts<'a> {
    pub(super) iaid: u32,
    pub(super) timers: Timers,
    pub(super) options: Options<'a>,
}

/// Reads and checks one IA option. Lease options of the other kind are misplaced and skipped (OP-01).
pub(super) fn read_ia<'a>(
    kind: IaKind,
    data: &'a [u8],
    budget: &mut OptionBudget,
) -> Result<IaParts<'a>, Discard> {
    let (header, body) = data
        .split_first_chunk::<IA_HEADER_LEN>()
        .ok_or(Discard::BadOptionLength)?;
    let [i0, i1, i2, i3, a0, a1, a2, a3, b0, b1, b2, b3] = *header;
    let options = check_leases(kind, body, budget)?;

    Ok(IaParts {
        iaid: u32::from_be_bytes([i0, i1, i2, i3]),
        timers: Timers {
            t1_secs: u32::from_be_bytes([a0, a1, a2, a3]),
            t2_secs: u32::from_be_bytes([b0, b1, b2, b3]),
        },
        options,
    })
}

/// Walks the options inside an IA and checks its leases.
pub(super) fn check_leases<'a>(
    kind: IaKind,
    body: &'a [u8],
    budget: &mut OptionBudget,
) -> Result<Options<'a>, Discard> {
    let mut rest = body;
    while let Some(option) = take_option(&mut rest, budget)? {
        if option.code == lease_option_code(kind) {
            check_lease(kind, option.data, budget)?;
        } else if option.code == opt::STATUS_CODE && option.data.len() < 2 {
            return Err(Discard::BadOptionLength);
        }
    }
    Ok(Options::new_unchecked(body))
}

/// Reads one lease option and checks the options inside it.
fn check_lease<'a>(
    kind: IaKind,
    data: &'a [u8],
    budget: &mut OptionBudget,
) -> Result<IaLease<'a>, Discard> {
    let lease = read_lease(kind, data).ok_or(Discard::BadOptionLength)?;
    Options::parse(lease.options.as_bytes(), budget)?;
    if lease.len_bits > ADDRESS_LEN_BITS {
        Err(Discard::BadPrefixLength)
    } else {
        Ok(lease)
    }
}

/// The single top-level IA Address option of an Addr-reg-inform.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct RegistrationOption<'a> {
    /// The raw option data, which the answer echoes.
    pub data: &'a [u8],
    pub address: u128,
    /// The valid lifetime. [`super::wire::INFINITY_SECS`] means forever, and 0 ends the registration.
    pub valid_secs: u32,
}

impl<'a> RegistrationOption<'a> {
    /// Parses and validates the option, including nested options.
    pub(super) fn read(data: &'a [u8], budget: &mut OptionBudget) -> Result<Self, Discard> {
        let lease = check_lease(IaKind::Na, data, budget)?;
        Ok(Self {
            data,
            address: lease.bits,
            valid_secs: lease.valid_secs,
        })
    }
}
