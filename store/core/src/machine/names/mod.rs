//! The queue of DNS updates: a row for each address of which the DNS may have records (DN-14, DN-16).
//!
//! The entry that changes a lease changes its row too, so no crash can separate the two. The leader sends the updates
//! and commits their results. An address has one row: its old name is removed before a new one is added (DN-17).
//!
//! Limitations: DNS records added after a backup are orphaned by a restore unless their clients renew. If a client
//! moves and releases while the DNS server is down, its name may revert to the old address until that lease ends.

mod table;

pub use table::NameCounts;
pub(super) use table::NameTable;

use super::{HeldChange, Machine, Outcome};
use leasehold_proto::convert;
use leasehold_proto::lease::Lease;
use leasehold_proto::network::names::FLAG_S;
use leasehold_proto::v1::{self, NameRow, UpdateState, ZoneUpdate};
use leasehold_proto::words::Prefix;
use std::cmp::Ordering;
use std::ops::Bound;

/// The most rows that one command or one piece of a list has.
pub const NAMES_AT_ONCE: usize = 2048;
/// With this many rows waiting or refused, new names wait for their leases' next renewal. So memory is bounded while a server is away.
const WAITING_MAX: u64 = 1 << 20;
/// The most rows of one name that are looked at together. Any number of clients may want it.
const NAMESAKES_MAX: usize = 256;

/// One update that is to be sent.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NameJob {
    /// The address.
    pub address: u128,
    /// Its row.
    pub row: NameRow,
    /// Whether it is the update of the PTR record.
    pub is_reverse: bool,
    /// All addresses that the client is to have under this name.
    pub addresses: Vec<u128>,
}

impl NameJob {
    /// The name of the update, and whether its record is to be removed.
    #[must_use]
    pub fn subject(&self) -> (&str, bool) {
        match self.row.reverse.as_ref().filter(|update| self.is_reverse && !update.old_fqdn.is_empty()) {
            Some(update) => (&update.old_fqdn, true),
            None => (&self.row.fqdn, self.row.removing),
        }
    }
}

fn zone_of(update: Option<&ZoneUpdate>) -> Option<&str> {
    update.map(|update| update.zone.as_str())
}

/// Whether `new` has all records of `row`. It may have a PTR record more.
fn keeps(new: &NameRow, row: &NameRow) -> bool {
    (&new.fqdn, &new.duid) == (&row.fqdn, &row.duid)
        && zone_of(new.forward.as_ref()) == zone_of(row.forward.as_ref())
        && row.reverse.as_ref().is_none_or(|old| zone_of(new.reverse.as_ref()) == Some(&old.zone))
}

/// The row of the next name, if only a PTR record is left of `row`. It takes that removal along, so that a reverse
/// zone which is away or refuses keeps nobody from an AAAA record.
fn successor(row: &NameRow, mut new: NameRow) -> Option<NameRow> {
    let old = row.reverse.as_ref().filter(|_| row.removing && row.forward.is_none())?;
    match &mut new.reverse {
        // The row's own PTR record is not sent before the older one is removed.
        Some(update) if update.zone == old.zone => {
            update.old_fqdn.clone_from(if old.old_fqdn.is_empty() { &row.fqdn } else { &old.old_fqdn });
        }
        _ if old.state() == UpdateState::Refused => {}
        _ => return None,
    }
    Some(new)
}

impl Machine {
    /// The row that a lease wants.
    fn name_of(&self, lease: &Lease) -> Option<NameRow> {
        self.name_and_left(lease).map(|(row, _)| row)
    }

