# Alerts for Leasehold: docs/operations/monitoring.md. Each cluster is one job whose name begins with "leasehold".
#
# Some series come only from the store's leader. They move to another instance at an election, and may be absent for a
# scrape. So rules take their last value of a minute, and group by job: `for` goes on counting, and no alert comes twice.
# Such a rule needs a `for` of more than that minute, in which the former leader's last word still counts.
#
# Write spans of time in minutes: scripts/alerts/fire.sh shortens them.
groups:
  - name: leasehold-service
    rules:
      - alert: LeaseholdProcessDown
        expr: up{job=~"leasehold.*"} == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not answer Prometheus"
          description: Start the process. If it runs, look at `listen` under [metrics] and at the firewall.

      - alert: LeaseholdNoFrontendReady
        # Only frontends have leasehold_frontend_draining. `up` is there even if all processes are gone.
        expr: |
          group by (job) (up{job=~"leasehold.*"})
          unless on (job) (leasehold_ready == 1 and on (job, instance) leasehold_frontend_draining)
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "No frontend of {{ $labels.job }} can give a new lease"
          description: Start the frontends. If they run, /readyz of each says what it lacks.

      - alert: LeaseholdPartnerLost
        expr: |
          min by (job, frontend) (last_over_time(leasehold_partner_live[1m])) == 0
          unless on (job, frontend) last_over_time(leasehold_partner_draining[1m]) == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The store does not hear that {{ $labels.frontend }} serves"
          description: Start the frontend, or mend its way to the store. Drain it if it is to stay away.

      - alert: LeaseholdStoreOutOfReach
        expr: leasehold_frontend_store_in_reach == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} does not reach the store"
          description: Leave the frontend running, since it serves nobody after a restart. Bring the store, or the way to it, back.

      - alert: LeaseholdAutonomyRunningOut
        # Unlimited autonomy gives +Inf / +Inf, which is not less than anything.
        expr: |
          min by (job, instance) (leasehold_frontend_autonomy_left_seconds / leasehold_frontend_autonomy_seconds < 0.5)
          and on (job, instance) leasehold_frontend_store_in_reach == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has {{ $value | humanizePercentage }} of its time without the store left"
          description: Bring the store back now. `leasehold frontend-status` says how long each pool lasts.

      - alert: LeaseholdNewClientsUnanswered
        expr: sum by (job, instance) (rate(leasehold_frontend_discards_total{reason=~"ranges_dry|autonomy_ended"}[2m])) > 0
        for: 3m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} has no address that it may give, and leaves clients unanswered"
          description: Bring the store back if it is out of reach. Otherwise `leasehold admin pools` says what is closed.

      - alert: LeaseholdOverloaded
        expr: |
          sum by (job, instance) (
            rate(leasehold_frontend_discards_total{reason=~"overload|waited_too_long"}[2m])
            or rate(leasehold_frontend_datagrams_dropped_total{reason="receive_buffer_full"}[2m])
          ) > 1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} drops {{ $value | humanize }} messages a second"
          description: Find who sends so much. Give the frontend more processor time, or a larger receive buffer.

      - alert: LeaseholdAnswersNotSent
        expr: sum by (job, instance) (rate(leasehold_frontend_answers_unsent_total[2m])) > 0.1
        for: 3m
        labels: {severity: warning}
        annotations:
          summary: "Answers of {{ $labels.instance }} do not leave its machine"
          description: Its log says why. Look at routes, the firewall and the size of the table of neighbours.

  - name: leasehold-leases
    rules:
      - alert: LeaseholdPoolNearlyFull
        expr: |
          min by (job, pool) (last_over_time(leasehold_pool_free_slots[1m]) / last_over_time(leasehold_pool_slots[1m])) < 0.1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "Pool {{ $labels.pool }} has {{ $value | humanizePercentage }} left"
          description: Make the pool larger, or its leases shorter.

      - alert: LeaseholdPoolFull
        expr: min by (job, pool) (last_over_time(leasehold_pool_free_slots[1m])) == 0
        for: 2m
        labels: {severity: critical}
        annotations:
          summary: "Pool {{ $labels.pool }} is full"
          description: Make the pool larger, or add one. If it is full by design, set `renew_only`.

      - alert: LeaseholdLinkCrowded
        expr: leasehold_frontend_crowded_links > 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "A link of {{ $labels.instance }} is near its limit of leases, or at it"
          description: "`leasehold frontend-status` names the link. Raise its `leases_per_link`, or new clients get no lease."

      - alert: LeaseholdAddressConflict
        # A node that restarts counts old conflicts again. Unlike `increase`, `delta` does not take that for growth.
        # A node that catches up counts them too, so only one that has led is believed.
        # Frontends count too: one that reads the record before it has told its own lease leaves the store unaware.
        expr: |
          max by (job) (
            delta(leasehold_store_conflicts_total{kind="two_clients"}[15m])
            and on (job, instance) max_over_time(leasehold_store_is_leader[15m]) == 1
            or increase(leasehold_frontend_conflicts_total[15m])
          ) > 0
        labels: {severity: critical}
        annotations:
          summary: "Two clients of {{ $labels.job }} had one address"
          description: "`leasehold admin conflicts` names those that the store saw. Make sure that no frontend runs which was declared down."

  - name: leasehold-store
    rules:
      - alert: LeaseholdNoLeader
        # A leader notices only after a moment that it has lost its majority. It is believed while most nodes run.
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
          summary: "No store node of {{ $labels.job }} leads a majority"
          description: Bring a majority of the store nodes back. Leave the frontends running.

      - alert: LeaseholdNoQuorumMargin
        # A store of one or two nodes never has a margin.
        expr: |
          min by (job) (last_over_time(leasehold_store_quorum_margin[1m])) == 0
          and on (job) leasehold_store_voters > 2
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: "The store of {{ $labels.job }} stops if one more node fails"
          description: "`leasehold admin nodes` shows which node is missing. Start or replace it, and restart no other."

      - alert: LeaseholdDiskSlow
        # Above 50 ms the store stretches its timings, and replaces a leader later.
        expr: rate(leasehold_store_disk_write_seconds_sum[5m]) / rate(leasehold_store_disk_write_seconds_count[5m]) > 0.05
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "A write of {{ $labels.instance }} takes {{ $value | humanizeDuration }}"
          description: Give the data folder a faster disk, or one of its own.

      - alert: LeaseholdDiskHangs
        expr: leasehold_store_disk_hangs == 1
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: "The disk of {{ $labels.instance }} hangs"
          description: Mend the disk or its storage network. The node then catches up without a restart.

      - alert: LeaseholdDiskFilling
        # The history stops at a tenth or 1 GiB, whichever is less. This comes before that on a disk of any size.
        expr: |
          leasehold_store_disk_free_bytes / leasehold_store_disk_size_bytes < 0.2
          and leasehold_store_disk_free_bytes < 10 * 2^30
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The disk of {{ $labels.instance }} has {{ $value | humanizePercentage }} left"
          description: Free space, or shorten `keep` under [history]. A full disk ends the node.

      - alert: LeaseholdHistoryFailing
        expr: leasehold_store_history_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot write its history"
          description: "`leasehold admin status` says why. Free space, or mend the file or syslog."

  - name: leasehold-upkeep
    rules:
      - alert: LeaseholdCertificateExpiresIn30Days
        expr: leasehold_certificate_expiry_timestamp_seconds - time() < 30 * 86400 >= 7 * 86400
        labels: {severity: info}
        annotations:
          summary: &expires "The certificate of {{ $labels.instance }} has {{ $value | humanizeDuration }} left"
          description: &renew Renew it with `leasehold certs renew`, and put the new files in place. No restart is needed.

      - alert: LeaseholdCertificateExpiresIn7Days
        expr: leasehold_certificate_expiry_timestamp_seconds - time() < 7 * 86400 >= 86400
        labels: {severity: warning}
        annotations: {summary: *expires, description: *renew}

      - alert: LeaseholdCertificateExpiresIn1Day
        expr: leasehold_certificate_expiry_timestamp_seconds - time() < 86400
        labels: {severity: critical}
        annotations: {summary: *expires, description: *renew}

      - alert: LeaseholdClockWrong
        # A scrape is stamped when it begins, and may take ten seconds.
        expr: abs(leasehold_time_seconds - timestamp(leasehold_time_seconds)) > 10
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "The clocks of {{ $labels.instance }} and Prometheus differ by {{ $value | humanizeDuration }}"
          description: Mend the time service of that machine. Certificates and the history depend on it.

      - alert: LeaseholdClockJumped
        expr: increase(leasehold_frontend_clock_jumps_total[10m]) > 0
        labels: {severity: warning}
        annotations:
          summary: "The machine of {{ $labels.instance }} was paused, or its clock was set"
          description: Do not pause or snapshot the machine of a frontend. Have its time service slew the clock.

      - alert: LeaseholdNetworkVersionLags
        expr: leasehold_network_version < on (job) group_left max by (job) (leasehold_network_version)
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} still uses version {{ $value }} of the network"
          description: Mend its way to the store's leader. A frontend must be named in the network file.

      - alert: LeaseholdMixedVersions
        expr: count by (job) (group by (job, version) (last_over_time(leasehold_build_info[1m]))) > 1
        for: 30m
        labels: {severity: info}
        annotations:
          summary: "{{ $labels.job }} runs {{ $value }} versions of the program"
          description: Finish the upgrade. `leasehold admin nodes` and `leasehold admin frontends` show the versions.

      - alert: LeaseholdStatusWarns
        # This covers what has no metric of its own, such as a link that a frontend does not serve.
        expr: max by (job) (last_over_time(leasehold_warnings[1m])) > 0
        for: 15m
        labels: {severity: info}
        annotations:
          summary: "The store of {{ $labels.job }} has warnings"
          description: "`leasehold admin status --check` says what they are, and what helps."
