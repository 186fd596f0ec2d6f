//! Looks up records by binding and by client.

use super::Records;
use super::clients::{ClientRef, Found, Subset};
use super::counts::{LeaseCounts, LeaseUse};
use super::record::Record;
use crate::engine::leases::api::IaRef;
use leasehold_proto::types::{BindingKey, Duid, LinkId, Prefix};

impl Records {
    pub(in crate::engine::leases) fn binding_of(&self, at: u32) -> Option<&BindingKey> {
        Some(&self.slab.get(at)?.binding)
    }

    /// Whether the record belongs to this IA's binding, or to the one that it replaces on its line.
    pub(in crate::engine::leases) fn belongs(&self, at: u32, ia: IaRef<'_>) -> bool {
        match ia.line {
            Some(line) => self.belongs_on_line(at, ia, line),
            None => {
                self.binding_of(at).is_some_and(|key| IaRef::of(key) == ia)
                    && self.may_be_of_device(at, ia)
            }
        }
    }

    /// Records of an IA that are not Free, at most 64.
    pub(in crate::engine::leases) fn held(&self, ia: IaRef<'_>) -> impl Iterator<Item = &Record> {
        self.of_ia(ia, Subset::HeldBy(ia.kind, ia.iaid))
    }

    /// Free records last held by this IA, except those that it refused. Reads at most 16.
    pub(in crate::engine::leases) fn free(&self, ia: IaRef<'_>) -> impl Iterator<Item = &Record> {
        let free = self.of_ia(ia, Subset::FreedBy(ia.kind, ia.iaid));
        free.filter(|record| record.usage != LeaseUse::Refused)
    }

    /// Some records of a client, newest first.
    pub(super) fn of_client(
        &self,
        client: ClientRef<'_>,
        subset: Subset,
    ) -> impl Iterator<Item = &Record> {
        self.read(self.clients.find(&self.slab, client, subset))
    }

    fn of_ia(&self, ia: IaRef<'_>, subset: Subset) -> impl Iterator<Item = &Record> {
        let mut found = self.clients.find(&self.slab, self.client_of(ia), subset);
        if let Some(line) = ia.line {
            self.restrict_to_line(&mut found, ia, line, matches!(subset, Subset::FreedBy(..)));
        } else if ia.device.is_some() {
            found.retain(|at| self.may_be_of_device(*at, ia));
        }
        self.read(found)
    }

    fn read(&self, found: Found) -> impl Iterator<Item = &Record> {
        if let Some(at) = found.first() {
            self.last_found.set(*at);
        }
        found.into_iter().filter_map(|at| self.slab.get(at))
    }

    /// Whether there is any record of a client on a link.
    pub(crate) fn knows_client(&self, link: LinkId, duid: &[u8]) -> bool {
        self.clients
            .duid(
                &self.slab,
                ClientRef {
                    link,
                    duid,
                    hash: self.key.client(link, duid),
                },
            )
            .is_some()
    }

    /// A shared copy of the client's DUID, if the client has a record.
    pub(in crate::engine::leases) fn shared_duid(&self, ia: IaRef<'_>) -> Option<Duid> {
        self.clients.duid(&self.slab, self.client_of(ia)).cloned()
    }

    /// Whether the IA's client found this address in use, and it has not been leased since.
    pub(in crate::engine::leases) fn is_refused_by(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        self.of(prefix)
            .is_some_and(|r| r.usage == LeaseUse::Refused && r.binding.duid.as_bytes() == ia.duid)
    }

    fn client_of<'a>(&self, ia: IaRef<'a>) -> ClientRef<'a> {
        let hash = ia
            .client_hash
            .unwrap_or_else(|| self.key.client(ia.link, ia.duid));
        ClientRef {
            link: ia.link,
            duid: ia.duid,
            hash,
        }
    }

    /// Where the search for an IA's new lease starts. `declines` is the number of addresses that its client found in
    /// use.
    pub(in crate::engine::leases) fn search_start(&self, ia: IaRef<'_>, declines: u32) -> u64 {
        self.key
            .search_start(self.client_of(ia).hash, ia.kind, ia.iaid, declines)
    }

    /// The non-Free leases of the client or its line on its link; `None` if it has no record.
    pub(in crate::engine::leases) fn counts_of_client(&self, ia: IaRef<'_>) -> Option<LeaseCounts> {
        match ia.line {
            Some(line) => count(self.on_line(line)),
            None if ia.device.is_some() => {
                let mut found = self
                    .clients
                    .find(&self.slab, self.client_of(ia), Subset::Held);
                found.retain(|at| self.may_be_of_device(*at, ia));
                count(self.read(found))
            }
            None => self.clients.counts(&self.slab, self.client_of(ia)),
        }
    }
}

fn count<'r>(records: impl Iterator<Item = &'r Record>) -> Option<LeaseCounts> {
    let mut counts = None::<LeaseCounts>;
    for record in records {
        counts.get_or_insert_default().count(record.category());
    }
    counts
}
