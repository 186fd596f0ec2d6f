//! Encodes the state as rows, for the state database and snapshots.
//!
//! Each changed record is encoded once, at the end of an apply. [`Machine::from_rows`] rebuilds the state and its
//! indexes.

use super::Machine;
use crate::machine::error::InvalidRow;
use crate::machine::format::{Format, check_format};
use crate::machine::outcome::{Applied, RecordKey};
use crate::machine::rules::network::{cleanup, versions};
use crate::machine::tables::{
    Conflict, DataLossTable, Holds, Identity, LeaseChange, LostCluster, Margins, Members,
    PoolState, Reconfigure, RowKey, Session,
};
use crate::row::{Row, RowError, Rows};
use leasehold_model::host::Host;
use leasehold_model::network::Network;
use leasehold_proto::convert::{ConvertError, address};
use leasehold_proto::lease::Lease;
use leasehold_proto::lease::TYPICAL_LEASE_LEN;
use leasehold_proto::reconfigure::ReconfigureSecret;
use leasehold_proto::registration::Registration;
use leasehold_proto::time::ClusterTime;
use leasehold_proto::types::{ClusterId, FrontendId, LogIndex, Prefix};
use leasehold_proto::v1;
use prost::Message;
use std::sync::Arc;

impl Machine {
    pub(super) fn take_changed_rows(&mut self, mut leases: &[LeaseChange], out: &mut Applied) {
        let mut changed = self.take_changed_keys();

        // A restore marks lease rows directly. All leases then take the slower path, which deduplicates keys.
        if changed.iter().any(|key| matches!(key, RowKey::Lease(_))) {
            changed.extend(
                std::mem::take(&mut leases)
                    .iter()
                    .map(|change| RowKey::Lease(change.prefix)),
            );
        }
        changed.sort();
        changed.dedup();

        out.reindex
            .extend(changed.iter().filter_map(|key| match *key {
                RowKey::Registration(address) => Some(RecordKey::Registration(address)),
                RowKey::Host(number) => Some(RecordKey::Host(number + 1)),
                _ => None,
            }));

        // Rows are written in key order, so the leases go between the families before and after
        // theirs.
        let (before, after) = changed
            .split_at(changed.partition_point(|key| *key < RowKey::Lease(Prefix::address(0))));
        out.rows
            .reserve(changed.len() + leases.len(), TYPICAL_LEASE_LEN);

        for key in before {
            self.write_row(*key, &mut out.rows);
        }
        for LeaseChange { prefix, new, .. } in leases {
            let value = new
                .as_ref()
                .map(|lease| |bytes: &mut Vec<u8>| lease.encode(bytes));
            out.rows
                .write(|bytes| RowKey::Lease(*prefix).write(bytes), value);
        }
        for key in after {
            self.write_row(*key, &mut out.rows);
        }
    }

    fn write_row(&self, key: RowKey, rows: &mut Rows) {
        // These grow with the whole network.
        if let RowKey::Network = key
            && let Some(network) = self.cluster.network.clone()
        {
            rows.defer(&key.encode(), move || network.to_wire().encode_to_vec());
        } else if let RowKey::Version(number) = key
            && let Some(version) = self.cluster.versions.get(&number).cloned()
        {
            rows.defer(&key.encode(), move || version.encode_to_vec());
        } else {
            rows.extend([Row {
                key: key.encode(),
                value: self.row(key),
            }]);
        }
    }

