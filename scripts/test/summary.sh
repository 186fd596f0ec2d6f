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
    # A test binary that crashes or times out lists no failures.
    grep -hE 'signal|overflowed its stack|running for over' "$step.out" "$step.err" | grep -v ' \.\.\. '
done

printf '\nSummary after %d s; logs are in %s\n' "$2" "$1"
sed -nE 's/^test (.*) \.\.\. FAILED.*/  failed: \1/p' ./*.out
# A reason that names no make target belongs to the system tier.
sed -nE 's/^test .* \.\.\. ignored, //p' ./*.out | sed '/make /!s/$/: make test-system/' | sort | uniq -c | sort -rn |
    sed -E 's/^ *([0-9]+)/  \1 skipped,/'
for step in "${skipped[@]}"; do echo "  skipped step $(<"$step")"; done
awk '/^test result/ { passed += $4; failed += $6; skipped += $8 }
    END { printf "%d passed, %d failed, %d skipped\n", passed, failed, skipped; exit !passed }' ./*.out || failed+=("(no test passed)")

[ "${CI:-}" != true ] || failed+=("${skipped[@]/%.skipped/ (skipped in CI)}")
[ ${#failed[@]} = 0 ] || { echo "FAILED steps: ${failed[*]%.failed}" && exit 1; }
[ ${#skipped[@]} = 0 ] || echo "INCOMPLETE: ${#skipped[@]} steps were skipped, and their tests are not counted"
