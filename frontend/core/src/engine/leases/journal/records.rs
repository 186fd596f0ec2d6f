//! Encodes a session's unreported updates as journal records.

use super::format::{Tag, push_message, push_record};
use super::hardware::stamp;
use crate::engine::leases::fixed::Fixed;
use crate::engine::leases::session::Session;
use crate::engine::leases::table::LeaseTable;
use leasehold_model::session::{FileAuthor, JournalSummary};
use leasehold_proto::types::{Prefix, UpdateSeq};
use leasehold_proto::v1;

/// The batches in flight and the three queues of updates.
#[derive(Clone, Copy)]
pub(in crate::engine::leases) struct Unreported<'a> {
    pub(in crate::engine::leases) session: &'a Session,
    pub(in crate::engine::leases) table: &'a LeaseTable,
    pub(in crate::engine::leases) fixed: &'a Fixed,
}

impl Unreported<'_> {
    pub(super) fn count(self) -> usize {
        let queued = self.table.dirty().len()
            + self.fixed.unreported()
            + self.table.records().registered.unreported();
        queued + self.session.updates_in_flight()
    }

    /// Encodes a whole journal.
    pub(super) fn encode_all(self, author: FileAuthor, hardware: &v1::Hardware, out: &mut Vec<u8>) {
        let last_batch = self.session.last_answered();
        let summary = JournalSummary {
            author,
            last_batch,
            nonces: Vec::new(),
            is_sealed: false,
            partial_until: None,
        };
        let mut header = v1::JournalSummary::from(&summary);
        stamp(&mut header.author, hardware);
        push_message(out, Tag::Journal, &header);

        self.encode_batches(last_batch, out);

        let records = self.table.records();
        for record in self
            .table
            .dirty()
            .records()
            .filter_map(|at| records.get(at))
        {
            self.encode_lease(record.prefix(), out);
        }
        for prefix in self.fixed.queue().prefixes() {
            self.encode_fixed(prefix, out);
        }
        for address in records.registered.unreported_addresses() {
            self.encode_registration(Prefix::address(address), out);
        }
    }

    /// Encodes the batches after `last_batch`, and the changes to the queues.
    pub(super) fn encode_changes(self, last_batch: UpdateSeq, out: &mut Vec<u8>) {
        self.encode_batches(last_batch, out);
        for prefix in self.table.dirty().changed.prefixes() {
            self.encode_lease(*prefix, out);
        }
        for prefix in self.fixed.queue().changed.prefixes() {
            self.encode_fixed(*prefix, out);
        }
        for address in self.table.records().registered.changed.prefixes() {
            self.encode_registration(*address, out);
        }
    }

    /// Encodes the unanswered batches after `after`. Their range requests are omitted, because the session will be
    /// closed.
    fn encode_batches(self, after: UpdateSeq, out: &mut Vec<u8>) {
        for batch in self
            .session
            .in_flight()
            .filter(|batch| batch.sequence > after)
        {
            let updates = v1::SessionBatch {
                requests: Vec::new(),
                returned: Vec::new(),
                handover: None,
                ..batch.as_ref().into()
            };
            push_message(out, Tag::Batch, &updates);
        }
    }

    fn encode_lease(self, prefix: Prefix, out: &mut Vec<u8>) {
        push_prefix(out, Tag::LeaseChanged, prefix);
        let Some(record) = self.table.records().of(prefix) else {
            return;
        };
        for update in self.table.dirty().updates_of(record) {
            push_record(out, Tag::Lease, |out| update.encode(out));
        }
    }

    fn encode_fixed(self, prefix: Prefix, out: &mut Vec<u8>) {
        push_prefix(out, Tag::FixedChanged, prefix);
        for update in self.fixed.queue().updates_of(prefix) {
            push_record(out, Tag::Fixed, |out| update.encode(out));
        }
    }

    fn encode_registration(self, address: Prefix, out: &mut Vec<u8>) {
        push_prefix(out, Tag::RegistrationChanged, address);
        if let Some(update) = self
            .table
            .records()
            .registered
            .unreported_update(address.bits())
        {
            push_message(out, Tag::Registration, &v1::Registration::from(&update));
        }
    }
}

fn push_prefix(out: &mut Vec<u8>, tag: Tag, prefix: Prefix) {
    push_record(out, tag, |out| {
        out.extend(prefix.bits().to_be_bytes());
        out.push(prefix.len_bits());
    });
}
