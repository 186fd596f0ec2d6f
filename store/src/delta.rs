//! Encodes a field as its difference from the same field of the previous record. The leases of one log entry have
//! similar addresses, times and relays, so most fields take a byte or two.
//!
//! The lease history stores this encoding on disk.

use prost::encoding::decode_varint;

pub(crate) struct Writer<'a>(pub(crate) &'a mut Vec<u8>);

impl Writer<'_> {
    #[inline]
    pub(crate) fn varint(&mut self, mut value: u64) {
        while value >= 0x80 {
            self.0.push(value.to_le_bytes()[0] | 0x80);
            value >>= 7;
        }
        self.0.push(value.to_le_bytes()[0]);
    }

    /// Writes the bits in which each number differs.
    #[inline]
    pub(crate) fn numbers<const N: usize>(&mut self, old: &[u64; N], new: &[u64; N]) {
        for (old, new) in old.iter().zip(new) {
            self.varint(old ^ new);
        }
    }

    /// Writes 0 if nothing changed. Otherwise writes the length of the common prefix plus 1, then the rest with its
    /// length.
    #[inline]
    pub(crate) fn bytes(&mut self, old: &[u8], new: &[u8]) {
        // Find the common prefix eight bytes at a time, and then its remainder byte by byte.
        let words = old.as_chunks::<8>().0.iter().zip(new.as_chunks::<8>().0);
        let mut common = 8 * words.take_while(|(old, new)| old == new).count();
        common += old[common..]
            .iter()
            .zip(&new[common..])
            .take_while(|(old, new)| old == new)
            .count();

        if common == old.len() && common == new.len() {
            return self.0.push(0);
        }

        self.varint(common as u64 + 1);
        self.varint((new.len() - common) as u64);
        self.0.extend_from_slice(&new[common..]);
    }
}

/// Turns the previous record's fields into the next one's. Every method returns `None` for malformed input.
pub(crate) struct Reader<'a>(pub(crate) &'a [u8]);

impl Reader<'_> {
    pub(crate) fn varint(&mut self) -> Option<u64> {
        decode_varint(&mut self.0).ok()
    }

    pub(crate) fn numbers(&mut self, fields: &mut [u64]) -> Option<()> {
        for field in fields {
            *field ^= self.varint()?;
        }
        Some(())
    }

    pub(crate) fn bytes(&mut self, field: &mut Vec<u8>) -> Option<()> {
        if let Some(common) = self.varint()?.checked_sub(1) {
            let common = usize::try_from(common)
                .ok()
                .filter(|common| *common <= field.len())?;
            let len = usize::try_from(self.varint()?).ok()?;

            field.truncate(common);
            field.extend_from_slice(self.0.split_off(..len)?);
        }
        Some(())
    }
}
