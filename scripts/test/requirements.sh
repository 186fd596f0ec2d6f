#!/usr/bin/env bash
# Prints a table of the requirements (FO-…, SV-…, PD-…, OP-…, SEC-…, DN-…, LQ-…) and the tests that cover them.
# Usage: scripts/test/requirements.sh [check | results] [AREA...]        for example: results SV PD
#   check     prints only requirements without a test, and fails if there are any
#   results   adds the results of the last run of each suite, and fails unless all passed
# A test names the requirements that it covers in comments above its attributes: `// Covers FO-211, SV-103.`
set -euo pipefail
cd "$(dirname "$0")/../.."

# Area, number and disposition of each id in tests/requirements.md. `replaced` means that the last column names another
# mechanism that meets the requirement, and the test covers that mechanism.
ids=$(awk -F ' *[|] *' '/^## Other ids/ { exit }
    $2 ~ /^[A-Z]+-[0-9]+$/ { split($2, id, "-"); print id[1], id[2], $5 == "" ? "kept" : "replaced" }' tests/requirements.md)
[ -n "$ids" ] || { echo "tests/requirements.md has no ids" >&2 && exit 1; }

mode=table
case "${1:-}" in check | results) mode=$1 && shift ;; esac
areas=("$@")
[ ${#areas[@]} -gt 0 ] || areas=(FO SV PD OP SEC DN LQ)

# One line for each id and test that covers it.
covered=$(git ls-files -z '*.rs' | xargs -0 awk '
    $1 == "//" && $2 == "Covers" { for (i = 3; i <= NF; i++) { sub(/[,.]$/, "", $i); pending[$i] } }
    $1 == "fn" || $2 == "fn" {
        name = $1 == "fn" ? $2 : $3
        sub(/[(<].*/, "", name)
        for (id in pending) print id, name
        split("", pending)
    }' | sort -u)
ran='' failed=''
if [ "$mode" = results ]; then
    with_result() { grep -hE "^($1)" "${CARGO_TARGET_DIR:-target}"/test-logs/*/results | cut -f 3 | sed 's/.*:://' || true; }
    ran=$(with_result .)
    failed=$(with_result 'FAILED|TIMEOUT')
fi
missing=0 not_passed=0
result() { # tests
    local name outcome=passed
    for name in $1; do
        if grep -qxF "$name" <<<"$failed"; then
            outcome="FAILED: $name"
        elif ! grep -qxF "$name" <<<"$ran"; then
            outcome="NOT RUN: $name"
        fi
    done
    printf ' %s |' "$outcome"
    [ "$outcome" = passed ]
}
row() { # area, number, disposition
    local tests
    tests=$(awk -v id="$1-$2" '$1 == id { print $2 }' <<<"$covered")
    if [ -z "$tests" ]; then
        missing=$((missing + 1))
        echo "$1-$2 ($3): no test covers this requirement" >&2
    fi
    [ "$mode" != check ] || return 0
    printf '| %s-%s | %s | %s |' "$1" "$2" "$3" "$(printf '%s' "$tests" | tr '\n' ' ' | sed 's/ *$//; s/ /<br>/g')"
    [ "$mode" != results ] || result "$tests" || not_passed=$((not_passed + 1))
    echo
}
case "$mode" in
results) printf '| id | disposition | tests | result |\n| --- | --- | --- | --- |\n' ;;
table) printf '| id | disposition | tests |\n| --- | --- | --- |\n' ;;
esac
counts=()
for area in "${areas[@]}"; do
    rows=0 before=$missing
    for disposition in kept replaced; do
        for number in $(awk -v area="$area" -v disposition="$disposition" '$1 == area && $3 == disposition { print $2 }' <<<"$ids"); do
            row "$area" "$number" "$disposition"
            rows=$((rows + 1))
        done
    done
    counts+=("$area: $rows requirements, $((missing - before)) without a test")
done
[ "$mode" = check ] || printf '\n'
[ "$mode" = check ] || printf '%s\n' "${counts[@]}"
if [ "$missing" -gt 0 ]; then
    echo "$missing requirements without a test" >&2
    [ "$mode" != check ] || exit 1
fi
if [ "$not_passed" -gt 0 ]; then
    echo "$not_passed requirements with a test that did not pass" >&2
    exit 1
fi
