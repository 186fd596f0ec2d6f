//! Validates an Advertise or Reply against the client's request (RFC 9915 §16.3, §16.10, §18.2.10, §21; SV-2xx).
//!
//! Conflicts between clients are detected by [`super::oracle`].

use leasehold_frontend_core::codec::ia::IaKind;
use leasehold_frontend_core::codec::reply::{ServerIa, ServerMessage};
use leasehold_frontend_core::codec::wire::status;
use leasehold_proto::time::Lifetime;
use leasehold_proto::types::Prefix;

/// A protocol violation by a server. The messages are keys of `wrong_answers` in the JSON report, so keep them
/// stable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Fault {
    /// The Client Identifier is missing, or is not the client's.
    #[error("the client identifier is not the client's")]
    ClientId,
    #[error("the server identifier is missing, or not that of the server asked")]
    ServerId,
    /// An Advertise instead of a Reply, or a Reply to a Solicit without Rapid Commit.
    #[error("the message type does not answer what was sent")]
    Kind,
    #[error("an IA of the message is not answered")]
    IaMissing,
    #[error("an IA is answered that was not in the message")]
    IaUnrequested,
    #[error("an IA is answered twice")]
    IaDuplicate,
    #[error("an IA has neither a lease nor a status")]
    IaEmpty,
    #[error("T1 is above T2")]
    T1AboveT2,
    #[error("a preferred lifetime is above the valid one")]
    PreferredAboveValid,
    #[error("a new lease has lifetime 0")]
    ZeroLifetime,
    /// An unusable address, or a prefix with bits set beyond its length.
    #[error("a lease is no usable address or prefix")]
    BadLease,
    /// The response omits a lease that the client tried to extend.
    #[error("a lease of the message is not mentioned in the answer")]
    LeaseIgnored,
    /// The Relay-reply's header or Relay Source Port does not match the Relay-forward.
    #[error("the Relay-reply does not match the Relay-forward")]
    RelayHeader,
    /// dhcproto and Leasehold's codec decode the message differently.
    #[error("another implementation reads the message differently")]
    DecoderMismatch,
}

/// A lease in a response.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ReceivedLease {
    pub prefix: Prefix,
    /// The preferred lifetime, measured from receipt.
    pub preferred: Lifetime,
    /// The valid lifetime, measured from receipt. Zero revokes the lease.
    pub valid: Lifetime,
}

/// The status and timers of one IA in a response.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct IaVerdict {
    /// A status code other than Success, in which case there is no lease.
    pub(crate) refused: Option<u16>,
    pub(crate) t1_secs: u32,
    pub(crate) t2_secs: u32,
}

/// Finds the IA of this kind and IAID. There must be exactly one.
pub(crate) fn only_ia<'m, 'a>(
    message: &'m ServerMessage<'a>,
    kind: IaKind,
    iaid: u32,
) -> Result<&'m ServerIa<'a>, Fault> {
    let mut matching = message
        .ias
        .iter()
        .filter(|ia| ia.kind == kind && ia.iaid == iaid);
    let first = matching.next().ok_or(Fault::IaMissing)?;
    if matching.next().is_some() {
        Err(Fault::IaDuplicate)
    } else {
        Ok(first)
    }
}

/// Validates an IA and appends its leases to `promises`. `held` are the leases listed in the request, and `is_new` is
/// set if it was for a new lease.
pub(crate) fn check_ia(
    ia: &ServerIa<'_>,
    held: &[Prefix],
    is_new: bool,
    promises: &mut Vec<ReceivedLease>,
) -> Result<IaVerdict, Fault> {
    let first = promises.len();
    for lease in ia.leases() {
        if lease
            .status()
            .is_some_and(|status| status.code != status::SUCCESS)
        {
            continue;
        }

        if lease.preferred_secs > lease.valid_secs {
            return Err(Fault::PreferredAboveValid);
        }
        if is_new && lease.valid_secs == 0 {
            return Err(Fault::ZeroLifetime);
        }
        let prefix =
            Prefix::new(lease.bits, u32::from(lease.len_bits)).map_err(|_| Fault::BadLease)?;
        if !is_usable(ia.kind, prefix) {
            return Err(Fault::BadLease);
        }

        promises.push(ReceivedLease {
            prefix,
            preferred: Lifetime::from_wire(lease.preferred_secs),
            valid: Lifetime::from_wire(lease.valid_secs),
        });
    }

    let timers = ia.timers;
    // 0 leaves T1 or T2 to the client.
    if timers.t1_secs != 0 && timers.t2_secs != 0 && timers.t1_secs > timers.t2_secs {
        return Err(Fault::T1AboveT2);
    }

    let refused = ia
        .status
        .map(|status| status.code)
        .filter(|code| *code != status::SUCCESS);
    if refused.is_none() {
        let assigned = &promises[first..];
        if assigned.is_empty() {
            return Err(Fault::IaEmpty);
        }
        if !is_new
            && held
                .iter()
                .any(|lease| !assigned.iter().any(|promise| promise.prefix == *lease))
        {
            return Err(Fault::LeaseIgnored);
        }
    }

    Ok(IaVerdict {
        refused,
        t1_secs: timers.t1_secs,
        t2_secs: timers.t2_secs,
    })
}

fn is_usable(kind: IaKind, prefix: Prefix) -> bool {
    let address = prefix.ip();
    let unusable = address.is_unspecified() || address.is_loopback() || address.is_multicast();
    match kind {
        IaKind::Na => prefix.is_address() && !unusable && !address.is_unicast_link_local(),
        IaKind::Pd => prefix.len_bits() > 0 && prefix.len_bits() < 128 && !address.is_multicast(),
    }
}