    /// The keys of the changed rows, in no order. The lease table reports its changes separately.
    fn take_changed_keys(&mut self) -> Vec<RowKey> {
        // Cluster time and the log index are in one small row, which changes with every entry.
        let mut changed = vec![RowKey::Cluster];
        changed.extend(std::mem::take(&mut self.cluster.changed));
        if self.cluster.holds.take_changed() {
            changed.push(RowKey::Holds);
        }

        let keys = &mut changed;
        add_keys(
            keys,
            RowKey::Relationship,
            self.sessions.relationships.take_changed(),
        );
        add_keys(keys, RowKey::Pool, self.pools.take_changed());
        add_keys(keys, RowKey::Session, self.sessions.take_changed());
        add_keys(
            keys,
            RowKey::Range,
            self.ranges.take_changed(self.cluster.format),
        );
        add_keys(keys, RowKey::Conflict, self.leases.conflicts.take_changed());
        add_keys(
            keys,
            RowKey::Registration,
            self.registrations.take_changed(),
        );
        add_keys(
            keys,
            RowKey::GrantedBefore,
            self.ranges.granted_before.take_changed(),
        );
        add_keys(keys, RowKey::Version, self.cluster.versions.take_changed());
        add_keys(keys, RowKey::Host, self.hosts.take_changed());
        add_keys(keys, RowKey::Reservation, self.reservations.take_changed());
        add_keys(keys, RowKey::Event, self.event_log.take_changed());
        add_keys(keys, RowKey::Name, self.dns.take_changed());
        add_keys(keys, RowKey::Audit, self.audit.take_changed());
        add_keys(
            keys,
            RowKey::Quarantine,
            self.leases.quarantines.take_changed(),
        );
        add_keys(keys, RowKey::Hook, self.hooks.by_id.take_changed());
        add_keys(keys, RowKey::HookEvent, self.hooks.events.take_changed());
        add_keys(
            keys,
            RowKey::AccountingSession,
            self.hooks.sessions.take_changed(),
        );
        add_keys(keys, RowKey::Sample, self.samples.take_changed());
        changed
    }

    /// All rows, in key order: the canonical form of the whole state.
    pub fn rows(&self) -> impl Iterator<Item = (Vec<u8>, Vec<u8>)> {
        let keys = [RowKey::Cluster, RowKey::Network]
            .into_iter()
            .chain(
                self.sessions
                    .relationships
                    .keys()
                    .map(|k| RowKey::Relationship(*k)),
            )
            .chain(self.pools.keys().map(|k| RowKey::Pool(*k)))
            .chain(self.sessions.keys().map(|k| RowKey::Session(*k)))
            .chain(self.ranges.row_keys(self.cluster.format).map(RowKey::Range))
            .chain(
                self.leases
                    .range(..)
                    .map(|lease| RowKey::Lease(lease.prefix)),
            )
            .chain([RowKey::Draining])
            .chain(self.leases.conflicts.keys().map(|k| RowKey::Conflict(*k)))
            .chain([RowKey::Written])
            .chain(self.registrations.keys().map(|k| RowKey::Registration(*k)))
            .chain(
                self.ranges
                    .granted_before
                    .spans()
                    .map(|(first, _)| RowKey::GrantedBefore(first)),
            )
            .chain(self.cluster.versions.keys().map(|k| RowKey::Version(*k)))
            .chain(
                self.hosts
                    .rows_from(0)
                    .map(|(number, _)| RowKey::Host(number)),
            )
            .chain(
                self.reservations
                    .iter()
                    .map(|record| RowKey::Reservation(record.shared.prefix)),
            )
            .chain([RowKey::Handover])
            .chain(self.event_log.keys().map(|k| RowKey::Event(*k)))
            .chain(self.dns.keys().map(|k| RowKey::Name(*k)))
            .chain(self.audit.keys().map(|k| RowKey::Audit(*k)))
            .chain(
                self.leases
                    .quarantines
                    .keys()
                    .map(|k| RowKey::Quarantine(*k)),
            )
            .chain([RowKey::Holds, RowKey::DataLoss, RowKey::Credentials])
            .chain(self.hooks.by_id.keys().map(|k| RowKey::Hook(*k)))
            .chain(self.hooks.events.keys().map(|k| RowKey::HookEvent(*k)))
            .chain(
                self.hooks
                    .sessions
                    .keys()
                    .map(|k| RowKey::AccountingSession(*k)),
            )
            .chain(self.samples.keys().map(|k| RowKey::Sample(*k)));

        keys.filter_map(|k| self.row(k).map(|value| (k.encode(), value)))
    }

