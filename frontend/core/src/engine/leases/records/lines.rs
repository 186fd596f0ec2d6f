//! Finds the records of an access line, on links with `identify_by`.
//!
//! A record's line follows from its relay data, so it is the same after a restart and on the partner. Only keyed hashes
//! are stored. When a setting changes, all records are indexed again incrementally.

use super::Records;
use super::clients::{ClientRef, Found, Subset};
use super::record::Record;
use crate::engine::leases::api::{ClientLine, IaRef, LineKey};
use leasehold_model::identity::{Device, Identity};
use leasehold_model::line::{IdentifyBy, Line};
use leasehold_model::network::Link;
use leasehold_proto::lease::{Lease, LeaseState, RelayData, StoredExtra};
use leasehold_proto::types::{IaKind, Iaid, LinkId, Prefix};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::Hasher;
use std::sync::Arc;

/// Maximum records read per line and scope.
const RECORDS_MAX: usize = 64;
/// The scope of a line that is unique on its link, or whose relay is unknown.
const ANY_SCOPE: u64 = 0;

#[derive(Default)]
pub(super) struct Lines {
    settings: BTreeMap<LinkId, Arc<IdentifyBy>>,
    /// The line of each record, by index.
    keys: Vec<Option<LineKey>>,
    records: BTreeSet<(LineKey, u32)>,
    /// The next record to index, if some are missing.
    next: Option<u32>,
}

impl Lines {
    /// An empty index with the same settings.
    pub(super) fn emptied(&self) -> Self {
        Self {
            settings: self.settings.clone(),
            ..Self::default()
        }
    }

    fn key_of(&self, at: u32) -> Option<LineKey> {
        *self.keys.get(at as usize)?
    }

    pub(super) fn set(&mut self, at: u32, key: Option<LineKey>) {
        let old = self.key_of(at);
        if old == key {
            return;
        }

        if let Some(old) = old {
            self.records.remove(&(old, at));
        }

        self.records.extend(key.map(|key| (key, at)));
        self.keys.resize(self.keys.len().max(at as usize + 1), None);
        self.keys[at as usize] = key;
    }

    /// The records of a line.
    fn of(&self, line: &ClientLine) -> Found {
        let mut found = Found::new();
        for (position, scope) in line.scopes.into_iter().enumerate() {
            if !line.scopes[..position].contains(&scope) {
                let key = LineKey {
                    value: line.value,
                    scope,
                };
                found.extend(
                    self.records
                        .range((key, 0)..=(key, u32::MAX))
                        .take(RECORDS_MAX)
                        .map(|(_, at)| *at),
                );
            }
        }
        found
    }

    /// The records of lines with the same value behind other relays.
    fn of_namesakes(&self, line: &ClientLine) -> impl Iterator<Item = u32> {
        let first = LineKey {
            value: line.value,
            scope: 0,
        };
        self.records
            .range((first, 0)..)
            .take_while(|(key, _)| key.value == line.value)
            .take(RECORDS_MAX)
            .filter(|(key, _)| !line.scopes.contains(&key.scope))
            .map(|(_, at)| *at)
    }
}

impl Records {
    pub(in crate::engine::leases) fn identify_by_lines(&mut self, links: &[Link]) {
        let settings = links
            .iter()
            .filter_map(|link| Some((link.id, link.identify_by.clone()?)))
            .collect();
        if settings != self.lines.settings {
            self.lines = Lines {
                next: (!BTreeMap::is_empty(&settings)).then_some(0),
                settings,
                ..Lines::default()
            };
        }
    }

    /// Whether some records are still missing from the index.
    pub(crate) fn is_indexing_lines(&self) -> bool {
        self.lines.next.is_some()
    }

    /// Indexes up to `budget` more records.
    pub(in crate::engine::leases) fn index_more_lines(&mut self, budget: u32) {
        let Some(from) = self.lines.next else { return };
        let to = from.saturating_add(budget).min(self.slab.end());
        for at in from..to {
            self.index_line(at);
        }
        self.lines.next = (to < self.slab.end()).then_some(to);
    }

    /// Must be called after a record's binding or extra fields have changed.
    #[inline]
    pub(super) fn index_line(&mut self, at: u32) {
        if !self.lines.settings.is_empty() {
            let key = self.slab.get(at).and_then(|record| self.line_of(record));
            self.lines.set(at, key);
        }
    }

    fn line_of(&self, record: &Record) -> Option<LineKey> {
        let setting = self.lines.settings.get(&record.binding.link)?;
        let duid = record.binding.duid.as_bytes();

        let relayed = record
            .extra()
            .and_then(|extra| extra.with_relay(|relay| setting.line_of_lease(Some(relay), duid)));
        let line = relayed.unwrap_or_else(|| setting.line_of_lease(None, duid))?;
        Some(self.line_key(record.binding.link, &line))
    }

