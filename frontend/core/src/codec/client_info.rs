//! On-demand parsing of User Class, Vendor Class and Client Architecture Type (RFC 9915 §21.15, §21.16; RFC 5970
//! §3.3).
//!
//! A malformed option is treated as absent, because a message must not be dropped for an option that the server does
//! not use (RFC 9915 §16).

use super::message::ClientMessage;
use super::wire::opt;

/// Maximum items read per call, summed over all Vendor Class options. Real clients send a handful.
pub const ITEMS_MAX: usize = 256;

impl<'a> ClientMessage<'a> {
    /// Whether any User Class item satisfies `predicate`.
    pub(crate) fn has_user_class(&self, predicate: impl FnMut(&[u8]) -> bool) -> bool {
        let mut budget = ITEMS_MAX;
        self.options
            .first(opt::USER_CLASS)
            .is_some_and(|data| has_item(data, &mut budget, predicate))
    }

    /// Whether any Vendor Class item satisfies `predicate(enterprise_number, item)`.
    pub(crate) fn has_vendor_class(
        &self,
        mut predicate: impl FnMut(&[u8; 4], &[u8]) -> bool,
    ) -> bool {
        let mut budget = ITEMS_MAX;
        let mut classes = self
            .options
            .all(opt::VENDOR_CLASS)
            .filter_map(|data| data.split_first_chunk::<4>());
        classes.any(|(enterprise, items)| {
            has_item(items, &mut budget, |item| predicate(enterprise, item))
        })
    }

    /// The architectures that the client can boot, in its order.
    pub fn architectures(&self) -> &'a [[u8; 2]] {
        match self
            .options
            .first(opt::CLIENT_ARCH_TYPE)
            .map(<[u8]>::as_chunks::<2>)
        {
            Some((architectures, [])) if architectures.len() <= ITEMS_MAX => architectures,
            _ => &[],
        }
    }
}

/// Whether `rest` is a valid list of (length, data) items, one of which satisfies `predicate`. Each item uses one
/// unit of `budget`.
fn has_item(mut rest: &[u8], budget: &mut usize, mut predicate: impl FnMut(&[u8]) -> bool) -> bool {
    let mut found = false;
    while !rest.is_empty() {
        let Some(remaining) = budget.checked_sub(1) else {
            return false;
        };
        *budget = remaining;

        let Some((len, tail)) = rest.split_first_chunk::<2>() else {
            return false;
        };
        let Some((item, tail)) = tail.split_at_checked(usize::from(u16::from_be_bytes(*len)))
        else {
            return false;
        };

        // Keep reading after a match, because a malformed item further on makes the whole option
        // count as absent.
        found = found || predicate(item);
        rest = tail;
    }

    found
}
