//! Derives an entry's lease events and queues them for the hooks.
//!
//! Events follow the held leases, as DNS records and routes do. For each address, an assignment therefore alternates
//! with exactly one end. The history's changes add why a lease ended, and the leases that lasted less than an entry.

use super::Machine;
use crate::machine::outcome::{Change, ChangedRecord, HeldChange};
use crate::machine::rules::held::held_at;
use crate::machine::tables::HookTable;
use leasehold_model::network::auto::configured_name;
use leasehold_proto::lease::Lease;
use leasehold_proto::types::{FrontendId, PoolId, Prefix};
use leasehold_proto::v1::{self, ChangeKind, HookEventType};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

type LeaseEvent = (ChangeKind, Arc<Lease>, Option<FrontendId>);

/// The type of event by which hooks know a change.
#[must_use]
pub fn hook_event_type(kind: ChangeKind) -> HookEventType {
    match kind {
        ChangeKind::Leased => HookEventType::Assigned,
        ChangeKind::Renewed => HookEventType::Renewed,
        ChangeKind::Released | ChangeKind::Ended => HookEventType::Released,
        ChangeKind::Expired => HookEventType::Expired,
        ChangeKind::Declined => HookEventType::Declined,
        ChangeKind::Registered | ChangeKind::Unspecified => HookEventType::Unspecified,
    }
}

impl Machine {
    #[must_use]
    pub fn hooks(&self) -> &HookTable {
        &self.hooks
    }

    /// `requested` has the leases that were promised in response to a Request.
    pub(super) fn queue_hook_events(
        &mut self,
        held: &[HeldChange],
        changes: &[Change],
        requested: &BTreeSet<Prefix>,
    ) {
        for (place, (kind, lease, frontend)) in
            (0..).zip(self.lease_events(held, changes, requested))
        {
            let is_requested = kind == ChangeKind::Renewed && requested.contains(&lease.prefix);
            let link = self
                .cluster
                .network
                .as_ref()
                .and_then(|network| network.link(lease.binding.link));
            let link = link.map_or("", |link| &link.name);
            // Reserving a lease takes it out of its pool, but a hook for that pool must still see it end.
            let covering = || {
                self.cluster
                    .network
                    .as_ref()?
                    .pools_at(lease.prefix)
                    .next()
                    .map(|pool| &*pool.name)
            };
            let pool = self
                .pools
                .get(&lease.pool)
                .map(|state| &*state.pool.name)
                .or_else(covering)
                .map_or("", configured_name);
            let allows =
                |names: &[String], name: &str| names.is_empty() || names.iter().any(|n| n == name);
            let is_end = !matches!(kind, ChangeKind::Leased | ChangeKind::Renewed);
            let mut wanted_by = Vec::new();
            for (id, hook) in self.hooks.iter() {
                let v1::HookSettings {
                    events,
                    links,
                    pools,
                    accounting,
                    kea,
                    ..
                } = &hook.settings;
                let is_listed = events.contains(&hook_event_type(kind).into())
                    || *kea && is_requested && events.contains(&HookEventType::Assigned.into());
                let is_selected = allows(links, link) && allows(pools, pool);
                let is_wanted = match (accounting, self.hooks.sessions.get(&(id, lease.prefix))) {
                    (false, _) => is_listed && is_selected,
                    // A lease that is older than the hook starts its session when it is renewed.
                    (true, None) => is_selected && !is_end,
                    (true, Some(session)) if kind == ChangeKind::Renewed => {
                        is_listed && self.has_room_for_interim(id, hook, session)
                    }
                    (true, Some(_)) => is_listed,
                };
                if is_wanted {
                    wanted_by.push((id, *accounting));
                }
            }
            if wanted_by.is_empty() {
                continue;
            }
            let mut row = v1::HookEventRow {
                cluster_id: self.cluster_id().0,
                index: self.cluster.applied.0,
                place,
                at_ms: self.cluster.time.as_millis(),
                unix_ms: self.cluster.unix_ms,
                kind: kind.into(),
                lease: lease.encode_to_vec(),
                link: link.to_owned(),
                pool: pool.to_owned(),
                frontend: frontend.map(|name| name.to_string()).unwrap_or_default(),
                session: None,
                requested: is_requested,
            };
            for (id, is_accounting) in wanted_by {
                row.session = is_accounting.then(|| self.accounting_session(id, &lease, &row));
                match &row.session {
                    Some(_) if is_end => drop(self.hooks.remove_session(id, lease.prefix)),
                    Some(session)
                        if self.hooks.sessions.get(&(id, lease.prefix)) != Some(session) =>
                    {
                        self.hooks.put_session(id, lease.prefix, session.clone());
                    }
                    _ => {}
                }
                self.hooks.push(id, &row.encode_to_vec(), self.cluster.time);
            }
        }
    }

