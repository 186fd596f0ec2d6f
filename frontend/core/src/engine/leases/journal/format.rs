//! The format of the frontend's local files.
//!
//! A file is a sequence of records, each a tag byte, a 32-bit little-endian length and a body. It ends with an end tag
//! and the CRC-32 of everything before that checksum; later bytes are ignored. An append overwrites the old end in the
//! same write, so a file that is truncated, torn or damaged anywhere has no valid end.

use crc32fast::Hasher;
use leasehold_proto::sabotage::{Mechanism, is_off};

/// The end of a file, and the end of a sealed journal.
const END: u8 = 0xe0;
const SEALED: u8 = 0xe1;

/// What a record's body holds. A file with any other tag is not used, so a changed format needs a new first tag.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Tag {
    /// The first record of a journal: a `JournalSummary` of the batches that it omits.
    Journal = 1,
    /// A `SessionBatch` that was built.
    Batch,
    /// A prefix. Its earlier queued updates are replaced by the `Lease` records that follow, if any.
    LeaseChanged,
    /// A queued `LeaseUpdate`.
    Lease,
    /// The same pairs for fixed leases and for registrations.
    FixedChanged,
    Fixed,
    RegistrationChanged,
    Registration,
    /// The only record of a working set: a `WorkingSet`.
    WorkingSet,
    /// The only records of their files: a `SavedPosition` and a `Network`.
    Position,
    Network,
}

impl Tag {
    const ALL: [Self; 11] = [
        Self::Journal,
        Self::Batch,
        Self::LeaseChanged,
        Self::Lease,
        Self::FixedChanged,
        Self::Fixed,
        Self::RegistrationChanged,
        Self::Registration,
        Self::WorkingSet,
        Self::Position,
        Self::Network,
    ];
}

/// Where a file's records end, and their checksum.
#[derive(Debug, Clone, Default)]
pub(super) struct Tail {
    pub(super) offset: u64,
    checksum: Hasher,
}

impl Tail {
    /// Appends the end to `records`, which will be written at `offset`, and advances past the records.
    pub(super) fn finish(&mut self, records: &mut Vec<u8>, is_sealed: bool) {
        self.offset += records.len() as u64;
        self.checksum.update(records);

        let end = if is_sealed { SEALED } else { END };
        records.push(end);
        records.extend(self.checksum_with(end));
    }

    /// Whether `rest`, which follows the records, starts with this end tag and the right checksum.
    fn is_ended_by(&self, end: u8, rest: &[u8]) -> bool {
        rest.first() == Some(&end) && rest[1..].starts_with(&self.checksum_with(end))
    }

    /// R12: whether `rest` starts with the end of an unsealed file. Without one, records may be missing or damaged.
    fn has_valid_end(&self, rest: &[u8]) -> bool {
        self.is_ended_by(END, rest) || is_off(Mechanism::JournalChecksum)
    }

    fn checksum_with(&self, end: u8) -> [u8; 4] {
        let mut checksum = self.checksum.clone();
        checksum.update(&[end]);
        checksum.finalize().to_le_bytes()
    }
}

pub(super) fn push_record(out: &mut Vec<u8>, tag: Tag, body: impl FnOnce(&mut Vec<u8>)) {
    out.extend([tag as u8, 0, 0, 0, 0]);
    let start = out.len();
    body(out);

    let len = u32::try_from(out.len() - start).unwrap_or(u32::MAX);
    out[start - 4..start].copy_from_slice(&len.to_le_bytes());
}

pub(super) fn push_message(out: &mut Vec<u8>, tag: Tag, message: &impl prost::Message) {
    // Encoding fails only if the buffer cannot grow, and a vector can.
    push_record(out, tag, |out| {
        message.encode(out).expect("a vector always has room")
    });
}

/// Identifies a write: the offset and the checksum of the end that it leaves.
type Marker = [u8; 12];

/// No file contains this marker.
pub(super) const ERASED: Marker = [0xff; 12];

