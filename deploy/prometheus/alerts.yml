# Leasehold alert rules. Use one job per cluster, with a name starting with "leasehold". See docs/guides/monitoring.md.
#
# Some series are exported only by the store leader, so an election moves them to another instance and can leave a gap.
# Rules on these series use last_over_time(...[1m]) and group by job, so that an election neither resets nor duplicates
# the alert. Their `for` must exceed one minute, because the previous leader's last sample remains visible that long.
#
# Write all durations in minutes so that scripts/alerts/fire.sh can scale them.
groups:
  - name: leasehold-service
    rules:
      - alert: LeaseholdProcessDown
        expr: up{job=~"leasehold.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Prometheus cannot scrape {{ $labels.instance }}"
          description: Start the process. If it is already running, check `listen` under [metrics] and the firewall.

      - alert: LeaseholdNoFrontendReady
        # leasehold_frontend_draining selects the frontends. `up` exists even when every process is down.
        expr: |
          group by (job) (up{job=~"leasehold.*"})
          unless on (job) (leasehold_ready == 1 and on (job, instance) leasehold_frontend_draining)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No frontend in {{ $labels.job }} can assign new leases"
          description: Start the frontends. If they are already running, query /readyz on each one for the reason.

      - alert: LeaseholdPartnerLost
        expr: |
          min by (job, frontend) (last_over_time(leasehold_partner_live[1m])) == 0
          unless on (job, frontend) last_over_time(leasehold_partner_draining[1m]) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Frontend {{ $labels.frontend }} is down or not serving, according to the store"
          description: Start the frontend or restore its connection to the store. If the outage is planned, drain it.

      - alert: LeaseholdStoreOutOfReach
        expr: leasehold_frontend_store_in_reach == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "Frontend {{ $labels.instance }} cannot reach the store"
          description: >-
            Do not restart the frontend, because it cannot start serving without the store. Check the store nodes and
            the network.

      - alert: LeaseholdAutonomyRunningOut
        # Unlimited autonomy evaluates to +Inf / +Inf = NaN, which never matches.
        expr: |
          min by (job, instance) (leasehold_frontend_autonomy_left_seconds / leasehold_frontend_autonomy_seconds < 0.5)
          and on (job, instance) leasehold_frontend_store_in_reach == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Frontend {{ $labels.instance }} cannot reach the store and has {{ $value | humanizePercentage }} of its autonomy left"
          description: >-
            Restore access to the store before the frontend stops assigning and extending leases. `leasehold
            frontend-status` shows the time left per pool.

      - alert: LeaseholdNewClientsUnanswered
        expr: sum by (job, instance) (rate(leasehold_frontend_discards_total{reason=~"ranges_dry|autonomy_ended"}[2m])) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "Frontend {{ $labels.instance }} is dropping requests because its reserve or autonomy has run out"
          description: >-
            If the store is unreachable, restore access to it. Otherwise, check `leasehold pools` for closed
            ranges.

      - alert: LeaseholdOverloaded
        expr: |
          sum by (job, instance) (
            rate(leasehold_frontend_discards_total{reason=~"overload|waited_too_long"}[2m])
            or rate(leasehold_frontend_datagrams_dropped_total{reason="receive_buffer_full"}[2m])
          ) > 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Frontend {{ $labels.instance }} is overloaded and dropping {{ $value | humanize }} messages/s"
          description: Identify the source of the traffic. If it is legitimate, add CPU capacity or enlarge the receive buffer.

      - alert: LeaseholdAnswersNotSent
        expr: sum by (job, instance) (rate(leasehold_frontend_answers_unsent_total[2m])) > 0.1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Frontend {{ $labels.instance }} is failing to send responses"
          description: See the frontend's log for the cause. Check the routes, the firewall and the neighbour table size.

  - name: leasehold-leases
    rules:
      - alert: LeaseholdPoolNearlyFull
        expr: |
          min by (job, pool) (last_over_time(leasehold_pool_free_slots[1m]) / last_over_time(leasehold_pool_slots[1m])) < 0.1
          unless on (job) max by (job) (last_over_time(leasehold_health_findings{code=~"pool_full|pool_nearly_full"}[1m])) == 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Pool {{ $labels.pool }} is nearly full ({{ $value | humanizePercentage }} free)"
          description: Enlarge the pool or shorten its lease lifetimes.

      - alert: LeaseholdPoolFull
        # There is no finding if another pool of the link can serve the same clients.
        expr: |
          min by (job, pool) (last_over_time(leasehold_pool_free_slots[1m])) == 0
          unless on (job) max by (job) (last_over_time(leasehold_health_findings{code="pool_full"}[1m])) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Pool {{ $labels.pool }} is full"
          description: Enlarge the pool or add another. If it is meant to be full, set `renew_only`.

      - alert: LeaseholdLinkCrowded
        expr: leasehold_frontend_crowded_links > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A link on frontend {{ $labels.instance }} is at or near its lease limit"
          description: >-
            New clients get no lease once the limit is reached. Find the link with `leasehold frontend-status` and
            raise its `leases_per_link`.

      - alert: LeaseholdAddressConflict
        # A restarted node recounts old conflicts. `increase` would treat them as new, so use `delta`.
        # A node that is catching up also recounts them, so consider only recent leaders.
        # Include frontends: the store misses a conflict that a frontend detects before reporting its own lease.
        expr: |
          max by (job) (
            delta(leasehold_store_conflicts_total{kind="two_clients"}[15m])
            and on (job, instance) max_over_time(leasehold_store_is_leader[15m]) == 1
            or increase(leasehold_frontend_conflicts_total[15m])
          ) > 0
        labels: {severity: critical}
        annotations:
          summary: "An address or prefix in {{ $labels.job }} was assigned to two clients"
          description: >-
            Run `leasehold conflicts` to list the conflicts that the store detected. Check that every frontend
            declared down has really stopped.

  - name: leasehold-store
    rules:
      - alert: LeaseholdDataLost
        expr: max by (job) (leasehold_store_data_lost) == 1
        labels: {severity: critical}
        annotations:
          summary: "The store of {{ $labels.job }} has lost data"
          description: >-
            Do not restart the frontends, which may have the only copy of the leases. Run `leasehold recover`.

      - alert: LeaseholdNoLeader
        # A leader does not detect quorum loss immediately, so also require more than half of the nodes to be up.
        expr: |
          group by (job) (up{job=~"leasehold.*"})
          unless on (job) (
            leasehold_store_is_leader == 1
            and on (job, instance) leasehold_ready == 1
            and on (job) count by (job) (leasehold_store_voters) > max by (job) (leasehold_store_voters) / 2
          )
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The store in {{ $labels.job }} has no leader or has lost quorum"
          description: >-
            Bring enough store nodes back online to restore quorum, or run `leasehold recover` if their data is lost.
            Do not restart the frontends. See docs/guides/recovery.md.

      - alert: LeaseholdNoQuorumMargin
        # Skip stores with one or two nodes, which can never tolerate a failure.
        expr: |
          min by (job) (last_over_time(leasehold_store_quorum_margin[1m])) == 0
          and on (job) leasehold_store_voters > 2
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The store in {{ $labels.job }} will lose quorum if one more node fails"
          description: >-
            Find the unreachable node with `leasehold nodes`, then start or replace it. Do not restart any other
            store node.

      - alert: LeaseholdDiskSlow
        # Above 50 ms, the store increases its timeouts, which slows down leader failover.
        expr: rate(leasehold_store_disk_write_seconds_sum[5m]) / rate(leasehold_store_disk_write_seconds_count[5m]) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Disk writes on {{ $labels.instance }} are taking {{ $value | humanizeDuration }} on average"
          description: Move the data directory to a faster or dedicated disk.

      - alert: LeaseholdDiskHangs
        expr: leasehold_store_disk_hangs == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "Disk writes on {{ $labels.instance }} have stalled"
          description: Check the disk and any storage network. Once writes resume, the node catches up without a restart.

      - alert: LeaseholdDiskFilling
        # Fires before lease history recording stops, which happens at 10% or 1 GiB free, whichever is less.
        expr: |
          leasehold_store_disk_free_bytes / leasehold_store_disk_size_bytes < 0.2
          and leasehold_store_disk_free_bytes < 10 * 2^30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Disk space on {{ $labels.instance }} is low ({{ $value | humanizePercentage }} free)"
          description: Free up space or reduce `keep` under [history]. The store node exits if the disk fills up.

      - alert: LeaseholdBackupOverdue
        expr: leasehold_store_backup_age_seconds > 2 * leasehold_store_backup_interval_seconds
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Store node {{ $labels.instance }} has taken no backup for {{ $value | humanizeDuration }}"
          description: Run `leasehold status --check` for the cause. Check the space and permissions of the backup directory.

      - alert: LeaseholdHistoryFailing
        expr: leasehold_store_history_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Store node {{ $labels.instance }} cannot write its lease history"
          description: Run `leasehold status` for the cause. Check disk space and the history file or syslog destination.

      - alert: LeaseholdHookLagging
        expr: max by (job, hook) (last_over_time(leasehold_hook_lag_seconds[1m])) > 30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Hook {{ $labels.hook }} is behind"
          description: Run `leasehold hooks` for the cause. Fix the receiver before the queue fills and drops events.

      - alert: LeaseholdHookEventsDropped
        # The count is replicated and moves with the leader, so increase() would miss drops around an election.
        expr: |
          max by (job, hook) (last_over_time(leasehold_hook_events_dropped_total[1m]))
          > min by (job, hook) (min_over_time(leasehold_hook_events_dropped_total[60m]))
        labels: {severity: warning}
        annotations:
          summary: "Hook {{ $labels.hook }} has dropped lease events"
          description: Run `leasehold hooks` and fix the receiver, then update it from `leasehold leases`.

      - alert: LeaseholdLookupFailing
        expr: |
          max by (job, lookup) (
            last_over_time(leasehold_lookup_failing[1m]) > 0 or last_over_time(leasehold_lookup_removals_held[1m])
          ) > 0
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Lookup {{ $labels.lookup }} is failing, or has withdrawn many answers at once"
          description: Run `leasehold lookups` and check the outside system. Stored answers still apply.

  - name: leasehold-upkeep
    rules:
      - alert: LeaseholdInvariantViolated
        expr: |
          increase(leasehold_store_invariant_violations_total[60m]) > 0
          or increase(leasehold_frontend_invariant_violations_total[60m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} has found an inconsistency in its lease data"
          description: This is a bug. Run `leasehold conflicts`, take a backup, and report it with the process's log.

      - alert: LeaseholdCertificateExpiresIn30Days
        expr: |
          leasehold_certificate_expiry_timestamp_seconds - time() < 30 * 86400 >= 7 * 86400
          unless leasehold_certificate_renews == 1
        labels: {severity: info}
        annotations:
          summary: &expires "The certificate for {{ $labels.instance }} expires in {{ $value | humanizeDuration }}"
          description: &renew >-
            Run `leasehold certs renew` and install the new files; no restart is needed. If the certificate should
            renew automatically, see the process's log for the cause.

      - alert: LeaseholdCertificateExpiresIn7Days
        expr: |
          leasehold_certificate_expiry_timestamp_seconds - time() < 7 * 86400 >= 86400
          unless leasehold_certificate_renews == 1
        labels: {severity: warning}
        annotations: {summary: *expires, description: *renew}

      - alert: LeaseholdCertificateExpiresIn1Day
        expr: |
          leasehold_certificate_expiry_timestamp_seconds - time() < 86400
          unless leasehold_certificate_renews == 1
        labels: {severity: critical}
        annotations: {summary: *expires, description: *renew}

      - alert: LeaseholdClockWrong
        # Samples are timestamped at the start of a scrape, which can take up to ten seconds.
        expr: abs(leasehold_time_seconds - timestamp(leasehold_time_seconds)) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clock on {{ $labels.instance }} differs from the Prometheus server's by {{ $value | humanizeDuration }}"
          description: >-
            Check time synchronisation on both machines. Certificate validation and the lease history need an accurate
            clock.

      - alert: LeaseholdClockJumped
        expr: increase(leasehold_frontend_clock_jumps_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "Frontend {{ $labels.instance }} detected a clock jump or a machine pause"
          description: Do not pause or snapshot frontend machines. Configure NTP to slew the clock instead of stepping it.

      - alert: LeaseholdNetworkVersionLags
        expr: leasehold_network_version < on (job) group_left max by (job) (leasehold_network_version)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} is using an outdated network configuration (version {{ $value }})"
          description: >-
            Check its connection to the store leader. For a frontend, also check that it is listed in the network
            file.

      - alert: LeaseholdMixedVersions
        expr: count by (job) (group by (job, version) (last_over_time(leasehold_build_info[1m]))) > 1
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "Cluster {{ $labels.job }} is running {{ $value }} different Leasehold versions"
          description: Finish the upgrade. `leasehold nodes` and `leasehold frontends` show the versions.

      - alert: LeaseholdStatusWarns
        # Fires while `leasehold status --check` fails.
        expr: max by (job) (last_over_time(leasehold_health_findings{severity="action"}[1m])) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "Cluster {{ $labels.job }} has health findings that need action"
          description: Run `leasehold status --check` for details and suggested fixes.
