//! What a client finds wrong with an answer.
//!
//! Compares one Advertise or Reply with what the client asked, and changes nothing. Conflicts with other clients are
//! found by [`super::oracle`]. Source: RFC 9915 §16.3, §16.10, §18.2.10, §21; requirements SV-2xx.

use leasehold_frontend::codec::ia::IaKind;
use leasehold_frontend::codec::reply::{ServerIa, ServerMessage};
use leasehold_frontend::codec::wire::status;
use leasehold_proto::time::Lifetime;
use leasehold_proto::words::Prefix;

/// An error that no correct server makes. The messages are keys of `wrong_answers` in the JSON report: keep them stable.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Fault {
    /// The Client Identifier is missing, or is not the client's.
    #[error("the client identifier is not the client's")]
    ClientId,
    /// The Server Identifier is missing, or is not that of the server that was asked.
    #[error("the server identifier is missing, or not that of the server asked")]
    ServerId,
    /// An Advertise where a Reply belongs, or a Reply to a Solicit without Rapid Commit.
    #[error("the message type does not answer what was sent")]
    Kind,
    /// An IA that was asked for is not in the answer.
    #[error("an IA of the message is not answered")]
    IaMissing,
    /// The answer has an IA that was not asked for.
    #[error("an IA is answered that was not in the message")]
    IaUnasked,
    /// The answer has an IA twice.
    #[error("an IA is answered twice")]
    IaTwice,
    /// An IA has no lease, and no status that says why.
    #[error("an IA has neither a lease nor a status")]
    IaEmpty,
    /// T1 above T2.
    #[error("T1 is above T2")]
    T1AboveT2,
    /// Preferred above valid lifetime.
    #[error("a preferred lifetime is above the valid one")]
    PreferredAboveValid,
    /// A new lease with lifetime 0.
    #[error("a new lease has lifetime 0")]
    ZeroLifetime,
    /// A lease is not an address that a client can use, or is a prefix with bits set past its length.
    #[error("a lease is no usable address or prefix")]
    BadLease,
    /// The client asked to extend a lease, and the answer does not mention it.
    #[error("a lease of the message is not mentioned in the answer")]
    LeaseIgnored,
    /// The header or the Relay Source Port of the Relay-reply is not that of the Relay-forward.
    #[error("the Relay-reply does not match the Relay-forward")]
    RelayHeader,
    /// dhcproto reads the message in another way than our own decoder.
    #[error("another implementation reads the message differently")]
    ReadDifferently,
}

/// A lease in an answer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AnsweredLease {
    /// The address or prefix.
    pub prefix: Prefix,
    /// The preferred lifetime, counted from the receipt of the answer.
    pub preferred: Lifetime,
    /// The valid lifetime, counted from the receipt. Zero takes the lease back.
    pub valid: Lifetime,
}

/// What the answer says about one IA.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct IaVerdict {
    /// The status code, if it is not Success. Then there is no lease.
    pub(super) refused: Option<u16>,
    pub(super) t1_secs: u32,
    pub(super) t2_secs: u32,
}

/// Finds the IA of this kind and IAID. There must be exactly one.
pub(super) fn only_ia<'m, 'a>(
    message: &'m ServerMessage<'a>,
    kind: IaKind,
    iaid: u32,
) -> Result<&'m ServerIa<'a>, Fault> {
    let mut matching = message.ias.iter().filter(|ia| ia.kind == kind && ia.iaid == iaid);
    let first = matching.next().ok_or(Fault::IaMissing)?;
    if matching.next().is_some() { Err(Fault::IaTwice) } else { Ok(first) }
}

/// Checks one IA, and appends its leases to `promises`. `held` are the leases that the message named. `is_new` is true
/// if the client asked for a new lease.
pub(super) fn judge_ia(
    ia: &ServerIa<'_>,
    held: &[Prefix],
    is_new: bool,
    promises: &mut Vec<AnsweredLease>,
) -> Result<IaVerdict, Fault> {
    let first = promises.len();
    for lease in ia.leases() {
        if lease.status().is_some_and(|status| status.code != status::SUCCESS) {
            continue;
        }
        if lease.preferred_secs > lease.valid_secs {
            return Err(Fault::PreferredAboveValid);
        }
        if is_new && lease.valid_secs == 0 {
            return Err(Fault::ZeroLifetime);
        }
        let prefix = Prefix::new(lease.bits, u32::from(lease.len_bits)).map_err(|_| Fault::BadLease)?;
        if !is_usable(ia.kind, prefix) {
            return Err(Fault::BadLease);
        }
        promises.push(AnsweredLease {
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
    let refused = ia.status.map(|status| status.code).filter(|code| *code != status::SUCCESS);
    if refused.is_none() {
        let given = &promises[first..];
        if given.is_empty() {
            return Err(Fault::IaEmpty);
        }
        if !is_new && held.iter().any(|lease| !given.iter().any(|promise| promise.prefix == *lease)) {
            return Err(Fault::LeaseIgnored);
        }
    }
    Ok(IaVerdict { refused, t1_secs: timers.t1_secs, t2_secs: timers.t2_secs })
}

fn is_usable(kind: IaKind, prefix: Prefix) -> bool {
    let address = prefix.ip();
    let unusable = address.is_unspecified() || address.is_loopback() || address.is_multicast();
    match kind {
        IaKind::Na => prefix.is_address() && !unusable && !address.is_unicast_link_local(),
        IaKind::Pd => prefix.len_bits() > 0 && prefix.len_bits() < 128 && !address.is_multicast(),
    }
}
