#!/usr/bin/env bash
# Fails if a test belongs to no suite, or if nothing runs a suite. Prints the number of tests in each.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/test/suites.sh
failed=0
report() { # problem, findings
    [ -z "$2" ] || { printf '%s:\n%s\n' "$1" "$2" >&2 && failed=1; }
}
sources() { git ls-files --cached --others --exclude-standard '*.rs' | grep -vxFf <(git ls-files --deleted); }

list=$(scripts/test/list.sh)

# The suite `packages` compiles no tests.
known=$(printf '%s\n' "${suites[@]}" | grep -vxE 'quick|packages' | paste -sd '|')
report "these tests belong to no suite; write #[ignore = \"suite: NAME\"] with one of $known" \
    "$(awk -F '\t' -v known="^(quick|$known)\$" '$1 !~ known { print $2 }' <<<"$list")"

compiled=$(cut -f 2 <<<"$list" | sed 's/.*:://')
written=$(sources | xargs awk '
    /^ *#\[(tokio::)?test[](]/ { is_test = 1 }
    is_test && match($0, /fn [$a-zA-Z0-9_]+/) { print substr($0, RSTART + 3, RLENGTH - 3), FILENAME; is_test = 0 }')
report "these tests are not compiled; look for a missing \`mod\`, a \`cfg\` or a required feature" \
    "$(awk 'NR == FNR { count[$1]++; next } $1 !~ /^[$]/ && count[$1]-- <= 0 { print $2 ": " $1 }' <(echo "$compiled") - <<<"$written")"

report "no suite runs documentation tests; mark these blocks as \`text\`, or make them unit tests" \
    "$(sources | xargs awk '/^ *\/\/[\/!] *```/ && (is_open = !is_open) && !/```(text|toml|sh|json)/ { print FILENAME ":" FNR }')"

nightly=$(sed -n 's/^ *suite: \[\(.*\)\]/\1/p' .github/workflows/nightly.yml | tr -d ,)
[ "$nightly" = "${long_suites[*]}" ] || report ".github/workflows/nightly.yml must list these suites" "${long_suites[*]}"
for suite in "${long_suites[@]}"; do
    grep -qF "| \`$suite\` |" CONTRIBUTING.md || report "CONTRIBUTING.md does not describe this suite" "$suite"
done

for suite in "${suites[@]}"; do
    printf '%-12s%5d tests, %d scripts\n' "$suite" "$(grep -c "^$suite"$'\t' <<<"$list")" "$(scripts_of "$suite" | wc -l)"
done
exit $failed
