//! A site moves in: another server has given leases, and an operator imports them before any frontend runs.
//!
//! The oracle counts the old server's promises like all others. The operator may have rehearsed with an older file, and
//! may import the last file again while frontends serve.

use super::client::Doing;
use super::clock::secs;
use super::oracle::{Holder, Promiser};
use super::plan::{Plan, Step};
use super::world::{World, note};
use leasehold_proto::host::Host;
use leasehold_proto::v1::{self, ImportChange};
use leasehold_proto::words::{IaKind, Prefix};
use leasehold_store_core::machine::Command;
use rand::rngs::SmallRng;
use rand::seq::IndexedRandom;
use rand::{Rng, SeedableRng};
use std::time::Duration;

/// Makes this random generator different from all others of the same seed.
const STREAM: u64 = 0x6d6f_7665;
const OLD_SERVER: Promiser = (usize::MAX, 0);

/// A row of the old server's file. Its lifetime counts from the beginning of the run.
#[derive(Debug, Clone, Copy)]
pub(super) struct OldLease {
    holder: Holder,
    prefix: Prefix,
    valid_secs: u32,
}

impl Plan {
    /// One of three sites moves in.
    pub(super) fn with_moving(mut self) -> Self {
        let mut rng = SmallRng::seed_from_u64(self.seed ^ STREAM);
        self.moves_in = rng.random_bool(0.33);
        // The store must remember that a lease has ended here.
        if self.moves_in && self.network.pools.iter().all(|pool| pool.free_leases_kept.is_none()) {
            self.script.extend((0..4).map(|_| (rng.random_range(secs(1)..secs(600)), Step::ImportAgain)));
        }
        self
    }
}

impl World {
    /// The old server gives its leases, and the store gets them and the hosts.
    pub(super) fn move_in(&mut self) {
        let mut rng = SmallRng::seed_from_u64(!self.plan.seed ^ STREAM);
        let rehearsed = self.draw_old_leases(&mut rng, 1..20);
        self.old_leases = self.draw_old_leases(&mut rng, 30..900);
        self.old_leases.clone().into_iter().for_each(|lease| self.old_server_gives(lease));
        for host in self.draw_first_hosts(&mut rng) {
            self.old_server_serves(&Host::try_from(&host).expect("its prefixes were checked ones"), &mut rng);
            self.append_alone(Command::PutHosts { hosts: vec![host], replace: false });
        }
        if rng.random_bool(0.5) {
            self.append_alone(self.import_of(&rehearsed));
        }
        let refused = self.counts.imports_refused;
        self.append_alone(self.import_of(&self.old_leases));
        if self.counts.imports_refused > refused {
            self.fail("the import refuses leases that clients hold, though no frontend has run".to_owned());
        }
    }

    pub(super) fn import_again(&mut self) {
        self.ask(self.import_of(&self.old_leases));
    }

    /// Counts what became of imported leases, and remembers until when frontends may extend them (R3).
    pub(super) fn note_imported(&mut self, results: &[v1::ImportResult], import: &v1::ImportLeases) {
        for (result, raw) in results.iter().zip(&import.leases) {
            let prefix = raw.prefix.as_ref().and_then(|prefix| leasehold_proto::convert::prefix(prefix).ok());
            let prefix = prefix.expect("it was a checked one");
            note!(self, "  {prefix} is imported: {:?} {}", result.change(), result.refusal);
            match result.change() {
                ImportChange::Taken => self.counts.imported += 1,
                ImportChange::Fixed | ImportChange::PerhapsFixed => self.counts.imported_fixed += 1,
                ImportChange::Refused => self.counts.imports_refused += 1,
                _ => {}
            }
            if let Some(record) =
                self.store.reference.lease(prefix).filter(|l| l.binding.duid.as_bytes() == raw.duid)
            {
                let ever = self.acknowledged.entry((prefix, raw.duid.clone(), raw.iaid)).or_default();
                *ever = (*ever).max(record.acked_until);
            }
        }
    }

