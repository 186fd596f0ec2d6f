//! Matches messages to hosts from the network file and the store.
//!
//! A message costs one lookup per key shape in use, regardless of the number of hosts.
//!
//! Limitation: the hash tables double in one step, which stalls packets while millions of hosts are loaded.

use hashbrown::HashMap;
use leasehold_proto::host::{Host, HostKey, KeyField, KeyFields};
use smallvec::SmallVec;
use std::sync::Arc;

#[derive(Debug, Default)]
pub(in crate::engine) struct Hosts {
    from_file: HashMap<HostKey, Arc<Host>>,
    /// Each host with the load generation in which it was last received.
    from_store: HashMap<HostKey, (Arc<Host>, u32)>,
    /// The shapes of all keys ever added, in ascending order. There are at most 64.
    shapes: Vec<u8>,
}

impl Hosts {
    #[inline]
    pub(in crate::engine) fn is_empty(&self) -> bool {
        self.from_file.is_empty() && self.from_store.is_empty()
    }

    /// Finds the best matching host, trying each of `link_layers` in order as the link-layer address.
    pub(in crate::engine) fn find<'f>(
        &self,
        mut fields: KeyFields<'f>,
        link_layers: &[&'f [u8]],
    ) -> Option<&Arc<Host>> {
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
                self.from_file
                    .get(key.as_slice())
                    .or_else(|| self.from_store.get(key.as_slice()).map(|(host, _)| host))
            })
        })
    }

    pub(super) fn set_file_hosts(&mut self, hosts: &[Arc<Host>]) {
        hosts.iter().for_each(|host| self.add_shape(host));
        self.from_file = hosts.iter().map(|host| (host.key.clone(), Arc::clone(host))).collect();
    }

    pub(super) fn put(&mut self, host: &Arc<Host>, load: u32) {
        self.add_shape(host);
        self.from_store.insert(host.key.clone(), (Arc::clone(host), load));
    }

    pub(super) fn remove(&mut self, key: &HostKey) {
        self.from_store.remove(key);
    }

    /// Drops store hosts that this load did not include.
    pub(super) fn drop_unconfirmed(&mut self, load: u32) {
        self.from_store.retain(|_, (_, seen_in)| *seen_in == load);
    }

    fn add_shape(&mut self, host: &Host) {
        if let Err(at) = self.shapes.binary_search(&host.key.shape()) {
            self.shapes.insert(at, host.key.shape());
        }
    }
}
