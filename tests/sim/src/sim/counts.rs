//! Counters of the important events of a run.

use std::collections::BTreeMap;
use std::fmt;

macro_rules! counts {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        /// Counters of the events that make a run valuable.
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        pub struct Counts {
            $($(#[$doc])* pub $name: u64,)*
            /// Updates that the store refused, by reason.
            pub refused: BTreeMap<String, u64>,
            /// Messages that frontends left without an answer, by reason.
            pub discards: BTreeMap<String, u64>,
        }

        impl Counts {
            /// Adds the counts of another run.
            pub fn add(&mut self, other: &Self) {
                $(self.$name += other.$name;)*
                for (reason, count) in &other.refused {
                    *self.refused.entry(reason.clone()).or_default() += count;
                }
                for (reason, count) in &other.discards {
                    *self.discards.entry(reason.clone()).or_default() += count;
                }
            }
        }

        impl fmt::Display for Counts {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                $(writeln!(f, "  {:<32} {:>12}", stringify!($name).replace('_', " "), self.$name)?;)*
                for (reason, count) in &self.refused {
                    writeln!(f, "  {:<32} {count:>12}", format!("refused: {reason}"))?;
                }
                for (reason, count) in &self.discards {
                    writeln!(f, "  {:<32} {count:>12}", format!("no answer: {reason}"))?;
                }
                Ok(())
            }
        }
    };
}