/// The marker of an unsealed write from [`Tail::finish`].
pub(super) fn marker(offset: u64, write: &[u8]) -> Marker {
    let Some((records, &[_, checksum @ ..])) = write.split_last_chunk::<5>() else {
        return ERASED;
    };

    let mut marker = [0; 12];
    marker[..8].copy_from_slice(&(offset + records.len() as u64).to_le_bytes());
    marker[8..].copy_from_slice(&checksum);
    marker
}

/// Whether a file starts with the records that it had after a write.
pub(super) fn includes(bytes: &[u8], marker: &[u8]) -> bool {
    let Some((offset, checksum)) = marker.split_first_chunk() else {
        return false;
    };
    let len = usize::try_from(u64::from_le_bytes(*offset)).unwrap_or(usize::MAX);
    let Some(records) = bytes.get(..len) else {
        return false;
    };

    let mut tail = Tail::default();
    tail.checksum.update(records);
    tail.checksum_with(END) == checksum
}

type Record<'b> = (Tag, &'b [u8]);

/// A file with a valid end.
pub(super) struct File<'b> {
    pub(super) records: Vec<Record<'b>>,
    pub(super) tail: Tail,
    pub(super) is_sealed: bool,
}

pub(super) fn parse(bytes: &[u8]) -> Option<File<'_>> {
    let mut records = Vec::new();
    let mut rest = bytes;
    while let Some((record, after)) = split_record(rest) {
        records.push(record);
        rest = after;
    }

    let len = bytes.len() - rest.len();
    let mut tail = Tail {
        offset: len as u64,
        checksum: Hasher::new(),
    };
    tail.checksum.update(&bytes[..len]);

    let is_sealed = tail.is_ended_by(SEALED, rest);
    let is_complete = is_sealed || tail.has_valid_end(rest);
    is_complete.then_some(File {
        records,
        tail,
        is_sealed,
    })
}

pub(super) fn split_record(bytes: &[u8]) -> Option<(Record<'_>, &[u8])> {
    let (&[tag, len @ ..], rest) = bytes.split_first_chunk::<5>()?;
    let tag = Tag::ALL.into_iter().find(|known| *known as u8 == tag)?;
    let (body, rest) = rest.split_at_checked(usize::try_from(u32::from_le_bytes(len)).ok()?)?;
    Some(((tag, body), rest))
}

#[cfg(test)]
mod tests {
    use super::{ERASED, Tag, Tail, includes, marker, parse, push_record};

    /// The file after each of three appends.
    fn versions() -> Vec<Vec<u8>> {
        let mut versions = Vec::new();
        let mut file = Vec::new();
        let mut tail = Tail::default();
        for body in [&b"first"[..], b"", b"the third record"] {
            let mut write = Vec::new();
            push_record(&mut write, Tag::Lease, |out| out.extend(body));
            file.truncate(usize::try_from(tail.offset).unwrap());
            tail.finish(&mut write, false);
            file.extend(write);
            versions.push(file.clone());
        }
        versions
    }

    // Covers R12.
    #[test]
    fn truncated_or_damaged_file_is_refused() {
        let file = versions().pop().unwrap();
        assert_eq!(
            parse(&[&file[..], b"left from a longer file"].concat())
                .unwrap()
                .records
                .len(),
            3
        );
        for len in 0..file.len() {
            assert!(parse(&file[..len]).is_none(), "{len} bytes");
        }
        for bit in 0..file.len() * 8 {
            let mut damaged = file.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert!(parse(&damaged).is_none(), "bit {bit}");
        }
    }

    // Covers R12.
    #[test]
    fn marker_is_found_in_its_version_and_later_ones() {
        let versions = versions();
        for (written, file) in versions.iter().enumerate() {
            for (read, other) in versions.iter().enumerate() {
                assert_eq!(includes(other, &marker(0, file)), read >= written);
            }
            assert!(!includes(file, &ERASED));
        }
    }

    // Covers R12.
    #[test]
    fn torn_append_never_leaves_the_old_end_valid() {
        for pair in versions().windows(2) {
            let old = &pair[0];
            let new = &pair[1];
            for written in old.len() - 4..new.len() {
                let torn = [&new[..written], old.get(written..).unwrap_or_default()].concat();
                assert!(parse(&torn).is_none(), "{written} bytes");
            }
        }
    }
}
