//! Links records to bindings, and bindings to clients.
//!
//! Every record is in its binding's held list or free list. A binding belongs to a client on a link. A client's
//! bindings are listed newest first, because a machine that uses a new IAID at each boot leaves old ones behind.

use super::Records;
use super::counts::{LeaseCounts, LeaseUse};
use super::hash::HashKey;
use super::record::{Binding, Client, Record};
use super::slab::NONE;
use crate::engine::leases::api::IaRef;
use leasehold_proto::lease::LeaseState;
use leasehold_proto::types::{BindingKey, Duid, LinkId, Prefix};

/// Maximum held leases, and bindings of one client, read per lookup. A binding has more only after a partition
/// between the partners, or if its client is hostile.
///
/// A client with more IAs than this does not receive the options of pools that only its older IAs use.
const HELD_MAX: usize = 64;
/// At most this many free leases of an IA are read.
const FREE_MAX: usize = 16;

impl Records {
    pub(in crate::engine::leases) fn binding_of(&self, at: u32) -> Option<&BindingKey> {
        Some(&self.bindings.get(self.slab.get(at)?.binding)?.key)
    }

    /// Whether the record belongs to this IA's binding.
    pub(in crate::engine::leases) fn belongs(&self, at: u32, ia: IaRef<'_>) -> bool {
        self.binding_of(at).is_some_and(|key| matches_ia(key, ia))
    }

    /// Records of an IA that are not Free, at most 64.
    pub(in crate::engine::leases) fn held(&self, ia: IaRef<'_>) -> impl Iterator<Item = &Record> {
        self.held_and_free(ia).0
    }

    /// Free records last held by this IA, except those that it refused. Reads at most 16.
    pub(in crate::engine::leases) fn free(&self, ia: IaRef<'_>) -> impl Iterator<Item = &Record> {
        self.held_and_free(ia).1
    }

    /// [`Records::held`] and [`Records::free`] in one lookup.
    pub(in crate::engine::leases) fn held_and_free(
        &self,
        ia: IaRef<'_>,
    ) -> (impl Iterator<Item = &Record>, impl Iterator<Item = &Record>) {
        let binding = self.find_binding(ia).and_then(|b| self.bindings.get(b));
        let (held, free) = binding.map_or((NONE, NONE), |b| (b.held, b.free));
        let free = self.chain(free).take(FREE_MAX).filter(|record| record.usage != LeaseUse::Refused);
        (self.chain(held).take(HELD_MAX), free)
    }

    /// A client's non-Free leases on a link, with their bindings. `hash` is the client's hash. Reads at most 64
    /// bindings and yields at most 64 leases.
    pub(in crate::engine::leases) fn held_by_client(
        &self,
        link: LinkId,
        duid: &[u8],
        hash: u64,
    ) -> impl Iterator<Item = (&BindingKey, &Record)> {
        let client = self.find_client(link, duid, hash).and_then(|at| self.clients.get(at));
        let first = client.map_or(NONE, |client| client.first);
        let bindings =
            std::iter::successors(self.bindings.get(first), move |binding| self.bindings.get(binding.next));
        let leases = bindings
            .take(HELD_MAX)
            .flat_map(move |binding| self.chain(binding.held).map(move |record| (&binding.key, record)));
        leases.take(HELD_MAX)
    }

    /// Whether there is any record of a client on a link.
    pub(crate) fn knows_client(&self, link: LinkId, duid: &[u8]) -> bool {
        self.find_client(link, duid, self.key.client(link, duid)).is_some()
    }

    /// A shared copy of the client's DUID, if the client has a record.
    pub(in crate::engine::leases) fn shared_duid(&self, ia: IaRef<'_>) -> Option<Duid> {
        Some(self.bindings.get(self.client_of(ia)?.first)?.key.duid.clone())
    }

    /// Whether the IA's client found this address in use, and it has not been leased since.
    pub(in crate::engine::leases) fn is_refused_by(&self, ia: IaRef<'_>, prefix: Prefix) -> bool {
        let at = self.find(prefix);
        at.is_some_and(|at| self.slab.get(at).is_some_and(|r| r.usage == LeaseUse::Refused))
            && at.and_then(|at| self.binding_of(at)).is_some_and(|b| b.duid.as_bytes() == ia.duid)
    }

    fn chain(&self, head: u32) -> impl Iterator<Item = &Record> {
        std::iter::successors(self.slab.get(head), |r| self.slab.get(r.next))
    }

    /// The IA's cached client hash, or a freshly computed one.
    fn hash_of(&self, ia: IaRef<'_>) -> u64 {
        ia.client_hash.unwrap_or_else(|| self.key.client(ia.link, ia.duid))
    }

    /// Where the search for an IA's new lease starts. `declines` is the number of addresses that its client found in
    /// use.
    pub(in crate::engine::leases) fn search_start(&self, ia: IaRef<'_>, declines: u32) -> u64 {
        self.key.search_start(self.hash_of(ia), ia.kind, ia.iaid, declines)
    }

