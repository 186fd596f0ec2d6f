//! Matches messages to hosts from the network file and the store.
//!
//! A message costs one lookup per key shape in use, regardless of the number of hosts.

use hashbrown::DefaultHashBuilder;
use leasehold_proto::host::{Host, HostKey, KeyField, KeyFields};
use leasehold_proto::sharded_table::ShardedTable;
use smallvec::SmallVec;
use std::hash::BuildHasher;
use std::sync::Arc;

type ByKey<V> = ShardedTable<(HostKey, V)>;

#[derive(Debug, Default)]
pub(crate) struct Hosts {
    from_file: ByKey<Arc<Host>>,
    /// Each host with the load generation in which it was last received.
    from_store: ByKey<(Arc<Host>, u32)>,
    hasher: DefaultHashBuilder,
    /// The shapes of all keys ever added, in ascending order. There are at most 64.
    shapes: Vec<u8>,
}

impl Hosts {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.from_file.is_empty() && self.from_store.is_empty()
    }

    /// Finds the best matching host, trying each of `link_layers` in order as the link-layer address.
    pub(crate) fn find<'f>(&self, mut fields: KeyFields<'f>, link_layers: &[&'f [u8]]) -> Option<&Arc<Host>> {
        let mut key = SmallVec::<[u8; 256]>::new();
        self.shapes.iter().rev().find_map(|shape| {
            let link_layers = if KeyField::LinkLayer.is_in(*shape) { link_layers } else { &[&[] as &[u8]] };
            link_layers.iter().find_map(|link_layer| {
                fields[KeyField::LinkLayer as usize] = link_layer;
                if shape & !HostKey::shape_of(&fields) != 0 {
                    return None;
                }
                key.clear();
                HostKey::write(*shape, &fields, |part| key.extend_from_slice(part));
                let hash = self.hasher.hash_one(key.as_slice());
                get(&self.from_file, hash, &key)
                    .or_else(|| get(&self.from_store, hash, &key).map(|(host, _)| host))
            })
        })
    }

    pub(super) fn set_file_hosts(&mut self, hosts: &[Arc<Host>]) {
        self.from_file = ByKey::with_capacity(hosts.len());
        for host in hosts {
            self.add_shape(host);
            insert(&mut self.from_file, &self.hasher, &host.key, Arc::clone(host));
        }
    }

    pub(super) fn put(&mut self, host: &Arc<Host>, load: u32) {
        self.add_shape(host);
        insert(&mut self.from_store, &self.hasher, &host.key, (Arc::clone(host), load));
    }

    pub(super) fn remove(&mut self, key: &HostKey) {
        self.from_store.remove(self.hasher.hash_one(key), |(other, _)| other == key);
    }

    /// Drops store hosts that this load did not include.
    pub(super) fn drop_unconfirmed(&mut self, load: u32) {
        self.from_store.retain(|(_, (_, seen_in))| *seen_in == load);
    }

    fn add_shape(&mut self, host: &Host) {
        if let Err(at) = self.shapes.binary_search(&host.key.shape()) {
            self.shapes.insert(at, host.key.shape());
        }
    }
}

fn get<'t, V>(table: &'t ByKey<V>, hash: u64, key: &[u8]) -> Option<&'t V> {
    table.find(hash, |(other, _)| other.as_bytes() == key).map(|(_, value)| value)
}

fn insert<V>(table: &mut ByKey<V>, hasher: &DefaultHashBuilder, key: &HostKey, value: V) {
    let rehash = |(key, _): &(HostKey, V)| hasher.hash_one(key);
    table.update(hasher.hash_one(key), |(other, _)| other == key, rehash, |_| Some((key.clone(), value)));
}
