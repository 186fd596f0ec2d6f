#!/usr/bin/env bash
# Checks deploy/prometheus and deploy/grafana without a cluster: the rules pass their tests, the dashboard queries parse,
# and every metric is documented. scripts/alerts/fire.sh tests the rules against a real cluster.
set -euo pipefail
cd "$(dirname "$0")/../.."
promtool=$(scripts/alerts/promtool.sh)/promtool
rules=deploy/prometheus/alerts.yml
dashboard=deploy/grafana/leasehold.json
failed=0
report_error() { printf '%s\n' "$@" >&2; failed=1; }
quietly() { local output; output=$("$@" 2>&1) || report_error "$output"; }

quietly "$promtool" check config --lint-fatal deploy/prometheus/prometheus.yml
quietly "$promtool" test rules deploy/prometheus/tests/*.yml

# JSON strings are valid YAML, so each query can be checked as a rule once Grafana's interval variables are substituted.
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
    grep -qF "$row" docs/reference/metrics.md || report_error "docs/reference/metrics.md does not document $metric"
done

alerts=$(sed -n 's/^ *- alert: //p' "$rules")
for alert in $alerts; do
    tests=deploy/prometheus/tests/recorded.yml
    # Only a bug triggers this one, so its series are synthetic.
    [ "$alert" != LeaseholdInvariantViolated ] || tests=deploy/prometheus/tests/edges.yml
    grep -qF "alertname=\"$alert\"" $tests ||
        report_error "$alert has no recorded test; add a fault to scripts/alerts/fire.sh and run it with --record"
done

[ $failed = 0 ] || exit 1
echo "$(wc -l <<<"$alerts") alerts and $(wc -l <<<"$queries") dashboard queries passed"