    /// Leases of the pools for most IAs, none of them twice.
    fn draw_old_leases(&self, rng: &mut SmallRng, lifetimes: std::ops::Range<u32>) -> Vec<OldLease> {
        let network = self.store.reference.network().expect("the store was founded with one");
        let mut leases: Vec<OldLease> = Vec::new();
        for client in self.clients.iter().filter(|client| !self.is_shared(client.number)) {
            let link = network.link_named(client.plan.attachment.link()).map(|link| link.id);
            for ia in &client.associations {
                // One server gives a client all its leases.
                let pool = network.pools.iter().find(|pool| Some(pool.link) == link && pool.kind == ia.kind);
                let Some(pool) = pool else { continue };
                let len = if ia.kind == IaKind::Na { 128 } else { 60 };
                let bits = pool.geometry.first_bits() + (rng.random_range(0u128..24) << (128 - len));
                let prefix = Prefix::containing(bits, len).expect("a length of at most 128");
                if pool.range_of(prefix).is_some() && leases.iter().all(|lease| lease.prefix != prefix) {
                    let holder = Holder { client: client.number, kind: ia.kind, iaid: ia.iaid };
                    leases.push(OldLease { holder, prefix, valid_secs: rng.random_range(lifetimes.clone()) });
                }
            }
        }
        leases
    }

    /// The old server gives a host those of its fixed leases that no other client has.
    fn old_server_serves(&mut self, host: &Host, rng: &mut SmallRng) {
        let is_it = |client: &usize| self.fits(*client, &host.key) && !self.is_shared(*client);
        let fitting: Vec<usize> = (0..self.clients.len()).filter(is_it).collect();
        let Some(&client) = fitting.choose(rng) else { return };
        for &prefix in &host.fixed {
            let is_free = self.old_leases.iter().all(|lease| !lease.prefix.overlaps(prefix));
            let mut ias = self.clients[client].associations.iter();
            if let Some(ia) =
                ias.find(|ia| ia.kind == prefix.kind() && ia.leases.is_empty()).filter(|_| is_free)
            {
                let holder = Holder { client, kind: ia.kind, iaid: ia.iaid };
                let lease = OldLease { holder, prefix, valid_secs: rng.random_range(30..900) };
                self.old_leases.push(lease);
                self.old_server_gives(lease);
            }
        }
    }

    fn old_server_gives(&mut self, OldLease { holder, prefix, valid_secs }: OldLease) {
        note!(self, "client {} holds {prefix} for {valid_secs} s by the old server", holder.client);
        let now = self.clients[holder.client].clock.local(self.now);
        let (until, until_true) = self.client_until(holder.client, now, valid_secs);
        let client = &mut self.clients[holder.client];
        let is_it = |ia: &&mut super::client::Association| (ia.kind, ia.iaid) == (holder.kind, holder.iaid);
        client.associations.iter_mut().filter(is_it).for_each(|ia| ia.leases.push((prefix, until)));
        // It does not know the new server's DUID, so it rebinds.
        client.t2 = client.t2.min(now + Duration::from_secs(u64::from(valid_secs) / 2));
        client.doing = Doing::Bound;
        let given = self.oracle.promised(self.now, holder, prefix, until_true, OLD_SERVER);
        given.expect("the old server gives no address twice");
    }

    fn import_of(&self, leases: &[OldLease]) -> Command {
        let passed_secs = u32::try_from(self.now / secs(1)).expect("a run lasts hours");
        let row = |lease: &OldLease| v1::ImportedLease {
            prefix: Some(lease.prefix.into()),
            kind: v1::IaKind::from(lease.holder.kind).into(),
            duid: self.clients[lease.holder.client].duid.clone(),
            iaid: lease.holder.iaid,
            preferred_lifetime_secs: lease.valid_secs,
            valid_lifetime_secs: lease.valid_secs,
            left_secs: lease.valid_secs.saturating_sub(passed_secs),
            ..Default::default()
        };
        Command::ImportLeases(v1::ImportLeases { leases: leases.iter().map(row).collect(), replace: false })
    }
}
