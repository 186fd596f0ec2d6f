//! After a restore, removes the records of leases that the store has never seen, or that have changed their names.
//!
//! Only a zone transfer can find them. A record counts as ours if its address is and its name has the DHCID of a DUID.
//! The machine decides whether it is stale. The search repeats until every lease of the lost cluster has run out.

use std::collections::{BTreeMap, BTreeSet};
use std::net::Ipv6Addr;
use std::ops::Bound;
use std::time::Duration;

use hickory_proto::rr::Name;
use leasehold_model::network::Network;
use leasehold_proto::convert;
use leasehold_proto::time::LocalTime;
use leasehold_proto::v1::{self, UpdateState};
use leasehold_store_core::machine::{Command, NAMES_PER_BATCH};
use tokio::sync::watch;

use super::connection::{Connection, Problem};
use super::keys::KeyFile;
use super::updates::{
    DHCID, Server, Verdict, fqdn, is_from_duid, owner, remove_pointer, remove_stray,
};
use crate::clock;
use crate::outbox::Outbox;
use crate::replica::SharedReplica;

/// The pause between searches triples each time, within these limits.
const PAUSE_MIN: Duration = Duration::from_secs(5);
const PAUSE_MAX: Duration = Duration::from_secs(3600);
/// Maximum number of records examined per zone and search.
const CANDIDATES_MAX: usize = 1 << 18;

pub(super) struct Search<'u> {
    pub(super) replica: &'u SharedReplica,
    pub(super) outbox: &'u Outbox,
    pub(super) keys: KeyFile,
    pub(super) leader_until: watch::Receiver<LocalTime>,
}

