//! Collects the leases, registrations and hosts that match a search.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;

use leasehold_model::host::HostName;
use leasehold_model::host::{Host, KeyField};
use leasehold_model::search::{Field, Match, Needle};
use leasehold_proto::types::Prefix;
use leasehold_store_core::machine::Machine;

use super::scan::{SCAN_LIMIT, lease_covering};
use crate::replica::SharedReplica;
use crate::search::{Record, leases_above, link_term, table_starts};

/// Maximum number of further lookups for the clients of the hosts that were found by name.
const HOST_LOOKUPS_MAX: usize = 8;

pub(super) struct Matches<'r> {
    replica: &'r SharedReplica,
    /// Applies to each kind of record.
    limit: usize,
    leases: BTreeMap<Prefix, (Match, Record)>,
    registrations: BTreeMap<u128, (Match, Record)>,
    hosts: BTreeMap<HostName, (Match, Record)>,
    pub(super) more: bool,
}

impl<'r> Matches<'r> {
    pub(super) fn new(replica: &'r SharedReplica, limit: usize) -> Self {
        Self {
            replica,
            limit,
            leases: BTreeMap::new(),
            registrations: BTreeMap::new(),
            hosts: BTreeMap::new(),
            more: false,
        }
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &(Match, Record)> {
        self.leases
            .values()
            .chain(self.registrations.values())
            .chain(self.hosts.values())
    }

    /// The link-local address of a lease's router, if its link identifies clients by their lines.
    pub(super) fn router_on_line(&self, record: &Record) -> Option<Ipv6Addr> {
        let Record::Lease(lease) = record else {
            return None;
        };
        let network = self.replica.lock().machine.network().cloned()?;
        network.link(lease.binding.link)?.identify_by.as_ref()?;

        Some(lease.extra.as_ref()?.relay()?.peer_address)
    }

    pub(super) async fn add_exact(&mut self, needle: &Needle) {
        let exact = |record: &Record| {
            needle
                .best_match(&record.identifiers())
                .filter(|hit| !hit.is_partial)
        };
        self.scan(Some(needle.terms().as_slice()), exact).await;
    }

    pub(super) async fn add_partial(&mut self, needle: &Needle) {
        self.scan(None, |record| needle.best_match(&record.identifiers()))
            .await;
    }

    /// Adds the leases and registrations of these clients.
    pub(super) async fn add_clients(&mut self, duids: &BTreeSet<&[u8]>) {
        let terms = Vec::from_iter(duids.iter().copied());
        let test = |record: &Record| {
            let (_, duid) = record.assignment()?;
            duids
                .contains(duid.as_bytes())
                .then_some(Match::exact(Field::Duid))
        };
        self.scan(Some(terms.as_slice()), test).await;
    }

    /// Adds the records that overlap an address or prefix.
    pub(super) fn add_overlapping(&mut self, prefix: Prefix) {
        let machine = &self.replica.lock().machine;
        let hit = Match::exact(Field::Address);

        let inside = leases_above(machine, Some(prefix)).take_while(|(at, _)| prefix.overlaps(*at));
        let inside = inside.take(SCAN_LIMIT).filter_map(|(_, lease)| lease);
        self.add_all(
            hit,
            lease_covering(machine, prefix.bits())
                .into_iter()
                .chain(inside)
                .map(Record::Lease),
        );

        let registered = machine.registrations_above(prefix.bits().checked_sub(1));
        let registered = registered.take_while(|record| record.address <= prefix.last_bits());
        self.add_all(hit, registered.cloned().map(Record::Registration));

        self.add_all(hit, hosts_at(machine, prefix));
    }

    /// Adds the records on a link. Returns false if there is no link with this name.
    pub(super) async fn add_link(&mut self, name: &str) -> bool {
        let Some(network) = self.replica.lock().machine.network().cloned() else {
            return false;
        };
        let Some(link) = network
            .links
            .iter()
            .find(|link| link.name.eq_ignore_ascii_case(name))
        else {
            return false;
        };

        let id = link_term(link.id);
        let hit = Match::exact(Field::Link);
        let terms = [id.as_slice(), link.name.as_bytes()];
        self.scan(Some(&terms[..]), |record| {
            terms
                .iter()
                .any(|term| record.link_term() == *term)
                .then_some(hit)
        })
        .await;

        let machine = &self.replica.lock().machine;
        self.add_all(
            hit,
            link.prefixes
                .iter()
                .flat_map(|prefix| hosts_at(machine, *prefix)),
        );
        true
    }

    /// Adds the leases at the matching hosts' addresses, and the hosts at the matching leases' addresses.
    pub(super) fn add_reserved(&mut self) {
        let found: Vec<_> = self
            .iter()
            .filter(|(hit, _)| hit.by != Field::Address)
            .cloned()
            .collect();
        for (hit, record) in found {
            let machine = &self.replica.lock().machine;
            match record {
                Record::Lease(lease) if lease.pool.0 == 0 => {
                    self.add_all(hit, hosts_at(machine, lease.prefix))
                }
                Record::Host(host) => {
                    let leases = host
                        .fixed
                        .iter()
                        .filter_map(|at| machine.fixed_lease(machine.reservation(*at)?));
                    self.add_all(
                        Match {
                            by: Field::Host,
                            ..hit
                        },
                        leases.map(Record::Lease),
                    );
                }
                _ => {}
            }
        }
    }

    /// Adds the other leases of the hosts that were found by name, since a host may also use pools.
    pub(super) async fn add_clients_of_hosts(&mut self) {
        let mut needles = Vec::new();
        for (hit, record) in self.hosts.values() {
            if let (
                Match {
                    is_partial: false,
                    by: Field::Host | Field::Name | Field::Description,
                },
                Record::Host(host),
            ) = (hit, record)
            {
                needles.extend(client_needles(host));
            }
        }

        needles.truncate(HOST_LOOKUPS_MAX);
        for needle in &needles {
            let is_client = |record: &Record| {
                record.assignment().is_some() && needle.matches_exactly(&record.identifiers())
            };
            let hit = Match::exact(Field::Host);
            self.scan(Some(needle.terms().as_slice()), |record| {
                is_client(record).then_some(hit)
            })
            .await;
        }
    }

    /// Tests the records that may have one of the terms, or all records.
    async fn scan(&mut self, terms: Option<&[&[u8]]>, test: impl Fn(&Record) -> Option<Match>) {
        for start in table_starts() {
            let mut position = Some(start);
            while let Some(after) = position {
                let (records, next) = self.replica.lock().candidates(after, terms);
                let has_room = records
                    .into_iter()
                    .all(|record| test(&record).is_none_or(|hit| self.add(hit, record)));
                position = if has_room { next } else { None };
                tokio::task::yield_now().await;
            }
        }
    }

    fn add_all(&mut self, hit: Match, records: impl Iterator<Item = Record>) {
        for record in records {
            if !self.add(hit, record) {
                break;
            }
        }
    }

    /// Returns false if the record exceeds the limit. A record keeps its first match.
    fn add(&mut self, hit: Match, record: Record) -> bool {
        fn insert<K: Ord, V>(map: &mut BTreeMap<K, V>, key: K, value: V, limit: usize) -> bool {
            if map.contains_key(&key) {
                return true;
            }
            if map.len() >= limit {
                return false;
            }
            map.insert(key, value);
            true
        }

        let value = (hit, record.clone());
        let limit = self.limit;
        let has_room = match record {
            Record::Lease(lease) => insert(&mut self.leases, lease.prefix, value, limit),
            Record::Registration(record) => {
                insert(&mut self.registrations, record.address, value, limit)
            }
            Record::Host(host) => insert(&mut self.hosts, host.name.clone(), value, limit),
        };
        self.more |= !has_room;
        has_room
    }
}

fn hosts_at(machine: &Machine, prefix: Prefix) -> impl Iterator<Item = Record> {
    let hosts = machine
        .reservations_at(prefix)
        .filter_map(|reserved| machine.host_with(reserved.host.as_ref()?));
    hosts.cloned().map(Record::Host)
}

fn client_needles(host: &Host) -> Vec<Needle> {
    match host.key.fields()[KeyField::Duid as usize] {
        [] => host
            .key
            .link_layers()
            .filter_map(|typed| Some(Needle::only(Field::Mac, typed.get(2..)?)))
            .collect(),
        duid => vec![Needle::only(Field::Duid, duid)],
    }
}

#[cfg(test)]
mod tests {
    use std::time::Instant;

