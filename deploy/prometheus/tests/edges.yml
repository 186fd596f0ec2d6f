# Synthetic series for edge cases that a recorded run may not cover.
rule_files: [../alerts.yml]
evaluation_interval: 15s
tests:
  - name: an election lasting two scrapes neither resets nor duplicates a pending alert
    interval: 15s
    input_series:
      - {series: 'leasehold_pool_slots{job="leasehold",instance="store-1",pool="lan"}', values: 100x8 stale}
      - {series: 'leasehold_pool_free_slots{job="leasehold",instance="store-1",pool="lan"}', values: 5x8 stale}
      - {series: 'leasehold_pool_slots{job="leasehold",instance="store-2",pool="lan"}', values: _x11 100x20}
      - {series: 'leasehold_pool_free_slots{job="leasehold",instance="store-2",pool="lan"}', values: _x11 4x20}
      - {series: 'leasehold_pool_slots{job="leasehold-north",instance="store-9",pool="lan"}', values: 1.8446744073709552e19x30}
      - {series: 'leasehold_pool_free_slots{job="leasehold-north",instance="store-9",pool="lan"}', values: 1.8446744073709552e19x30}
    alert_rule_test:
      - {alertname: LeaseholdPoolNearlyFull, eval_time: 4m45s, exp_alerts: []}
      - alertname: LeaseholdPoolNearlyFull
        eval_time: 5m
        exp_alerts:
          - exp_labels: {job: leasehold, pool: lan, severity: warning}
            exp_annotations:
              summary: Pool lan is nearly full (4% free)
              description: Enlarge the pool or shorten its lease lifetimes.

  - name: draining a frontend suppresses its alert, but not for a frontend with the same name in another cluster
    interval: 15s
    input_series:
      - {series: 'leasehold_partner_live{job="leasehold",instance="store-1",frontend="fe-a"}', values: 0x20}
      - {series: 'leasehold_partner_draining{job="leasehold",instance="store-1",frontend="fe-a"}', values: 1x20}
      - {series: 'leasehold_partner_live{job="leasehold-north",instance="store-9",frontend="fe-a"}', values: 0x20}
      - {series: 'leasehold_partner_draining{job="leasehold-north",instance="store-9",frontend="fe-a"}', values: 0x20}
    promql_expr_test:
      - expr: count by (alertname, alertstate, job) (ALERTS)
        eval_time: 4m
        exp_samples: [{labels: '{alertname="LeaseholdPartnerLost",alertstate="firing",job="leasehold-north"}', value: 1}]

  - name: unlimited autonomy does not run out
    interval: 15s
    input_series:
      - {series: 'leasehold_frontend_store_in_reach{job="leasehold",instance="fe-a"}', values: 0x20}
      - {series: 'leasehold_frontend_autonomy_seconds{job="leasehold",instance="fe-a",pool="lan"}', values: Inf Inf Inf Inf Inf Inf Inf Inf Inf}
      - {series: 'leasehold_frontend_autonomy_left_seconds{job="leasehold",instance="fe-a",pool="lan"}', values: Inf Inf Inf Inf Inf Inf Inf Inf Inf}
    alert_rule_test:
      - {alertname: LeaseholdAutonomyRunningOut, eval_time: 2m, exp_alerts: []}

  - name: old conflicts replayed during a restart or catch-up do not fire an alert
    interval: 15s
    input_series:
      - {series: 'leasehold_store_conflicts_total{job="leasehold",instance="store-1",kind="two_clients"}', values: 3x8 stale 1x10}
      - {series: 'leasehold_store_is_leader{job="leasehold",instance="store-1"}', values: 1x8 stale 1x10}
      - {series: 'leasehold_store_conflicts_total{job="leasehold",instance="store-2",kind="two_clients"}', values: 0x8 3x11}
      - {series: 'leasehold_store_is_leader{job="leasehold",instance="store-2"}', values: 0x20}
    alert_rule_test:
      - {alertname: LeaseholdAddressConflict, eval_time: 4m, exp_alerts: []}

  - name: a short-lived certificate fires an alert only if its renewal is overdue
    interval: 15s
    input_series:
      - {series: 'leasehold_certificate_expiry_timestamp_seconds{job="leasehold",instance="fe-a"}', values: 3600x8}
      - {series: 'leasehold_certificate_renews{job="leasehold",instance="fe-a"}', values: 1x4 0x3}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 1m, exp_samples: []}
      - expr: count by (alertname) (ALERTS)
        eval_time: 2m
        exp_samples: [{labels: '{alertname="LeaseholdCertificateExpiresIn1Day"}', value: 1}]

  - name: only findings that need action fire an alert
    interval: 1m
    input_series:
      - {series: 'leasehold_health_findings{job="leasehold",code="ranges_closed",severity="info"}', values: 258x20}
      - {series: 'leasehold_health_findings{job="leasehold-north",code="ca_expiring",severity="action"}', values: 1x20}
    promql_expr_test:
      - expr: count by (alertname, alertstate, job) (ALERTS)
        eval_time: 16m
        exp_samples: [{labels: '{alertname="LeaseholdStatusWarns",alertstate="firing",job="leasehold-north"}', value: 1}]

  - name: hook alerts span a leader change, and old drops do not fire one
    interval: 15s
    input_series:
      - {series: 'leasehold_hook_lag_seconds{job="leasehold",instance="store-1",hook="billing"}', values: 0+15x12 stale}
      - {series: 'leasehold_hook_lag_seconds{job="leasehold",instance="store-2",hook="billing"}', values: _x14 210+15x14}
      - {series: 'leasehold_hook_events_dropped_total{job="leasehold",instance="store-1",hook="billing"}', values: 7x12 stale}
      - {series: 'leasehold_hook_events_dropped_total{job="leasehold",instance="store-2",hook="billing"}', values: _x14 9x14}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="LeaseholdHookLagging"}', value: 1}
          - {labels: '{alertname="LeaseholdHookEventsDropped"}', value: 1}

  - name: an invariant violation fires for its process, and held removals fire without a failure
    interval: 15s
    input_series:
      - {series: 'leasehold_store_invariant_violations_total{job="leasehold",instance="store-1"}', values: 0x12 1x14}
      - {series: 'leasehold_frontend_invariant_violations_total{job="leasehold",instance="fe-a"}', values: 0x12 3x14}
      - {series: 'leasehold_frontend_invariant_violations_total{job="leasehold",instance="fe-b"}', values: 0x26}
      - {series: 'leasehold_lookup_failing{job="leasehold",instance="store-1",lookup="crm"}', values: 0x26}
      - {series: 'leasehold_lookup_removals_held{job="leasehold",instance="store-1",lookup="crm"}', values: 9x26}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 3m, exp_samples: []}
      - expr: count by (alertname) (ALERTS{alertstate="firing"})
        eval_time: 6m
        exp_samples:
          - {labels: '{alertname="LeaseholdInvariantViolated"}', value: 2}
          - {labels: '{alertname="LeaseholdLookupFailing"}', value: 1}

  - name: a full pool stops firing once another pool serves its clients
    interval: 1m
    input_series:
      - {series: 'leasehold_pool_slots{job="leasehold",pool="lan"}', values: 100x12}
      - {series: 'leasehold_pool_free_slots{job="leasehold",pool="lan"}', values: 0x12}
      - {series: 'leasehold_health_findings{job="leasehold",code="pool_full",severity="action"}', values: 1x7 0x4}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertstate="firing"})', eval_time: 6m, exp_samples: [{labels: '{}', value: 2}]}
      - {expr: ALERTS, eval_time: 10m, exp_samples: []}
