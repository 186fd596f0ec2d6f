# Written by `scripts/alerts/fire.sh PROGRAM --record`: the series of a real run, and the alerts that fired in it.
rule_files: [../alerts.yml]
evaluation_interval: 15s
tests:
  - interval: 15s
    promql_expr_test:
      # A drained frontend and another leader fire nothing. Nor does the healthy cluster.
      - expr: 'count_over_time(ALERTS{alertstate="firing"}[1d])'
        eval_time: 390s
        exp_samples: []
      - expr: 'count_over_time(ALERTS{alertstate="firing",job!="leasehold"}[1d])'
        eval_time: 2955s
        exp_samples: []
      # Before and after: the clock of fe-b is set a minute ahead
      - expr: 'ALERTS{alertname="LeaseholdClockJumped",alertstate="firing"}'
        eval_time: 390s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdClockJumped",alertstate="firing"}'
        eval_time: 480s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdClockJumped",alertstate="firing",instance="fe-b",job="leasehold",severity="warning"}', value: 1}
      # Before and after: store-2 gets a certificate for 20 days
      - expr: 'ALERTS{alertname="LeaseholdCertificateExpiresIn30Days",alertstate="firing"}'
        eval_time: 390s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdCertificateExpiresIn30Days",alertstate="firing"}'
        eval_time: 480s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdCertificateExpiresIn30Days",alertstate="firing",instance="store-2",job="leasehold",severity="info"}', value: 1}
      # Before and after: store-3 gets one for 5 days
      - expr: 'ALERTS{alertname="LeaseholdCertificateExpiresIn7Days",alertstate="firing"}'
        eval_time: 390s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdCertificateExpiresIn7Days",alertstate="firing"}'
        eval_time: 465s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdCertificateExpiresIn7Days",alertstate="firing",instance="store-3",job="leasehold",severity="warning"}', value: 1}
      # Before and after: fe-a gets one for a day
      - expr: 'ALERTS{alertname="LeaseholdCertificateExpiresIn1Day",alertstate="firing"}'
        eval_time: 390s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdCertificateExpiresIn1Day",alertstate="firing"}'
        eval_time: 465s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdCertificateExpiresIn1Day",alertstate="firing",instance="fe-a",job="leasehold",severity="critical"}', value: 1}
      # Before and after: 19 clients in a pool of 20
      - expr: 'ALERTS{alertname="LeaseholdPoolNearlyFull",alertstate="firing"}'
        eval_time: 390s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdPoolNearlyFull",alertstate="firing"}'
        eval_time: 795s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdPoolNearlyFull",alertstate="firing",job="leasehold",pool="guests",severity="warning"}', value: 1}
      # Before and after: 7 clients on a link that may have 8 leases
      - expr: 'ALERTS{alertname="LeaseholdLinkCrowded",alertstate="firing"}'
        eval_time: 390s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdLinkCrowded",alertstate="firing"}'
        eval_time: 600s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdLinkCrowded",alertstate="firing",instance="fe-a",job="leasehold",severity="warning"}', value: 1}
          - {labels: 'ALERTS{alertname="LeaseholdLinkCrowded",alertstate="firing",instance="fe-b",job="leasehold",severity="warning"}', value: 1}
      # Before and after: the clock of fe-b is set a minute ahead
      - expr: 'ALERTS{alertname="LeaseholdClockWrong",alertstate="firing"}'
        eval_time: 390s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdClockWrong",alertstate="firing"}'
        eval_time: 765s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdClockWrong",alertstate="firing",instance="fe-b",job="leasehold",severity="warning"}', value: 1}
      # Before and after: each write of store-2 takes 100 ms
      - expr: 'ALERTS{alertname="LeaseholdDiskSlow",alertstate="firing"}'
        eval_time: 525s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdDiskSlow",alertstate="firing"}'
        eval_time: 1080s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdDiskSlow",alertstate="firing",instance="store-2",job="leasehold",severity="warning"}', value: 1}
      # Before and after: a file leaves 40 of 512 MiB on the disk of store-3
      - expr: 'ALERTS{alertname="LeaseholdDiskFilling",alertstate="firing"}'
        eval_time: 525s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdDiskFilling",alertstate="firing"}'
        eval_time: 900s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdDiskFilling",alertstate="firing",instance="store-3",job="leasehold",severity="warning"}', value: 1}
      # Before and after: a file leaves 40 of 512 MiB on the disk of store-3
      - expr: 'ALERTS{alertname="LeaseholdHistoryFailing",alertstate="firing"}'
        eval_time: 525s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdHistoryFailing",alertstate="firing"}'
        eval_time: 915s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdHistoryFailing",alertstate="firing",instance="store-3",job="leasehold",severity="warning"}', value: 1}
      # Before and after: more clients come to that pool
      - expr: 'ALERTS{alertname="LeaseholdPoolFull",alertstate="firing"}'
        eval_time: 1095s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdPoolFull",alertstate="firing"}'
        eval_time: 1290s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdPoolFull",alertstate="firing",job="leasehold",pool="guests",severity="critical"}', value: 1}
      # Before and after: the writes of store-2 hang
      - expr: 'ALERTS{alertname="LeaseholdDiskHangs",alertstate="firing"}'
        eval_time: 1095s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdDiskHangs",alertstate="firing"}'
        eval_time: 1260s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdDiskHangs",alertstate="firing",instance="store-2",job="leasehold",severity="critical"}', value: 1}
      # Before and after: fe-a stands still half of the time, at 1,000 clients a second
      - expr: 'ALERTS{alertname="LeaseholdOverloaded",alertstate="firing"}'
        eval_time: 1305s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdOverloaded",alertstate="firing"}'
        eval_time: 1575s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdOverloaded",alertstate="firing",instance="fe-a",job="leasehold",severity="warning"}', value: 1}
      # Before and after: the firewall refuses the answers of fe-a
      - expr: 'ALERTS{alertname="LeaseholdAnswersNotSent",alertstate="firing"}'
        eval_time: 1620s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdAnswersNotSent",alertstate="firing"}'
        eval_time: 1875s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdAnswersNotSent",alertstate="firing",instance="fe-a",job="leasehold",severity="warning"}', value: 1}
      # Before and after: fe-b loses the store, since its certificate is revoked
      - expr: 'ALERTS{alertname="LeaseholdPartnerLost",alertstate="firing"}'
        eval_time: 1935s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdPartnerLost",alertstate="firing"}'
        eval_time: 2130s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdPartnerLost",alertstate="firing",frontend="fe-b",job="leasehold",severity="warning"}', value: 1}
      # Before and after: fe-b loses the store, since its certificate is revoked
      - expr: 'ALERTS{alertname="LeaseholdStoreOutOfReach",alertstate="firing"}'
        eval_time: 1935s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdStoreOutOfReach",alertstate="firing"}'
        eval_time: 2145s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdStoreOutOfReach",alertstate="firing",instance="fe-b",job="leasehold",severity="warning"}', value: 1}
      # Before and after: the same, with an autonomy of 40 s
      - expr: 'ALERTS{alertname="LeaseholdAutonomyRunningOut",alertstate="firing"}'
        eval_time: 1935s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdAutonomyRunningOut",alertstate="firing"}'
        eval_time: 2385s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdAutonomyRunningOut",alertstate="firing",instance="fe-b",job="leasehold",severity="critical"}', value: 1}
      # Before and after: the same, and the network is changed
      - expr: 'ALERTS{alertname="LeaseholdNetworkVersionLags",alertstate="firing"}'
        eval_time: 1965s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdNetworkVersionLags",alertstate="firing"}'
        eval_time: 2340s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdNetworkVersionLags",alertstate="firing",instance="fe-b",job="leasehold",severity="warning"}', value: 1}
      # Before and after: the same, and 300 clients use up the reserve of fe-b
      - expr: 'ALERTS{alertname="LeaseholdNewClientsUnanswered",alertstate="firing"}'
        eval_time: 1965s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdNewClientsUnanswered",alertstate="firing"}'
        eval_time: 2295s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdNewClientsUnanswered",alertstate="firing",instance="fe-b",job="leasehold",severity="critical"}', value: 1}
      # Before and after: fe-b is declared down but runs, and its lease is freed
      - expr: 'ALERTS{alertname="LeaseholdAddressConflict",alertstate="firing"}'
        eval_time: 2400s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdAddressConflict",alertstate="firing"}'
        eval_time: 2565s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdAddressConflict",alertstate="firing",job="leasehold",severity="critical"}', value: 1}
      # Before and after: 19 clients in a pool of 20
      - expr: 'ALERTS{alertname="LeaseholdStatusWarns",alertstate="firing"}'
        eval_time: 390s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdStatusWarns",alertstate="firing"}'
        eval_time: 1380s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdStatusWarns",alertstate="firing",job="leasehold",severity="info"}', value: 1}
      # Before and after: store-1 runs a copy of the program with another version
      - expr: 'ALERTS{alertname="LeaseholdMixedVersions",alertstate="firing"}'
        eval_time: 375s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdMixedVersions",alertstate="firing"}'
        eval_time: 2265s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdMixedVersions",alertstate="firing",job="leasehold",severity="info"}', value: 1}
      # Before and after: a follower is killed
      - expr: 'ALERTS{alertname="LeaseholdProcessDown",alertstate="firing"}'
        eval_time: 2580s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdProcessDown",alertstate="firing"}'
        eval_time: 2775s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdProcessDown",alertstate="firing",instance="store-1",job="leasehold",severity="warning"}', value: 1}
      # Before and after: a follower is killed
      - expr: 'ALERTS{alertname="LeaseholdNoQuorumMargin",alertstate="firing"}'
        eval_time: 2580s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdNoQuorumMargin",alertstate="firing"}'
        eval_time: 2805s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdNoQuorumMargin",alertstate="firing",job="leasehold",severity="warning"}', value: 1}
      # Before and after: the other follower is killed too
      - expr: 'ALERTS{alertname="LeaseholdNoLeader",alertstate="firing"}'
        eval_time: 2820s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdNoLeader",alertstate="firing"}'
        eval_time: 2940s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdNoLeader",alertstate="firing",job="leasehold",severity="critical"}', value: 1}
      # Before and after: both frontends are killed
      - expr: 'ALERTS{alertname="LeaseholdNoFrontendReady",alertstate="firing"}'
        eval_time: 2820s
        exp_samples: []
      - expr: 'ALERTS{alertname="LeaseholdNoFrontendReady",alertstate="firing"}'
        eval_time: 2955s
        exp_samples:
          - {labels: 'ALERTS{alertname="LeaseholdNoFrontendReady",alertstate="firing",job="leasehold",severity="critical"}', value: 1}
    input_series:
      - series: 'leasehold_partner_draining{frontend="calm-fe",instance="calm-store",job="leasehold-calm"}'
        values: _ 0+0x197
      - series: 'leasehold_partner_draining{frontend="fe-a",instance="store-1",job="leasehold"}'
        values: _ 0+0x25 _ 0+0x6 stale _x163
      - series: 'leasehold_partner_draining{frontend="fe-a",instance="store-3",job="leasehold"}'
        values: _x36 0+0x162
      - series: 'leasehold_partner_draining{frontend="fe-b",instance="store-1",job="leasehold"}'
        values: _ 0 1 1+0x20 0+0x2 _ 0+0x6 stale _x163
      - series: 'leasehold_partner_draining{frontend="fe-b",instance="store-3",job="leasehold"}'
        values: _x36 0+0x162
      - series: 'leasehold_partner_live{frontend="calm-fe",instance="calm-store",job="leasehold-calm"}'
        values: _ 1+0x197
      - series: 'leasehold_partner_live{frontend="fe-a",instance="store-1",job="leasehold"}'
        values: _ 1+0x25 _ 1+0x6 stale _x163
      - series: 'leasehold_partner_live{frontend="fe-a",instance="store-3",job="leasehold"}'
        values: _x36 1+0x153 0+0x8
      - series: 'leasehold_partner_live{frontend="fe-b",instance="store-1",job="leasehold"}'
        values: _ 1 0 0+0x20 1+0x2 _ 1+0x6 stale _x163
      - series: 'leasehold_partner_live{frontend="fe-b",instance="store-3",job="leasehold"}'
        values: _x36 1+0x95 0+0x36 1+0x20 0+0x8
      - series: 'leasehold_certificate_expiry_timestamp_seconds{instance="calm-fe",job="leasehold-calm"}'
        values: _ 31535992+0x197
      - series: 'leasehold_certificate_expiry_timestamp_seconds{instance="calm-store",job="leasehold-calm"}'
        values: _ 31535992+0x197
      - series: 'leasehold_certificate_expiry_timestamp_seconds{instance="fe-a",job="leasehold"}'
        values: _ 31535992+0x27 86427+0x160 stale _x8
      - series: 'leasehold_certificate_expiry_timestamp_seconds{instance="fe-b",job="leasehold"}'
        values: _ 31535992+0x166 31536167+0x21 stale _x8
      - series: 'leasehold_certificate_expiry_timestamp_seconds{instance="store-1",job="leasehold"}'
        values: _ 31535992+0x25 _ 31535992+0x6 stale _ 31535992+0x136 stale _x24
      - series: 'leasehold_certificate_expiry_timestamp_seconds{instance="store-2",job="leasehold"}'
        values: _ 31535992+0x27 1728027+0x160 stale _x8
      - series: 'leasehold_certificate_expiry_timestamp_seconds{instance="store-3",job="leasehold"}'
        values: _ 31535992+0x27 432027+0x169
      - series: 'leasehold_frontend_clock_jumps_total{instance="calm-fe",job="leasehold-calm"}'
        values: _ 0+0x197
      - series: 'leasehold_frontend_clock_jumps_total{instance="fe-a",job="leasehold"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_clock_jumps_total{instance="fe-b",job="leasehold"}'
        values: _ 0+0x27 1+0x160 stale _x8
      - series: 'leasehold_frontend_conflicts_total{instance="calm-fe",job="leasehold-calm"}'
        values: _ 0+0x197
      - series: 'leasehold_frontend_conflicts_total{instance="fe-a",job="leasehold"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_conflicts_total{instance="fe-b",job="leasehold"}'
        values: _ 0+0x167 1+0x20 stale _x8
      - series: 'leasehold_frontend_crowded_links{instance="calm-fe",job="leasehold-calm"}'
        values: _ 0+0x197
      - series: 'leasehold_frontend_crowded_links{instance="fe-a",job="leasehold"}'
        values: _ 0+0x27 1+0x160 stale _x8
      - series: 'leasehold_frontend_crowded_links{instance="fe-b",job="leasehold"}'
        values: _ 0+0x27 1+0x160 stale _x8
      - series: 'leasehold_frontend_draining{instance="calm-fe",job="leasehold-calm"}'
        values: _ 0+0x197
      - series: 'leasehold_frontend_draining{instance="fe-a",job="leasehold"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_draining{instance="fe-b",job="leasehold"}'
        values: _ 0 1 1+0x21 0+0x164 stale _x8
      - series: 'leasehold_frontend_store_in_reach{instance="calm-fe",job="leasehold-calm"}'
        values: _ 1+0x197
      - series: 'leasehold_frontend_store_in_reach{instance="fe-a",job="leasehold"}'
        values: _ 1+0x26 0 1 1+0x5 0 1 1+0x151 stale _x8
      - series: 'leasehold_frontend_store_in_reach{instance="fe-b",job="leasehold"}'
        values: _ 1+0x26 0 1 1+0x5 0 1 1+0x93 0+0x36 1+0x20 stale _x8
      - series: 'leasehold_network_version{instance="calm-fe",job="leasehold-calm"}'
        values: _ 1+0x197
      - series: 'leasehold_network_version{instance="calm-store",job="leasehold-calm"}'
        values: _ 1+0x197
      - series: 'leasehold_network_version{instance="fe-a",job="leasehold"}'
        values: _ 1+0x132 2+0x55 stale _x8
      - series: 'leasehold_network_version{instance="fe-b",job="leasehold"}'
        values: _ 1+0x167 2+0x20 stale _x8
      - series: 'leasehold_network_version{instance="store-1",job="leasehold"}'
        values: _ 1+0x25 _ 1+0x6 stale _ 1+0x95 2+0x40 stale _x24
      - series: 'leasehold_network_version{instance="store-2",job="leasehold"}'
        values: _ 1+0x131 2+0x56 stale _x8
      - series: 'leasehold_network_version{instance="store-3",job="leasehold"}'
        values: _ 1+0x132 2+0x64
      - series: 'leasehold_ready{instance="calm-fe",job="leasehold-calm"}'
        values: _ 1+0x197
      - series: 'leasehold_ready{instance="calm-store",job="leasehold-calm"}'
        values: _ 1+0x197
      - series: 'leasehold_ready{instance="fe-a",job="leasehold"}'
        values: _ 1+0x188 stale _x8
      - series: 'leasehold_ready{instance="fe-b",job="leasehold"}'
        values: _ 1 0 0+0x21 1+0x164 stale _x8
      - series: 'leasehold_ready{instance="store-1",job="leasehold"}'
        values: _ 1+0x25 _ 1+0x6 stale _ 1+0x136 stale _x24
      - series: 'leasehold_ready{instance="store-2",job="leasehold"}'
        values: _ 1+0x188 stale _x8
      - series: 'leasehold_ready{instance="store-3",job="leasehold"}'
        values: _ 1+0x190 0+0x6
      - series: 'leasehold_store_disk_free_bytes{instance="calm-store",job="leasehold-calm"}'
        values: _ 478150656+0x197
      - series: 'leasehold_store_disk_free_bytes{instance="store-1",job="leasehold"}'
        values: _ 478150656 505413632 477102080+0x23 _ 505413632 477102080 477102080+0x4 stale _ 505413632 477102080 477102080+0x134 stale _x24
      - series: 'leasehold_store_disk_free_bytes{instance="store-2",job="leasehold"}'
        values: _ 478150656+0x188 stale _x8
      - series: 'leasehold_store_disk_free_bytes{instance="store-3",job="leasehold"}'
        values: _ 478150656+0x35 399507456 62914560 41943040+0x37 478150656+0x121
      - series: 'leasehold_store_disk_hangs{instance="calm-store",job="leasehold-calm"}'
        values: _ 0+0x197
      - series: 'leasehold_store_disk_hangs{instance="store-1",job="leasehold"}'
        values: _ 0+0x25 _ 0+0x6 stale _ 0+0x136 stale _x24
      - series: 'leasehold_store_disk_hangs{instance="store-2",job="leasehold"}'
        values: _ 0+0x76 1+0x10 0+0x100 stale _x8
      - series: 'leasehold_store_disk_hangs{instance="store-3",job="leasehold"}'
        values: _ 0+0x197
      - series: 'leasehold_store_disk_size_bytes{instance="calm-store",job="leasehold-calm"}'
        values: _ 536870912+0x197
      - series: 'leasehold_store_disk_size_bytes{instance="store-1",job="leasehold"}'
        values: _ 536870912+0x25 _ 536870912+0x6 stale _ 536870912+0x136 stale _x24
      - series: 'leasehold_store_disk_size_bytes{instance="store-2",job="leasehold"}'
        values: _ 536870912+0x188 stale _x8
      - series: 'leasehold_store_disk_size_bytes{instance="store-3",job="leasehold"}'
        values: _ 536870912+0x197
      - series: 'leasehold_store_disk_write_seconds_count{instance="calm-store",job="leasehold-calm"}'
        values: _ 18 20 26+6x195
      - series: 'leasehold_store_disk_write_seconds_count{instance="store-1",job="leasehold"}'
        values: _ 30 17 38 60 80 102 122 144 165 187 208 230 250 272 293 315 336 358 379 401 422 443 463 494 514 536 _ 48 85 114 134 156 176 197 stale _ 19 41 61 83 104 125 145 167 188 210 231 253 274 296 317 339 360+21x2 424 445 467 488 510 531 553+21x3 638 659 681 702 724 745 767 788 811 837 862+22x2 927+22x5 1058 1081 1102 1124 1145 1407 1678 1982 2229 2505 2759 2989 3203 3435 3675 3926 4161 4379 4618 4859 5091 5329 5586 5853 6117 6220 6232 6254 6275 6295 6318 6339 6361 6382 6405 6427 6448 6470 6491 6499 6514 6536 6559 6585 6606 6628 6649 6651 6655 6656 6658 6662 6664 6670 6672+1x2 6680 6683 6684 6685 6685 6686 6691 6692 6695 6698 6699 6700 6705 6707 6711 6714 6716 6717 6719 6733 6762+21x5 6895 6917 6938 6960 6981 7003 stale _x24
      - series: 'leasehold_store_disk_write_seconds_count{instance="store-2",job="leasehold"}'
        values: _ 29 41 63 85 105 127 147 169 190 212 233 255 275 297 318 340 361 383 404 426 447 468 488 517 537 559 580 609 651 686 706 727 747+21x2 806 821 831+10x4 880+10x7 959+10x7 1038+10x9 1137+10x6 1199+0x12 1201 1237 1555 1808 2050 2359 2644 2839 3098 3377 3647 3894 4157 4378 4641 4888 5108 5354 5630 5905 6181 6294 6302 6323 6345 6368 6387 6411 6432 6453 6476 6498 6519 6541 6562 6575 6585 6606 6629 6655 6676 6698 6719 6728 6731+1x2 6738+2x2 6748 6748 6750 6756 6758 6760 6760 6761 6761 6766 6768 6770 6773 6775 6775 6780 6782 6786 6789 6792 6793 6794 6803 6833 6854+21x5 6988 7010 7031 7054 7075 7097 7118 7140 7161+21x2 7225 7246 7268 7289 7311 7332 7354 7375 7397 7418 stale _x8
      - series: 'leasehold_store_disk_write_seconds_count{instance="store-3",job="leasehold"}'
        values: _ 31 38 61+21x5 188 209 231+21x3 316 337 359 380 402 423 445 465 486 515 535 557 578 601 647 684 704 725 745+21x2 800 825 846+21x2 910 930 951 972 994 1015 1037 1058 1080 1101 1123 1144 1166 1186 1208 1229 1251 1272 1294 1315 1337 1358 1380 1400 1422 1443 1465 1486 1508 1529 1551 1572 1594 1615 1638 1667 1690 1712 1733+22x5 1864 1887 1908 1930 1951 1964 2315 2605 2910 3241 3555 3784 4069 4357 4646 4902 5157 5402 5707 5973 6209 6476 6760 7041 7321 7433 7442 7463 7485 7505 7527 7549 7572 7593 7615 7636 7658 7679 7701 7718 7723 7744 7768 7794 7815 7837 7858 7870 7871 7875 7875 7881 7883 7884 7891 7891 7893+4x2 7903 7903 7904 7904 7908 7911 7913 7916 7918 7918 7921+4x2 7932 7935 7936 7937 7942 7970 7993+21x5 8128 8150 8171 8193 8214 8236 8257+21x4 8363+21x3 8448 8469 8491+21x3 8577+0x8
      - series: 'leasehold_store_disk_write_seconds_sum{instance="calm-store",job="leasehold-calm"}'
        values: _ 0+0x4 0.01+0x11 0.02+0x10 0.03+0x10 0.04+0x11 0.05+0x11 0.06+0x11 0.07+0x11 0.08+0x11 0.09+0x12 0.1+0x12 0.11+0x10 0.12+0x9 0.13+0x10 0.14+0x11 0.15+0x10 0.16+0x10 0.17+0x6
      - series: 'leasehold_store_disk_write_seconds_sum{instance="store-1",job="leasehold"}'
        values: _ 0 0.04 0.05+0x2 0.07 0.08 0.1 0.11 0.11 0.12 0.12 0.13 0.13 0.15 0.15 0.16+0x2 0.17 0.17 0.18 0.19+0x2 0.2 _ 0.02 0.02 0.03 0.03 0.04+0x2 stale _ 0.03+0x2 0.04+0x3 0.05+0x2 0.06+0x2 0.07+0x2 0.08+0x3 0.09+0x3 0.1+0x2 0.11+0x3 0.12+0x2 0.13+0x2 0.14+0x2 0.15+0x2 0.16+0x2 0.17+0x2 0.18+0x2 0.19 0.2 0.22 0.25 0.26 0.28 0.31 0.33 0.35 0.37 0.39 0.41 0.43 0.45 0.47 0.49 0.5 0.53 0.55 0.57 0.58 0.59 0.6+0x3 0.61+0x2 0.62+0x3 0.63+0x4 0.64+0x2 0.65+0x16 0.66+0x15 0.67 0.67 0.68+0x2 0.69+0x2 0.7+0x2 stale _x24
      - series: 'leasehold_store_disk_write_seconds_sum{instance="store-2",job="leasehold"}'
        values: _ 0 0 0.01+0x2 0.02+0x2 0.03+0x4 0.04+0x2 0.05 0.05 0.06+0x3 0.07+0x2 0.08+0x2 0.09 0.09 0.1+0x3 0.11 0.11 0.51 1.53 2.53 3.54 4.55 5.56 6.47 7.48 8.48 9.5 10.5 11.51 12.52 13.53 14.44 15.45 16.46 17.48 18.49 19.5 20.51 21.52 22.43 23.44 24.45 25.46 26.46 27.47 28.48 29.48 30.49 31.49 32.4 33.41 34.43 35.43 36.44 37.44 38.44 38.65+0x12 52.27 52.27 52.29 52.31 52.33 52.35 52.37 52.39 52.41 52.43 52.45 52.46 52.48 52.49 52.51 52.53 52.54 52.57 52.58 52.59 52.61 52.62 52.63+0x2 52.64+0x2 52.65+0x3 52.66+0x4 52.67+0x2 52.68+0x6 52.69+0x25 52.7+0x2 52.71+0x3 52.72+0x3 52.73+0x3 52.74+0x3 52.75+0x5 52.76+0x2 stale _x8
      - series: 'leasehold_store_disk_write_seconds_sum{instance="store-3",job="leasehold"}'
        values: _ 0 0 0.01+0x3 0.02 0.02 0.03+0x2 0.04 0.04 0.05+0x3 0.06+0x3 0.07 0.07 0.08+0x2 0.09 0.09 0.1+0x2 0.11+0x2 0.12+0x2 0.13+0x2 0.14 0.15 0.15 0.17 0.18 0.19 0.2 0.2 0.21 0.22 0.23+0x2 0.24+0x2 0.25+0x2 0.26+0x3 0.27 0.28 0.28 0.29 0.29 0.3+0x2 0.31 0.31 0.32 0.33 0.34 0.35+0x2 0.36+0x2 0.37+0x2 0.38 0.38 0.39+0x2 0.42 0.45 0.48 0.5 0.53 0.57 0.59 0.62 0.63 0.66 0.71 0.73 0.76 0.78 0.81 0.83 0.85 0.87 0.89 0.91 0.91 0.92 0.92 0.93+0x2 0.94 0.94 0.95+0x3 0.96+0x2 0.97+0x2 0.98+0x2 0.99+0x6 1+0x17 1.01+0x5 1.02 1.02 1.03 1.04 1.04 1.05 1.05 1.06+0x2 1.07 1.08+0x3 1.09+0x2 1.1+0x3 1.11+0x4 1.12+0x8
      - series: 'leasehold_store_history_failing{instance="calm-store",job="leasehold-calm"}'
        values: _ 0+0x197
      - series: 'leasehold_store_history_failing{instance="store-1",job="leasehold"}'
        values: _ 0+0x25 _ 0+0x6 stale _ 0+0x136 stale _x24
      - series: 'leasehold_store_history_failing{instance="store-2",job="leasehold"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_store_history_failing{instance="store-3",job="leasehold"}'
        values: _ 0+0x37 1+0x37 0+0x121
      - series: 'leasehold_store_is_leader{instance="calm-store",job="leasehold-calm"}'
        values: _ 1+0x197
      - series: 'leasehold_store_is_leader{instance="store-1",job="leasehold"}'
        values: _ 1+0x25 _ 1+0x6 stale _ 0+0x136 stale _x24
      - series: 'leasehold_store_is_leader{instance="store-2",job="leasehold"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_store_is_leader{instance="store-3",job="leasehold"}'
        values: _ 0+0x34 1+0x155 0+0x6
      - series: 'leasehold_store_quorum_margin{instance="calm-store",job="leasehold-calm"}'
        values: _ 0+0x197
      - series: 'leasehold_store_quorum_margin{instance="store-1",job="leasehold"}'
        values: _ 1+0x25 _ 1+0x6 stale _x163
      - series: 'leasehold_store_quorum_margin{instance="store-3",job="leasehold"}'
        values: _x36 0 1 1+0x43 0+0x7 1+0x86 0+0x14 stale _x6
      - series: 'leasehold_store_voters{instance="calm-store",job="leasehold-calm"}'
        values: _ 1+0x197
      - series: 'leasehold_store_voters{instance="store-1",job="leasehold"}'
        values: _ 3+0x25 _ 3+0x6 stale _ 3+0x136 stale _x24
      - series: 'leasehold_store_voters{instance="store-2",job="leasehold"}'
        values: _ 3+0x188 stale _x8
      - series: 'leasehold_store_voters{instance="store-3",job="leasehold"}'
        values: _ 3+0x197
      - series: 'leasehold_time_seconds{instance="calm-fe",job="leasehold-calm"}'
        values: _ 15+15x197
      - series: 'leasehold_time_seconds{instance="calm-store",job="leasehold-calm"}'
        values: _ 15+15x197
      - series: 'leasehold_time_seconds{instance="fe-a",job="leasehold"}'
        values: _ 15+15x188 stale _x8
      - series: 'leasehold_time_seconds{instance="fe-b",job="leasehold"}'
        values: _ 15+15x26 480+15x161 stale _x8
      - series: 'leasehold_time_seconds{instance="store-1",job="leasehold"}'
        values: _ 15+15x25 _ 420+15x6 stale _ 555+15x136 stale _x24
      - series: 'leasehold_time_seconds{instance="store-2",job="leasehold"}'
        values: _ 15+15x188 stale _x8
      - series: 'leasehold_time_seconds{instance="store-3",job="leasehold"}'
        values: _ 15+15x197
      - series: 'leasehold_warnings{instance="calm-store",job="leasehold-calm"}'
        values: _ 0+0x197
      - series: 'leasehold_warnings{instance="store-1",job="leasehold"}'
        values: _ 0+0x25 _ 0 2 3+0x4 stale _x163
      - series: 'leasehold_warnings{instance="store-3",job="leasehold"}'
        values: _x36 3 3 4 6 6+0x36 4+0x13 3+0x27 4+0x4 3+0x2 4 5 5+0x2 4+0x4 3+0x31 4+0x7 5+0x12 4+0x8
      - series: 'up{instance="calm-fe",job="leasehold-calm"}'
        values: _ 1+0x197
      - series: 'up{instance="calm-store",job="leasehold-calm"}'
        values: _ 1+0x197
      - series: 'up{instance="fe-a",job="leasehold"}'
        values: _ 1+0x188 0+0x8
      - series: 'up{instance="fe-b",job="leasehold"}'
        values: _ 1+0x188 0+0x8
      - series: 'up{instance="store-1",job="leasehold"}'
        values: _ 1+0x25 0 1 1+0x5 0 0 1+0x136 0+0x24
      - series: 'up{instance="store-2",job="leasehold"}'
        values: _ 1+0x188 0+0x8
      - series: 'up{instance="store-3",job="leasehold"}'
        values: _ 1+0x197
      - series: 'leasehold_store_conflicts_total{instance="calm-store",job="leasehold-calm",kind="two_clients"}'
        values: _ 0+0x197
      - series: 'leasehold_store_conflicts_total{instance="store-1",job="leasehold",kind="two_clients"}'
        values: _ 0+0x25 _ 0+0x6 stale _ 0+0x130 1+0x5 stale _x24
      - series: 'leasehold_store_conflicts_total{instance="store-2",job="leasehold",kind="two_clients"}'
        values: _ 0+0x167 1+0x20 stale _x8
      - series: 'leasehold_store_conflicts_total{instance="store-3",job="leasehold",kind="two_clients"}'
        values: _ 0+0x167 1+0x29
      - series: 'leasehold_frontend_autonomy_left_seconds{instance="calm-fe",job="leasehold-calm",pool="lan"}'
        values: _ 86395 86394 86400+0x195
      - series: 'leasehold_frontend_autonomy_left_seconds{instance="fe-a",job="leasehold",pool="guests"}'
        values: _ 86400 86399 86400+0x86 86399+0x20 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86399 86398 86399 86398 86399 86398 86399 86398 86399 86400 86399 86400 86400 86399 86400-1x2 86399 86400 86399 86399 86398+1x2 86400 86399 86400 86400 86399 86398 86400 86399 86400 86400 86399 86398 86399 86400 86400+0x26 stale _x8
      - series: 'leasehold_frontend_autonomy_left_seconds{instance="fe-a",job="leasehold",pool="hall"}'
        values: _ Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf stale _x8
      - series: 'leasehold_frontend_autonomy_left_seconds{instance="fe-a",job="leasehold",pool="lab"}'
        values: _ 40 39 40+0x86 39+0x20 40 39 40 39 40 39 40 39 40 39 40 39 40 39 39 38 39 38 39 38 39 38 39 40 39 40 40 39 40-1x2 39 40 39 39 38+1x2 40 39 40 40 39 38 40 39 40 40 39 38 39 40 40+0x26 stale _x8
      - series: 'leasehold_frontend_autonomy_left_seconds{instance="fe-a",job="leasehold",pool="lan"}'
        values: _ Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf stale _x8
      - series: 'leasehold_frontend_autonomy_left_seconds{instance="fe-a",job="leasehold",pool="printer"}'
        values: _ 86400 86399 86400+0x86 86399+0x20 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86399 86398 86399 86398 86399 86398 86399 86398 86399 86400 86399 86400 86400 86399 86400-1x2 86399 86400 86399 86399 86398+1x2 86400 86399 86400 86400 86399 86398 86400 86399 86400 86400 86399 86398 86399 86400 86400+0x26 stale _x8
      - series: 'leasehold_frontend_autonomy_left_seconds{instance="fe-b",job="leasehold",pool="guests"}'
        values: _ 86399 86400 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86399 86398 86399 86398 86400 86400 86399 86398 86399 86398 86399 86398 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86399 86398 86399 86398 86399 86398 86399 86398 86399 86398 86399 86398 86399 86398 86399 86398 86399 86398 86399 86400 86400 86400 86399 86400 86399 86400 86400 86400 86399 86400 86399 86400 86399 86400 86399+0x12 86400+0x3 86399 86400 86400+0x14 86399 86400 86400+0x5 86399-1x35 86400 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 stale _x8
      - series: 'leasehold_frontend_autonomy_left_seconds{instance="fe-b",job="leasehold",pool="hall"}'
        values: _ Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf stale _x8
      - series: 'leasehold_frontend_autonomy_left_seconds{instance="fe-b",job="leasehold",pool="lab"}'
        values: _ 39 40 40 39 40 39 40 39 40 39 40 39 40 39 40 39 40 39 40 39 40 39 40 39 39 38 39 38 40 40 39 38 39 38 39 38 40 39 40 39 40 39 40 39 40 39 40 39 40 39 40 39 40 39 40 39 39 38 39 38 39 38 39 38 39 38 39 38 39 38 39 38 39 38 39 40 40 40 39 40 39 40 40 40 39 40 39 40 39 40 39+0x12 40+0x3 39 40 40+0x14 39 40 40+0x5 39-1x35 40 40 39 40 39 40 39 40 39 40 39 40 39 40 39 40 39 40 39 40 39 stale _x8
      - series: 'leasehold_frontend_autonomy_left_seconds{instance="fe-b",job="leasehold",pool="lan"}'
        values: _ Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf stale _x8
      - series: 'leasehold_frontend_autonomy_left_seconds{instance="fe-b",job="leasehold",pool="printer"}'
        values: _ 86399 86400 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86399 86398 86399 86398 86400 86400 86399 86398 86399 86398 86399 86398 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86399 86398 86399 86398 86399 86398 86399 86398 86399 86398 86399 86398 86399 86398 86399 86398 86399 86398 86399 86400 86400 86400 86399 86400 86399 86400 86400 86400 86399 86400 86399 86400 86399 86400 86399+0x12 86400+0x3 86399 86400 86400+0x14 86399 86400 86400+0x5 86399-1x35 86400 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 86400 86399 stale _x8
      - series: 'leasehold_frontend_autonomy_seconds{instance="calm-fe",job="leasehold-calm",pool="lan"}'
        values: _ 86400+0x197
      - series: 'leasehold_frontend_autonomy_seconds{instance="fe-a",job="leasehold",pool="guests"}'
        values: _ 86400+0x188 stale _x8
      - series: 'leasehold_frontend_autonomy_seconds{instance="fe-a",job="leasehold",pool="hall"}'
        values: _ Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf stale _x8
      - series: 'leasehold_frontend_autonomy_seconds{instance="fe-a",job="leasehold",pool="lab"}'
        values: _ 40+0x188 stale _x8
      - series: 'leasehold_frontend_autonomy_seconds{instance="fe-a",job="leasehold",pool="lan"}'
        values: _ Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf stale _x8
      - series: 'leasehold_frontend_autonomy_seconds{instance="fe-a",job="leasehold",pool="printer"}'
        values: _ 86400+0x188 stale _x8
      - series: 'leasehold_frontend_autonomy_seconds{instance="fe-b",job="leasehold",pool="guests"}'
        values: _ 86400+0x188 stale _x8
      - series: 'leasehold_frontend_autonomy_seconds{instance="fe-b",job="leasehold",pool="hall"}'
        values: _ Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf stale _x8
      - series: 'leasehold_frontend_autonomy_seconds{instance="fe-b",job="leasehold",pool="lab"}'
        values: _ 40+0x188 stale _x8
      - series: 'leasehold_frontend_autonomy_seconds{instance="fe-b",job="leasehold",pool="lan"}'
        values: _ Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf Inf stale _x8
      - series: 'leasehold_frontend_autonomy_seconds{instance="fe-b",job="leasehold",pool="printer"}'
        values: _ 86400+0x188 stale _x8
      - series: 'leasehold_pool_free_slots{instance="calm-store",job="leasehold-calm",pool="lan"}'
        values: _ 18446744073709552000+0x197
      - series: 'leasehold_pool_free_slots{instance="store-1",job="leasehold",pool="guests"}'
        values: _ 20+0x25 _ 14 4 1+0x4 stale _x163
      - series: 'leasehold_pool_free_slots{instance="store-1",job="leasehold",pool="hall"}'
        values: _ 18446744073709552000+0x25 _ 18446744073709552000+0x6 stale _x163
      - series: 'leasehold_pool_free_slots{instance="store-1",job="leasehold",pool="lab"}'
        values: _ 256+0x25 _ 256+0x6 stale _x163
      - series: 'leasehold_pool_free_slots{instance="store-1",job="leasehold",pool="lan"}'
        values: _ 18446744073709552000+0x25 _ 18446744073709552000+0x6 stale _x163
      - series: 'leasehold_pool_free_slots{instance="store-1",job="leasehold",pool="printer"}'
        values: _ 1+0x25 _ 1+0x6 stale _x163
      - series: 'leasehold_pool_free_slots{instance="store-3",job="leasehold",pool="guests"}'
        values: _x36 1+0x39 0+0x122
      - series: 'leasehold_pool_free_slots{instance="store-3",job="leasehold",pool="hall"}'
        values: _x36 18446744073709552000+0x162
      - series: 'leasehold_pool_free_slots{instance="store-3",job="leasehold",pool="lab"}'
        values: _x36 256+0x132 171+0x29
      - series: 'leasehold_pool_free_slots{instance="store-3",job="leasehold",pool="lan"}'
        values: _x36 18446744073709552000+0x16 18446744073709550000+0x38 18446744073709548000+0x2 18446744073709545000+0x2 18446744073709543000 18446744073709543000 18446744073709541000 18446744073709541000 18446744073709540000 18446744073709540000 18446744073709537000+0x2 18446744073709535000 18446744073709535000 18446744073709533000+0x34 18446744073709531000+0x54
      - series: 'leasehold_pool_free_slots{instance="store-3",job="leasehold",pool="printer"}'
        values: _x36 1+0x91 0+0x70
      - series: 'leasehold_pool_slots{instance="calm-store",job="leasehold-calm",pool="lan"}'
        values: _ 18446744073709552000+0x197
      - series: 'leasehold_pool_slots{instance="store-1",job="leasehold",pool="guests"}'
        values: _ 20+0x25 _ 20+0x6 stale _x163
      - series: 'leasehold_pool_slots{instance="store-1",job="leasehold",pool="hall"}'
        values: _ 18446744073709552000+0x25 _ 18446744073709552000+0x6 stale _x163
      - series: 'leasehold_pool_slots{instance="store-1",job="leasehold",pool="lab"}'
        values: _ 256+0x25 _ 256+0x6 stale _x163
      - series: 'leasehold_pool_slots{instance="store-1",job="leasehold",pool="lan"}'
        values: _ 18446744073709552000+0x25 _ 18446744073709552000+0x6 stale _x163
      - series: 'leasehold_pool_slots{instance="store-1",job="leasehold",pool="printer"}'
        values: _ 1+0x25 _ 1+0x6 stale _x163
      - series: 'leasehold_pool_slots{instance="store-3",job="leasehold",pool="guests"}'
        values: _x36 20+0x162
      - series: 'leasehold_pool_slots{instance="store-3",job="leasehold",pool="hall"}'
        values: _x36 18446744073709552000+0x162
      - series: 'leasehold_pool_slots{instance="store-3",job="leasehold",pool="lab"}'
        values: _x36 256+0x162
      - series: 'leasehold_pool_slots{instance="store-3",job="leasehold",pool="lan"}'
        values: _x36 18446744073709552000+0x162
      - series: 'leasehold_pool_slots{instance="store-3",job="leasehold",pool="printer"}'
        values: _x36 1+0x162
      - series: 'leasehold_frontend_answers_unsent_total{instance="calm-fe",job="leasehold-calm",reason="outbox_full"}'
        values: _ 0+0x197
      - series: 'leasehold_frontend_answers_unsent_total{instance="calm-fe",job="leasehold-calm",reason="refused_by_kernel"}'
        values: _ 0+0x197
      - series: 'leasehold_frontend_answers_unsent_total{instance="calm-fe",job="leasehold-calm",reason="send_buffer_full"}'
        values: _ 0+0x197
      - series: 'leasehold_frontend_answers_unsent_total{instance="calm-fe",job="leasehold-calm",reason="too_late"}'
        values: _ 0+0x197
      - series: 'leasehold_frontend_answers_unsent_total{instance="fe-a",job="leasehold",reason="outbox_full"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_answers_unsent_total{instance="fe-a",job="leasehold",reason="refused_by_kernel"}'
        values: _ 0+0x109 773 1532 2272 2824 3226 3441 3482 3521 3562 3581 3581+0x3 3632 3662 3702 3720 3720+0x60 stale _x8
      - series: 'leasehold_frontend_answers_unsent_total{instance="fe-a",job="leasehold",reason="send_buffer_full"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_answers_unsent_total{instance="fe-a",job="leasehold",reason="too_late"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_answers_unsent_total{instance="fe-b",job="leasehold",reason="outbox_full"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_answers_unsent_total{instance="fe-b",job="leasehold",reason="refused_by_kernel"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_answers_unsent_total{instance="fe-b",job="leasehold",reason="send_buffer_full"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_answers_unsent_total{instance="fe-b",job="leasehold",reason="too_late"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_datagrams_dropped_total{instance="calm-fe",job="leasehold-calm",reason="receive_buffer_full"}'
        values: _ 0+0x197
      - series: 'leasehold_frontend_datagrams_dropped_total{instance="fe-a",job="leasehold",reason="receive_buffer_full"}'
        values: _ 0+0x89 348 1017 1693 2590 3502 3502 5393 6432 6432 7504 8563 10685 11807 12900 12900 14023 15162 16334 18634 18634 19781+0x78 stale _x8
      - series: 'leasehold_frontend_datagrams_dropped_total{instance="fe-b",job="leasehold",reason="receive_buffer_full"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_discards_total{instance="calm-fe",job="leasehold-calm",reason="autonomy_ended"}'
        values: _ 0+0x197
      - series: 'leasehold_frontend_discards_total{instance="calm-fe",job="leasehold-calm",reason="overload"}'
        values: _ 0+0x197
      - series: 'leasehold_frontend_discards_total{instance="calm-fe",job="leasehold-calm",reason="ranges_dry"}'
        values: _ 0+0x197
      - series: 'leasehold_frontend_discards_total{instance="calm-fe",job="leasehold-calm",reason="waited_too_long"}'
        values: _ 0+0x197
      - series: 'leasehold_frontend_discards_total{instance="fe-a",job="leasehold",reason="autonomy_ended"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_discards_total{instance="fe-a",job="leasehold",reason="overload"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_discards_total{instance="fe-a",job="leasehold",reason="ranges_dry"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_discards_total{instance="fe-a",job="leasehold",reason="waited_too_long"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_discards_total{instance="fe-b",job="leasehold",reason="autonomy_ended"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_discards_total{instance="fe-b",job="leasehold",reason="overload"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_frontend_discards_total{instance="fe-b",job="leasehold",reason="ranges_dry"}'
        values: _ 0 0 9+0x74 11+0x59 32 62 109 169 228 288 358 434 494 539 569 602 631 654 661+28x2 739 775 801 832 860 869 871+0x4 872 874 878 884 884+0x19 stale _x8
      - series: 'leasehold_frontend_discards_total{instance="fe-b",job="leasehold",reason="waited_too_long"}'
        values: _ 0+0x188 stale _x8
      - series: 'leasehold_build_info{instance="calm-fe",job="leasehold-calm",version="0.2.0"}'
        values: _ 1+0x197
      - series: 'leasehold_build_info{instance="calm-store",job="leasehold-calm",version="0.2.0"}'
        values: _ 1+0x197
      - series: 'leasehold_build_info{instance="fe-a",job="leasehold",version="0.2.0"}'
        values: _ 1+0x188 stale _x8
      - series: 'leasehold_build_info{instance="fe-b",job="leasehold",version="0.2.0"}'
        values: _ 1+0x188 stale _x8
      - series: 'leasehold_build_info{instance="store-1",job="leasehold",version="0.2.0"}'
        values: _ 1+0x25 stale _x171
      - series: 'leasehold_build_info{instance="store-1",job="leasehold",version="0.2.1"}'
        values: _x28 1+0x6 stale _ 1+0x136 stale _x24
      - series: 'leasehold_build_info{instance="store-2",job="leasehold",version="0.2.0"}'
        values: _ 1+0x188 stale _x8
      - series: 'leasehold_build_info{instance="store-3",job="leasehold",version="0.2.0"}'
        values: _ 1+0x197
