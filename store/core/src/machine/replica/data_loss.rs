//! Records evidence of data loss, and applies the operator's overrides (R11).

use super::Machine;
use crate::evidence::{Context, Verdict, weigh};
use crate::machine::command::Vouch;
use crate::machine::outcome::{Applied, Outcome, OverrideRefusal};
use crate::machine::rules::recovery::data_loss::{self, SessionOrigin};
use crate::machine::rules::recovery::{holds, unconfirmed};
use crate::machine::tables::{DataLoss, RowKey};
use leasehold_model::pool::Pool;
use leasehold_model::session::PreviousSession;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{FrontendId, LogIndex};
use leasehold_proto::v1;

impl Machine {
    /// The evidence of data loss that has been neither recovered from nor dismissed.
    #[must_use]
    pub fn data_loss(&self) -> &[DataLoss] {
        self.cluster.data_loss.records()
    }

    /// Whether this cluster has lost committed entries. Any record may then be outdated, so sessions are refused and
    /// cluster time stops.
    #[must_use]
    pub fn is_rolled_back(&self) -> bool {
        self.cluster.data_loss.is_rolled_back()
    }

    /// Whether a pool grants nothing because the store has lost its leases.
    #[must_use]
    pub fn has_lost_leases_in(&self, pool: &Pool) -> bool {
        self.cluster.data_loss.holds_pool(pool)
    }

    /// The argument with which [`weigh`] evaluates a frontend's session for this cluster.
    #[must_use]
    pub fn context_of(&self, frontend: &FrontendId, session: &PreviousSession) -> Context {
        data_loss::context_of(&self.cluster, frontend, session)
    }

    pub(crate) fn origin_of(
        &self,
        frontend: &FrontendId,
        session: &PreviousSession,
        sent: LogIndex,
    ) -> SessionOrigin {
        self.origin_in(self.context_of(frontend, session), frontend, session, sent)
    }

    fn origin_in(
        &self,
        context: Context,
        frontend: &FrontendId,
        session: &PreviousSession,
        sent: LogIndex,
    ) -> SessionOrigin {
        data_loss::origin_of(
            &self.cluster,
            &self.sessions,
            frontend,
            session,
            context,
            sent,
        )
    }

    /// A stale leader cannot commit this command, so a session that is still unknown proves data loss.
    pub(super) fn report_session(
        &mut self,
        frontend: &FrontendId,
        session: &PreviousSession,
        sent: LogIndex,
        out: &mut Applied,
    ) -> Outcome {
        let mut context = self.context_of(frontend, session);
        if !self.cluster.format.weighs_evidence() {
            context = Context {
                is_predecessor: context.is_predecessor,
                ..Context::default()
            };
        }

        let is_rollback = match self.origin_in(context, frontend, session, sent) {
            SessionOrigin::Own | SessionOrigin::Replaced | SessionOrigin::Unrelated => {
                return Outcome::SessionAccountedFor;
            }
            SessionOrigin::Lost => return Outcome::DataLost,
            SessionOrigin::Unknown { is_rollback } => is_rollback,
        };

        self.revoke_tokens();
        self.cluster.successor_since_unix_ms = Some(0);
        self.cluster.data_loss.add(DataLoss {
            frontend: frontend.clone(),
            session: session.clone(),
            is_rollback,
        });
        self.cluster.touch(RowKey::DataLoss);

        // Clients may hold the reported addresses under leases that the store has lost.
        data_loss::set_held_ranges_closed(
            &self.cluster,
            &self.sessions,
            &self.pools,
            &mut self.ranges,
            true,
            out,
        );
        if !self.is_rolled_back() {
            data_loss::suspend_reservations(
                &self.cluster,
                &mut self.reservations,
                &session.spans,
                out,
            );
        }

        Outcome::DataLost
    }

    /// Drops the reports that the first network shows to come from another site. Whether a frontend connected before
    /// that network or after it then makes no difference.
    pub(super) fn drop_unrelated_reports(&mut self) {
        let is_related = |record: &&DataLoss| {
            let context = self.context_of(&record.frontend, &record.session);
            record.is_rollback || weigh(&record.session, &context) != Verdict::Unrelated
        };
        let related: Vec<DataLoss> = self
            .data_loss()
            .iter()
            .filter(is_related)
            .cloned()
            .collect();
        if related.len() == self.data_loss().len() {
            return;
        }

        self.cluster.data_loss.replace(related);
        self.cluster.touch(RowKey::DataLoss);
        self.rebuild_timers();
    }

    pub(super) fn skip_recovery(&mut self, out: &mut Applied) -> Outcome {
        data_loss::set_held_ranges_closed(
            &self.cluster,
            &self.sessions,
            &self.pools,
            &mut self.ranges,
            false,
            out,
        );

        self.cluster.data_loss.dismiss_all();
        self.cluster.touch(RowKey::DataLoss);
        self.cluster.old_promises_until = ClusterTime::ZERO;

        self.leases.rescan_all();
        self.rebuild_timers();
        Outcome::RecoverySkipped
    }

    pub(super) fn open_pools(&mut self, request: &v1::OpenPools) -> Outcome {
        let result = holds::open(&mut self.cluster, &self.pools, request);
        if result.is_ok() {
            self.leases.rescan_all();
            self.rebuild_timers();
        }
        Outcome::Overridden(result.map(|()| None))
    }

    pub(super) fn vouch(&mut self, vouch: Vouch, out: &mut Applied) -> Outcome {
        if vouch.same_network && self.cluster.holds.is_inherited() {
            return Outcome::Overridden(Err(OverrideRefusal::EarlierRestore));
        }

        let mut next = unconfirmed::vouch_for_reservations(&mut self.reservations, vouch, out);
        if vouch.trust_renewals {
            next = unconfirmed::vouch_for_leases(&mut self.lease_writer(), vouch, out)
                .into_iter()
                .chain(next)
                .min();
        }
        Outcome::Overridden(Ok(next))
    }
}
