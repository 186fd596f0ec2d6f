//! Finds hosts by key.

use super::key::HostKey;
use super::record::Host;
use hashbrown::DefaultHashBuilder;
use leasehold_proto::sharded_table::ShardedTable;
use std::hash::BuildHasher;
use std::sync::Arc;

/// Maps each of a host's [variants](HostKey::variants) to the host and a value.
#[derive(Debug, Default)]
pub struct HostIndex<V = ()> {
    entries: ShardedTable<Entry<V>>,
    hasher: DefaultHashBuilder,
}

#[derive(Debug)]
struct Entry<V> {
    /// The hash of the variant. Without it, growing the table would cost a cache miss per key.
    hash: u32,
    host: Arc<Host>,
    value: V,
}

impl<V> Entry<V> {
    fn has(&self, hash: u32, key: &[u8]) -> bool {
        let own = &self.host.key;
        self.hash == hash && (own.as_bytes() == key || own.has_variant(key))
    }
}

/// Spreads a stored hash over the bits that the table uses.
fn widen(hash: u32) -> u64 {
    u64::from(hash).wrapping_mul(0x9e37_79b9_7f4a_7c15)
}

impl<V: Copy> HostIndex<V> {
    #[expect(
        clippy::cast_possible_truncation,
        reason = "32 bits keep entries small"
    )]
    fn hash(&self, key: &[u8]) -> u32 {
        self.hasher.hash_one(key) as u32
    }

    #[must_use]
    pub fn with_capacity(capacity: usize) -> Self {
        Self {
            entries: ShardedTable::with_capacity(capacity),
            hasher: DefaultHashBuilder::default(),
        }
    }

    /// The number of variants.
    #[must_use]
    pub fn len(&self) -> usize {
        self.entries.len()
    }

    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    #[must_use]
    pub fn get(&self, key: &[u8]) -> Option<&Arc<Host>> {
        Some(self.get_with_value(key)?.0)
    }

    pub fn get_with_value(&self, key: &[u8]) -> Option<(&Arc<Host>, V)> {
        let hash = self.hash(key);
        let entry = self
            .entries
            .find(widen(hash), |entry| entry.has(hash, key))?;
        Some((&entry.host, entry.value))
    }

    /// Adds a host, which takes over any variants that it shares with others.
    pub fn insert(&mut self, host: &Arc<Host>, value: V) {
        for key in host.key.variants() {
            let hash = self.hash(key.as_bytes());
            let new = Entry {
                hash,
                host: Arc::clone(host),
                value,
            };
            self.entries.update(
                widen(hash),
                |entry| entry.has(hash, key.as_bytes()),
                |entry| widen(entry.hash),
                |_| Some(new),
            );
        }
    }

    /// Removes all variants of a key.
    pub fn remove(&mut self, key: &HostKey) {
        for key in key.variants() {
            let hash = self.hash(key.as_bytes());
            self.entries
                .remove(widen(hash), |entry| entry.has(hash, key.as_bytes()));
        }
    }

    pub fn retain(&mut self, keep: impl Fn(V) -> bool) {
        self.entries.retain(|entry| keep(entry.value));
    }

    /// One host for each name, ordered by name.
    #[must_use]
    pub fn by_name(&self) -> Vec<Arc<Host>> {
        let mut entries = self
            .entries
            .sorted_by_key(|entry| (&entry.host.name, &entry.host.key));
        entries.dedup_by(|one, other| one.host.name == other.host.name);
        entries
            .into_iter()
            .map(|entry| Arc::clone(&entry.host))
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use leasehold_proto::v1;
    use std::collections::BTreeMap;

    /// Hosts have up to three of sixteen hardware addresses, so their variants often coincide.
    fn host(random: u32) -> Arc<Host> {
        let [count, first, others @ ..] = random.to_be_bytes();
        let address = |byte: u8| vec![0, 1, byte % 16];
        let raw = v1::Host {
            name: random.to_string(),
            link_layer: address(first),
            other_link_layers: others
                .into_iter()
                .take(usize::from(count % 3))
                .map(address)
                .collect(),
            ..Default::default()
        };
        Arc::new(Host::try_from(&raw).unwrap())
    }

    #[test]
    fn agrees_with_a_map_of_variants() {
        let mut index = HostIndex::default();
        let mut model = BTreeMap::<HostKey, (Arc<Host>, u32)>::new();

        for step in 0..3000_u32 {
            let host = host(step.wrapping_mul(0x9e37_79b9));
            for key in host.key.variants() {
                assert_eq!(
                    index.get(key.as_bytes()),
                    model.get(&key).map(|(host, _)| host)
                );
            }
            if step % 3 == 0 {
                index.remove(&host.key);
                for key in host.key.variants() {
                    model.remove(&key);
                }
            } else {
                index.insert(&host, step);
                model.extend(
                    host.key
                        .variants()
                        .map(|key| (key, (Arc::clone(&host), step))),
                );
            }
            if step % 700 == 0 {
                index.retain(|value| value % 2 == 0);
                model.retain(|_, (_, value)| *value % 2 == 0);
            }
            assert_eq!(index.len(), model.len());
        }

        let by_name: BTreeMap<_, _> = model.values().map(|(host, _)| (&host.name, host)).collect();
        assert!(index.by_name().iter().eq(by_name.into_values()));
    }
}
