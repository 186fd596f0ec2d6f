//! A block: consecutive changes of one log entry, each encoded as its difference from the one before.
//!
//! A change's id determines its block, so replaying or fetching a change never stores it twice.

use leasehold_proto::v1::{Change, Holder, Prefix, RelayPath};

use super::keys::ChangeId;
use super::subject::{self, Subject};
use crate::delta::{Reader, Writer};

const NUMBERS: usize = 8;
const STRINGS: usize = 12;
const IS_INHERITED: u64 = 1;
const HAS_PREFIX: u64 = 2;
const HAS_PATH: u64 = 4;
/// The prefix length shares a number with the flags.
const FLAG_BITS: u32 = 3;
/// Since format 7, so does the delay, above the length's eight bits.
const DELAY_SHIFT: u32 = FLAG_BITS + u8::BITS;

/// A block that has not been written yet.
pub(crate) struct Block {
    pub(super) id: ChangeId,
    pub(super) bytes: Vec<u8>,
    /// The hashes of its changes' subjects.
    pub(super) hashes: Vec<u32>,
    /// The prefix lengths that occur in it.
    pub(crate) lengths_bits: Vec<u32>,
    /// The number of changes.
    pub(crate) len: u64,
}

impl Block {
    /// Maximum number of changes. It is part of the format.
    pub(super) const LEN_MAX: u32 = 64;

    /// The id of the block that a change belongs in.
    pub(super) fn id_of(change: ChangeId) -> ChangeId {
        ChangeId {
            place: change.place - change.place % Self::LEN_MAX,
            ..change
        }
    }

    /// Encodes items that are in the order of their ids. `fill` overwrites a change with an item, so that its buffers
    /// are reused. An item that it leaves without a holder is skipped.
    pub(crate) fn encode<T>(
        items: impl IntoIterator<Item = T>,
        mut fill: impl FnMut(T, &mut Change),
    ) -> Vec<Self> {
        let mut blocks: Vec<Self> = Vec::new();
        let mut previous = &mut Change::default();
        let mut change = &mut Change::default();
        for item in items {
            fill(item, change);
            if change.holder.is_none() {
                continue;
            }

            let id = Self::id_of(ChangeId::of(change));
            match blocks.last_mut() {
                Some(block) if block.id == id => block.push(fields(previous), change),
                last => {
                    // The previous block's size is a good estimate for this one.
                    let (bytes, hashes) =
                        last.map_or((256, 8), |last| (last.bytes.len(), last.hashes.len()));
                    let bytes = Vec::with_capacity(bytes + bytes / 8);
                    let hashes = Vec::with_capacity(hashes);
                    let mut block = Self {
                        id,
                        bytes,
                        hashes,
                        lengths_bits: Vec::new(),
                        len: 0,
                    };
                    block.push(Fields::default(), change);
                    blocks.push(block);
                }
            }
            std::mem::swap(&mut previous, &mut change);
        }
        blocks
    }

    fn push(&mut self, (old_numbers, old_strings): Fields<'_>, change: &Change) {
        let mut out = Writer(&mut self.bytes);
        let (numbers, strings) = fields(change);
        out.numbers(&old_numbers, &numbers);
        for (old, new) in old_strings.iter().zip(&strings) {
            out.bytes(old, new);
        }

        subject::for_each(change, |subject| {
            // The sources of a MAC address usually agree.
            let hash = subject.hash();
            if self.hashes.last() != Some(&hash) {
                self.hashes.push(hash);
            }
            if let Subject::Prefix(prefix) = subject
                && !self.lengths_bits.contains(&prefix.length_bits)
            {
                self.lengths_bits.push(prefix.length_bits);
            }
        });
        self.len += 1;
    }

    pub(crate) fn changes(&self) -> Vec<Change> {
        decode(self.id, &self.bytes, None).expect("`push` wrote these bytes")
    }

    /// The memory that it takes, in bytes.
    pub(crate) fn size(&self) -> usize {
        size_of::<Self>() + self.bytes.capacity() + size_of::<u32>() * self.hashes.capacity()
    }
}

type Fields<'a> = ([u64; NUMBERS], [&'a [u8]; STRINGS]);

