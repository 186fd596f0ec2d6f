//! The hosts of the network file and of the store, found by what a message says.
//!
//! A message costs one look-up for each shape of key that hosts have, however many hosts there are.
//!
//! Limitation: the hash tables double in one step, which stalls packets while millions of hosts are loaded.

use hashbrown::HashMap;
use leasehold_proto::host::{Host, HostKey, KeyField, KeyFields};
use smallvec::SmallVec;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(in crate::engine) struct Hosts {
    of_file: HashMap<HostKey, Arc<Host>>,
    /// The store's hosts, each with the number of the load during or after which the store last sent it.
    of_store: HashMap<HostKey, (Arc<Host>, u32)>,
    /// The shapes of all keys ever added, in ascending order. There are at most 64.
    shapes: Vec<u8>,
}

impl Hosts {
    #[inline]
    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.of_file.is_empty() && self.of_store.is_empty()
    }

    /// The host that fits best. `link_layers`: the values to try for that field, in this order.
    pub(in crate::engine) fn find<'f>(
        &self,
        mut said: KeyFields<'f>,
        link_layers: &[&'f [u8]],
    ) -> Option<&Arc<Host>> {
        let mut key = SmallVec::<[u8; 256]>::new();
        self.shapes.iter().rev().find_map(|shape| {
            let link_layers = if KeyField::LinkLayer.is_in(*shape) { link_layers } else { &[&[] as &[u8]] };
            link_layers.iter().find_map(|link_layer| {
                said[KeyField::LinkLayer as usize] = link_layer;
                if shape & !HostKey::shape_of(&said) != 0 {
                    return None;
                }
                key.clear();
                HostKey::write(*shape, &said, |part| key.extend_from_slice(part));
                self.of_file
                    .get(key.as_slice())
                    .or_else(|| self.of_store.get(key.as_slice()).map(|(host, _)| host))
            })
        })
    }

    pub(super) fn set_of_file(&mut self, hosts: &[Arc<Host>]) {
        hosts.iter().for_each(|host| self.note_shape(host));
        self.of_file = hosts.iter().map(|host| (host.key.clone(), Arc::clone(host))).collect();
    }

    pub(super) fn put(&mut self, host: &Arc<Host>, load: u32) {
        self.note_shape(host);
        self.of_store.insert(host.key.clone(), (Arc::clone(host), load));
    }

    pub(super) fn remove(&mut self, key: &HostKey) {
        self.of_store.remove(key);
    }

    /// Drops the store's hosts that this load did not name.
    pub(super) fn drop_unconfirmed(&mut self, load: u32) {
        self.of_store.retain(|_, (_, named_in)| *named_in == load);
    }

    fn note_shape(&mut self, host: &Host) {
        if let Err(at) = self.shapes.binary_search(&host.key.shape()) {
            self.shapes.insert(at, host.key.shape());
        }
    }
}
