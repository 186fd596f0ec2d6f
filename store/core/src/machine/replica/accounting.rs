//! RADIUS accounting sessions: one for each lease and accounting hook.

use super::Machine;
use crate::machine::tables::Hook;
use leasehold_model::lookup::AnswerKeys;
use leasehold_model::network::Link;
use leasehold_proto::lease::Lease;
use leasehold_proto::types::Prefix;
use leasehold_proto::v1::{self, ChangeKind};
use prost::Message;
use std::sync::Arc;

impl Machine {
    /// Interim-Updates must not displace Starts and Stops, which cannot be made up for (RFC 2869 §2.1).
    pub(super) fn has_room_for_interim(
        &self,
        id: u64,
        hook: &Hook,
        session: &v1::AccountingSession,
    ) -> bool {
        if !self.cluster.format.limits_interim_updates() {
            return true;
        }

        !self.hooks.is_queued(id, session.interim_number)
            && hook.queue_bytes < hook.settings.queue_limit_bytes / 2
    }

    /// The lease's session, or the one that this event starts. It keeps its first user, because the answer that named
    /// it may be removed before the lease ends.
    pub(super) fn accounting_session(
        &self,
        hook: u64,
        lease: &Lease,
        event: &v1::HookEventRow,
    ) -> v1::AccountingSession {
        let number = if self.cluster.format.limits_interim_updates() {
            self.hooks.next_number(hook)
        } else {
            0
        };

        match self.hooks.sessions.get(&(hook, lease.prefix)) {
            Some(session) if event.kind() != ChangeKind::Leased => v1::AccountingSession {
                interim_number: number,
                ..session.clone()
            },
            _ => v1::AccountingSession {
                cluster_id: event.cluster_id,
                index: event.index,
                place: event.place,
                start_unix_ms: match event.made_unix_ms {
                    0 => event.unix_ms,
                    made_unix_ms => made_unix_ms,
                },
                user: self.radius_user(lease),
                start_number: number,
                interim_number: 0,
            },
        }
    }

    /// The lease of an accounting session.
    #[must_use]
    pub fn accounted_lease(&self, prefix: Prefix) -> Option<Arc<Lease>> {
        self.held_lease(prefix)
    }

    fn radius_user(&self, lease: &Lease) -> Option<v1::RadiusUser> {
        let link = self.network()?.link(lease.binding.link)?;
        let keys = self.answer_keys_of(link, lease)?;
        self.hosts.answer(&keys)?.answer()?.radius.clone()
    }

    /// The keys under which the current format stores the answer for a lease's client.
    fn answer_keys_of(&self, link: &Link, lease: &Lease) -> Option<AnswerKeys> {
        let client = self.cluster.client_of(&lease.binding, lease.extra.as_ref());
        let keys = AnswerKeys::of_client(link, client)?;

        if self.cluster.format.keeps_subscribers_apart() {
            Some(keys)
        } else {
            Some(keys.in_format_5())
        }
    }

    /// Ends the sessions of a lease that continues.
    pub(super) fn stop_sessions(&mut self, prefix: Prefix) {
        let Some(lease) = self.accounted_lease(prefix) else {
            return;
        };

        let link = self
            .network()
            .and_then(|network| network.link(lease.binding.link));
        let mut row = v1::HookEventRow {
            cluster_id: self.cluster_id().0,
            index: self.cluster.applied.0,
            at_ms: self.cluster.time.as_millis(),
            unix_ms: self.cluster.unix_ms,
            kind: ChangeKind::Ended.into(),
            lease: lease.encode_to_vec(),
            link: link.map(|link| link.name.clone()).unwrap_or_default(),
            ..Default::default()
        };

        for hook in Vec::from_iter(self.hooks.iter().map(|(id, _)| id)) {
            row.session = self.hooks.remove_session(hook, prefix);
            if row.session.is_some() {
                self.hooks
                    .push(hook, &row.encode_to_vec(), self.cluster.time);
            }
        }
    }
}