    /// The row that a lease wants, and the addresses that its client has left for it.
    fn name_and_left(&self, lease: &Lease) -> Option<(NameRow, Vec<u128>)> {
        let network = self.network.as_ref()?;
        let names = network.link(lease.binding.link)?.names.as_ref().filter(|names| names.updates())?;
        let name = lease.extra.as_ref()?.name().filter(|name| !name.is_given_up())?;
        let waiting = |zone: &v1::Zone| ZoneUpdate {
            zone: zone.name.clone(),
            state: UpdateState::Waiting.into(),
            ..ZoneUpdate::default()
        };
        let forward =
            network.forward_zone(&name.fqdn).filter(|_| name.flags & u32::from(FLAG_S) != 0).map(waiting);
        let reverse = network.reverse_zone(lease.prefix.bits()).map(waiting);
        let row = (forward.is_some() || reverse.is_some()).then(|| NameRow {
            address: lease.prefix.bits().to_be_bytes().to_vec(),
            fqdn: name.fqdn.clone(),
            duid: lease.binding.duid.as_bytes().to_vec(),
            ttl_secs: names.ttl_secs(lease.valid),
            removing: false,
            forward,
            reverse,
            version: self.applied.0,
        })?;
        let mut left = Vec::new();
        for other in self.of_same_ia(lease, &row) {
            match other.client_last_contact.cmp(&lease.client_last_contact) {
                Ordering::Greater => return None,
                Ordering::Less => left.push(other.prefix.bits()),
                Ordering::Equal => {}
            }
        }
        Some((row, left))
    }

    /// The leases that have this name for the client's IA, on any link. The name is for those that were given or
    /// extended last: the client has left the others, though they stay on record until they run out.
    fn of_same_ia(&self, lease: &Lease, row: &NameRow) -> impl Iterator<Item = &Lease> {
        let siblings = self.dns.siblings(row).take(NAMESAKES_MAX).filter(|(_, other)| !other.removing);
        let leases = siblings.filter_map(|(at, _)| self.held_at(Prefix::address(at)));
        leases.map(AsRef::as_ref).filter(|other| other.binding.iaid == lease.binding.iaid)
    }

    pub(super) fn follow_with_name(&mut self, change: &HeldChange) {
        let Some(lease) =
            change.new.as_ref().or(change.old.as_ref()).filter(|lease| lease.prefix.is_address())
        else {
            return;
        };
        let (wanted, left) = change.new.as_ref().and_then(|lease| self.name_and_left(lease)).unzip();
        self.want_name(lease.prefix.bits(), wanted);
        left.into_iter().flatten().for_each(|address| self.want_name(address, None));
    }

    /// Brings the row of an address a step nearer to the wanted one. What has failed is tried again.
    fn want_name(&mut self, address: u128, wanted: Option<NameRow>) {
        let Some(row) = self.dns.get(&address) else {
            let counts = self.dns.counts();
            if wanted.is_some() && counts.waiting + counts.refused < WAITING_MAX {
                self.dns.set(address, wanted);
            }
            return;
        };
        let has_failed = matches!(row.state(), UpdateState::Taken | UpdateState::Refused);
        if row.removing {
            match wanted.and_then(|new| successor(row, new)) {
                Some(next) => self.dns.set(address, Some(next)),
                None if has_failed => self.send_again(address, true),
                None => {}
            }
            return;
        }
        match wanted.filter(|new| keeps(new, row)) {
            None => self.send_again(address, true),
            Some(new) if row.reverse.is_none() && new.reverse.is_some() => {
                self.dns.set(address, Some(NameRow { reverse: new.reverse, ..row.clone() }));
            }
            Some(_) if has_failed => self.send_again(address, false),
            Some(_) => {}
        }
    }

    /// Has all updates of a row wait.
    fn send_again(&mut self, address: u128, removing: bool) {
        let Some(mut row) = self.dns.get(&address).cloned() else { return };
        for update in row.forward.iter_mut().chain(&mut row.reverse) {
            update.set_state(UpdateState::Waiting);
            update.problem.clear();
        }
        self.dns.set(address, Some(NameRow { removing, version: self.applied.0, ..row }));
    }

    /// Drops a row, and begins with the name that its address has now.
    fn drop_name(&mut self, address: u128) {
        self.dns.set(address, None);
        self.want_name(address, self.name_at(address));
    }

    fn name_at(&self, address: u128) -> Option<NameRow> {
        self.name_of(self.held_at(Prefix::address(address))?)
    }

