//! The order of the steps in a configuration change. The steps themselves are in `rules/network`.

use super::Machine;
use crate::machine::format::STEP_MAX;
use crate::machine::outcome::{Applied, Audience, NetworkRefusal, Outcome};
use crate::machine::prepared::Prepared;
use crate::machine::rules::hosts::find::{self, Renumbered};
use crate::machine::rules::hosts::{edit, renumber};
use crate::machine::rules::network::consequences::Preview;
use crate::machine::rules::network::forms::{Expanded, Written, clear_numbers};
use crate::machine::rules::network::plan::Plan;
use crate::machine::rules::network::versions::{self, ActiveNetwork};
use crate::machine::rules::network::view::NetworkView;
use crate::machine::rules::network::{cleanup, install, rebalance};
use crate::machine::rules::recovery::holds::{self, Origin};
use crate::machine::rules::recovery::old_promises;
use crate::machine::rules::sessions::former_partners;
use crate::machine::tables::RowKey;
use leasehold_model::host::Host;
use leasehold_model::network::Network;
use leasehold_model::session::StoreEvent;
use leasehold_proto::types::FrontendId;
use leasehold_proto::v1;
use std::sync::Arc;

impl Machine {
    pub(super) fn apply_network(
        &mut self,
        expected_version: u64,
        prepared: Prepared,
        about: &v1::VersionNote,
        out: &mut Applied,
    ) -> Outcome {
        if self.cluster.identity.is_none() {
            return Outcome::NotBootstrapped;
        }
        if let Err(refusal) = versions::check_expected(&self.cluster, expected_version) {
            return Outcome::NetworkRefused(refusal);
        }

        let is_first = self.cluster.network.is_none();
        let (plan, encoded) = match prepared {
            Ok(prepared) => prepared,
            Err(refusal) => return Outcome::NetworkRefused(refusal),
        };

        // After a restore, the lost cluster may have used a configuration that this one has never seen (R11).
        let old = &self.cluster.lost_cluster;
        let is_unknown =
            self.cluster.accepts_handover() && !old.is_complete() && !old.is_network_vouched_for();

        let written = plan.written.clone();
        let version = match self.install_plan(plan, out) {
            Ok(version) => version,
            Err(refusal) => return Outcome::NetworkRefused(refusal),
        };

        if is_unknown {
            old_promises::cover_network(&mut self.cluster, &self.pools, &self.reservations);
        }
        if self.cluster.format.has_pool_waits() && self.old_promises_may_hold() {
            let origin = if is_unknown {
                Origin::Possible
            } else {
                Origin::New
            };
            holds::cover_pools(&mut self.cluster, &self.pools, &self.reservations, origin);
        }

        versions::save_written(&mut self.cluster, written);
        versions::save_version(&mut self.cluster, version, encoded, about.clone());

        if is_first && self.cluster.format.weighs_evidence() {
            self.drop_unrelated_reports();
        }
        Outcome::NetworkApplied { version }
    }

    /// Activates the expanded configuration that a frontend has handed over, with its server DUIDs and shards.
    pub(super) fn adopt_network(
        &mut self,
        frontend: &FrontendId,
        old: &Network,
        out: &mut Applied,
    ) {
        let wire = old.to_wire();
        let mut written = old.to_unexpanded_wire();
        clear_numbers(&mut written);
        let newest_id = wire.relationships.iter().map(|r| r.id).max().unwrap_or(0);
        let is_sane = wire.auto.is_none() && newest_id < u32::MAX / 2 && old.version < u64::MAX / 2;
        if !is_sane || Written::parse(written.clone()).is_err() {
            return;
        }

        // Server DUIDs are derived from ids, which must not be used again.
        self.cluster.next_id = self.cluster.next_id.max(newest_id);
        if self.fit_hosts(old).is_err() {
            // The hosts are outdated too, and the frontend sends its own next.
            let names: Vec<String> = self
                .hosts
                .values()
                .map(|host| host.name.to_string())
                .collect();
            edit::remove_hosts(&mut self.host_writer(), &names, out);
        }

        let view = self.network_view();
        let version = old.version.max(view.next_version());
        let written = written.auto.is_some().then(|| Arc::new(written));
        let installed = Expanded::parse(wire.clone())
            .and_then(|expanded| Plan::of_expanded(&view, expanded, written.clone(), version))
            .and_then(|plan| self.install_plan(plan, out));
        if installed.is_err() {
            return;
        }

        versions::save_written(&mut self.cluster, written);
        let note = "handed over after a restore".to_owned();
        let mut about = v1::VersionNote {
            at_unix_ms: self.cluster.unix_ms,
            by: frontend.to_string(),
            note,
            ..v1::VersionNote::default()
        };
        // It may contain edits that no file has.
        if self.cluster.format.records_origins() {
            about.set_origin(v1::VersionOrigin::Edit);
        }
        versions::save_active_version(&mut self.cluster, about);
    }

    /// Checks that the hosts of the store and of a new network can coexist, and returns those that it renumbers.
    ///
    /// # Errors
    /// Lists the hosts that clash or would become invalid.
    pub fn fit_hosts(&self, network: &Network) -> Result<Renumbered, NetworkRefusal> {
        find::check_file_hosts(&self.cluster, &self.hosts, &self.reservations, network)?;
        renumber::plan(&self.hosts, self.cluster.network.as_deref(), network)
    }

