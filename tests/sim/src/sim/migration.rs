//! Simulates a migration: an operator imports another server's leases before any frontend starts.
//!
//! The oracle treats the old server's promises like any others. The operator may first rehearse with an older file,
//! and may re-import the final file while frontends are serving.

use super::client::ClientState;
use super::clock::secs;
use super::oracle::{Owner, Promiser};
use super::plan::{Plan, Step};
use super::world::{World, trace};
use leasehold_model::host::Host;
use leasehold_proto::types::{IaKind, Prefix};
use leasehold_proto::v1::{self, ImportChange};
use leasehold_store_core::machine::Command;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{RngExt, SeedableRng};
use std::time::Duration;

/// Separates this RNG stream from others with the same seed.
const STREAM: u64 = 0x6d6f_7665;
const OLD_SERVER: Promiser = (usize::MAX, 0);

/// A row of the old server's lease file. Its lifetime starts at the beginning of the run.
#[derive(Debug, Clone, Copy)]
pub(super) struct OldLease {
    owner: Owner,
    prefix: Prefix,
    valid_secs: u32,
}

impl Plan {
    /// Starts one run in three with a migration.
    pub(super) fn with_migration(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(self.seed ^ STREAM);
        self.migrates = rng.random_bool(0.33);
        // Re-importing requires the store to keep the records of ended leases.
        if self.migrates
            && self
                .network
                .pools
                .iter()
                .all(|pool| pool.free_leases_kept.is_none())
        {
            self.script
                .extend((0..4).map(|_| (rng.random_range(secs(1)..secs(600)), Step::ImportAgain)));
        }
        self
    }
}

impl World {
    /// Assigns the old server's leases, then imports them and the hosts.
    pub(super) fn migrate(&mut self) {
        let mut rng = SmallRng::seed_from_u64(!self.plan.seed ^ STREAM);
        let rehearsed = self.draw_old_leases(&mut rng, 1..20);
        self.old_leases = self.draw_old_leases(&mut rng, 30..900);
        for lease in self.old_leases.clone() {
            self.assign_old_lease(lease);
        }
        for host in self.draw_first_hosts(&mut rng) {
            self.assign_old_fixed_leases(
                &Host::try_from(&host).expect("generated prefixes are valid"),
                &mut rng,
            );
            self.append_without_leader(Command::PutHosts {
                hosts: vec![host],
                replace: false,
            });
        }
        if rng.random_bool(0.5) {
            self.append_without_leader(self.import_command(&rehearsed));
        }
        let refused = self.counts.imports_refused;
        self.append_without_leader(self.import_command(&self.old_leases));
        if self.counts.imports_refused > refused {
            self.fail(
                "the import refuses leases that clients hold, though no frontend has run"
                    .to_owned(),
            );
        }
    }

    pub(super) fn import_again(&mut self) {
        self.submit(self.import_command(&self.old_leases));
    }

    /// Counts the import results and records how far frontends may extend each lease (R3).
    pub(super) fn record_imported(
        &mut self,
        results: &[v1::ImportResult],
        import: &v1::ImportLeases,
    ) {
        for (result, raw) in results.iter().zip(&import.leases) {
            let prefix = raw
                .prefix
                .as_ref()
                .and_then(|prefix| leasehold_proto::convert::prefix(prefix).ok());
            let prefix = prefix.expect("generated prefixes are valid");
            trace!(
                self,
                "  {prefix} is imported: {:?} {}",
                result.change(),
                result.refusal
            );
            match result.change() {
                ImportChange::Taken => self.counts.imported += 1,
                ImportChange::Fixed | ImportChange::PerhapsFixed => self.counts.imported_fixed += 1,
                ImportChange::Refused => self.counts.imports_refused += 1,
                _ => {}
            }
            if let Some(record) = self
                .store
                .reference
                .lease(prefix)
                .filter(|l| l.binding.duid.as_bytes() == raw.duid)
            {
                let highest = self
                    .acknowledged
                    .entry((prefix, raw.duid.clone(), raw.iaid))
                    .or_default();
                *highest = (*highest).max(record.acked_until);
            }
        }
    }

