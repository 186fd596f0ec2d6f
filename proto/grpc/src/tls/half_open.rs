//! A bounded table of handshakes in progress (FO-304).
//!
//! A new handshake is always admitted. A full table evicts its oldest entry or, if one source occupies more than half
//! of it, that source's oldest. A single-source flood therefore evicts only itself. In a distributed flood,
//! legitimate peers are not penalised for sharing a network: each only has to finish before `capacity` newer
//! handshakes arrive.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv6Addr};

/// An IPv4 address or IPv6 /64, treated as a single origin.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Source(IpAddr);

impl From<IpAddr> for Source {
    fn from(address: IpAddr) -> Self {
        Self(match address.to_canonical() {
            IpAddr::V6(v6) => IpAddr::V6(Ipv6Addr::from_bits(v6.to_bits() & !u128::from(u64::MAX))),
            v4 => v4,
        })
    }
}

/// Handshakes in progress, oldest first.
#[derive(Debug)]
pub struct HalfOpen<T> {
    capacity: usize,
    entries: BTreeMap<u64, (Source, T)>,
    next: u64,
}

impl<T> HalfOpen<T> {
    /// `capacity` is raised to at least 1.
    pub fn new(capacity: usize) -> Self {
        Self {
            capacity: capacity.max(1),
            entries: BTreeMap::new(),
            next: 0,
        }
    }

    /// The key that the next [`Self::insert`] will use.
    pub const fn next_key(&self) -> u64 {
        self.next
    }

    /// Adds a handshake and returns the one evicted to make room, if any.
    pub fn insert(&mut self, source: Source, handshake: T) -> Option<T> {
        let evicted = if self.entries.len() >= self.capacity {
            self.evict()
        } else {
            None
        };

        self.entries.insert(self.next, (source, handshake));
        self.next = self.next.wrapping_add(1);
        evicted
    }

    /// Removes a finished handshake, unless it was already evicted.
    pub fn remove(&mut self, key: u64) {
        self.entries.remove(&key);
    }

    fn evict(&mut self) -> Option<T> {
        let mut counts: BTreeMap<Source, usize> = BTreeMap::new();
        for (source, _) in self.entries.values() {
            *counts.entry(*source).or_default() += 1;
        }
        let flooding = counts
            .into_iter()
            .find(|(_, count)| *count > self.capacity / 2)
            .map(|(source, _)| source);

        let is_candidate = |source: &Source| flooding.is_none_or(|flooding| *source == flooding);
        let key = self
            .entries
            .iter()
            .find(|(_, (source, _))| is_candidate(source))
            .map(|(key, _)| *key)?;
        self.entries.remove(&key).map(|(_, handshake)| handshake)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn source(text: &str) -> Source {
        Source::from(text.parse::<IpAddr>().unwrap())
    }

    // Covers FO-304, SEC-11.
    #[test]
    fn a_flood_evicts_itself_and_no_other_source() {
        let mut table = HalfOpen::new(4);
        assert_eq!(table.insert(source("2001:db8::1"), "peer"), None);
        for name in ["f0", "f1", "f2"] {
            assert_eq!(table.insert(source("2001:db8:0:1::1"), name), None);
        }
        // The flood uses another address of its /64. It still counts as one source.
        assert_eq!(
            table.insert(source("2001:db8:0:1:ffff::2"), "f3"),
            Some("f0")
        );
        assert_eq!(table.insert(source("2001:db8:0:1::3"), "f4"), Some("f1"));
        assert_eq!(table.entries.len(), 4);
        assert!(table.entries.values().any(|(_, name)| *name == "peer"));
    }

    // Covers FO-304, SEC-11.
    #[test]
    fn distributed_flood_does_not_penalise_peers_sharing_a_network() {
        let mut table = HalfOpen::new(8);
        let mut flood = (0u32..).map(|n| source(&format!("2001:db8:{n:x}::1")));
        for n in 0..6 {
            assert_eq!(table.insert(flood.next().unwrap(), n), None);
        }
        // Two frontends and a store node connect from one /64 during the flood.
        let honest = ["fd00::1", "fd00::2", "fd00::3"].map(source);
        let evicted: Vec<_> = (10..13).map(|n| table.insert(honest[0], n)).collect();
        assert_eq!(evicted, [None, None, Some(0)]);
        for n in 20..25 {
            let evicted = table.insert(flood.next().unwrap(), n);
            assert_eq!(evicted, Some(n - 19), "the oldest entry must be evicted");
        }
        assert_eq!(honest[0], honest[2]);
    }

    #[test]
    fn a_finished_handshake_makes_room() {
        let mut table = HalfOpen::new(1);
        let key = table.next_key();
        assert_eq!(table.insert(source("192.0.2.1"), 1), None);
        table.remove(key);
        assert_eq!(table.insert(source("192.0.2.1"), 2), None);
        assert_eq!(table.insert(source("::ffff:192.0.2.1"), 3), Some(2));
    }
}
