//! [`Machine`] owns the tables and lends them to the rules. No other module can access its fields.
//!
//! `apply`, `network`, `timers` and `bootstrap` call the rules in an order that is part of the log format. `rows`
//! saves and loads the tables. `queries`, `leases`, `pool_view` and `invariants` only read them.

mod accounting;
mod apply;
mod bootstrap;
mod credentials;
mod data_loss;
mod fork;
mod handover;
pub(crate) mod hooks;
pub mod invariants;
mod leases;
mod network;
pub(crate) mod pool_view;
pub(crate) mod queries;
mod rows;
mod set_aside;
mod stray_names;
#[cfg(test)]
mod tests;
mod timers;
pub(crate) mod withheld;

use super::rules::hosts::obstacles::Obstacles;
use super::rules::hosts::transfer::HostWriter;
use super::rules::import::ImportChecker;
use super::rules::leases::reclaim::Reclaimer;
use super::rules::leases::writer::LeaseWriter;
use super::rules::names::NameWriter;
use super::rules::ranges::selection::RangeAllocator;
use super::rules::registrations::Registrar;
use super::rules::sessions::lifecycle::SessionWriter;
use super::tables::{
    Activity, AuditLog, Cluster, Credentials, EventLog, HookTable, HostTable, LeaseTable,
    NameTable, PoolTable, RangeTable, RegistrationTable, ReservationTable, Samples, SessionTable,
    Timers,
};

/// The replicated state.
#[derive(Debug, Default)]
pub struct Machine {
    cluster: Cluster,
    sessions: SessionTable,
    pools: PoolTable,
    ranges: RangeTable,
    leases: LeaseTable,
    registrations: RegistrationTable,
    hosts: HostTable,
    reservations: ReservationTable,
    dns: NameTable,
    timers: Timers,
    activity: Activity,
    event_log: EventLog,
    audit: AuditLog,
    samples: Samples,
    credentials: Credentials,
    hooks: HookTable,
}

impl Machine {
    fn session_writer(&mut self) -> SessionWriter<'_> {
        let Self {
            cluster,
            sessions,
            pools,
            ranges,
            leases,
            reservations,
            timers,
            activity,
            ..
        } = self;
        SessionWriter {
            cluster,
            sessions,
            pools,
            ranges,
            leases,
            reservations,
            timers,
            activity,
        }
    }

    fn range_allocator(&mut self) -> RangeAllocator<'_> {
        let Self {
            cluster,
            sessions,
            pools,
            ranges,
            leases,
            reservations,
            ..
        } = self;
        RangeAllocator {
            cluster,
            sessions,
            pools,
            ranges,
            leases,
            reservations,
        }
    }

    fn lease_writer(&mut self) -> LeaseWriter<'_> {
        LeaseWriter {
            cluster: &self.cluster,
            sessions: &self.sessions,
            pools: &self.pools,
            ranges: &mut self.ranges,
            leases: &mut self.leases,
            registrations: &mut self.registrations,
            reservations: &self.reservations,
            timers: &mut self.timers,
            activity: &mut self.activity,
        }
    }

    fn reclaimer(&mut self) -> Reclaimer<'_> {
        Reclaimer {
            cluster: &self.cluster,
            sessions: &self.sessions,
            pools: &mut self.pools,
            ranges: &mut self.ranges,
            leases: &mut self.leases,
            registrations: &mut self.registrations,
            reservations: &self.reservations,
            timers: &mut self.timers,
            activity: &mut self.activity,
        }
    }

    fn registrar(&mut self) -> Registrar<'_> {
        let Self {
            cluster,
            sessions,
            pools,
            leases,
            registrations,
            timers,
            activity,
            ..
        } = self;
        Registrar {
            cluster,
            sessions,
            pools,
            leases,
            registrations,
            timers,
            activity,
        }
    }

    fn host_writer(&mut self) -> HostWriter<'_> {
        let Self {
            cluster,
            sessions,
            pools,
            ranges,
            leases,
            hosts,
            reservations,
            activity,
            ..
        } = self;
        HostWriter {
            cluster,
            sessions,
            pools,
            ranges,
            leases,
            hosts,
            reservations,
            activity,
        }
    }

    fn obstacles(&self) -> Obstacles<'_> {
        let Self {
            cluster,
            sessions,
            pools,
            ranges,
            leases,
            reservations,
            ..
        } = self;
        Obstacles {
            cluster,
            sessions,
            pools,
            ranges,
            leases,
            reservations,
        }
    }

    fn name_writer(&mut self) -> NameWriter<'_> {
        let Self {
            cluster,
            sessions,
            leases,
            hosts,
            reservations,
            dns,
            ..
        } = self;
        NameWriter {
            cluster,
            sessions,
            leases,
            hosts,
            reservations,
            dns,
        }
    }

    fn import_checker(&self) -> ImportChecker<'_> {
        let Self {
            cluster,
            sessions,
            pools,
            leases,
            reservations,
            ..
        } = self;
        ImportChecker {
            cluster,
            sessions,
            pools,
            leases,
            reservations,
        }
    }
}
