//! Matches messages to hosts from the network file and the store.
//!
//! A message costs one lookup per key shape in use, regardless of the number of hosts.

use leasehold_model::host::{Host, HostIndex, HostKey, KeyField, KeyFields};
use leasehold_model::lookup::AnswerKeys;
use smallvec::SmallVec;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Bounds the search among the relays that have a port of one name.
const NAMESAKES_MAX: usize = 256;

#[derive(Debug, Default)]
pub(crate) struct Hosts {
    from_file: HostIndex,
    /// Each host with the load generation in which it was last received.
    from_store: HostIndex<u32>,
    /// The keys of answers, by [`AnswerKeys::alias`].
    by_alias: BTreeMap<HostKey, HostKey>,
    /// The keys that name a relay.
    with_relay: BTreeSet<HostKey>,
    /// The shapes of all keys ever added, in ascending order of precedence.
    shapes: Vec<u8>,
    /// While set, the store's hosts from other loads than this one are hidden, because they may be outdated.
    pub(super) only_from: Option<u32>,
}

impl Hosts {
    #[inline]
    pub(crate) fn is_empty(&self) -> bool {
        self.from_file.is_empty() && self.from_store.is_empty() && self.only_from.is_none()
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
        self.try_keys(fields, link_layers, iaids, |key| {
            self.from_file
                .get(key)
                .or_else(|| self.stored(key))
                .filter(|host| host.answer().is_none())
        })
    }

    /// Calls `visit` with each key that could match, best first, until it returns something.
    pub(crate) fn try_keys<T>(
        &self,
        fields: KeyFields<'_>,
        link_layers: &[&[u8]],
        iaids: impl Iterator<Item = u32> + Clone,
        mut visit: impl FnMut(&[u8]) -> Option<T>,
    ) -> Option<T> {
        let mut key = SmallVec::<u8, 256>::new();
        let mut look_up = |shape: u8, link_layer: &[u8], iaid: &[u8]| {
            let mut fields = fields;
            fields[KeyField::LinkLayer as usize] = link_layer;
            fields[KeyField::Iaid as usize] = iaid;
            // The shape needs a field that the message lacks.
            if shape & !HostKey::shape_of(&fields) != 0 {
                return None;
            }
            key.clear();
            HostKey::write(shape, &fields, |part| key.extend_from_slice_copy(part));
            visit(&key)
        };

        self.shapes.iter().rev().find_map(|&shape| {
            let link_layers = if KeyField::LinkLayer.is_in(shape) {
                link_layers
            } else {
                &[&[] as &[u8]]
            };
            link_layers.iter().find_map(|link_layer| {
                if KeyField::Iaid.is_in(shape) {
                    iaids
                        .clone()
                        .find_map(|iaid| look_up(shape, link_layer, &iaid.to_be_bytes()))
                } else {
                    look_up(shape, link_layer, &[])
                }
            })
        })
    }

    fn stored(&self, key: &[u8]) -> Option<&Arc<Host>> {
        let (host, load) = self.from_store.get_with_value(key)?;
        self.only_from
            .is_none_or(|only| only == load)
            .then_some(host)
    }

    /// The hosts that name a port with this Interface-Id, each behind its relay.
    pub(crate) fn namesakes(
        &self,
        link: &str,
        interface_id: &[u8],
    ) -> impl Iterator<Item = &Arc<Host>> + use<'_> {
        let may_have_some =
            !self.with_relay.is_empty() && interface_id.len() <= usize::from(u8::MAX);
        let keys = may_have_some.then(|| HostKey::of_namesakes(link, interface_id));

        keys.into_iter()
            .flat_map(|keys| self.with_relay.range(keys))
            .take(NAMESAKES_MAX)
            .map(HostKey::as_bytes)
            .filter_map(|key| self.from_file.get(key).or_else(|| self.stored(key)))
    }

    /// The stored answer to a client's lookup.
    pub(crate) fn answer(&self, keys: &AnswerKeys) -> Option<&Arc<Host>> {
        let by_alias = || self.stored(self.by_alias.get(keys.alias.as_ref()?)?.as_bytes());
        self.stored(keys.key.as_bytes())
            .or_else(by_alias)
            .filter(|host| host.answer().is_some())
    }

    /// Whether the line has an answer behind this relay, and the router has another behind a different one.
    pub(crate) fn has_two_answers(&self, keys: &AnswerKeys) -> bool {
        let of_router = keys
            .alias
            .as_ref()
            .and_then(|alias| self.by_alias.get(alias));
        of_router.is_some_and(|key| *key != keys.key) && self.stored(keys.key.as_bytes()).is_some()
    }

    pub(super) fn with_key(&self, key: &HostKey) -> Option<&Arc<Host>> {
        self.from_file
            .get(key.as_bytes())
            .or_else(|| self.from_store.get(key.as_bytes()))
    }

    /// The store's hosts, ordered by name.
    pub(super) fn of_store(&self) -> Vec<Arc<Host>> {
        self.from_store.by_name()
    }

    pub(super) fn set_file_hosts(&mut self, hosts: &[Arc<Host>]) {
        self.from_file = HostIndex::with_capacity(hosts.len());
        for host in hosts {
            self.index(&host.key);
            self.from_file.insert(host, ());
        }
        self.forget_removed_relays();
    }

    pub(super) fn put(&mut self, host: &Arc<Host>, load: u32) {
        self.remove_alias(&host.key);
        match host.answer() {
            Some(answer) => {
                if let Some(alias) = HostKey::from_bytes(&answer.alias) {
                    self.by_alias.insert(alias, host.key.clone());
                }
            }
            None => self.index(&host.key),
        }
        self.from_store.insert(host, load);
    }

    pub(super) fn remove(&mut self, key: &HostKey) {
        self.remove_alias(key);
        self.from_store.remove(key);
        if self.with_key(key).is_none() {
            self.with_relay.remove(key);
        }
    }

    fn remove_alias(&mut self, key: &HostKey) {
        if !self.by_alias.is_empty()
            && let Some(answer) = self
                .from_store
                .get(key.as_bytes())
                .and_then(|host| host.answer())
            && self.by_alias.get(&answer.alias[..]) == Some(key)
        {
            self.by_alias.remove(&answer.alias[..]);
        }
    }

    /// Drops store hosts that this load did not include.
    pub(super) fn drop_unconfirmed(&mut self, load: u32) {
        self.from_store.retain(|seen_in| seen_in == load);
        self.by_alias
            .retain(|_, key| self.from_store.get(key.as_bytes()).is_some());
        self.forget_removed_relays();
    }

    fn forget_removed_relays(&mut self) {
        let mut keys = std::mem::take(&mut self.with_relay);
        keys.retain(|key| self.with_key(key).is_some());
        self.with_relay = keys;
    }

    fn index(&mut self, key: &HostKey) {
        if !key.relay().is_empty() {
            self.with_relay.insert(key.clone());
        }
        if !self.shapes.contains(&key.shape()) {
            self.add_shapes(key.variants().map(|variant| variant.shape()));
        }
    }

    pub(super) fn add_shapes(&mut self, shapes: impl Iterator<Item = u8>) {
        self.shapes.extend(shapes);
        self.shapes
            .sort_unstable_by_key(|shape| HostKey::precedence(*shape));
        self.shapes.dedup();
    }
}