    fn lease_events(
        &self,
        held: &[HeldChange],
        changes: &[Change],
        requested: &BTreeSet<Prefix>,
    ) -> Vec<LeaseEvent> {
        let held_now = |at| {
            held_at(
                &self.cluster,
                &self.sessions,
                &self.leases,
                &self.reservations,
                at,
            )
        };
        // The lease of each changed address, according to the events so far.
        let mut announced: BTreeMap<Prefix, Option<Arc<Lease>>> = held
            .iter()
            .filter_map(|HeldChange { old, new }| {
                Some((old.as_ref().or(new.as_ref())?.prefix, old.clone()))
            })
            .collect();
        let early_ends = changes.iter().filter_map(
            |Change {
                 kind,
                 record,
                 frontend,
             }| match (kind, record) {
                (
                    ChangeKind::Released | ChangeKind::Declined | ChangeKind::Ended,
                    ChangedRecord::Lease(lease, _),
                ) => Some((kind, lease, frontend)),
                _ => None,
            },
        );
        let fixed = early_ends
            .clone()
            .filter(|(_, lease, _)| lease.pool == PoolId(0));
        let fixed: BTreeMap<_, _> = fixed
            .map(|(_, lease, _)| (lease.prefix, &lease.binding))
            .collect();
        let mut events = Vec::new();
        for (kind, lease, frontend) in early_ends {
            // A recently reserved lease has two records, which end together.
            if lease.pool != PoolId(0) && fixed.get(&lease.prefix) == Some(&&lease.binding) {
                continue;
            }
            let last = announced
                .entry(lease.prefix)
                .or_insert_with(|| held_now(lease.prefix));
            // A fixed lease can be released after its expiry was announced.
            if lease.version == self.cluster.applied
                || last
                    .as_ref()
                    .is_some_and(|last| last.binding == lease.binding)
            {
                self.compare(last.take().as_ref(), Some(lease), &mut events);
                events.push((*kind, Arc::clone(lease), frontend.clone()));
            }
        }
        for at in requested {
            announced.entry(*at).or_insert_with(|| held_now(*at));
        }
        for (at, last) in announced {
            let (now, count) = (held_now(at), events.len());
            self.compare(last.as_ref(), now.as_ref(), &mut events);
            // A router that has restarted needs its routes again, even if its lease has not changed.
            if let Some(lease) = now
                && requested.contains(&at)
                && events.len() == count
            {
                let frontend = self.frontend_of(&lease);
                events.push((ChangeKind::Renewed, lease, frontend));
            }
        }
        events
    }

    fn frontend_of(&self, lease: &Lease) -> Option<FrontendId> {
        self.sessions
            .get(&lease.epoch)
            .map(|session| session.frontend.clone())
    }

    /// Adds the events that lead from one lease of an address to the next.
    fn compare(
        &self,
        old: Option<&Arc<Lease>>,
        new: Option<&Arc<Lease>>,
        events: &mut Vec<LeaseEvent>,
    ) {
        if let Some((old, new)) = old.zip(new).filter(|(old, new)| old.binding == new.binding) {
            // The store's own changes, such as a handover after a restore, are not renewals.
            if !new.epoch.is_none()
                && (old.valid_until, &old.extra) != (new.valid_until, &new.extra)
            {
                events.push((ChangeKind::Renewed, Arc::clone(new), self.frontend_of(new)));
            }
            return;
        }
        if let Some(old) = old {
            let kind = if old.valid_until <= self.cluster.time {
                ChangeKind::Expired
            } else {
                ChangeKind::Ended
            };
            events.push((kind, Arc::clone(old), None));
        }
        if let Some(new) = new {
            events.push((ChangeKind::Leased, Arc::clone(new), self.frontend_of(new)));
        }
    }
}
