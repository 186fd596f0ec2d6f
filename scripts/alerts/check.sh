#!/usr/bin/env bash
# Checks deploy/prometheus and deploy/grafana without a cluster: the rules load and pass their tests, each query of the
# dashboard parses, and the docs have each metric and alert. scripts/alerts/fire.sh tries the rules on a real cluster.
set -euo pipefail
cd "$(dirname "$0")/../.."
promtool=$(scripts/alerts/promtool.sh)/promtool
rules=deploy/prometheus/alerts.yml
dashboard=deploy/grafana/leasehold.json
failed=0
complain() { printf '%s\n' "$@" >&2; failed=1; }
quietly() { local said; said=$("$@" 2>&1) || complain "$said"; }

quietly "$promtool" check config --lint-fatal deploy/prometheus/prometheus.yml
quietly "$promtool" test rules deploy/prometheus/tests/*.yml

# A string of JSON is one of YAML too, so each query becomes a rule as it stands. Grafana would fill in the spans.
queries=$(grep -oE '"expr": *"([^"\\]|\\.)*"' "$dashboard" | sed -E 's/[$]__(rate_interval|range)/5m/g')
quietly "$promtool" check rules <(
    echo 'groups: [{name: dashboard, rules: ['
    awk '{print "  {record: query" NR ", " $0 "},"}' <<<"$queries"
    echo '  ]}]'
)

metrics=$(grep -ohE 'leasehold_[a-z_]+' "$rules" "$dashboard" | sort -u)
for metric in $metrics; do
    row="| \`$metric\` | "
    [[ ! $metric =~ _(bucket|sum|count)$ ]] || row="| \`${metric%_*}\` | histogram "
    grep -qF "$row" docs/operations/metrics.md || complain "docs/operations/metrics.md lacks $metric"
done

alerts=$(sed -n 's/^ *- alert: //p' "$rules")
for alert in $alerts; do
    grep -qF "| \`$alert\` |" docs/operations/monitoring.md || complain "docs/operations/monitoring.md lacks $alert"
    grep -qF "alertname=\"$alert\"" deploy/prometheus/tests/recorded.yml ||
        complain "$alert has no recorded test: give it a fault in scripts/alerts/fire.sh, and run that with --record"
done

[ $failed = 0 ] || exit 1
echo "$(wc -l <<<"$alerts") alerts and $(wc -l <<<"$queries") queries of the dashboard are sound"