    use leasehold_store_core::machine::RecordKey;

    use super::super::fixtures::replica_with;
    use super::*;

    async fn count(replica: &SharedReplica, text: &str) -> usize {
        let mut matches = Matches::new(replica, 100);
        matches.add_exact(&Needle::new(text)).await;
        matches.iter().count()
    }

    #[tokio::test]
    async fn leases_at_block_boundaries_are_found() {
        let replica = replica_with(600);
        for n in [599, 0, 127, 128, 255, 256, 383, 384, 600] {
            assert_eq!(
                count(&replica, &format!("pc-{n}")).await,
                usize::from(n < 600),
                "{n}"
            );
        }
    }

    #[test]
    fn a_search_resumes_in_bounded_steps_after_the_index_is_reset() {
        let replica = replica_with(2000);
        let mut read = 0;
        let mut position = Some(RecordKey::Lease(Prefix::address(0x2001_0db8 << 96 | 500)));
        while let Some(after) = position {
            let (records, next) = replica.lock().candidates(after, Some(&[b"pc-1000"]));
            read += records.len();
            position = next;
        }
        assert!((1..=256).contains(&read), "{read}");
    }

    #[tokio::test]
    async fn leases_added_to_a_built_index_are_found_without_rebuilding_for_each() {
        let replica = replica_with(0);
        let mut leases = 0_u32;
        for (added, is_rebuilt) in [(1, false), (100, false), (200, true), (1, false)] {
            assert_eq!(count(&replica, &format!("pc-{leases}")).await, 0);
            {
                let replica = &mut *replica.lock();
                let key = |n| RecordKey::Lease(Prefix::address(0x2001_0db8 << 96 | u128::from(n)));
                let changed: Vec<_> = (leases..leases + added).map(key).collect();
                leases += added;
                replica.machine = std::mem::take(&mut replica_with(leases).lock().machine);
                replica.search_index.applied(&replica.machine, &changed);
                assert_eq!(
                    replica.search_index.rebuild_next(&replica.machine),
                    is_rebuilt,
                    "{leases}"
                );
            }
            for n in [0, leases - added, leases - 1] {
                assert_eq!(count(&replica, &format!("pc-{n}")).await, 1, "{n}");
            }
        }
    }

    #[tokio::test]
    #[ignore = "suite: load"]
    async fn search_in_a_million_leases() {
        const LEASES: u32 = 1_000_000;
        let replica = replica_with(LEASES);
        for (what, text, expected) in [
            ("building the index", "pc-1", 1),
            ("by MAC", "02:00:00:0f:00:01", 1),
            ("by name", "pc-654321", 1),
            ("by port", "port-0999999", 1),
            ("no match", "nobody", 0),
        ] {
            let started = Instant::now();
            assert_eq!(count(&replica, text).await, expected, "{text}");
            println!("{what}: {:.1?}", started.elapsed());
        }
        let started = Instant::now();
        Matches::new(&replica, 100)
            .add_partial(&Needle::new("c-654321"))
            .await;
        println!("partial: {:.1?}", started.elapsed());
        println!(
            "{} bytes per lease",
            replica.lock().search_index.bytes() / LEASES as usize
        );
    }
}