    /// Activates a plan that was made for the current state, and returns its version.
    fn install_plan(&mut self, mut plan: Plan, out: &mut Applied) -> Result<u64, NetworkRefusal> {
        let renumbered = self.fit_hosts(&plan.network)?;
        install::assign_ids(
            &mut self.cluster,
            &self.pools,
            &self.ranges,
            &self.leases,
            &mut plan,
        )?;

        let Plan {
            network: numbered,
            unchanged,
            ..
        } = plan;
        let version = numbered.version;
        let changes_deadlines = install::changes_deadlines(&self.pools, &numbered, &unchanged);

        if self
            .cluster
            .network
            .as_ref()
            .is_none_or(|old| old.timing != numbered.timing)
        {
            self.cluster.margins.update(numbered.timing);
        }

        install::update_members(&self.cluster, &mut self.sessions, &numbered);
        install::update_pools(
            &self.cluster,
            &mut self.sessions,
            &mut self.pools,
            &mut self.ranges,
            &mut self.leases,
            (&numbered, &unchanged),
            out,
        );

        // The members decide which sessions could have extended a lease.
        self.leases.rescan_all();
        let network = Arc::new(numbered);
        let old = self.cluster.network.replace(Arc::clone(&network));
        self.registrar().close_registrations();
        self.cluster.touch(RowKey::Network);
        out.emit(
            Audience::Everyone,
            StoreEvent::Network(Arc::clone(&network)),
        );

        edit::follow_network(
            &mut self.host_writer(),
            old.as_deref(),
            &network,
            unchanged.other_links(&network),
            renumbered,
            out,
        );

        if changes_deadlines {
            self.rebuild_timers();
        } else {
            // Session deadlines depend on the pools.
            self.session_writer().schedule_sessions();
        }
        Ok(version)
    }

    /// Performs the next rebalancing step, if any.
    pub(super) fn rebalance(&mut self, out: &mut Applied) -> Outcome {
        let Some(next) = rebalance::next_rebalance_step(&self.cluster, &self.sessions, &self.pools)
        else {
            return Outcome::Rebalanced(None);
        };

        let view = self.network_view();
        let written = self.cluster.written.clone();
        let installed = Expanded::parse(next)
            .and_then(|next| Plan::of_expanded(&view, next, written, view.next_version()))
            .and_then(|plan| self.install_plan(plan, out));

        match installed {
            Ok(version) => Outcome::Rebalanced(Some(version)),
            Err(refusal) => Outcome::NetworkRefused(refusal),
        }
    }

    /// A draining frontend returns its ranges and is granted no new ones, even across restarts. Its leases are
    /// unaffected, and its partners renew them (R5).
    pub(super) fn drain(&mut self, frontend: &FrontendId, on: bool, out: &mut Applied) -> Outcome {
        let changed = if on {
            self.cluster.draining.insert(frontend.clone())
        } else {
            self.cluster.draining.remove(frontend)
        };
        if changed {
            self.cluster.touch(RowKey::Draining);
            if let Some(epoch) = self.sessions.current(frontend) {
                out.emit(Audience::Session(epoch), StoreEvent::Draining { on });
            }
            self.rebalance(out);
        }
        Outcome::Drained { changed }
    }

    /// Releases what retired pools, truncated pools and former partners hold, as sessions acknowledge the change, and
    /// the ranges left by ended sessions. Cheap when nothing is pending.
    pub(super) fn settle(&mut self, out: &mut Applied) {
        let mut budget = STEP_MAX;
        if cleanup::settle_pools(&mut self.reclaimer(), &mut budget, out) {
            // Session deadlines depend on the pools. If one has moved earlier, every replica needs a new timer.
            self.session_writer().schedule_sessions();
        }
        former_partners::settle_former_partners(&mut self.session_writer(), &mut budget, out);
        self.session_writer()
            .withdraw_remaining_ranges(&mut budget, out);
        self.pools.more_to_settle = budget == 0;
    }

    /// The hosts, in the store or the file, whose suffixes resolve differently under a planned configuration. Each
    /// is given before and after the change.
    #[must_use]
    pub fn renumbered_hosts(&self, new: &Network) -> Vec<[Arc<Host>; 2]> {
        match &self.cluster.network {
            Some(old) => renumber::preview(&self.hosts, old, new),
            None => Vec::new(),
        }
    }

    /// Runs one bounded step of a preview. Returns whether more remain.
    pub fn continue_preview(&self, preview: &mut Preview<'_>) -> bool {
        preview.step(&self.cluster, &self.pools, &self.leases, &self.reservations)
    }

    #[must_use]
    pub fn active_network(&self) -> Option<ActiveNetwork> {
        ActiveNetwork::of(&self.cluster)
    }

    /// The files from which a retained version was applied, if they are stored.
    #[must_use]
    pub fn source(&self, version: u64) -> Option<&v1::NetworkSource> {
        self.cluster.versions.get(&version)?.source.as_ref()
    }

    #[must_use]
    pub fn network_view(&self) -> NetworkView {
        NetworkView::of(&self.cluster, &self.sessions, &self.pools)
    }
}