#[inline]
fn fields(change: &Change) -> Fields<'_> {
    let Some(holder) = &change.holder else {
        return Fields::default();
    };
    let prefix = holder.prefix.as_ref();
    let path = holder.path.as_ref();
    let flags = (u64::from(change.is_inherited) * IS_INHERITED)
        | change.delay_ms << DELAY_SHIFT
        | path.map_or(0, |_| HAS_PATH)
        | prefix.map_or(0, |prefix| {
            HAS_PREFIX | u64::from(prefix.length_bits) << FLAG_BITS
        });

    let numbers = [
        flags,
        change.place.into(),
        change.kind.cast_unsigned().into(),
        holder.kind.cast_unsigned().into(),
        holder.client_interface,
        change.since_unix_ms,
        change.until_unix_ms,
        holder.iaid.into(),
    ];
    let strings: [&[u8]; STRINGS] = [
        prefix.map_or(&[], |prefix| &prefix.address),
        &holder.duid,
        path.map_or(&[], |path| &path.peer_address),
        path.map_or(&[], |path| &path.link_layer),
        path.map_or(&[], |path| &path.interface_id),
        path.map_or(&[], |path| &path.remote_id),
        path.map_or(&[], |path| &path.subscriber_id),
        path.map_or(&[], |path| &path.relay),
        path.map_or(&[], |path| &path.link_address),
        holder.link.as_bytes(),
        holder.pool.as_bytes(),
        change.frontend.as_bytes(),
    ];
    (numbers, strings)
}

fn from_fields(
    block: ChangeId,
    numbers: [u64; NUMBERS],
    strings: [Vec<u8>; STRINGS],
) -> Option<Change> {
    let [
        flags,
        place,
        kind,
        ia_kind,
        client_interface,
        since_unix_ms,
        until_unix_ms,
        iaid,
    ] = numbers;
    let [address, duid, path @ .., link, pool, frontend] = strings;
    let [
        peer_address,
        link_layer,
        interface_id,
        remote_id,
        subscriber_id,
        relay,
        link_address,
    ] = path;

    let path = RelayPath {
        relay,
        link_address,
        peer_address,
        interface_id,
        remote_id,
        subscriber_id,
        link_layer,
    };

    let narrow = |number: u64| u32::try_from(number).ok();
    let holder = Holder {
        prefix: (flags & HAS_PREFIX != 0).then_some(Prefix {
            address,
            length_bits: narrow((flags >> FLAG_BITS) & u64::from(u8::MAX))?,
        }),
        duid,
        kind: narrow(ia_kind)?.cast_signed(),
        iaid: narrow(iaid)?,
        link: String::from_utf8(link).ok()?,
        pool: String::from_utf8(pool).ok()?,
        path: (flags & HAS_PATH != 0).then_some(path),
        client_interface,
    };
    Some(Change {
        at_unix_ms: block.at_unix_ms,
        index: block.index,
        place: narrow(place)?,
        kind: narrow(kind)?.cast_signed(),
        holder: Some(holder),
        since_unix_ms,
        until_unix_ms,
        frontend: String::from_utf8(frontend).ok()?,
        is_inherited: flags & IS_INHERITED != 0,
        delay_ms: flags >> DELAY_SHIFT,
    })
}

/// Returns a block's changes, or only those of one subject. `None` if it is malformed.
pub(super) fn decode(
    id: ChangeId,
    bytes: &[u8],
    subject: Option<Subject<'_>>,
) -> Option<Vec<Change>> {
    let mut input = Reader(bytes);
    let mut changes = Vec::new();
    let mut numbers = [0; NUMBERS];
    let mut strings = <[Vec<u8>; STRINGS]>::default();
    while !input.0.is_empty() {
        input.numbers(&mut numbers)?;
        strings
            .iter_mut()
            .try_for_each(|field| input.bytes(field))?;

        // Skip most changes before allocating them.
        let [address, duid, ..] = &strings;
        match subject {
            Some(Subject::Prefix(prefix)) if prefix.address != *address => {}
            Some(Subject::Client(client)) if client != duid.as_slice() => {}
            _ => changes.push(from_fields(id, numbers, strings.clone())?),
        }
    }

    changes.retain(|change| subject.is_none_or(|subject| subject.matches(change)));
    Some(changes)
}
