//! Releases a fixed lease that this frontend has withdrawn, once its client renews without it.
//!
//! A renewal alone proves nothing, because one DUID and IAID may be in use on two reserved lines.

use super::Fixed;
use super::assignment::{fixed_update, matches_ia};
use crate::engine::leases::api::IaRef;
use crate::engine::leases::records::Records;
use crate::engine::leases::session::Session;
use leasehold_proto::lease::{LeaseState, LeaseUpdate, UpdateKind};
use leasehold_proto::time::LocalTime;
use leasehold_proto::types::{BindingKey, Duid, LogIndex, Prefix};
use std::collections::BTreeMap;
use std::net::Ipv6Addr;
use std::time::Duration;

/// Maximum number of clients that are remembered. The leases of further ones expire.
const CLIENTS_MAX: usize = 4096;
/// A withdrawal may be forgotten after this time. Its Reply asked the client to renew much sooner.
const KEPT_FOR: Duration = Duration::from_secs(3600);

#[derive(Debug)]
struct Withdrawal {
    binding: BindingKey,
    /// Tells the client from others with the same DUID.
    peer_address: Ipv6Addr,
    prefix: Prefix,
    at: LocalTime,
    /// The store ignores the Release if another session has promised the lease since (R2).
    events_read: LogIndex,
}

#[derive(Debug, Default)]
pub(super) struct Withdrawn(BTreeMap<Duid, Vec<Withdrawal>>);

impl Withdrawn {
    pub(super) fn forget(&mut self, binding: &BindingKey, prefix: Prefix) {
        if let Some(withdrawals) = self.0.get_mut(&binding.duid) {
            withdrawals.retain(|withdrawal| withdrawal.prefix != prefix);
        }
    }
}

impl Fixed {
    /// Records that a Reply withdraws a lease from an IA. Returns whether it is that IA's fixed lease.
    pub(in crate::engine::leases) fn record_withdrawal(
        &mut self,
        session: &Session,
        records: &Records,
        now: LocalTime,
        ia: IaRef<'_>,
        peer_address: Ipv6Addr,
        prefix: Prefix,
    ) -> bool {
        let lease = records
            .reservations
            .get(prefix)
            .and_then(|reservation| reservation.lease.as_ref());
        let Some(lease) = lease
            .filter(|lease| lease.state == LeaseState::Active && matches_ia(&lease.binding, ia))
        else {
            return false;
        };

        let clients = &mut self.withdrawn.0;
        if clients.len() >= CLIENTS_MAX {
            clients.retain(|_, withdrawals| {
                withdrawals
                    .iter()
                    .any(|withdrawal| now < withdrawal.at + KEPT_FOR)
            });
        }
        if clients.len() >= CLIENTS_MAX {
            return false;
        }

        let withdrawals = clients.entry(lease.binding.duid.clone()).or_default();
        if withdrawals
            .iter()
            .any(|withdrawal| withdrawal.prefix == prefix)
        {
            return true;
        }

        let events_read = session.events_read();
        withdrawals.push(Withdrawal {
            binding: lease.binding.clone(),
            peer_address,
            prefix,
            at: now,
            events_read,
        });
        true
    }

    /// Releases the IA's withdrawn leases that its renewal does not list.
    pub(in crate::engine::leases) fn release_withdrawn(
        &mut self,
        session: &Session,
        records: &Records,
        now: LocalTime,
        ia: IaRef<'_>,
        peer_address: Ipv6Addr,
        is_listed: impl Fn(Prefix) -> bool,
    ) {
        let Some(withdrawals) = self.withdrawn.0.get_mut(ia.duid) else {
            return;
        };

        // A renewal that arrives within a round trip of the withdrawal may omit the lease only because it was sent
        // before the client got it. A clean shutdown waits until everything is reported, so it adds no Releases.
        // A lease that is not released here expires.
        let is_dropped = |withdrawal: &mut Withdrawal| {
            matches_ia(&withdrawal.binding, ia)
                && withdrawal.peer_address == peer_address
                && withdrawal.binding.kind == ia.kind
                && !is_listed(withdrawal.prefix)
                && now > withdrawal.at + session.round_trip_max()
                && !session.is_stopping()
        };
        for Withdrawal {
            binding,
            prefix,
            events_read,
            ..
        } in withdrawals.extract_if(.., is_dropped)
        {
            if let Some(update) =
                fixed_update(session, records, now, UpdateKind::Release, ia, prefix)
            {
                self.unreported.add(LeaseUpdate {
                    binding,
                    base_version: events_read,
                    ..update
                });
            }
        }

        if withdrawals.is_empty() {
            self.withdrawn.0.remove(ia.duid);
        }
    }
}
