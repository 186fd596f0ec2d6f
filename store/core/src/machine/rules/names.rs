//! The queue of DNS updates: a row for each address of which the DNS may have records (DN-14, DN-16).
//!
//! The entry that changes a lease changes its row too, so no crash can separate the two. The leader sends the updates
//! and commits their results. An address has one row: its old name is removed before a new one is added (DN-17).
//!
//! Limitation: if a client moves and releases while the DNS server is down, its name may revert to the old address
//! until that lease ends.

use super::held::held_at;
use super::name_claims::claim;
use crate::machine::outcome::{Event, HeldChange, Outcome};
use crate::machine::tables::{
    Cluster, HostTable, LeaseTable, NameTable, ReservationTable, SessionTable, ready_updates,
};
use leasehold_model::host::HostEvent;
use leasehold_model::network::Network;
use leasehold_model::network::names::FLAG_RETURNED;
use leasehold_model::network::names::{FLAG_S, is_within};
use leasehold_model::session::StoreEvent;
use leasehold_proto::convert;
use leasehold_proto::lease::Lease;
use leasehold_proto::types::{LinkId, Prefix};
use leasehold_proto::v1::{self, ConflictResolution, NameClaim, NameRow, UpdateState, ZoneUpdate};
use std::cmp::Ordering;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Maximum rows per command or list page.
pub const NAMES_PER_BATCH: usize = 2048;

/// With this many rows pending or refused, new names are deferred until their next renewal. Bounds memory while a DNS
/// server is down.
const WAITING_MAX: u64 = 1 << 20;

/// Maximum rows examined per name, since any number of clients may request the same one.
const ROWS_PER_NAME_MAX: usize = 256;

/// A pending DNS update.
#[derive(Debug, Clone, PartialEq)]
pub struct NameJob {
    pub address: u128,
    pub row: NameRow,
    /// Whether this updates the PTR record.
    pub is_reverse: bool,
    /// All of the client's addresses under this name.
    pub addresses: Vec<u128>,
    pub conflict_resolution: ConflictResolution,
    /// The lease is from a backup, so existing records may be newer and must not be replaced.
    pub is_unconfirmed: bool,
    /// The name is a host's, or this client wants only a PTR record for a name that another client has.
    pub is_denied: bool,
    pub network: Option<Arc<Network>>,
}

impl NameJob {
    /// Whether an AAAA record of the client's name is from an earlier lease. An operator's are outside the pools.
    #[must_use]
    pub fn is_former_address(&self, address: u128) -> bool {
        let mut pools = self.network.iter().flat_map(|network| &network.pools);
        !self.addresses.contains(&address)
            && pools.any(|pool| pool.geometry.slot_of(Prefix::address(address)).is_some())
    }

    /// Whether a PTR record that points to this name may be from an earlier lease of the address.
    #[must_use]
    pub fn is_client_name(&self, fqdn: &str) -> bool {
        let network = self.network.as_ref();
        let link = network.and_then(|network| network.link(LinkId(self.row.link)));
        let domain = link.and_then(|link| link.names.as_ref()?.domain());
        fqdn == self.row.fqdn || domain.is_some_and(|domain| is_within(fqdn, &domain))
    }

    /// The name of the update, and whether its record is to be removed.
    #[must_use]
    pub fn subject(&self) -> (&str, bool) {
        match self
            .row
            .reverse
            .as_ref()
            .filter(|update| self.is_reverse && !update.old_fqdn.is_empty())
        {
            Some(update) => (&update.old_fqdn, true),
            None => (&self.row.fqdn, self.row.removing),
        }
    }
}

fn zone_of(update: Option<&ZoneUpdate>) -> Option<&str> {
    update.map(|update| update.zone.as_str())
}

/// Whether the address may have passed to another client since the backup (R11).
pub(crate) fn is_unconfirmed(
    leases: &LeaseTable,
    reservations: &ReservationTable,
    prefix: Prefix,
) -> bool {
    let fixed = reservations
        .shared(prefix)
        .filter(|reserved| reserved.lease.is_some());
    let confirmation = fixed
        .map(|reserved| reserved.confirmation)
        .or_else(|| Some(leases.packed(prefix)?.confirmation));
    confirmation.is_some_and(|confirmation| !confirmation.is_confirmed())
}

