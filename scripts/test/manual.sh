#!/usr/bin/env bash
# Checks the manual: README.md and docs/. Each command of its `sh` blocks must be run by a script
# in tests/manual/pages, or be listed in tests/manual/not-run.txt with a reason.
#
#     scripts/test/manual.sh PROGRAM        # VERBOSE=1 prints each command and its output
#
# The commands run verbatim, in namespaces that simulate machines. Needs root.
set -euo pipefail
[ $# = 1 ] && [ -x "$1" ] || { echo "usage: $0 PROGRAM" >&2 && exit 2; }
program=$(realpath "$1")
cd "$(dirname "$0")/../.."

# When PID 1 of the namespace exits, all its processes and mounts are removed.
private=(unshare --mount --net --pid --fork --kill-child --mount-proc)
work=$(mktemp -d)
trap 'rmdir "$work"' EXIT
timeout --signal=KILL --foreground 600 "${private[@]}" tests/manual/run.sh "$program" "$work" </dev/null
