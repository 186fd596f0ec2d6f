#!/usr/bin/env bash
# Summarises the logs of scripts/test/run.sh. Fails unless every selected test has passed.
# Usage: scripts/test/summary.sh LOGS SELECTED SECONDS
set -euo pipefail
logs=$1
selected=$2
suite=${logs##*/}

passed=0
failures=()
while IFS=$'\t' read -r result _ name log; do
    if [ "$result" = ok ]; then
        passed=$((passed + 1))
        continue
    fi
    failures+=("$result: $name")
    printf '\n---- %s ----\n' "$log"
    # The cause is usually at one end of a long log.
    awk -v lines="$(wc -l <"$log")" 'NR <= 60 || NR > lines - 60 { print; next } NR == 61 { print "[...]" }' "$log"
done <"$logs/results"

printf '\nSummary of %s after %d s; logs are in %s\n' "$suite" "$3" "$logs"
for failure in "${failures[@]}"; do echo "  $failure"; done

skipped=''
if [ "$suite" = quick ]; then
    cut -f 1 "$logs/list" | sort | uniq -c | while read -r count other; do
        case $other in
        quick) ;;
        system) echo "  $count skipped: make test-system" ;;
        *) echo "  $count skipped: make test-long SUITE=$other" ;;
        esac
    done
    skipped=", $(($(wc -l <"$logs/list") - selected)) skipped"
fi

echo "$passed passed, $((selected - passed)) failed$skipped"
[ "$passed" = "$selected" ]