    /// The client of an IA, if there is any record of it.
    pub(super) fn client_of(&self, ia: IaRef<'_>) -> Option<&Client> {
        self.clients.get(self.find_client(ia.link, ia.duid, self.hash_of(ia))?)
    }

    fn find_binding(&self, ia: IaRef<'_>) -> Option<u32> {
        let hash = HashKey::binding(self.hash_of(ia), ia.kind, ia.iaid);
        self.by_binding.find(hash, |b| self.bindings.get(b).is_some_and(|b| matches_ia(&b.key, ia)))
    }

    fn find_client(&self, link: LinkId, duid: &[u8], hash: u64) -> Option<u32> {
        let key_of = |client: u32| Some(&self.bindings.get(self.clients.get(client)?.first)?.key);
        let same = |client| key_of(client).is_some_and(|key| key.link == link && key.duid.as_bytes() == duid);
        self.by_client.find(hash, same)
    }

    pub(super) fn binding_for(&mut self, key: &BindingKey) -> u32 {
        let client_hash = self.key.client(key.link, key.duid.as_bytes());
        let ia = IaRef { client_hash: Some(client_hash), ..IaRef::of(key) };
        if let Some(at) = self.find_binding(ia) {
            return at;
        }
        let client = self.client_for(key, client_hash);
        // The new binding goes to the head of its client's list.
        let next = self.clients.get(client).map_or(NONE, |c| c.first);
        let at = self.bindings.insert(Binding {
            key: key.clone(),
            client,
            held: NONE,
            free: NONE,
            prev: NONE,
            next,
        });
        if let Some(after) = self.bindings.get_mut(next) {
            after.prev = at;
        }
        if let Some(c) = self.clients.get_mut(client) {
            c.first = at;
        }
        self.by_binding.insert(HashKey::binding(client_hash, key.kind, key.iaid), at);
        at
    }

    fn client_for(&mut self, key: &BindingKey, hash: u64) -> u32 {
        if let Some(at) = self.find_client(key.link, key.duid.as_bytes(), hash) {
            return at;
        }
        let new = Client { first: NONE, leases: LeaseCounts::default() };
        let at = self.clients.insert(new);
        self.by_client.insert(hash, at);
        at
    }

    pub(super) fn drop_binding_if_empty(&mut self, at: u32) {
        let Some(binding) = self.bindings.get(at).filter(|b| b.held == NONE && b.free == NONE) else {
            return;
        };
        let (client, prev, next, k) = (binding.client, binding.prev, binding.next, &binding.key);
        let client_hash = self.key.client(k.link, k.duid.as_bytes());
        let hash = HashKey::binding(client_hash, k.kind, k.iaid);
        self.by_binding.remove(hash, at);
        self.bindings.remove(at);
        if let Some(after) = self.bindings.get_mut(next) {
            after.prev = prev;
        }
        if let Some(before) = self.bindings.get_mut(prev) {
            before.next = next;
        }
        let Some(c) = self.clients.get_mut(client) else { return };
        if prev == NONE {
            c.first = next;
        }
        if c.first != NONE {
            return;
        }
        self.by_client.remove(client_hash, client);
        self.clients.remove(client);
    }

    /// Puts a record at the head of its binding's list.
    pub(super) fn link(&mut self, at: u32) {
        let Some(record) = self.slab.get(at) else { return };
        let (to, state) = (record.binding, record.state);
        let Some(binding) = self.bindings.get_mut(to) else { return };
        let head = if state == LeaseState::Free { &mut binding.free } else { &mut binding.held };
        let next = std::mem::replace(head, at);
        if let Some(after) = self.slab.get_mut(next) {
            after.prev = at;
        }
        if let Some(record) = self.slab.get_mut(at) {
            record.prev = NONE;
            record.next = next;
        }
        self.count(at);
    }

    /// Removes a record from its binding's list. The binding remains even if empty.
    pub(super) fn unlink(&mut self, at: u32) {
        let Some(record) = self.slab.get(at) else { return };
        let (from, state, prev, next) = (record.binding, record.state, record.prev, record.next);
        if let Some(after) = self.slab.get_mut(next) {
            after.prev = prev;
        }
        if let Some(before) = self.slab.get_mut(prev) {
            before.next = next;
        }
        let Some(binding) = self.bindings.get_mut(from) else { return };
        let head = if state == LeaseState::Free { &mut binding.free } else { &mut binding.held };
        if *head == at {
            *head = next;
        }
        self.uncount(at);
    }

    /// The client's non-Free leases on its link; `None` if it has no record.
    pub(in crate::engine::leases) fn counts_of_client(&self, ia: IaRef<'_>) -> Option<LeaseCounts> {
        self.client_of(ia).map(|client| client.leases)
    }
}

fn matches_ia(key: &BindingKey, ia: IaRef<'_>) -> bool {
    key.iaid == ia.iaid && key.link == ia.link && key.kind == ia.kind && key.duid.as_bytes() == ia.duid
}
