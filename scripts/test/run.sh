#!/usr/bin/env bash
# Runs a suite, or those of its tests whose names match a regular expression. Each test gets its own process, a timeout
# and a log in target/test-logs/SUITE. Nothing is retried.
# Usage: scripts/test/run.sh SUITE [PATTERN]
set -euo pipefail
cd -P "$(dirname "$0")/../.."
. scripts/test/suites.sh
suite=${1:-}
pattern=${2:-.}

refuse() { echo "$*" >&2 && exit 2; }
[[ " ${suites[*]} " = *" $suite "* ]] || refuse "Choose a suite with SUITE=NAME: ${long_suites[*]}"
if needs_root "$suite" && ! unshare --net --mount true 2>/dev/null; then
    refuse "The suite $suite did not run: it needs root and network namespaces."
fi

target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
case $suite in
quick) binary=$target/debug/leasehold limit=10m ;;
system) binary=$target/debug/leasehold limit=20m ;;
# Under load, an unoptimised store falls so far behind that the clients back off for many minutes.
load | packages) binary=$target/dist/release/leasehold limit=40m ;;
*) binary=$target/debug/leasehold limit=40m ;;
esac
export LEASEHOLD=${LEASEHOLD:-$binary}
limit=${TEST_TIMEOUT:-$limit}

# Most tests wait for timers, so more of them run than there are cores.
case $suite in
quick) slots=$(($(nproc) + 3)) ;;
simulation) slots=2 ;;
*) slots=$(($(nproc) + 1)) ;;
esac
slots=${TEST_JOBS:-$((slots < 12 ? slots : 12))}
[[ $slots =~ ^[1-9][0-9]*$ ]] || refuse "TEST_JOBS must be a number, not '$slots'."
[[ $limit =~ ^[0-9]+[smh]?$ ]] || refuse "TEST_TIMEOUT must be a time such as 90s or 2m, not '$limit'."

# The CPU time in seconds that a hypervisor has withheld from this machine.
stolen_seconds() { awk -v hz="$(getconf CLK_TCK)" '/^cpu / { print int($9 / hz) }' /proc/stat; }

# A cluster under load also fails its test if something else takes the CPU.
describe_machine() { # stolen seconds before the test
    echo "CPU time taken by the hypervisor during this test: $(($(stolen_seconds) - $1)) s. The busiest processes after it:"
    ps -eo pcpu,etimes,comm --sort -pcpu 2>/dev/null | head -n 4 || true
}

# Runs one line of the list, and appends its result to the file `results`.
run_test() { # name, directory, test binary or command
    local name=$1 directory=$2 started=$SECONDS status=0 result=FAILED
    local log=$logs${directory#"$PWD"}/${name//::/.}.log
    local command=("$3" --exact "$name" --include-ignored --nocapture)
    [[ $3 = /* ]] || command=(bash -c "$3")
    [ -d "${log%/*}" ] || mkdir -p "${log%/*}"
    cd "$directory"
    local stolen=''
    [ "$suite" = quick ] || stolen=$(stolen_seconds)

    # timeout starts a process group. Nothing in it may outlive the test.
    timeout --verbose --kill-after 10 "$limit" "${command[@]}" </dev/null >"$log" 2>&1 8>&- &
    group=$!
    trap 'kill -TERM "$group"; wait "$group" || true' INT TERM HUP
    wait "$group" || status=$?
    kill -KILL -- "-$group" 2>/dev/null || true

    case $status in 0) result=ok ;; 124) result=TIMEOUT ;; esac
    # A test binary also succeeds if it has no such test, as after a rebuild during the run.
    [[ $result != ok || $3 != /* ]] || grep -qa '^test result: ok. 1 passed' "$log" || result=FAILED
    [[ $result = ok || -z $stolen ]] || describe_machine "$stolen" >>"$log"

    local seconds=$((SECONDS - started))
    printf '%s\t%s\t%s\t%s\n' "$result" "$seconds" "$name" "$log" >>"$logs/results"
    if [[ $result != ok || $suite != quick || $seconds -ge 10 ]]; then
        printf '%7s %4d s  %s\n' "$result" "$seconds" "$name"
    fi
}

run_all() { # number at a time, lines of the list...
    local line name directory program
    for line in "${@:2}"; do
        # `wait -n` may return a job that ended long ago, so count the running ones.
        while (($(jobs -rp | wc -l) >= $1)); do wait -n || true; done
        IFS=$'\t' read -r _ name directory program <<<"$line"
        run_test "$name" "$directory" "$program" &
    done
    wait
}

# Containers often mount a /dev/shm that is small or forbids programs.
has_memory_file_system() {
    [[ -w /dev/shm && $(findmnt -no OPTIONS -T /dev/shm) != *noexec* ]] &&
        (($(df -m --output=avail /dev/shm | tail -n 1) >= 150 * slots))
}

clean_up() {
    jobs -p | xargs -r kill 2>/dev/null || true
    wait
    rm -rf --one-file-system "$on_disk" "$in_memory"
}

logs=$target/test-logs/$suite
mkdir -p "${logs%/*}"
exec 8>"$logs.lock"
flock -n 8 || refuse "The suite $suite is already running in this clone. Wait for it, or use \`cargo test\`."
rm -rf "$logs"
mkdir -p "$logs"
touch "$logs/list" "$logs/results"

scripts/build/setup.sh
if [ "$suite" != packages ]; then
    scripts/build/rocksdb.sh debug >/dev/null
    echo "==> Compiling the tests, which takes some minutes the first time"
    scripts/test/list.sh >"$logs/list"
fi

# Scripts take longest, so they start first.
shared=()
alone=()
while IFS= read -r line; do
    IFS=$'\t' read -r owner name _ <<<"$line"
    [[ $owner = "$suite" && $name =~ $pattern ]] || continue
    if runs_alone "$name"; then alone+=("$line"); else shared+=("$line"); fi
done < <(
    scripts_of "$suite" | while read -r name command; do printf '%s\t%s\t%s\t%s\n' "$suite" "$name" "$PWD" "$command"; done
    cat "$logs/list"
)
selected=$((${#shared[@]} + ${#alone[@]}))
((selected > 0)) || refuse "No test of the suite $suite matches '$pattern'. scripts/test/list.sh shows each test's suite."

prepare "$suite" 8>&-

# /tmp may be in memory. Some servers run as other users, so these directories are open like /tmp.
on_disk=$(mktemp -d /var/tmp/leasehold.XXXX)
in_memory=$on_disk
if has_memory_file_system; then
    in_memory=$(mktemp -d /dev/shm/leasehold.XXXX)
else
    echo "warning: /dev/shm forbids programs or has under $((150 * slots)) MiB free, so the tests share the disk" >&2
fi
chmod 1777 "$on_disk" "$in_memory"
trap clean_up EXIT
trap 'exit 130' INT TERM HUP
ulimit -Sn "$(ulimit -Hn)"

SECONDS=0
if ((${#shared[@]} > 0)); then
    echo "==> $suite: ${#shared[@]} tests, $slots at a time"
    TMPDIR=$in_memory run_all "$slots" "${shared[@]}"
fi
if ((${#alone[@]} > 0)); then
    echo "==> $suite: ${#alone[@]} tests, alone and on disk"
    # The build may have left gigabytes to write.
    sync --file-system "$on_disk"
    TMPDIR=$on_disk run_all 1 "${alone[@]}"
fi
scripts/test/summary.sh "$logs" "$selected" "$SECONDS"