    /// Encodes a record, or returns `None` if it does not exist.
    fn row(&self, key: RowKey) -> Option<Vec<u8>> {
        Some(match key {
            RowKey::Cluster => self.cluster_row().encode_to_vec(),
            RowKey::Network => self.cluster.network.as_ref()?.to_wire().encode_to_vec(),
            RowKey::Relationship(id) => self
                .sessions
                .relationships
                .get(&id)?
                .to_row(id)
                .encode_to_vec(),
            RowKey::Pool(id) => self.pools.get(&id)?.to_row().encode_to_vec(),
            RowKey::Session(epoch) => self.sessions.get(&epoch)?.to_row(epoch).encode_to_vec(),
            RowKey::Range(range) => self.ranges.row(range, self.cluster.format)?.encode_to_vec(),
            RowKey::Lease(prefix) => self.leases.get(&prefix)?.encode_to_vec(),
            RowKey::Draining => {
                if self.cluster.draining.is_empty() {
                    return None;
                }
                let frontends = self
                    .cluster
                    .draining
                    .iter()
                    .map(|f| f.as_str().to_owned())
                    .collect();
                v1::DrainingRow { frontends }.encode_to_vec()
            }
            RowKey::Conflict(number) => self
                .leases
                .conflicts
                .get(&number)?
                .to_row(number)
                .encode_to_vec(),
            RowKey::Holds => self.cluster.holds.to_row()?.encode_to_vec(),
            RowKey::DataLoss => self.cluster.data_loss.to_row()?.encode_to_vec(),
            RowKey::Credentials => self.credentials.to_row()?.encode_to_vec(),
            RowKey::Hook(id) => self.hooks.by_id.get(&id)?.to_row().encode_to_vec(),
            RowKey::HookEvent(key) => self.hooks.events.get(&key)?.to_vec(),
            RowKey::AccountingSession(key) => self.hooks.sessions.get(&key)?.encode_to_vec(),
            RowKey::Written => self.cluster.written.as_ref()?.encode_to_vec(),
            RowKey::Registration(address) => {
                let registration = Some(self.registrations.get(&address)?.as_ref().into());
                v1::RegistrationRow {
                    format_version: self.format(),
                    registration,
                }
                .encode_to_vec()
            }
            RowKey::GrantedBefore(first) => {
                let last = self
                    .ranges
                    .granted_before
                    .last_of(first)?
                    .to_be_bytes()
                    .to_vec();
                v1::HistoryRow {
                    format_version: self.format(),
                    first: first.to_be_bytes().to_vec(),
                    last,
                }
                .encode_to_vec()
            }
            RowKey::Handover => self
                .cluster
                .lost_cluster
                .to_row(self.format())?
                .encode_to_vec(),
            RowKey::Version(number) => self.cluster.versions.get(&number)?.encode_to_vec(),
            RowKey::Name(address) => self.dns.get(&address)?.encode_to_vec(),
            RowKey::Event(number) => self.event_log.get(&number)?.encode_to_vec(),
            RowKey::Sample(number) => self.samples.get(&number)?.encode_to_vec(),
            RowKey::Audit(number) => self.audit.get(&number)?.encode_to_vec(),
            RowKey::Quarantine(prefix) => v1::QuarantineRow {
                until_ms: self.leases.quarantines.get(&prefix)?.as_millis(),
            }
            .encode_to_vec(),
            RowKey::Host(number) => self.hosts.get(number)?.encode_to_vec(),
            RowKey::Reservation(prefix) => self.reservations.get(&prefix)?.to_row().encode_to_vec(),
        })
    }

    pub(super) fn cluster_row(&self) -> v1::ClusterRow {
        let (cluster, incarnation, seed) = match &self.cluster.identity {
            Some(c) => (
                c.name.clone(),
                u32::from(c.incarnation),
                c.server_duid_seed.to_vec(),
            ),
            None => Default::default(),
        };
        let (timing_max, timing_lowering) = self.cluster.margins.to_row();

        v1::ClusterRow {
            format_version: self.format(),
            cluster,
            cluster_id: self.cluster.identity.as_ref().map_or(0, |c| c.id.0),
            incarnation,
            time_ms: self.cluster.time.as_millis(),
            unix_ms: self.cluster.unix_ms,
            epoch_counter: self.sessions.epoch_counter,
            server_duid_seed: seed,
            next_id: self.cluster.next_id,
            acked_until_max_ms: self.leases.acked_until_max().as_millis(),
            applied_index: self.cluster.applied.0,
            grants_held_until_ms: self.cluster.old_promises_until.as_millis(),
            restoring: self.cluster.restoring,
            successor_since_unix_ms: self.cluster.successor_since_unix_ms,
            timing_max,
            timing_lowering,
            reservations: self.reservations.to_row(),
            reconfigure_secret: self.cluster.reconfigure.secret.as_ref().map(Into::into),
            reconfigure_orders: self.cluster.reconfigure.requests,
        }
    }