    /// Generates distinct pool leases for most IAs.
    fn draw_old_leases(
        &self,
        rng: &mut SmallRng,
        lifetimes: std::ops::Range<u32>,
    ) -> Vec<OldLease> {
        let network = self
            .store
            .reference
            .network()
            .expect("the store is bootstrapped with a network");
        let mut leases: Vec<OldLease> = Vec::new();
        for client in self
            .clients
            .iter()
            .filter(|client| !self.is_shared(client.number))
        {
            let link = network
                .link_named(client.plan.attachment.link())
                .map(|link| link.id);
            for ia in &client.associations {
                // All of a client's leases come from one server.
                let pool = network
                    .pools
                    .iter()
                    .find(|pool| Some(pool.link) == link && pool.kind == ia.kind);
                let Some(pool) = pool else { continue };
                let len = if ia.kind == IaKind::Na { 128 } else { 60 };
                let bits =
                    pool.geometry.first_bits() + (rng.random_range(0u128..24) << (128 - len));
                let prefix = Prefix::containing(bits, len).expect("a length of at most 128");
                if pool.range_of(prefix).is_some()
                    && leases.iter().all(|lease| lease.prefix != prefix)
                {
                    let owner = Owner {
                        client: client.number,
                        kind: ia.kind,
                        iaid: ia.iaid,
                    };
                    leases.push(OldLease {
                        owner,
                        prefix,
                        valid_secs: rng
                            .random_range(lifetimes.clone())
                            .min(self.plan.lifetime_max_secs()),
                    });
                }
            }
        }
        leases
    }

    /// Has the old server assign a host's fixed leases, except those that another client holds.
    fn assign_old_fixed_leases(&mut self, host: &Host, rng: &mut SmallRng) {
        let is_match =
            |client: &usize| self.matches_host(*client, &host.key) && !self.is_shared(*client);
        let candidates: Vec<usize> = (0..self.clients.len()).filter(is_match).collect();
        let Some(&client) = candidates.choose(rng) else {
            return;
        };
        for &prefix in &host.fixed {
            let is_free = self
                .old_leases
                .iter()
                .all(|lease| !lease.prefix.overlaps(prefix));
            let mut ias = self.clients[client].associations.iter();
            if is_free
                && let Some(ia) = ias.find(|ia| ia.kind == prefix.kind() && ia.leases.is_empty())
            {
                let owner = Owner {
                    client,
                    kind: ia.kind,
                    iaid: ia.iaid,
                };
                let lease = OldLease {
                    owner,
                    prefix,
                    valid_secs: self.plan.lifetime_max_secs().min(rng.random_range(30..900)),
                };
                self.old_leases.push(lease);
                self.assign_old_lease(lease);
            }
        }
    }

    fn assign_old_lease(
        &mut self,
        OldLease {
            owner,
            prefix,
            valid_secs,
        }: OldLease,
    ) {
        trace!(
            self,
            "client {} holds {prefix} for {valid_secs} s by the old server", owner.client
        );
        let now = self.clients[owner.client].clock.local(self.now);
        let (until, until_true) = self.client_expiry(owner.client, now, valid_secs);
        let client = &mut self.clients[owner.client];
        for ia in &mut client.associations {
            if (ia.kind, ia.iaid) == (owner.kind, owner.iaid) {
                ia.leases.push((prefix, until));
            }
        }
        // The client does not have the new server's DUID, so it rebinds.
        client.t2 = client
            .t2
            .min(now + Duration::from_secs(u64::from(valid_secs) / 2));
        client.state = ClientState::Bound;
        let result = self
            .oracle
            .record_promise(self.now, owner, prefix, until_true, OLD_SERVER);
        result.expect("the old server assigns no address twice");
    }

    fn import_command(&self, leases: &[OldLease]) -> Command {
        let elapsed_secs = u32::try_from(self.now / secs(1)).expect("a run lasts hours");
        let row = |lease: &OldLease| v1::ImportedLease {
            prefix: Some(lease.prefix.into()),
            kind: v1::IaKind::from(lease.owner.kind).into(),
            duid: self.clients[lease.owner.client].duid.clone(),
            iaid: lease.owner.iaid,
            preferred_lifetime_secs: lease.valid_secs,
            valid_lifetime_secs: lease.valid_secs,
            left_secs: lease.valid_secs.saturating_sub(elapsed_secs),
            ..Default::default()
        };
        Command::ImportLeases(v1::ImportLeases {
            leases: leases.iter().map(row).collect(),
            replace: false,
        })
    }
}
