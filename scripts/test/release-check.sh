#!/usr/bin/env bash
# Runs lint and every suite on the current commit. A second run repeats only what has not passed on that commit.
set -euo pipefail
cd "$(dirname "$0")/../.."
. scripts/test/suites.sh

commit=$(git rev-parse --short=8 HEAD)
target=${CARGO_TARGET_DIR:-target}
passed=$target/release-check/$commit

require_unchanged() {
    [[ -z $(git status --porcelain) && $(git rev-parse --short=8 HEAD) = "$commit" ]] && return
    echo "The working tree differs from commit $commit. Commit or stash your changes, then run this again." >&2
    exit 2
}

# These would shorten a suite, or test another binary.
unset MAKEFLAGS ONLY "${!LEASEHOLD@}"
trap 'exit 130' INT TERM HUP
require_unchanged
mkdir -p "$passed"

checks=(lint advisories "${suites[@]}")
for check in "${checks[@]}"; do
    [ ! -e "$passed/$check" ] || continue
    case $check in
    lint | advisories) goal=("$check") ;;
    quick) goal=(test) ;;
    system) goal=(test-system) ;;
    *) goal=(test-long "SUITE=$check") ;;
    esac

    echo "==> make ${goal[*]}"
    SECONDS=0
    if make --no-print-directory "${goal[@]}"; then
        require_unchanged
        echo "passed in $SECONDS s on $(date +%F)" >"$passed/$check"
    else
        # The next run replaces the logs.
        mkdir -p "$passed/$check.failures"
        [ ! -d "$target/test-logs/$check" ] || cp -r "$target/test-logs/$check" "$passed/$check.failures/$(date +%F-%H%M%S)"
    fi
done

printf '\nRelease check of %s\n' "$commit"
failed=0
for check in "${checks[@]}"; do
    result=FAILED
    if [ -e "$passed/$check" ]; then result=$(<"$passed/$check"); else failed=1; fi
    [ ! -d "$passed/$check.failures" ] || result+=" (see $passed/$check.failures)"
    printf '  %-12s%s\n' "$check" "$result"
done
[ $failed = 0 ] || echo "Run \`make release-check\` again to repeat only the failed checks."
exit $failed
