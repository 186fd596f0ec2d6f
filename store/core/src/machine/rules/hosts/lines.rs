//! R10: which line has a reservation.
//!
//! Frontends give a line's prefix to any router on it, also without the store. The prefix can therefore go to another
//! line only once they have all stopped doing so.

use std::borrow::Cow;
use std::sync::Arc;

use leasehold_model::host::{Access, Holder, HostKey, KeyField};
use leasehold_model::identity::Identity;
use leasehold_model::line::{IdentifyBy, Line};
use leasehold_model::lookup::is_hashed_form;
use leasehold_proto::lease::{LeaseExtra, LeaseUpdate};
use leasehold_proto::types::{BindingKey, Iaid, LinkId, PoolId};

use super::find::host_with;
use super::obstacles::{Obstacle, Obstacles};
use crate::machine::rules::deadlines::fixed::{earlier_bindings_expiry, fixed_lease_expiry};
use crate::machine::rules::deadlines::leases::is_reported_up_to;
use crate::machine::tables::{Cluster, HostTable, ReservationRecord};

/// What identifies the line of a reservation's host, for a client on this link.
fn host_setting<'c>(
    cluster: &'c Cluster,
    hosts: &HostTable,
    record: &ReservationRecord,
    link: LinkId,
) -> Option<Cow<'c, IdentifyBy>> {
    let host = host_with(cluster, hosts, record.shared.host.as_ref()?)?;
    match cluster.network.as_ref()?.link(link) {
        Some(link) => link.line_setting_of(host),
        None => host.identified_by(None),
    }
}

/// The line that has, or last had, a reservation.
pub(super) fn last_holder(record: &ReservationRecord) -> Option<Arc<Holder>> {
    if record.shared.holder.is_some() {
        return record.shared.holder.clone();
    }
    let lease = record.shared.lease.as_ref()?;
    Some(Arc::new(Holder::new(&lease.binding, lease.extra.as_ref())))
}

/// Applies a line's claim. Returns the new record, if it changes.
pub(super) fn claim(
    obstacles: Obstacles<'_>,
    hosts: &HostTable,
    update: &LeaseUpdate,
    mut record: ReservationRecord,
) -> Option<ReservationRecord> {
    let cluster = obstacles.cluster;
    let link = update.binding.link;
    let claimant = Arc::new(Holder::new(&update.binding, update.extra.as_ref()));

    // The first line that claims an open reservation gets it.
    let Some(holder) = last_holder(&record) else {
        record.shared.holder = Some(claimant);
        return (record.shared.access == Access::Open).then_some(record);
    };

    let setting = host_setting(cluster, hosts, &record, link);
    let client = cluster.client_of(&update.binding, update.extra.as_ref());
    let is_holder = holder.includes(
        link,
        client,
        setting.as_deref().or(cluster.identify_by(link)),
    );
    let is_in_use = record
        .shared
        .lease
        .as_ref()
        .is_some_and(|lease| cluster.time < fixed_lease_expiry(cluster, lease));

    match (&record.shared.access, is_holder) {
        // The line reclaims a reservation that was about to pass to another.
        (Access::Paused(_), true) => {
            record.allow(Access::Only(holder.binding.duid.clone()), cluster.applied)
        }
        (Access::Open, false) if is_in_use => {
            record.contender = Some(Box::new(update.binding.duid.clone()))
        }
        // The lease has ended. The claimant is next, once all sessions have stopped serving the holder.
        (Access::Open, false) => {
            record.stop(cluster).next_line = Some(claimant);
            record.allow(Access::Paused(holder.binding.duid.clone()), cluster.applied);
            record.shared.holder = Some(holder);
        }
        // A line inherits its router's lease once no frontend can let that router take the lease elsewhere.
        (Access::Only(_), true)
            if record.shared.holder.is_none()
                && is_used_only_by(obstacles, &record, &holder, holder.identity()) =>
        {
            record.shared.holder = Some(holder)
        }
        // The router has taken the reservation along to another line.
        (Access::Only(_), false) if is_used_only_by(obstacles, &record, &holder, client) => {
            record.shared.holder = Some(claimant)
        }
        _ => return None,
    }
    Some(record)
}

/// Whether a waiting reservation is used only by this router.
fn is_used_only_by(
    obstacles: Obstacles<'_>,
    record: &ReservationRecord,
    holder: &Holder,
    router: Identity<'_>,
) -> bool {
    let Obstacles {
        cluster,
        sessions,
        pools,
        ..
    } = obstacles;
    let shared = &record.shared;
    let had_other_router = shared
        .lease
        .as_ref()
        .is_some_and(|lease| cluster.time < earlier_bindings_expiry(cluster, lease));
    if had_other_router || !router.is_same_router(holder.identity()) {
        return false;
    }

    obstacles.all(record, |obstacle| {
        // Any other obstacle may be a frontend that still serves the old line.
        let Obstacle::Lease(lease) = obstacle else {
            return false;
        };
        let extra = lease.extra.as_ref();
        if !router.is_same_router(cluster.client_of(&lease.binding, extra)) {
            return false;
        }

        // A pool lease may have passed to another router on its line, possibly without a report.
        let is_fixed = lease.pool == PoolId(0);
        let has_changed_hands = LeaseExtra::first_binding(extra) != 0;
        is_fixed
            || (!has_changed_hands
                && is_reported_up_to(cluster, sessions, pools, &lease, shared.since))
    })
}

/// The line to which a reservation is restricted when its wait ends. That is necessary only if lines behind several
/// relays can match its host.
pub(super) fn holder_after_wait(
    cluster: &Cluster,
    hosts: &HostTable,
    record: &ReservationRecord,
) -> Option<Arc<Holder>> {
    let shared = &record.shared;
    let setting = host_setting(cluster, hosts, record, record.link)
        .filter(|setting| setting.is_per_relay())?;
    let Access::Only(duid) = &shared.access else {
        return record.wait.as_ref()?.next_line.clone();
    };

    // Whoever could be served during the wait may have an unreported lease.
    match &shared.holder {
        Some(holder) => may_match(shared.host.as_ref()?, holder.identity(), &setting)
            .then(|| Arc::clone(holder)),
        None if shared
            .lease
            .as_ref()
            .is_some_and(|lease| lease.created == shared.since) =>
        {
            None
        }
        None => {
            let binding = BindingKey {
                link: record.link,
                duid: duid.clone(),
                kind: shared.prefix.kind(),
                iaid: Iaid(0),
            };
            Some(Arc::new(Holder::new(&binding, None)))
        }
    }
}

/// False if a host is certainly for another port than this client's.
fn may_match(key: &HostKey, client: Identity<'_>, setting: &IdentifyBy) -> bool {
    let Some(relay) = client.relay else {
        return true;
    };
    let fields = key.fields();

    if let Some(own) = Line::of_pseudo_duid(fields[KeyField::Duid as usize]) {
        let line = setting.line(relay, client.duid);
        return line
            .is_none_or(|line| own.value == line.value || is_hashed_form(&own.value, &line.value));
    }

    let line =
        IdentifyBy::named("interface_id").and_then(|setting| setting.line(relay, client.duid));
    line.is_none_or(|line| *line.value == *fields[KeyField::InterfaceId as usize])
}
