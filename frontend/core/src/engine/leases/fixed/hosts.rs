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
    /// The shapes of all keys ever added, in ascending order of precedence.
    shapes: Vec<u8>,
}

impl Hosts {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.from_file.is_empty() && self.from_store.is_empty()
    }

    pub(crate) fn len(&self) -> usize {
        self.from_file.len() + self.from_store.len()
    }

    /// Finds the best matching host, trying each of `link_layers` and `iaids` in order.
    pub(crate) fn find(
        &self,
        fields: KeyFields<'_>,
        link_layers: &[&[u8]],
        iaids: impl Iterator<Item = u32> + Clone,
    ) -> Option<&Arc<Host>> {
        let mut key = SmallVec::<[u8; 256]>::new();
        let mut look_up = |shape: u8, link_layer: &[u8], iaid: &[u8]| {
            let mut fields = fields;
            fields[KeyField::LinkLayer as usize] = link_layer;
            fields[KeyField::Iaid as usize] = iaid;
            if shape & !HostKey::shape_of(&fields) != 0 {
                return None;
            }
            key.clear();
            HostKey::write(shape, &fields, |part| key.extend_from_slice(part));
            let hash = self.hasher.hash_one(key.as_slice());
            get(&self.from_file, hash, &key)
                .or_else(|| get(&self.from_store, hash, &key).map(|(host, _)| host))
        };
        self.shapes.iter().rev().find_map(|&shape| {
            let link_layers = if KeyField::LinkLayer.is_in(shape) { link_layers } else { &[&[] as &[u8]] };
            link_layers.iter().find_map(|link_layer| {
                if KeyField::Iaid.is_in(shape) {
                    iaids.clone().find_map(|iaid| look_up(shape, link_layer, &iaid.to_be_bytes()))
                } else {
                    look_up(shape, link_layer, &[])
                }
            })
        })
    }

    /// The store's hosts, ordered by name.
    pub(super) fn of_store(&self) -> Vec<Arc<Host>> {
        let mut entries = self.from_store.sorted_by_key(|(key, (host, _))| (&host.name, key));
        entries.dedup_by(|(_, (one, _)), (_, (other, _))| one.name == other.name);
        entries.into_iter().map(|(_, (host, _))| Arc::clone(host)).collect()
    }

    pub(super) fn set_file_hosts(&mut self, hosts: &[Arc<Host>]) {
        self.from_file = ByKey::with_capacity(hosts.len());
        for host in hosts {
            for key in host.key.variants() {
                self.add_shape(key.shape());
                insert(&mut self.from_file, &self.hasher, &key, Arc::clone(host));
            }
        }
    }

    pub(super) fn put(&mut self, host: &Arc<Host>, load: u32) {
        for key in host.key.variants() {
            self.add_shape(key.shape());
            insert(&mut self.from_store, &self.hasher, &key, (Arc::clone(host), load));
        }
    }

    pub(super) fn remove(&mut self, key: &HostKey) {
        for key in key.variants() {
            self.from_store.remove(self.hasher.hash_one(&key), |(other, _)| *other == key);
        }
    }

    /// Drops store hosts that this load did not include.
    pub(super) fn drop_unconfirmed(&mut self, load: u32) {
        self.from_store.retain(|(_, (_, seen_in))| *seen_in == load);
    }

    fn add_shape(&mut self, shape: u8) {
        if let Err(at) =
            self.shapes.binary_search_by_key(&HostKey::precedence(shape), |other| HostKey::precedence(*other))
        {
            self.shapes.insert(at, shape);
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
