#!/usr/bin/env bash
# Runs the commands of the manual. scripts/test/manual.sh starts this as PID 1 in private namespaces.
# The scripts in pages/ run in order, and each leaves the site running for the next.
set -euo pipefail
shopt -s globstar
[ $$ = 1 ] || { echo "run scripts/test/manual.sh instead" >&2 && exit 2; }
program=$1
export WORK=$2

source tests/manual/machines.sh
source tests/manual/commands.sh

current_page=README.md
prepare_machines "$program"
read_commands README.md docs/**/*.md
for script in tests/manual/pages/*.sh; do
    source "$script"
done
check_coverage tests/manual/not-run.txt