counts! {
    /// Leases that a client got anew.
    leases,
    /// Leases that a client extended.
    renewals,
    /// Extensions by another frontend than the one that had answered before.
    renewals_by_the_partner,
    /// Leases that another client had held before.
    addresses_reused,
    /// Leases that clients lost because nobody answered before they expired.
    lost_by_silence,
    /// Clients that do not have all of their leases in the end. This happens if leases are scarce, or if one partner
    /// owns all ranges.
    without_a_lease_in_the_end,
    /// Releases sent.
    releases,
    /// Declines sent.
    declines,
    /// Clients that forgot everything, or went away without a Release.
    client_reboots,
    /// Clients that came back with an old lease.
    client_returns,
    /// Datagrams between clients and frontends.
    datagrams,
    /// Datagrams that were lost.
    datagrams_lost,
    /// Replies that were dropped by R4's check before sending.
    replies_kept_back,
    /// Log entries committed.
    entries,
    /// Log entries lost before they were committed.
    entries_lost,
    /// Lease updates that took effect.
    updates,
    /// Leases expired.
    expired,
    /// Leases freed.
    freed,
    /// Released or expired leases made active again.
    reactivated,
    /// Leases freed while faults lasted.
    freed_under_fault,
    /// Leases adopted (R7).
    adopted,
    /// Ranges granted to another frontend than their last owner.
    handoffs,
    /// Times that a frontend was asked to give ranges back.
    ranges_asked_back,
    /// Ranges that running frontends gave back.
    ranges_given_back,
    /// Conflicts R8: one address, two clients.
    conflicts_two_clients,
    /// Conflicts R9: one binding, two addresses.
    conflicts_two_addresses,
    /// Addresses that two clients had because an operator overrode the rules.
    owners_two_by_override,
    /// Sessions proved gone by their successors (R6).
    proofs,
    /// Frontends declared down.
    declared_down,
    /// Processes that were declared down although they lived.
    declared_though_alive,
    /// Declarations taken back.
    withdrawn,
    /// Declarations and withdrawals that the store refused.
    declarations_refused,
    /// Frontends drained, or told to serve again.
    drains,
    /// Leases that operators ended.
    leases_ended,
    /// Quarantines that operators ordered.
    quarantines,
    /// Those that lasted until their end.
    quarantines_served,
    /// Quarantines that operators lifted, also those after a Decline.
    quarantines_lifted,
    /// Such orders that the store refused.
    lease_orders_refused,
    /// Leases that a client was told to stop using because of such an order.
    withdrawn_by_order,
    /// Addresses that went to another client after such an order.
    reused_after_an_order,
    /// Restored clusters whose frontends ended the wait early.
    waits_ended_early,
    /// Steps that the store took by itself under `[auto]`.
    auto_steps,
    /// Configurations taken.
    configurations,
    /// Clients rolled back to an old state.
    rollbacks,
    /// Releases that arrived again, late.
    late_releases,
    /// Ranges opened again after their owner was dead for certain.
    ranges_reopened,
    /// Ranges closed.
    ranges_closed,
    /// Ranges whose owner got another one for new clients.
    ranges_replaced,
    /// Free leases whose records were dropped.
    leases_forgotten,
    /// Sessions opened.
    sessions,
    /// Sessions superseded.
    sessions_superseded,
    /// Sessions resumed on a new connection.
    sessions_resumed,
    /// Sessions closed by a clean stop.
    clean_stops,
    /// Frontends crashed.
    frontend_crashes,
    /// Frontends paused.
    frontend_pauses,
    /// Frontends whose machine was paused together with its clock.
    frontend_clock_jumps,
    /// Second processes of a frontend started.
    frontend_twins,
    /// Frontends cut off from the store, in one or both directions.
    frontend_store_cuts,
    /// Frontends cut off from clients, in one or both directions.
    frontend_client_cuts,
    /// Times that messages between a frontend and the store took up to minutes.
    frontend_store_slow,
    /// Client-facing links of a frontend that went down.
    links_down,
    /// Connections broken.
    connections_broken,
    /// Store nodes crashed.
    store_crashes,
    /// Store nodes that lost their disks.
    store_disks_lost,
    /// Clusters founded anew, because their majority was lost for good.
    clusters_founded_anew,
    /// Times that a node took another's snapshot in the place of entries.
    snapshots_installed,
    /// Store nodes cut off from their peers.
    store_partitions,
    /// Leaders elected.
    elections,
    /// Times that replicas were compared and found equal.
    replicas_compared,
    /// Times that a node was rebuilt from its disk.
    rebuilt_from_disk,
    /// Orders to reconfigure clients.
    reconfigure_orders,
    /// Orders that were refused because their link or pool was gone.
    reconfigure_orders_refused,
    /// Reconfigures sent; a repeated one counts again.
    reconfigures_sent,
    /// Reconfigures that clients verified and obeyed.
    reconfigures_verified,
    /// Clients that sent the message that a Reconfigure asked for, and were answered.
    reconfigures_answered,
    /// Of these, clients that sent an Information-request.
    informed_when_asked,
    /// Reconfigures that a client ignored, because it had seen them before or had seen a newer order.
    reconfigures_repeated,
    /// Reconfigures to clients that were away or in the middle of an exchange.
    reconfigures_at_a_bad_moment,
    /// Reconfigures to clients that never got the Reply with their key, or forgot the key.
    reconfigures_without_key,
    /// Reconfigure keys that clients took.
    keys_taken,
    /// Replies with keys that clients ignored, because the frontend that gave the key before had a clock that was
    /// ahead.
    keys_passed_over,
    /// Replies with keys that clients ignored, because their frontend had not read an order that the client knew.
    keys_before_an_order,
    /// Registrations made, extended or ended in the store.
    registrations,
    /// Registrations that the store refused.
    registrations_refused,
    /// Answered registrations of addresses that the client had not registered before.
    registrations_made,
    /// Answered registrations that refreshed an address.
    registrations_refreshed,
    /// Answered registrations that ended an address.
    registrations_ended,
    /// Registrations that were sent as often as allowed and not answered.
    registrations_unanswered,
    /// Addresses that a client registered while another client had them registered.
    registrations_taken_over,
    /// Hosts that were added to the store, or changed there.
    hosts_stored,
    /// Network files with other hosts.
    host_files,
    /// Network files that clashed with a host of the store.
    host_files_refused,
    /// Reservations made.
    reservations,
    /// Of these, those in no pool.
    reserved_outside_pools,
    /// Those in a pool that delegates prefixes of another length.
    reserved_in_another_length,
    /// Those of a lease that the host had.
    reserved_for_the_holder,
    /// Those of a lease that another client had.
    reserved_against_the_holder,
    /// Reservations that got a host again before they had ended.
    reservations_passed_on,
    /// Reservations that ended.
    reservations_ended,
    /// Reservations in clusters that were founded anew.
    reservations_restored,
    /// Reservations that still have an obstacle in the end.
    reservations_waiting_in_the_end,
    /// Reservations of ports that got their first client.
    ports_claimed,
    /// Those that went to another client.
    ports_handed_over,
    /// Those that their client claimed back.
    ports_claimed_back,
    /// Fixed leases in Replies.
    fixed_promises,
    /// Fixed leases that their hosts have in the end.
    fixed_held_in_the_end,
    /// Fixed leases that a frontend withdrew because it had not read of them yet.
    fixed_withdrawn_unread,
    /// Reconfigures to a host from a server of which it has no key.
    fixed_asked_by_another_server,
    /// Leases that were withdrawn because they are reserved, or for a fixed lease.
    withdrawn_for_reservations,
    /// Leases of another server that went into pools.
    imported,
    /// Those that became fixed leases.
    imported_fixed,
    /// Those that the store refused.
    imports_refused,
}
