//! The index of leases by their bindings.
//!
//! It keeps a hash in place of the binding, which is a fifth of its size. The hash is not secret, since a pure core has
//! no entropy. It need not be: the index is a tree, so only equal hashes cost time, and each further client under one
//! hash takes some 2^48 tries to find. One client can choose IAIDs with one hash, but the limits on its leases bound that.

use leasehold_proto::words::{BindingKey, Duid, IaKind, LinkId, Prefix};
use siphasher::sip::SipHasher13;
use std::collections::BTreeSet;

/// The low bits of a hash stand for the IA, and the others for the client. So a client's leases lie side by side.
const IA_BITS: u64 = 0xffff;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
#[repr(Rust, packed)]
struct Entry {
    hash: u64,
    prefix: Prefix,
}

#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct ByBinding(BTreeSet<Entry>);

fn client_hash(link: LinkId, duid: &Duid) -> u64 {
    SipHasher13::new_with_keys(link.0.into(), 0).hash(duid.as_bytes()) & !IA_BITS
}

fn hash(binding: &BindingKey) -> u64 {
    let iaid = u64::from(binding.iaid.0);
    let ia = (iaid ^ iaid >> 15 ^ iaid >> 30) << 1 | u64::from(binding.kind == IaKind::Pd);
    client_hash(binding.link, &binding.duid) | ia & IA_BITS
}

impl ByBinding {
    pub(super) fn of<'l>(leases: impl Iterator<Item = (&'l BindingKey, Prefix)>) -> Self {
        let mut entries: Vec<Entry> =
            leases.map(|(binding, prefix)| Entry { hash: hash(binding), prefix }).collect();
        entries.sort_unstable();
        Self(entries.into_iter().collect())
    }

    pub(super) fn insert(&mut self, binding: &BindingKey, prefix: Prefix) {
        self.0.insert(Entry { hash: hash(binding), prefix });
    }

    pub(super) fn remove(&mut self, binding: &BindingKey, prefix: Prefix) {
        self.0.remove(&Entry { hash: hash(binding), prefix });
    }

    /// The leases of a binding in the order of addresses, and rarely those of another one among them.
    pub(super) fn near_binding(&self, binding: &BindingKey) -> impl Iterator<Item = Prefix> {
        let hash = hash(binding);
        self.between(hash, hash)
    }

    /// The leases of a client, and rarely those of another one among them.
    pub(super) fn near_client(&self, link: LinkId, duid: &Duid) -> impl Iterator<Item = Prefix> {
        let first = client_hash(link, duid);
        self.between(first, first | IA_BITS)
    }

    fn between(&self, first: u64, last: u64) -> impl Iterator<Item = Prefix> {
        let from_first = self.0.range(Entry { hash: first, prefix: Prefix::address(0) }..);
        from_first.take_while(move |entry| entry.hash <= last).map(|entry| entry.prefix)
    }
}
