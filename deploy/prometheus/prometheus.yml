# Example Prometheus configuration. Put alerts.yml in the same directory. See docs/guides/monitoring.md.
global:
  # The alert rules need several samples per minute.
  scrape_interval: 15s
  evaluation_interval: 15s

rule_files:
  - alerts.yml

scrape_configs:
  # Use one job per cluster: the alert rules and the dashboard identify a cluster by its `job` label.
  # Job names must start with "leasehold", for example leasehold-north.
  - job_name: leasehold
    static_configs:
      - targets:
          - store-1.example.net:9547
          - store-2.example.net:9547
          - store-3.example.net:9547
          - fe-a.example.net:9548
          - fe-b.example.net:9548
