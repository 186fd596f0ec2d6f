#!/usr/bin/env bash
# Runs a tier of tests that make has compiled, and prints a summary. Each step's output is kept in target/test-logs.
# Usage: scripts/test/run.sh quick|system
set -uo pipefail
cd "$(dirname "$0")/../.." || exit
tier=${1:-}
[[ $tier = quick || $tier = system ]] || { echo "usage: $0 quick|system" >&2 && exit 2; }
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
logs=$target/test-logs/$tier
rm -rf "$logs"
mkdir -p "$logs"
trap 'kill $(jobs -p) $(cat "$logs"/*.pid 2>/dev/null) 2>/dev/null; exit 130' INT TERM HUP

cargo_test=(cargo test --locked --no-fail-fast)
# Most tests wait for timers, so more of them run than there are cores.
export RUST_TEST_THREADS=${RUST_TEST_THREADS:-$(($(nproc) < 10 ? $(nproc) + 3 : 12))}
ulimit -Sn "$(ulimit -Hn)"

# Runs a command, or records it as skipped if $missing gives a reason.
step() { # name, description, command...
    local log=$logs/$1 started=$SECONDS result=ok
    if [ -n "${missing:-}" ]; then echo "$1: $missing" >"$log.skipped" && return; fi
    echo "==> $1: $2"
    # timeout passes signals on to everything that the command has started.
    timeout --verbose 40m "${@:3}" </dev/null >"$log.out" 2>"$log.err" &
    echo $! >"$log.pid"
    wait $! || { result=FAILED && touch "$log.failed"; }
    rm "$log.pid"
    echo "    $1: $result after $((SECONDS - started)) s"
}

quick() {
    # Cargo runs one test binary at a time. Side by side, the CPU-bound ones use the time in which the others wait.
    step simulation "clusters under simulated faults" nice -n 5 "${cargo_test[@]}" --test sim &
    step unit "unit tests, and Raft's contract" "${cargo_test[@]}" --lib --bins --test contract &
    step processes "real processes on loopback (6 to 12 minutes)" "${cargo_test[@]}" --test integration
    wait
}

system() {
    local ignored=("${cargo_test[@]}" --tests -- --ignored --skip on_demand) binary=$target/debug/leasehold root='' history
    local long=(simulation:: sabotage:: model::) idle=(chrt --idle 0)
    unshare --net --mount true 2>/dev/null || root="needs root and network namespaces"
    history=$(scripts/test/released-binary.sh latest --check 2>&1)
    rm -rf "$target/test-tables"
    # The background steps are CPU-bound, so they run at idle priority while the others wait for timers.
    missing=$history step release "building the latest release, in the background" "${idle[@]}" scripts/test/released-binary.sh latest &
    missing=$root step namespaces "real clients, relays, DNS servers and disks (about 10 minutes)" \
        "${ignored[@]}" --test-threads 3 --skip timing:: --skip upgrade:: "${long[@]/#/--skip=}"
    # A build can delay the store's fsync by hundreds of milliseconds, so none may run during the timing tests.
    wait
    sync
    step simulation "more seeds, sabotage and the model, in the background" "${idle[@]}" "${ignored[@]}" "${long[@]}" &
    missing=$root step timing "how long clients wait in each failure (about 7 minutes)" "${ignored[@]}" --test-threads 1 timing::
    step fuzz-build "building the fuzz targets, in the background" "${idle[@]}" scripts/test/fuzz.sh build &
    missing=$root step manual "the commands of the manual (about a minute)" scripts/test/manual.sh "$binary"
    missing=$root step setup "detection of missing packages" scripts/test/setup.sh
    step browser "the console in Chromium (about 2 minutes)" env LEASEHOLD="$binary" npm --prefix cluster/console/web test
    wait
    missing=$history step upgrade "from the latest release (about a minute)" "${ignored[@]}" --test-threads 1 upgrade:: &
    step fuzz "each target for 20 seconds" scripts/test/fuzz.sh 20
    wait
    cat "$target"/test-tables/*.table "$logs/fuzz.out" 2>/dev/null
}

echo "To follow the tests: tail -f $logs/*.out"
"$tier"
scripts/test/summary.sh "$logs" "$SECONDS"