    /// Gives a name that has become free to one of the clients that found it taken.
    fn pass_name_on(&mut self, fqdn: &str) {
        let is_taken = |(_, row): &(u128, &NameRow)| row.state() == UpdateState::Taken;
        let Some((_, next)) = self.dns.named(fqdn).take(NAMESAKES_MAX).find(is_taken) else { return };
        let addresses: Vec<_> = self.dns.siblings(next).filter(is_taken).map(|(at, _)| at).collect();
        addresses.into_iter().for_each(|address| self.send_again(address, false));
    }

    pub(super) fn take_name_results(&mut self, results: &[v1::NameResult]) -> Outcome {
        Outcome::Names(results.iter().map(|result| u32::from(self.take_name_result(result).is_some())).sum())
    }

    fn take_name_result(&mut self, result: &v1::NameResult) -> Option<()> {
        let address = convert::address(&result.address, "address").ok()?;
        let is_meant = |row: &&NameRow| (row.version, row.removing) == (result.version, result.removing);
        let mut row = self.dns.get(&address).filter(is_meant)?.clone();
        let update = if result.reverse { &mut row.reverse } else { &mut row.forward };
        let mut answered = update.take()?;
        let is_done = result.state() == UpdateState::Done;
        if is_done && !answered.old_fqdn.is_empty() {
            // The row's own update follows, and must not take this result for its own.
            answered.old_fqdn.clear();
            (*update, row.version) = (Some(answered), self.applied.0);
        } else if !(is_done && row.removing) {
            *update = Some(ZoneUpdate { state: result.state, problem: result.problem.clone(), ..answered });
        } else if !result.reverse {
            self.pass_name_on(&row.fqdn);
        }
        if row.forward.is_none() && row.reverse.is_none() {
            self.drop_name(address);
        } else {
            let next = self.name_at(address).and_then(|new| successor(&row, new));
            self.dns.set(address, next.or(Some(row)));
        }
        Some(())
    }

    pub(super) fn repeat_names(&mut self, order: &v1::RepeatNames) -> Outcome {
        let mut changed = 0;
        for address in order.addresses.iter().filter_map(|octets| convert::address(octets, "address").ok()) {
            match self.dns.get(&address).map(|row| row.removing) {
                Some(true) if order.forget => self.drop_name(address),
                Some(removing) if !order.forget => self.send_again(address, removing),
                _ => continue,
            }
            changed += 1;
        }
        Outcome::Names(changed)
    }

    /// The zones for which updates wait.
    pub fn zones_waited_for(&self) -> impl Iterator<Item = &str> {
        self.dns.queues().keys().map(String::as_str)
    }

    /// The addresses and rows whose next update goes to a zone, oldest first.
    pub fn names_waiting_for(&self, zone: &str) -> impl Iterator<Item = (u128, &NameRow)> {
        let queue = self.dns.queues().get(zone).into_iter().flatten();
        queue.filter_map(|(_, address)| Some((*address, self.dns.get(address)?)))
    }

    /// The update of an address that waits for a zone.
    #[must_use]
    pub fn name_job(&self, zone: &str, address: u128) -> Option<NameJob> {
        let row = self.dns.get(&address)?;
        let (_, is_reverse) = table::ready(row).find(|(update, _)| update.zone == zone)?;
        let siblings = self.dns.siblings(row).take(NAMESAKES_MAX);
        let siblings = siblings
            .filter(|(at, other)| *at != address && !other.removing && other.forward.is_some())
            .map(|(at, _)| at);
        Some(NameJob {
            address,
            row: row.clone(),
            is_reverse,
            addresses: siblings.chain([address]).collect(),
        })
    }

    /// The rows from an address on.
    pub fn names_from(&self, from: Bound<u128>) -> impl Iterator<Item = &NameRow> {
        self.dns.range((from, Bound::Unbounded)).map(|(_, row)| row)
    }

    /// How many names there are.
    #[must_use]
    pub fn name_counts(&self) -> NameCounts {
        self.dns.counts()
    }
}
