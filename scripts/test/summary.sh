#!/usr/bin/env bash
# Summarises the logs of scripts/test/run.sh. Fails if a step failed, or was skipped in CI.
# Usage: scripts/test/summary.sh LOGS SECONDS
set -uo pipefail
shopt -s nullglob
cd "$1" || exit
failed=(*.failed) skipped=(*.skipped)

for step in "${failed[@]%.failed}"; do
    printf '\n---- %s ----\n' "$step"
    sed -n '/^failures:$/,/^test result/p' "$step.out" | grep . || tail -n 40 "$step.out" "$step.err"
done

printf '\nSummary after %d s; logs are in %s\n' "$2" "$1"
sed -nE 's/^test (.*) \.\.\. FAILED.*/  failed: \1/p' ./*.out
# A reason that names no make target belongs to the system tier.
sed -nE 's/^test .* \.\.\. ignored, //p' ./*.out | sed '/make /!s/$/: make test-system/' | sort | uniq -c | sort -rn |
    sed -E 's/^ *([0-9]+)/  \1 skipped,/'
for step in "${skipped[@]}"; do echo "  skipped step $(<"$step")"; done
for step in "${failed[@]%.failed}"; do echo "  failed step $step"; done
awk '/^test result/ { passed += $4; failed += $6; skipped += $8 }
    END { printf "%d passed, %d failed, %d skipped\n", passed, failed, skipped; exit !passed }' ./*.out || exit

if [ "${CI:-}" = true ] && [ ${#skipped[@]} -gt 0 ]; then
    echo "In CI a skipped step is a failure." >&2
    exit 1
fi
[ ${#failed[@]} = 0 ]
