#!/usr/bin/env bash
# Checks what neither rustc nor clippy does: that files keep to one subject, and that nothing unfinished is left
# behind. Prints every finding; exits non-zero if there is any.
set -u
cd "$(dirname "$0")/../.." || exit 2
git rev-parse --git-dir >/dev/null || { echo "$0 needs a git clone" >&2 && exit 2; }
failed=0
complain() { printf '%s\n' "$@" >&2; failed=1; }

found=$(git ls-files '*.rs' '*.ts' '*.tsx' | xargs wc -l | awk '$2 != "total" && $1 > 850 {print $2 ": " $1 " lines"}')
[ -z "$found" ] || complain "over 850 lines, split by subject:" "$found"

found=$(git ls-files '*.rs' '*.ts' '*.tsx' '*.toml' '*.sh' Makefile | grep -v '^scripts/lint/source.sh$' |
    xargs grep -nE '\b(TODO|FIXME|XXX|HACK)\b|\btodo!\(|\bunimplemented!\(|#\[ignore\]')
[ -z "$found" ] || complain "unfinished:" "$found"

exit $failed