/// Whether a client has been heard on each of two links since it arrived on the other.
fn are_used_together(one: &Lease, other: &Lease) -> bool {
    let arrived = |lease: &Lease| {
        let name = lease.extra.as_ref().and_then(|extra| extra.name());
        if name.is_some_and(|name| name.has_flag(FLAG_RETURNED)) {
            lease.client_last_contact
        } else {
            lease.state_since.min(lease.client_last_contact)
        }
    };

    one.binding.duid == other.binding.duid
        && one.binding.link != other.binding.link
        && arrived(one) <= other.client_last_contact
        && arrived(other) <= one.client_last_contact
}

fn is_denied(row: &NameRow) -> bool {
    row.claim() == NameClaim::Denied
}

/// Whether `new` includes all records of `row`. It may add a PTR record.
fn covers(new: &NameRow, row: &NameRow) -> bool {
    new.fqdn == row.fqdn
        && new.duid == row.duid
        && is_denied(new) == is_denied(row)
        && zone_of(new.forward.as_ref()) == zone_of(row.forward.as_ref())
        && row
            .reverse
            .as_ref()
            .is_none_or(|old| zone_of(new.reverse.as_ref()) == Some(&old.zone))
}

/// The row for the next name, if only the PTR removal remains of `row`. The new row inherits that removal, so an
/// unreachable or refusing reverse zone never blocks an AAAA record.
fn successor(row: &NameRow, mut new: NameRow) -> Option<NameRow> {
    if !row.removing || row.forward.is_some() {
        return None;
    }

    let old = row.reverse.as_ref()?;
    match &mut new.reverse {
        // The row's own PTR record is not sent before the older one is removed.
        Some(update) if update.zone == old.zone => {
            update.old_fqdn.clone_from(if old.old_fqdn.is_empty() {
                &row.fqdn
            } else {
                &old.old_fqdn
            });
        }
        _ if old.state() == UpdateState::Refused => {}
        _ => return None,
    }
    Some(new)
}

/// The DNS rows, and the tables that determine which lease holds an address.
pub(crate) struct NameWriter<'a> {
    pub(crate) cluster: &'a Cluster,
    pub(crate) sessions: &'a SessionTable,
    pub(crate) leases: &'a LeaseTable,
    pub(crate) hosts: &'a HostTable,
    pub(crate) reservations: &'a ReservationTable,
    pub(crate) dns: &'a mut NameTable,
}