    /// Rebuilds the state machine from rows in key order. With no rows, it is not yet bootstrapped.
    ///
    /// # Errors
    /// If a row is invalid or was written by a newer release.
    pub fn from_rows(rows: &mut dyn Iterator<Item = (Vec<u8>, Vec<u8>)>) -> Result<Self, RowError> {
        let mut machine = Self::default();
        for (key, value) in rows {
            machine.load(&key, &value)?;
        }
        machine.finish_loading();
        Ok(machine)
    }

    /// Adds the next row, in key order, to a new state machine. It is unusable until [`Machine::finish_loading`].
    ///
    /// # Errors
    /// If the row is invalid or was written by a newer release.
    pub fn load(&mut self, key: &[u8], value: &[u8]) -> Result<(), RowError> {
        let result = RowKey::decode(key).and_then(|kind| self.load_row(kind, value));
        result.map_err(|error| RowError {
            key: key.to_vec(),
            detail: error.to_string(),
        })
    }

    pub fn finish_loading(&mut self) {
        self.hosts.finish_loading();
        // During a restore, the final bootstrap command builds the indexes.
        if !self.cluster.restoring {
            self.rebuild_indexes();
        }
    }

    /// Moves out the tables that grow with the number of clients, so that they can be freed. What remains, such as the
    /// cluster's identity and credentials, may only be read.
    #[must_use]
    pub fn take_records(&mut self) -> Self {
        Self {
            leases: std::mem::take(&mut self.leases),
            registrations: std::mem::take(&mut self.registrations),
            hosts: std::mem::take(&mut self.hosts),
            reservations: std::mem::take(&mut self.reservations),
            dns: std::mem::take(&mut self.dns),
            timers: std::mem::take(&mut self.timers),
            ..Self::default()
        }
    }

    /// Rebuilds all derived state after a restart or restore.
    pub(super) fn rebuild_indexes(&mut self) {
        self.leases.rebuild_indexes(&self.pools);
        cleanup::find_unsettled(&mut self.sessions, &mut self.pools);
        self.rebuild_timers();
    }

