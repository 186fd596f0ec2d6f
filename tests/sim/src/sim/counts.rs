//! Counters of the important events of a run.

use std::collections::BTreeMap;
use std::fmt;

macro_rules! counts {
    ($($(#[$doc:meta])* $name:ident),* $(,)?) => {
        /// Coverage counters for a run.
        #[derive(Debug, Clone, Default, PartialEq, Eq)]
        pub struct Counts {
            $($(#[$doc])* pub $name: u64,)*
            /// Updates that the store refused, by reason.
            pub refused: BTreeMap<String, u64>,
            /// Messages that frontends discarded, by reason.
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
    /// New leases obtained by clients.
    leases,
    /// Leases that a client extended.
    renewals,
    /// Extensions by a different frontend from the previous responder.
    renewals_by_partner,
    /// Leases that another client had held before.
    addresses_reused,
    /// Leases that expired because no frontend responded.
    expired_unanswered,
    /// Clients missing a lease at the end, because leases are scarce or one partner owns all ranges.
    unserved_at_end,
    /// Releases sent.
    releases,
    /// Declines sent.
    declines,
    /// Clients that forgot everything, or went away without a Release.
    client_reboots,
    /// Clients that came back with an old lease.
    client_returns,
    /// Transmissions that two frontends of one server answered, the second with an Advertise. Not counted with
    /// `answering = "any"`, or if a fault blocks all responses of one of the two.
    double_advertises,
    /// The same, with a Reply.
    double_replies,
    /// Client retransmissions, except those of address registrations.
    retransmissions,
    /// Renew and Rebind exchanges that ended with an accepted Reply.
    renewal_exchanges,
    /// Their total duration from the first transmission.
    renewal_exchanges_ms,
    /// Other exchanges that ended with an accepted response, except address registrations.
    other_exchanges,
    /// Their total duration from the first transmission.
    other_exchanges_ms,
    /// Datagrams between clients and frontends.
    datagrams,
    /// Datagrams that were lost.
    datagrams_lost,
    /// Replies that were dropped by R4's check before sending.
    late_replies_dropped,
    /// Frontend machines that lost power.
    frontend_power_cuts,
    /// Frontend disks that became slow, full or read-only.
    frontend_disk_faults,
    /// Journals and working sets that were damaged.
    frontend_files_damaged,
    /// Frontends that returned to a snapshot of their memory.
    frontends_reverted,
    /// Sessions that were closed from their journal (R12).
    journals_applied,
    /// Lease updates in those journals.
    journal_updates,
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
    /// Leases freed during the fault phase.
    freed_during_faults,
    /// Leases adopted (R7).
    adopted,
    /// Ranges granted to a frontend other than their last owner.
    range_handoffs,
    /// Requests to return ranges.
    range_return_requests,
    /// Ranges returned by running frontends.
    ranges_returned,
    /// Conflicts R8: one address, two clients.
    conflicts_two_clients,
    /// Conflicts R9: one binding, two addresses.
    conflicts_two_addresses,
    /// Addresses that two clients had because an operator overrode the rules.
    duplicates_after_override,
    /// Sessions proved terminated by their successors (R6).
    termination_proofs,
    /// Frontends declared down.
    declared_down,
    /// Processes declared down while still running.
    declared_down_while_running,
    /// Declarations withdrawn.
    declarations_withdrawn,
    /// Declarations and withdrawals that the store refused.
    declarations_refused,
    /// Frontends drained or undrained.
    drains,
    /// Leases that operators ended.
    leases_ended,
    /// Quarantines imposed by operators.
    quarantines,
    /// Operator quarantines that ran their full length.
    quarantines_completed,
    /// Quarantines lifted by operators, including those after a Decline.
    quarantines_lifted,
    /// End, quarantine and lift requests that the store refused.
    lease_commands_refused,
    /// Leases withdrawn from a client because of such a request.
    withdrawn_by_command,
    /// Addresses reassigned after such a request.
    reused_after_command,
    /// Restored clusters whose frontends ended the wait early.
    restore_waits_ended_early,
    /// Automatic `[auto]` steps.
    auto_steps,
    /// Configurations applied.
    configurations,
    /// Clients rolled back to an old state.
    rollbacks,
    /// Delayed duplicate Releases.
    late_releases,
    /// Ranges reopened after their owner had fully expired.
    ranges_reopened,
    /// Ranges closed.
    ranges_closed,
    /// Ranges whose owner was granted a replacement for new clients.
    ranges_replaced,
    /// Free leases whose records were dropped.
    free_leases_deleted,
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
    duplicate_frontends,
    /// Partitions between a frontend and the store, in one or both directions.
    frontend_store_partitions,
    /// Partitions between a frontend and clients, in one or both directions.
    frontend_client_partitions,
    /// Times that messages between a frontend and the store took up to minutes.
    frontend_store_delays,
    /// Client-facing links of a frontend that went down.
    links_down,
    /// Connections broken.
    connections_broken,
    /// Store nodes crashed.
    store_crashes,
    /// Store nodes that lost their disks.
    store_disks_lost,
    /// Clusters restored after a permanent loss of quorum.
    clusters_restored,
    /// Times that one of two store nodes became the only voter.
    takeovers_of_the_store,
    /// Disasters that one node survived.
    disasters_majority_lost,
    /// Disasters that only the backup survived.
    disasters_stale_backup,
    /// Disasters that no store data survived.
    disasters_without_backup,
    /// Empty clusters bootstrapped by accident.
    disasters_empty_cluster,
    /// Nodes reverted to a snapshot.
    disasters_node_reverted,
    /// Reverts of all nodes.
    disasters_store_reverted,
    /// Disasters during the wait after a restore.
    disasters_during_wait,
    /// Welcomes from an empty or reverted store that no witness had reached.
    admitted_before_witness,
    /// Addresses that two clients had as a result.
    duplicates_after_unnoticed_loss,
    /// Leases withdrawn as a result.
    withdrawn_after_unnoticed_loss,
    /// Leases that a handover ended because only a crashed or superseded process knew of their extension.
    extensions_lost_in_handover,
    /// Frontends whose cluster a restore had overlooked.
    late_witnesses,
    /// Restores from the same data as the previous one.
    restores_of_same_backup,
    /// Restores for which the operator confirmed an unchanged network.
    restores_with_same_network,
    /// Frontends that had reported a session at the time of a restore.
    restores_frontend_alive,
    /// Frontends that had connected without a session.
    restores_frontend_restarted,
    /// Frontends that were running but had not connected.
    restores_frontend_unreachable,
    /// Frontends that were down.
    restores_frontend_lost,
    /// Leases checked for renumbering after a disaster that all frontends survived.
    leases_kept_through_disaster,
    /// New clients served within a minute of the restore after such a disaster.
    newcomers_served,
    /// Elections refused because committed entries were missing.
    elections_blocked,
    /// Elections that lost committed entries.
    elections_losing_entries,
    /// Snapshots installed instead of log entries.
    snapshots_installed,
    /// Store nodes partitioned from their peers.
    store_partitions,
    /// Leaders elected.
    elections,
    /// Times that replicas were compared and found equal.
    replicas_compared,
    /// Times that a node was rebuilt from its disk.
    rebuilt_from_disk,
    /// Reconfigure requests.
    reconfigure_requests,
    /// Reconfigure requests refused because their link or pool had been removed.
    reconfigure_requests_refused,
    /// Reconfigures sent, including retransmissions.
    reconfigures_sent,
    /// Reconfigures that clients verified and obeyed.
    reconfigures_verified,
    /// Exchanges completed in response to a Reconfigure.
    reconfigures_answered,
    /// The Information-request exchanges among them.
    reconfigure_information_requests,
    /// Reconfigures ignored because the client had already seen them or a newer request.
    reconfigures_repeated,
    /// Reconfigures to clients that were away or in the middle of an exchange.
    reconfigures_while_busy,
    /// Reconfigures to clients that never got the Reply with their key, or forgot the key.
    reconfigures_without_key,
    /// Reconfigure keys that clients accepted.
    keys_accepted,
    /// Replies with keys that clients ignored, because the previous key came from a frontend whose clock was ahead.
    keys_ignored_clock_skew,
    /// Replies with keys that clients ignored, because the frontend had not read a Reconfigure request that the
    /// client had seen.
    keys_ignored_unread_request,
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
    /// Network files with changed hosts.
    host_files,
    /// Network files that conflicted with a host in the store.
    host_files_refused,
    /// Reservations made.
    reservations,
    /// Reservations outside all pools.
    reserved_outside_pools,
    /// Reservations in a pool with a different delegated length.
    reserved_with_other_length,
    /// Reservations of a lease that the host already held.
    reserved_while_held_by_host,
    /// Reservations of a lease that another client held.
    reserved_while_held_by_other,
    /// Reservations that were reassigned to a host before they had ended.
    reservations_reassigned,
    /// Reservations that ended.
    reservations_ended,
    /// Reservations in restored clusters.
    reservations_restored,
    /// Reservations still blocked at the end.
    reservations_blocked_at_end,
    /// Port reservations claimed by their first client.
    ports_claimed,
    /// Port reservations handed over to another client.
    ports_handed_over,
    /// Port reservations reclaimed by their client.
    ports_reclaimed,
    /// Fixed leases in Replies.
    fixed_promises,
    /// Fixed leases held by their hosts at the end.
    fixed_held_at_end,
    routers_replaced,
    routers_moved,
    /// Routers that asked for a lease right after their Release.
    routers_reconnected,
    prefixes_ordered,
    /// Replacement routers that had to get their predecessor's prefix.
    prefixes_inherited,
    /// Requests to the outside system.
    lookups,
    lookups_refused,
    /// Clients that were looked up again because another was given their prefix.
    lookups_of_rivals,
    /// Accepted leases that were compared with the lease history.
    history_checks,
    commit_stalls,
    narrow_links,
    format_upgrades,
    /// Fixed leases that a frontend withdrew because it had not received them yet.
    fixed_withdrawn_unread,
    /// Reconfigures to a host that has no key for the sending server.
    reconfigures_from_other_server,
    /// Leases that were withdrawn because they are reserved, or for a fixed lease.
    withdrawn_for_reservations,
    /// Leases imported into pools.
    imported,
    /// Leases imported as fixed leases.
    imported_fixed,
    /// Imported leases that the store refused.
    imports_refused,
}
