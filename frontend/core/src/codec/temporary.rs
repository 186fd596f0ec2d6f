//! IA_TA (option 4, RFC 8415 §21.5), which RFC 9915 obsoletes.
//!
//! It is parsed on demand, only for RFC 8415 compatibility (SV-135), under the decoder's limits on options and IAs.

use smallvec::SmallVec;

use super::discard::Discard;
use super::ia::{IaKind, Leases, check_leases};
use super::message::ClientMessage;
use super::options::{OptionBudget, Options};
use super::wire::{IAS_MAX, opt};

/// One IA_TA of a client's message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TemporaryIa<'a> {
    pub iaid: u32,
    /// All options inside the IA.
    pub options: Options<'a>,
}

impl<'a> TemporaryIa<'a> {
    /// The listed addresses in wire order. May contain duplicates.
    pub fn addresses(&self) -> impl Iterator<Item = u128> + use<'a> {
        Leases::as_sent(IaKind::Na, self.options).map(|lease| lease.bits)
    }

    fn read(data: &'a [u8], budget: &mut OptionBudget) -> Result<Self, Discard> {
        let (iaid, body) = data
            .split_first_chunk::<4>()
            .ok_or(Discard::BadOptionLength)?;
        let options = check_leases(IaKind::Na, body, budget)?;
        Ok(Self {
            iaid: u32::from_be_bytes(*iaid),
            options,
        })
    }
}

impl<'a> ClientMessage<'a> {
    /// The IA_TAs in wire order, unique by IAID. Does not allocate for up to two.
    ///
    /// Fails if one is malformed or the message has more than [`IAS_MAX`] IAs in total.
    pub(crate) fn temporary_ias(&self) -> Result<SmallVec<TemporaryIa<'a>, 2>, Discard> {
        let mut budget = OptionBudget::new();
        let mut ias: SmallVec<TemporaryIa<'a>, 2> = SmallVec::new();

        for data in self.options.all(opt::IA_TA) {
            let ia = TemporaryIa::read(data, &mut budget)?;
            if ias.iter().any(|known| known.iaid == ia.iaid) {
                continue;
            }
            if self.ias.len() + ias.len() == IAS_MAX {
                return Err(Discard::TooManyIas);
            }
            ias.push(ia);
        }

        Ok(ias)
    }
}