    fn line_key(&self, link: LinkId, line: &Line) -> LineKey {
        let hash = |bytes: &[u8]| {
            let mut hasher = self.key.port(0, link);
            hasher.write(bytes);
            hasher.finish()
        };
        LineKey {
            value: hash(&line.value),
            scope: if line.scope.is_empty() {
                ANY_SCOPE
            } else {
                hash(&line.scope)
            },
        }
    }

    /// Whether the lease records a line.
    pub(crate) fn has_line(&self, prefix: Prefix) -> bool {
        self.find(prefix)
            .and_then(|at| self.lines.key_of(at))
            .is_some()
    }

    /// Whether a record and the store's lease belong to one subscriber's line.
    pub(in crate::engine::leases) fn is_on_line_of(&self, record: &Record, lease: &Lease) -> bool {
        let link = record.binding.link;
        let Some(setting) = self.lines.settings.get(&link) else {
            return false;
        };

        let extra = record.extra().map(StoredExtra::unpack);
        let own = Identity::of(&record.binding, extra.as_ref());
        let stored = Identity::of(&lease.binding, lease.extra.as_ref());
        link == lease.binding.link && own.is_same_subscriber(stored, Some(setting))
    }

    /// Whether a lease or update is for another line than the record. Routers that share a DUID have
    /// equal bindings.
    pub(in crate::engine::leases) fn is_other_subscriber(
        &self,
        record: &Record,
        other: Identity<'_>,
    ) -> bool {
        let Some(setting) = self.lines.settings.get(&record.binding.link) else {
            return false;
        };

        let extra = record.extra().map(StoredExtra::unpack);
        let own = Identity::of(&record.binding, extra.as_ref());
        !own.is_same_subscriber(other, Some(setting))
    }

    /// Finds the records of the line from which a client has sent a message. This is the indexed form of
    /// [`Identity::is_same_subscriber`]. `has_reserved_namesake` is set if a host names its port behind another relay.
    pub(crate) fn client_line(
        &self,
        link: LinkId,
        router: Identity<'_>,
        line: &Line,
        ias: &[(IaKind, Iaid)],
        has_reserved_namesake: bool,
    ) -> ClientLine {
        let duid = router.duid;
        let LineKey { value, scope } = self.line_key(link, line);

        // With redundant relays, the client's lease shows the relay that forwarded its message last.
        let mut recorded_scope = scope;
        let client = ClientRef {
            link,
            duid,
            hash: self.key.client(link, duid),
        };
        // Leases that are not free come last, so that they decide.
        let subsets = ias
            .iter()
            .map(|&(kind, iaid)| Subset::FreedBy(kind, iaid))
            .chain([Subset::Held]);
        for at in subsets.flat_map(|subset| self.clients.find(&self.slab, client, subset)) {
            if let Some(key) = self
                .lines
                .key_of(at)
                .filter(|key| key.value == value && key.scope != scope)
                && self
                    .slab
                    .get(at)
                    .is_some_and(|record| is_of_router(record, router))
            {
                recorded_scope = key.scope;
            }
        }

        let scopes = [scope, recorded_scope, ANY_SCOPE];
        let mut line = ClientLine {
            value,
            scopes,
            predecessors: Default::default(),
            is_ambiguous: false,
        };

        line.is_ambiguous = self.is_ambiguous(&line, router, ias, has_reserved_namesake);
        line
    }

    /// Whether a redundant relay's copy of the message might find a lease that this copy does not. A line's prefix and
    /// address can be recorded behind different relays, and then the prefix decides.
    fn is_ambiguous(
        &self,
        line: &ClientLine,
        router: Identity<'_>,
        ias: &[(IaKind, Iaid)],
        has_reserved_namesake: bool,
    ) -> bool {
        for kind in [IaKind::Pd, IaKind::Na] {
            if !ias.iter().any(|(requested, _)| *requested == kind) {
                continue;
            }

            // An earlier router's free or reserved lease does not settle it, because the current router's lease may be
            // recorded behind the other relay.
            for record in self
                .on_line(line)
                .filter(|record| record.binding.kind == kind)
            {
                let is_reserved = self.is_reserved(record.prefix());
                if is_reserved && has_reserved_namesake {
                    continue;
                }

                let is_usable = record.state() != LeaseState::Free && !is_reserved;
                if is_usable || is_of_router(record, router) {
                    return false;
                }
            }

            let mut others = self
                .lines
                .of_namesakes(line)
                .filter_map(|at| self.binding_of(at));
            if has_reserved_namesake || others.any(|binding| binding.kind == kind) {
                return true;
            }
        }
        false
    }

