#!/usr/bin/env bash
# Checks the manual: README.md and docs/. Each command of its `sh` blocks must be run by a script
# in tests/manual/pages, or stand in tests/manual/not-run.txt with the reason.
#
#     scripts/test/manual.sh PROGRAM        # VERBOSE=1 prints each command and what it said
#
# The commands run as they are printed, on machines that are namespaces. That needs root.
set -euo pipefail
[ $# = 1 ] && [ -x "$1" ] || { echo "usage: $0 PROGRAM" >&2 && exit 2; }
program=$(realpath "$1")
cd "$(dirname "$0")/../.."

# Every process ends with the first one of its pid namespace, and the mounts go with it.
private=(unshare --mount --net --pid --fork --kill-child --mount-proc)
work=$(mktemp -d)
trap 'rmdir "$work"' EXIT
timeout --signal=KILL --foreground 600 "${private[@]}" tests/manual/run.sh "$program" "$work" </dev/null