impl NameWriter<'_> {
    fn held(&self, address: u128) -> Option<Arc<Lease>> {
        held_at(
            self.cluster,
            self.sessions,
            self.leases,
            self.reservations,
            Prefix::address(address),
        )
    }

    /// The desired row for a lease, and the addresses that lose the name to it.
    fn desired_name_and_stale(&self, lease: &Lease) -> Option<(NameRow, Vec<u128>)> {
        let network = self.cluster.network.as_ref()?;
        let names = network
            .link(lease.binding.link)?
            .names
            .as_ref()
            .filter(|names| names.updates())?;
        let name = lease
            .extra
            .as_ref()?
            .name()
            .filter(|name| !name.is_cleared())?;

        let waiting = |zone: &v1::Zone| ZoneUpdate {
            zone: zone.name.clone(),
            state: UpdateState::Waiting.into(),
            ..ZoneUpdate::default()
        };
        let mut row = NameRow {
            address: lease.prefix.bits().to_be_bytes().to_vec(),
            fqdn: name.fqdn.clone(),
            duid: lease.binding.duid.as_bytes().to_vec(),
            ttl_secs: names.ttl_secs(lease.valid),
            version: self.cluster.applied.0,
            ..NameRow::default()
        };

        if self.cluster.format.hosts_own_names() {
            let is_used_by_host = || {
                self.rivals(&row)
                    .any(|(_, other)| other.claim() == NameClaim::Host)
            };
            let (fqdn, claim) = claim(
                self.cluster,
                self.hosts,
                self.reservations,
                lease,
                &name,
                is_used_by_host,
            )?;
            row = NameRow {
                fqdn,
                claim: claim.into(),
                link: lease.binding.link.0,
                iaid: lease.binding.iaid.0,
                ..row
            };
        }

        if name.has_flag(FLAG_S) {
            row.forward = network.forward_zone(&row.fqdn).map(waiting);
        }
        row.reverse = network.reverse_zone(lease.prefix.bits()).map(waiting);
        if row.forward.is_none() && row.reverse.is_none() {
            return None;
        }

        let stale = self.stale_addresses(lease, &row)?;
        Some((row, stale))
    }

    /// The rows under which other clients may have records with this name.
    fn rivals(&self, row: &NameRow) -> impl Iterator<Item = (u128, &NameRow)> {
        let named = self.dns.named(&row.fqdn).take(ROWS_PER_NAME_MAX);
        named.filter(|(_, other)| other.duid != row.duid && !other.removing && !is_denied(other))
    }

    /// The addresses that lose their name to this lease, or `None` if the lease itself has lost it.
    ///
    /// Among the leases of one IA on any link, and those of one host under different DUIDs, only the most recently
    /// assigned or extended keep the name. The client has left the others, although they remain until they expire.
    /// A client that renews on one link after arriving on another uses both, as a machine with two VLANs may.
    /// However, a fixed lease outranks the pool leases of other DUIDs on its link, such as a second device on a port.
    fn stale_addresses(&self, lease: &Lease, row: &NameRow) -> Option<Vec<u128>> {
        let siblings = self
            .dns
            .siblings(row)
            .take(ROWS_PER_NAME_MAX)
            .filter(|(_, other)| !other.removing);
        let same_ia = siblings
            .filter_map(|(at, _)| self.held(at))
            .filter(|other| other.binding.iaid == lease.binding.iaid);

        // A host's name displaces those of other clients.
        let mut same_host = Vec::new();
        let mut stale = Vec::new();
        if row.claim() == NameClaim::Host {
            for (at, other) in self.rivals(row) {
                if at == lease.prefix.bits() {
                    continue;
                }
                if other.claim() == NameClaim::Host {
                    same_host.push(at);
                } else {
                    stale.push(at);
                }
            }
        }

        for other in same_ia.chain(same_host.into_iter().filter_map(|at| self.held(at))) {
            if self.cluster.format.names_span_links() && are_used_together(lease, &other) {
                continue;
            }

            let is_neighbour = other.binding.duid != lease.binding.duid
                && other.binding.link == lease.binding.link;
            let rank = |lease: &Lease| {
                (
                    is_neighbour && self.is_settled_fixed(lease),
                    lease.client_last_contact,
                )
            };
            match rank(&other).cmp(&rank(lease)) {
                Ordering::Greater => return None,
                Ordering::Less => stale.push(other.prefix.bits()),
                Ordering::Equal => {}
            }
        }

        // R11: an unconfirmed lease may be outdated, so it takes the name from no other address.
        if !stale.is_empty() && is_unconfirmed(self.leases, self.reservations, lease.prefix) {
            stale.clear();
        }
        Some(stale)
    }

    /// Whether this is a fixed lease whose reservation is not passing to another client.
    fn is_settled_fixed(&self, lease: &Lease) -> bool {
        let record = self.reservations.get(&lease.prefix);
        record.is_some_and(|record| {
            record.wait.is_none() && record.shared.lease.as_deref() == Some(lease)
        })
    }

    pub(crate) fn sync(&mut self, change: &HeldChange) {
        if let Some(lease) = change
            .new
            .as_ref()
            .or(change.old.as_ref())
            .filter(|lease| lease.prefix.is_address())
        {
            self.sync_address(lease.prefix.bits(), change.new.as_deref());
        }
    }

    fn sync_address(&mut self, address: u128, lease: Option<&Lease>) {
        let (desired, stale) = lease
            .and_then(|lease| self.desired_name_and_stale(lease))
            .unzip();
        self.reconcile_name(address, desired);
        for address in stale.unwrap_or_default() {
            self.reconcile_name(address, None);
        }
    }

    /// Updates the rows affected by an entry's changes to hosts. `released` has the hostnames of changed store hosts.
    ///
    /// A new hostname does not displace a client until either renews, because that client may be the host itself.
    pub(crate) fn sync_hosts(
        &mut self,
        mut released: BTreeSet<String>,
        old: Option<&Arc<Network>>,
        events: &[Event],
    ) {
        let Some(network) = &self.cluster.network else {
            return;
        };
        if !self.cluster.format.hosts_own_names() || network.to_wire().zones.is_empty() {
            return;
        }

        let old_hosts = old
            .filter(|old| !Arc::ptr_eq(old, network))
            .into_iter()
            .flat_map(|old| &old.hosts);
        let changed = old_hosts.filter(|host| network.host_named(&host.name) != Some(host));
        released.extend(changed.filter_map(|host| host.hostname()));

        let rows = released
            .iter()
            .flat_map(|hostname| self.dns.with_hostname(hostname));
        let reserved = events.iter().filter_map(|event| match &event.event {
            StoreEvent::Host(HostEvent::Reservation(r))
                if r.lease.is_some() && r.prefix.is_address() =>
            {
                Some(r.prefix.bits())
            }
            _ => None,
        });

        let addresses: BTreeSet<_> = rows.map(|(at, _)| at).chain(reserved).collect();
        for address in addresses {
            self.sync_address(address, self.held(address).as_deref());
        }
    }

    /// Moves an address's row one step towards the desired state, retrying failed updates.
    fn reconcile_name(&mut self, address: u128, desired: Option<NameRow>) {
        let Some(row) = self.dns.get(&address) else {
            let counts = self.dns.counts();
            if desired.is_some() && counts.waiting + counts.refused < WAITING_MAX {
                self.dns.set(address, desired);
            }
            return;
        };

        let has_failed = matches!(row.state(), UpdateState::Taken | UpdateState::Refused);
        if row.removing {
            match desired.and_then(|new| successor(row, new)) {
                Some(next) => self.dns.set(address, Some(next)),
                None if has_failed => self.requeue_name(address, true),
                None => {}
            }
            return;
        }

        let Some(NameRow {
            claim,
            link,
            iaid,
            reverse,
            ..
        }) = desired.filter(|new| covers(new, row))
        else {
            return self.requeue_name(address, true);
        };

        let adds_reverse = row.reverse.is_none() && reverse.is_some();
        if adds_reverse || (row.claim, row.link, row.iaid) != (claim, link, iaid) {
            let reverse = row.reverse.clone().or(reverse);
            self.dns.set(
                address,
                Some(NameRow {
                    claim,
                    link,
                    iaid,
                    reverse,
                    ..row.clone()
                }),
            );
        }

        if has_failed && !adds_reverse {
            self.requeue_name(address, false);
        }
    }

    /// Marks all of a row's updates as pending.
    fn requeue_name(&mut self, address: u128, removing: bool) {
        let Some(mut row) = self.dns.get(&address).cloned() else {
            return;
        };

        // No PTR record was added for a name that is taken, so one that exists is somebody else's.
        let is_taken = |update: &ZoneUpdate| update.state() == UpdateState::Taken;
        if removing
            && self.cluster.format.spares_taken_names()
            && row.forward.as_ref().is_some_and(is_taken)
        {
            row.reverse.take_if(|update| update.old_fqdn.is_empty());
        }

        for update in row.forward.iter_mut().chain(&mut row.reverse) {
            update.set_state(UpdateState::Waiting);
            update.problem.clear();
        }
        self.dns.set(
            address,
            Some(NameRow {
                removing,
                version: self.cluster.applied.0,
                ..row
            }),
        );
    }

    /// Queues a restored row's updates again, because the old cluster may have removed its records.
    pub(crate) fn requeue_restored(&mut self, address: u128) {
        self.dns.detach(address, self.cluster.applied);
        if self.cluster.format.resends_after_restore()
            && let Some(row) = self.dns.get(&address)
        {
            self.requeue_name(address, row.removing);
        }
    }

    /// Drops a row and queues the address's current name, if any.
    fn drop_name(&mut self, address: u128) {
        self.dns.set(address, None);
        self.reconcile_name(address, self.name_at(address));
    }

    fn name_at(&self, address: u128) -> Option<NameRow> {
        self.desired_name_and_stale(self.held(address).as_deref()?)
            .map(|(row, _)| row)
    }

    /// Retries a freed name for one of the clients that found it taken.
    fn reassign_name(&mut self, fqdn: &str) {
        let is_taken = |(_, row): &(u128, &NameRow)| row.state() == UpdateState::Taken;
        let Some((_, next)) = self.dns.named(fqdn).take(ROWS_PER_NAME_MAX).find(is_taken) else {
            return;
        };

        let addresses: Vec<_> = self
            .dns
            .siblings(next)
            .filter(is_taken)
            .map(|(at, _)| at)
            .collect();
        for address in addresses {
            self.requeue_name(address, false);
        }
    }

    pub(crate) fn apply_results(&mut self, results: &[v1::NameResult]) -> Outcome {
        Outcome::Names(
            results
                .iter()
                .map(|result| u32::from(self.apply_result(result).is_some()))
                .sum(),
        )
    }

    /// Returns `None` if the result is ignored, for example because the row has changed since.
    fn apply_result(&mut self, result: &v1::NameResult) -> Option<()> {
        let address = convert::address(&result.address, "address").ok()?;
        let is_current =
            |row: &&NameRow| row.version == result.version && row.removing == result.removing;
        let mut row = self.dns.get(&address).filter(is_current)?.clone();

        let update = if result.reverse {
            &mut row.reverse
        } else {
            &mut row.forward
        };
        let mut answered = update.take()?;

        let is_done = result.state() == UpdateState::Done;
        if is_done && !answered.old_fqdn.is_empty() {
            // Bump the version so that this result is not mistaken for that of the row's own update, which follows.
            answered.old_fqdn.clear();
            *update = Some(answered);
            row.version = self.cluster.applied.0;
        } else if !(is_done && row.removing) {
            *update = Some(ZoneUpdate {
                state: result.state,
                problem: result.problem.clone(),
                ..answered
            });
        } else if !result.reverse {
            // The AAAA record has been removed, so another client may have the name now.
            self.reassign_name(&row.fqdn);
        }

        if row.forward.is_none() && row.reverse.is_none() {
            self.drop_name(address);
        } else {
            let next = self.name_at(address).and_then(|new| successor(&row, new));
            self.dns.set(address, next.or(Some(row)));
        }

        // The address's next name may have to displace other rows.
        if self.cluster.format.hosts_own_names()
            && result.removing
            && self.dns.get(&address).is_some_and(|next| !next.removing)
        {
            self.sync_address(address, self.held(address).as_deref());
        }
        Some(())
    }

    /// Handles an operator's request to send the DNS updates of some addresses again. With `forget`, it instead
    /// abandons their pending removals, which leaves the records in the DNS.
    pub(crate) fn retry(&mut self, request: &v1::RepeatNames) -> Outcome {
        let mut changed = 0;
        for address in request
            .addresses
            .iter()
            .filter_map(|bytes| convert::address(bytes, "address").ok())
        {
            match self.dns.get(&address).map(|row| row.removing) {
                Some(true) if request.forget => self.drop_name(address),
                Some(removing) if !request.forget => self.requeue_name(address, removing),
                _ => continue,
            }
            changed += 1;
        }
        Outcome::Names(changed)
    }
}