    pub(super) fn load_row(&mut self, kind: RowKey, value: &[u8]) -> Result<(), InvalidRow> {
        match kind {
            RowKey::Cluster => self.load_cluster(&decode(value)?)?,
            RowKey::Network => {
                let network = Network::try_from(decode::<v1::Network>(value)?).map_err(|e| {
                    InvalidRow::Network(e.iter().map(ToString::to_string).collect())
                })?;
                self.cluster.network = Some(Arc::new(network));
            }
            RowKey::Relationship(id) => self
                .sessions
                .relationships
                .load(id, Members::from_row(&decode(value)?)?),
            RowKey::Pool(id) => self.pools.load(id, PoolState::from_row(&decode(value)?)?),
            RowKey::Session(epoch) => self
                .sessions
                .load(epoch, Session::from_row(&decode(value)?)?),
            RowKey::Range(range) => self.ranges.load(range, &decode(value)?),
            RowKey::Lease(_) => self.leases.load(&Lease::decode(value)?),
            RowKey::Draining => {
                let row: v1::DrainingRow = decode(value)?;
                for frontend in &row.frontends {
                    self.cluster
                        .draining
                        .insert(FrontendId::new(frontend).map_err(ConvertError::from)?);
                }
            }
            RowKey::Conflict(number) => {
                self.leases
                    .conflicts
                    .load(number, Conflict::from_row(&decode(value)?)?);
            }
            RowKey::Holds => self.cluster.holds = Holds::from_row(&decode(value)?)?,
            RowKey::DataLoss => self.cluster.data_loss = DataLossTable::from_row(&decode(value)?)?,
            RowKey::Credentials => self.credentials.0 = decode(value)?,
            RowKey::Hook(id) => self.hooks.load(id, decode(value)?),
            RowKey::HookEvent((id, number)) => self.hooks.load_event(id, number, value)?,
            RowKey::AccountingSession((hook, prefix)) => {
                self.hooks.load_session(hook, prefix, decode(value)?)
            }
            RowKey::Written => {
                let written = decode(value)?;
                if let Some(network) = &mut self.cluster.network {
                    Arc::make_mut(network).unexpanded = versions::unexpanded(&written);
                }
                self.cluster.written = Some(Arc::new(written));
            }
            RowKey::Registration(address) => {
                let row: v1::RegistrationRow = decode(value)?;
                check_format(row.format_version)?;
                let raw = row
                    .registration
                    .as_ref()
                    .ok_or(ConvertError::Missing("registration"))?;
                self.registrations
                    .load(address, Arc::new(Registration::try_from(raw)?));
            }
            RowKey::GrantedBefore(first) => {
                let row: v1::HistoryRow = decode(value)?;
                check_format(row.format_version)?;
                let last = address(&row.last, "last")?;
                if last < first {
                    return Err(InvalidRow::ReversedSpan);
                }
                self.ranges.granted_before.load(first, last);
            }
            RowKey::Handover => {
                let row: v1::HandoverRow = decode(value)?;
                check_format(row.format_version)?;
                self.cluster.lost_cluster = LostCluster::from_row(&row)?;
            }
            RowKey::Version(number) => self.cluster.versions.load(number, Arc::new(decode(value)?)),
            RowKey::Name(address) => self.dns.load(address, decode(value)?),
            RowKey::Event(number) => self.event_log.load(number, decode(value)?),
            RowKey::Sample(number) => self.samples.load(number, decode(value)?),
            RowKey::Audit(number) => self.audit.load(number, decode(value)?),
            RowKey::Quarantine(prefix) => {
                let row: v1::QuarantineRow = decode(value)?;
                self.leases
                    .quarantines
                    .load(prefix, ClusterTime::from_millis(row.until_ms));
            }
            RowKey::Host(number) => self.hosts.load(number, Host::decode(value)?),
            RowKey::Reservation(_) => self.reservations.load(decode(value)?)?,
        }
        Ok(())
    }

    fn load_cluster(&mut self, row: &v1::ClusterRow) -> Result<(), InvalidRow> {
        check_format(row.format_version)?;
        self.cluster.format = Format(row.format_version);

        if !row.cluster.is_empty() {
            self.cluster.identity = Some(Identity {
                id: ClusterId(row.cluster_id),
                name: row.cluster.clone(),
                incarnation: u16::try_from(row.incarnation).map_err(|_| InvalidRow::Incarnation)?,
                server_duid_seed: row
                    .server_duid_seed
                    .as_slice()
                    .try_into()
                    .map_err(|_| InvalidRow::ServerDuidSeed)?,
            });
        }

        self.cluster.time = ClusterTime::from_millis(row.time_ms);
        self.cluster.unix_ms = row.unix_ms;
        self.sessions.epoch_counter = row.epoch_counter;
        self.cluster.next_id = row.next_id;
        self.leases
            .load_acked_until_max(ClusterTime::from_millis(row.acked_until_max_ms));
        self.cluster.applied = LogIndex(row.applied_index);
        self.cluster.old_promises_until = ClusterTime::from_millis(row.grants_held_until_ms);
        self.cluster.restoring = row.restoring;
        self.cluster.successor_since_unix_ms = row.successor_since_unix_ms;
        self.cluster.margins = Margins::from_row(row);

        if let Some(state) = &row.reservations {
            self.reservations.load_state(state)?;
        }

        let secret = row
            .reconfigure_secret
            .as_ref()
            .map(ReconfigureSecret::try_from)
            .transpose()?;
        self.cluster.reconfigure = Reconfigure {
            secret,
            requests: row.reconfigure_orders,
        };
        Ok(())
    }
}

fn add_keys<K>(
    keys: &mut Vec<RowKey>,
    row_key: impl Fn(K) -> RowKey,
    records: impl IntoIterator<Item = K>,
) {
    keys.extend(records.into_iter().map(row_key));
}

fn decode<M: Message + Default>(value: &[u8]) -> Result<M, prost::DecodeError> {
    M::decode(value)
}
