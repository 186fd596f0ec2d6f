//! Reads and amends what a lease records besides its lifetimes, whether it is a pool lease or a fixed lease.

use super::Leases;
use crate::engine::leases::api::IaRef;
use crate::engine::leases::records::Record;
use leasehold_proto::lease::{LeaseExtra, StoredExtra};
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::NameState;
use std::borrow::Cow;

impl Leases {
    /// Records that the client of a lease that was just promised gets its Reconfigure key.
    pub(crate) fn record_key(&mut self, prefix: Prefix) {
        if let Some(promise) = self.fixed.unreported_promise(prefix) {
            promise.extra = promise.extra.as_ref().map(LeaseExtra::with_key);
        } else if let Some(at) = self.table.records().find(prefix)
            && let Some(extra) = self.table.records().get(at).and_then(Record::extra)
            && !extra.reconfigure()
        {
            let extra = extra.unpack().with_key();
            self.table.replace_extra(at, &extra);
        }
    }

    /// Changes the name of a lease that was just promised, or for which [`Leases::may_rename`] holds.
    pub(crate) fn rename(&mut self, prefix: Prefix, name: &NameState) {
        if let Some(promise) = self.fixed.unreported_promise(prefix) {
            promise.extra = Some(LeaseExtra::with_name(promise.extra.as_ref(), name));
        } else if let Some(at) = self.table.records().find(prefix) {
            let old = self
                .table
                .records()
                .get(at)
                .and_then(Record::extra)
                .map(StoredExtra::unpack);
            self.table
                .replace_extra(at, &LeaseExtra::with_name(old.as_ref(), name));
        }
    }

    /// Records that the promise just made answers a Request.
    pub(crate) fn mark_requested(&mut self, prefix: Prefix) {
        match self.fixed.unreported_promise(prefix) {
            Some(promise) => promise.requested = true,
            None => self.table.mark_requested(prefix),
        }
    }

    /// The extra fields of a fixed lease's latest promise, or else those of the pool lease.
    pub(crate) fn extra_of(&self, prefix: Prefix) -> Option<Cow<'_, StoredExtra>> {
        self.fixed
            .last_extra(self.table.records(), prefix)
            .map(|(_, extra)| Cow::Owned(extra.clone().into()))
            .or_else(|| self.table.records().of(prefix)?.extra().map(Cow::Borrowed))
    }

    /// Whether the result of [`Leases::extra_of`] belongs to this client rather than a previous one.
    pub(crate) fn is_extra_of(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        match self.fixed.last_extra(self.table.records(), prefix) {
            Some((binding, _)) => binding.duid.as_bytes() == ia.duid,
            None => self
                .table
                .records()
                .of(prefix)
                .is_some_and(|record| record.is_bound_to(ia)),
        }
    }
}