/// The pending or refused update for an address in a zone.
pub(crate) fn name_job(
    cluster: &Cluster,
    dns: &NameTable,
    zone: &str,
    address: u128,
    is_unconfirmed: bool,
) -> Option<NameJob> {
    let row = dns.get(&address)?;
    let (_, is_reverse) = ready_updates(row).find(|(update, _)| update.zone == zone)?;

    let siblings = dns.siblings(row).take(ROWS_PER_NAME_MAX);
    let siblings = siblings
        .filter(|(at, other)| {
            *at != address && !other.removing && other.forward.is_some() && !is_denied(other)
        })
        .map(|(at, _)| at);

    let names = cluster.network.as_ref().and_then(|network| {
        let of_link = network
            .link(LinkId(row.link))
            .and_then(|link| link.names.as_ref());
        of_link
            .map(|names| &names.config)
            .or(network.to_wire().names.as_ref())
    });
    let conflict_resolution = names
        .map(v1::Names::conflict_resolution)
        .unwrap_or_default();

    let is_of_other = |(_, other): (u128, &NameRow)| {
        let forward = other.forward.as_ref();
        other.duid != row.duid && forward.is_some_and(|update| update.state() == UpdateState::Done)
    };
    let mut namesakes = dns.named(&row.fqdn).take(ROWS_PER_NAME_MAX);
    let points_to_other = row.forward.is_none() && namesakes.any(is_of_other);

    Some(NameJob {
        is_denied: is_denied(row) || points_to_other,
        network: cluster.network.clone(),
        address,
        row: row.clone(),
        is_reverse,
        conflict_resolution,
        is_unconfirmed,
        addresses: siblings.chain([address]).collect(),
    })
}
