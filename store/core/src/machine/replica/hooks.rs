//! Derives an entry's lease events and queues them for the hooks.
//!
//! Events follow the held leases, as DNS records and routes do. For each address, an assignment therefore alternates
//! with exactly one end. The history's changes add why a lease ended, and the leases that lasted less than an entry.

use super::Machine;
use crate::machine::outcome::{Change, ChangedRecord, HeldChange};
use crate::machine::rules::report_time;
use crate::machine::tables::HookTable;
use leasehold_model::network::auto::configured_name;
use leasehold_proto::lease::Lease;
use leasehold_proto::types::{FrontendId, PoolId, Prefix};
use leasehold_proto::v1::{self, ChangeKind, HookEventType};
use prost::Message;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

struct LeaseEvent {
    kind: ChangeKind,
    lease: Arc<Lease>,
    /// The frontend that caused the event, if one did.
    frontend: Option<FrontendId>,
    /// See [`Change::made_unix_ms`].
    made_unix_ms: u64,
}

impl LeaseEvent {
    fn is_end(&self) -> bool {
        !matches!(self.kind, ChangeKind::Leased | ChangeKind::Renewed)
    }
}

/// A hook that is to receive an event.
struct Recipient {
    id: u64,
    is_accounting: bool,
}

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
        for (place, event) in (0..).zip(self.lease_events(held, changes, requested)) {
            let lease = &event.lease;
            let is_requested =
                event.kind == ChangeKind::Renewed && requested.contains(&lease.prefix);
            let link = self.link_name_of(lease);
            let pool = self.pool_name_of(lease);

            let recipients = self.recipients_of(&event, link, pool, is_requested);
            if recipients.is_empty() {
                continue;
            }

            let mut row = v1::HookEventRow {
                cluster_id: self.cluster_id().0,
                index: self.cluster.applied.0,
                place,
                at_ms: self.cluster.time.as_millis(),
                unix_ms: self.cluster.unix_ms,
                kind: event.kind.into(),
                lease: lease.encode_to_vec(),
                link: link.to_owned(),
                pool: pool.to_owned(),
                frontend: event
                    .frontend
                    .as_ref()
                    .map(ToString::to_string)
                    .unwrap_or_default(),
                session: None,
                requested: is_requested,
                made_unix_ms: event.made_unix_ms,
            };

            for Recipient { id, is_accounting } in recipients {
                row.session = is_accounting.then(|| self.accounting_session(id, lease, &row));
                match &row.session {
                    Some(_) if event.is_end() => drop(self.hooks.remove_session(id, lease.prefix)),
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

    /// The name of a lease's link. Empty if the link is gone.
    fn link_name_of(&self, lease: &Lease) -> &str {
        let link = self
            .network()
            .and_then(|network| network.link(lease.binding.link));
        link.map_or("", |link| &link.name)
    }

    /// The configured name of a lease's pool. Empty if there is none.
    fn pool_name_of(&self, lease: &Lease) -> &str {
        if let Some(state) = self.pools.get(&lease.pool) {
            return configured_name(&state.pool.name);
        }

        // Reserving a lease takes it out of its pool, but a hook for that pool must still see it end.
        let covering = self
            .network()
            .and_then(|network| network.pools_at(lease.prefix).next());
        covering.map_or("", |pool| configured_name(&pool.name))
    }

    /// The hooks that want an event. `is_requested` marks a renewal that answered a Request.
    fn recipients_of(
        &self,
        event: &LeaseEvent,
        link: &str,
        pool: &str,
        is_requested: bool,
    ) -> Vec<Recipient> {
        let mut recipients = Vec::new();
        for (id, hook) in self.hooks.iter() {
            let v1::HookSettings {
                events,
                links,
                pools,
                accounting,
                kea,
                ..
            } = &hook.settings;
            let is_listed = events.contains(&hook_event_type(event.kind).into())
                || *kea && is_requested && events.contains(&HookEventType::Assigned.into());
            let is_selected = allows(links, link) && allows(pools, pool);

            let is_wanted = match (accounting, self.hooks.session(id, event.lease.prefix)) {
                (false, _) => is_listed && is_selected,
                // A lease that is older than the hook starts its session when it is renewed.
                (true, None) => is_selected && !event.is_end(),
                (true, Some(session)) if event.kind == ChangeKind::Renewed => {
                    is_listed && self.has_room_for_interim(id, hook, session)
                }
                (true, Some(_)) => is_listed,
            };
            if is_wanted {
                recipients.push(Recipient {
                    id,
                    is_accounting: *accounting,
                });
            }
        }
        recipients
    }

    fn lease_events(
        &self,
        held: &[HeldChange],
        changes: &[Change],
        requested: &BTreeSet<Prefix>,
    ) -> Vec<LeaseEvent> {
        // The lease of each changed address, according to the events so far.
        let mut announced: BTreeMap<Prefix, Option<Arc<Lease>>> = held
            .iter()
            .filter_map(|HeldChange { old, new }| {
                Some((old.as_ref().or(new.as_ref())?.prefix, old.clone()))
            })
            .collect();

        // First come the leases that ended early, because only their changes say why.
        let fixed: BTreeMap<_, _> = changes
            .iter()
            .filter_map(ended_early)
            .filter(|lease| lease.pool == PoolId(0))
            .map(|lease| (lease.prefix, &lease.binding))
            .collect();
        let mut events = Vec::new();
        for change in changes {
            let Some(lease) = ended_early(change) else {
                continue;
            };
            // A recently reserved lease has two records, which end together.
            if lease.pool != PoolId(0) && fixed.get(&lease.prefix) == Some(&&lease.binding) {
                continue;
            }

            let last = announced
                .entry(lease.prefix)
                .or_insert_with(|| self.held_lease(lease.prefix));
            // A fixed lease can be released after its expiry was announced.
            if lease.version == self.cluster.applied
                || last
                    .as_ref()
                    .is_some_and(|last| last.binding == lease.binding)
            {
                self.compare(last.take().as_ref(), Some(lease), &mut events);
                events.push(LeaseEvent {
                    kind: change.kind,
                    lease: Arc::clone(lease),
                    frontend: change.frontend.clone(),
                    made_unix_ms: change.made_unix_ms,
                });
            }
        }

        // Then come the events that lead from what was announced last to what is held now.
        for at in requested {
            announced.entry(*at).or_insert_with(|| self.held_lease(*at));
        }
        for (at, last) in announced {
            let now = self.held_lease(at);
            let count = events.len();
            self.compare(last.as_ref(), now.as_ref(), &mut events);

            // A router that has restarted needs its routes again, even if its lease has not changed.
            if let Some(lease) = now
                && requested.contains(&at)
                && events.len() == count
            {
                events.push(self.reported_event(ChangeKind::Renewed, lease));
            }
        }

        date_assignments(&mut events, changes);
        events
    }

    /// An event that is attributed to the frontend of the lease's session.
    fn reported_event(&self, kind: ChangeKind, lease: Arc<Lease>) -> LeaseEvent {
        let session = self.sessions.get(&lease.epoch);
        LeaseEvent {
            kind,
            lease,
            frontend: session.map(|session| session.frontend.clone()),
            made_unix_ms: 0,
        }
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
                // The history omits most renewals, so the lease has to date this one.
                let mut event = self.reported_event(ChangeKind::Renewed, Arc::clone(new));
                if new.contact_unix_ms != old.contact_unix_ms {
                    event.made_unix_ms = report_time::if_late(&self.cluster, new.contact_unix_ms);
                }
                events.push(event);
            }
            return;
        }

        if let Some(old) = old {
            let kind = if old.valid_until <= self.cluster.time {
                ChangeKind::Expired
            } else {
                ChangeKind::Ended
            };
            events.push(LeaseEvent {
                kind,
                lease: Arc::clone(old),
                frontend: None,
                made_unix_ms: 0,
            });
        }

        if let Some(new) = new {
            events.push(self.reported_event(ChangeKind::Leased, Arc::clone(new)));
        }
    }
}

/// Gives the assignments that were reported late the times that they have in the history.
fn date_assignments(events: &mut [LeaseEvent], changes: &[Change]) {
    let mut starts = BTreeMap::new();
    for change in changes {
        if let ChangedRecord::Lease(lease, _) = &change.record
            && change.kind == ChangeKind::Leased
            && change.made_unix_ms != 0
        {
            starts.insert((lease.prefix, &lease.binding), change.made_unix_ms);
        }
    }

    for event in events {
        if event.kind == ChangeKind::Leased
            && let Some(unix_ms) = starts.get(&(event.lease.prefix, &event.lease.binding))
        {
            event.made_unix_ms = *unix_ms;
        }
    }
}

/// Whether a hook's list of links or pools selects this one. An empty list selects all.
fn allows(names: &[String], name: &str) -> bool {
    names.is_empty() || names.iter().any(|listed| listed == name)
}

/// The lease that a change has ended, unless it did so by expiry.
fn ended_early(change: &Change) -> Option<&Arc<Lease>> {
    match (change.kind, &change.record) {
        (
            ChangeKind::Released | ChangeKind::Declined | ChangeKind::Ended,
            ChangedRecord::Lease(lease, _),
        ) => Some(lease),
        _ => None,
    }
}