impl Search<'_> {
    /// Runs for one leadership term.
    pub(super) async fn run(mut self) {
        let mut last_stage = None;
        let mut due = LocalTime::ZERO;
        let mut pause = PAUSE_MIN;
        let mut reported = BTreeSet::new();
        while self.leader_until.changed().await.is_ok() {
            let (network, held_until, is_waiting) = {
                let machine = &self.replica.lock().machine;
                let Some(network) = machine.network() else {
                    continue;
                };
                if !machine.may_have_stray_names(clock::unix_ms()) {
                    continue;
                }
                (
                    network.clone(),
                    machine.grants_held_until(),
                    machine.old_promises_may_hold(),
                )
            };

            // Search again at once if the network or the wait after the restore has changed.
            let stage = (network.version, held_until, is_waiting);
            if last_stage.replace(stage) != Some(stage) {
                pause = PAUSE_MIN;
            } else if clock::now() < due {
                continue;
            }

            let mut is_final = !is_waiting;
            for zone in network
                .to_wire()
                .zones
                .iter()
                .filter(|zone| !zone.name.ends_with("ip6.arpa"))
            {
                let (removed, problem) = self.clean_zone(&network, zone).await;
                is_final &= removed == 0 && problem.is_none();
                let mut replica = self.replica.lock();
                let subject = format!("zone {}", zone.name);
                if removed > 0 {
                    let reason =
                        format!("{removed} AAAA records from before the restore had no lease");
                    replica.record_event(&subject, "stale records removed", &reason, false);
                }
                if let Some(Problem::Zone(why)) = problem
                    && reported.insert(zone.name.clone())
                {
                    replica.record_event(&subject, "stale records may remain", &why, true);
                }
            }

            self.retry_taken().await;
            due = if is_final {
                LocalTime::NEVER
            } else {
                clock::now() + pause
            };
            pause = PAUSE_MAX.min(pause * 3);
        }
    }

    fn connection(&mut self, zone: &v1::Zone, server: &str) -> Result<Connection, Problem> {
        Ok(Connection {
            zone: zone.name.clone(),
            server: server.to_owned(),
            signer: self.keys.signer(&zone.key).map_err(Problem::Zone)?,
            stream: None,
            leader_until: self.leader_until.clone(),
        })
    }

    /// Tries the zone's servers in order. Returns the number of records removed, and the first error if all fail.
    async fn clean_zone(&mut self, network: &Network, zone: &v1::Zone) -> (usize, Option<Problem>) {
        let mut removed = 0;
        let mut first_problem = None;
        for server in &zone.servers {
            match self.clean_server(network, zone, server, &mut removed).await {
                Ok(()) => return (removed, None),
                Err(problem) => first_problem = first_problem.or(Some(problem)),
            }
        }
        (removed, first_problem)
    }

    async fn clean_server(
        &mut self,
        network: &Network,
        zone: &v1::Zone,
        server: &str,
        removed: &mut usize,
    ) -> Result<(), Problem> {
        let mut forward = self.connection(zone, server)?;
        let mut candidates = Vec::new();
        let replica = self.replica;
        let collect = |name: Name, address: Ipv6Addr| {
            let address = address.to_bits();
            if candidates.len() < CANDIDATES_MAX
                && replica
                    .lock()
                    .machine
                    .is_stray_name(address, &fqdn(&name), |_| false)
            {
                candidates.push((name, address));
            }
        };
        forward.transfer(collect).await?;

        let mut reverse = BTreeMap::new();
        let mut outcome = Ok(());
        for (name, address) in candidates {
            let Some(dhcid) = forward
                .lookup(&name, DHCID)
                .await?
                .pop()
                .filter(is_from_duid)
            else {
                continue;
            };

            let fqdn = fqdn(&name);
            if !replica
                .lock()
                .machine
                .is_stray_name(address, &fqdn, |duid| owner(duid, &fqdn) == dhcid)
            {
                continue;
            }

            let removal = async {
                // The PTR record goes first, because it could not be found again without the AAAA record.
                if let Some(zone) = network.reverse_zone(address) {
                    self.clean_pointer(&mut reverse, zone, address, &name)
                        .await?;
                }
                remove_stray(&name, address, dhcid, &mut forward).await
            };
            let verdict = removal.await;

            // The name may have been assigned again in the meantime.
            let row = replica
                .lock()
                .machine
                .names_from(Bound::Included(address))
                .next()
                .cloned();
            self.retry(Vec::from_iter(
                row.filter(|row| row.fqdn == fqdn).map(|row| row.address),
            ))
            .await;

            match verdict? {
                Verdict::Refused(why) => {
                    outcome = Err(forward.problem(format!("cannot remove {fqdn}: {why}")))
                }
                _ => *removed += 1,
            }
        }
        outcome
    }

    /// A refusal is not an error. `accepting` holds the connection that last accepted an update to each zone.
    async fn clean_pointer(
        &mut self,
        accepting: &mut BTreeMap<String, Connection>,
        zone: &v1::Zone,
        address: u128,
        name: &Name,
    ) -> Result<(), Problem> {
        let mut connections = Vec::from_iter(accepting.remove(&zone.name));
        for server in &zone.servers {
            connections.push(self.connection(zone, server)?);
        }

        let mut outcome = Ok(());
        for mut connection in connections {
            let reverse = Name::from(Ipv6Addr::from(address));
            match remove_pointer(&reverse, name.clone(), &mut connection).await {
                Ok(Verdict::Done) => {
                    accepting.insert(zone.name.clone(), connection);
                    return Ok(());
                }
                Ok(_) => {}
                Err(problem) => outcome = Err(problem),
            }
        }
        outcome
    }

    /// Retries the names that were taken, since a stray record may have been removed or the lease confirmed.
    async fn retry_taken(&self) {
        let mut from = Some(Bound::Unbounded);
        while let Some(start) = from.take() {
            let mut taken = Vec::new();
            for row in self
                .replica
                .lock()
                .machine
                .names_from(start)
                .take(NAMES_PER_BATCH)
            {
                from = convert::address(&row.address, "address")
                    .ok()
                    .map(Bound::Excluded);
                if row.state() == UpdateState::Taken {
                    taken.push(row.address.clone());
                }
            }
            self.retry(taken).await;
            tokio::task::yield_now().await;
        }
    }

    async fn retry(&self, addresses: Vec<Vec<u8>>) {
        if !addresses.is_empty() {
            let command = Command::RetryNames(v1::RepeatNames {
                addresses,
                forget: false,
            });
            self.outbox.commit(command).await;
        }
    }
}