    /// Chooses, for each IA, the binding on its line whose leases it takes over.
    ///
    /// `is_listed` says whether an IA of the message lists a lease, and `is_usable` whether the sender may still use
    /// it. A lease that it cannot use stays active until it runs out, and must not hide the one that replaced it.
    pub(crate) fn find_predecessors(
        &self,
        line: &mut ClientLine,
        (link, duid, device): (LinkId, &[u8], &Device),
        ias: &[(IaKind, Iaid)],
        is_listed: impl Fn(Iaid, Prefix) -> bool,
        is_usable: impl Fn(Prefix) -> bool,
    ) {
        let on_line = self.lines.of(line);
        for &(kind, iaid) in ias {
            let ia = IaRef {
                link,
                duid,
                kind,
                iaid,
                client_hash: None,
                limits: None,
                line: Some(line),
                device: Some(device),
            };

            // An IA with a lease takes over only what it lists. Its client may be using that one, because the partner
            // answered too (R9).
            let has_lease = self
                .held(ia)
                .any(|record| record.state() == LeaseState::Active && is_usable(record.prefix()));

            let is_available = |record: &&Record| {
                let binding = &record.binding;
                // An IA of this message with the same IAID has the better claim.
                let has_heir = ias.contains(&(kind, binding.iaid)) && binding.iaid != iaid;
                binding.kind == kind
                    && !has_heir
                    && IaRef::of(binding) != ia
                    && (!has_lease || is_listed(iaid, record.prefix()))
                    && line.predecessors.iter().all(|(_, taken)| taken != binding)
            };

            let rank = |record: &&Record| {
                let is_active = record.state() == LeaseState::Active;
                (
                    is_usable(record.prefix()),
                    is_active,
                    is_listed(iaid, record.prefix()),
                    record.contact(),
                    record.valid_until(),
                )
            };

            if let Some(best) = on_line
                .iter()
                .filter_map(|at| self.slab.get(*at))
                .filter(is_available)
                .max_by_key(rank)
            {
                line.predecessors.push((iaid, best.binding.clone()));
            }
        }
    }

    /// Whether the record is this IA's, given the line of its client. A record without a line goes by its binding.
    pub(super) fn belongs_on_line(&self, at: u32, ia: IaRef<'_>, line: &ClientLine) -> bool {
        let Some(binding) = self.binding_of(at) else {
            return false;
        };
        let is_own = IaRef::of(binding) == ia;
        let Some(key) = self.lines.key_of(at) else {
            return is_own && self.may_be_of_device(at, ia);
        };

        let is_predecessor = || {
            line.predecessors
                .iter()
                .any(|(heir, of)| *heir == ia.iaid && of == binding)
        };

        key.value == line.value
            && line.scopes.contains(&key.scope)
            && binding.kind == ia.kind
            && (is_own || is_predecessor())
    }

    /// False if the record is of another router with the IA's DUID.
    pub(super) fn may_be_of_device(&self, at: u32, ia: IaRef<'_>) -> bool {
        let Some(device) = ia.device else {
            return true;
        };
        let extra = self.slab.get(at).and_then(Record::extra);
        let recorded = extra.and_then(|extra| extra.with_relay(Device::of_lease)?);
        recorded.is_none_or(|recorded| recorded.may_be(device))
    }

    /// Turns the records that were found by an IA's binding into those that are the IA's on its line.
    pub(super) fn restrict_to_line(
        &self,
        found: &mut Found,
        ia: IaRef<'_>,
        line: &ClientLine,
        is_free: bool,
    ) {
        found.retain(|at| self.lines.key_of(*at).is_none() && self.may_be_of_device(*at, ia));
        for at in self.lines.of(line) {
            let has_state = self
                .slab
                .get(at)
                .is_some_and(|record| (record.state() == LeaseState::Free) == is_free);
            if has_state && self.belongs_on_line(at, ia, line) {
                found.push(at);
            }
        }
    }

    pub(super) fn on_line(&self, line: &ClientLine) -> impl Iterator<Item = &Record> {
        self.lines
            .of(line)
            .into_iter()
            .filter_map(|at| self.slab.get(at))
    }
}

fn is_of_router(record: &Record, router: Identity<'_>) -> bool {
    let duid = record.binding.duid.as_bytes();
    let is_same = |relay: RelayData<'_>| router.is_heard_twice(Identity::new(duid, Some(relay)));

    record.extra().and_then(|extra| extra.with_relay(is_same)) == Some(true)
}
