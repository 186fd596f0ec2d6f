#!/usr/bin/env bash
# Measures what three store nodes and two frontends cost at low rates, in private namespaces. The first machine has a store
# node and the primary frontend, on an ext4 file system of its own. Needs root, a loop device and jq.
# Usage: scripts/bench/everyday.sh PROGRAM [SECONDS [RATE...]]
#          runs each RATE (0, 1, 10 and 100 new leases/s) for SECONDS (60). INTERFACES=N adds unrelated interfaces.
set -euo pipefail
[ $# -ge 1 ] || { sed -n '2,5s/^# \{0,1\}//p' "$0" >&2; exit 2; }
if [ -z "${BENCH_INSIDE:-}" ]; then BENCH_INSIDE=yes exec unshare --net --mount "$0" "$(realpath "$1")" "${@:2}"; fi
leasehold=$1 seconds=${2:-60} rates=("${@:3}")
[ ${#rates[@]} -gt 0 ] || rates=(0 1 10 100)
ip link set lo up
dir=$(mktemp -d "${TMPDIR:-/var/tmp}/leasehold-bench.XXXXXX")
cd "$dir"
stores=() frontends=()
trap 'kill -9 "${stores[@]}" "${frontends[@]}" 2>/dev/null; wait 2>/dev/null; umount -q disk; rm -rf "$dir"' EXIT

admin() { "$leasehold" -c admin.toml "$@"; }
status() { admin --output json status | jq -e "$1"; }
await() {
    for _ in {1..240}; do "$@" >/dev/null 2>&1 && return; sleep 0.25; done
    echo "timed out waiting for: $*" >&2
    exit 1
}

mount_disk() {
    truncate -s 4G disk.img
    mkfs.ext4 -q -E lazy_itable_init=0,lazy_journal_init=0 disk.img
    mkdir disk
    mount -o loop disk.img disk
    device=$(basename "$(findmnt -no SOURCE disk)")
}

start_site() {
    local machine data
    "$leasehold" init --dir . --prefix 2001:db8:1::/64 --store=127.0.0.{1..3} --frontend=127.0.0.{1,2} >/dev/null
    for machine in 1 2 3; do
        data=$dir/machines/127.0.0.$machine
        [ $machine != 1 ] || data=$dir/disk
        sed -i "/^\[log\]/,+1d; /^\[metrics\]/,+1d; /^\[backup\]/,+3d; /^status_socket/d; s|\[::\]|127.0.0.$machine|
            s|/var/lib/leasehold-|$data/|; s|^\[frontend\]|&\nlisten_port = 100$machine|" machines/127.0.0.$machine/*.toml
        mkdir -p "$data/frontend"
        "$leasehold" store -c machines/127.0.0.$machine/store.toml >store-$machine.log 2>&1 &
        stores+=($!)
    done
    await status '.incarnation == 1'
    admin network apply network.toml >/dev/null 2>&1

    for machine in 1 2; do
        "$leasehold" frontend -c machines/127.0.0.$machine/frontend.toml >frontend-$machine.log 2>&1 &
        frontends+=($!)
    done
    await status '.relationships[0] | .primary_live and .secondary_live'
}

of_threads() { # file, processes...
    local process
    for process in "${@:2}"; do cat /proc/"$process"/task/*/"$1" 2>/dev/null || true; done
}
wake_ups() { of_threads status "$@" | awk '/^voluntary_ctxt/ { all += $2 } END { print all }'; }
cpu_ms() { for process; do cat "/proc/$process/stat"; done | awk -v hz="$(getconf CLK_TCK)" '{ all += $14 + $15 } END { print all * 1000 / hz }'; }
written_bytes() { awk '{ printf "%.0f\n", $7 * 512 }' "/sys/block/$device/stat"; }
counters() {
    echo "$EPOCHREALTIME $(written_bytes) $(wake_ups "${stores[@]}" "${frontends[@]}") $(cpu_ms "${stores[@]}") $(cpu_ms "${frontends[@]}")"
}

measure() { # rate
    local before
    sync --file-system disk
    before=$(counters)
    if [ "$1" = 0 ]; then
        sleep "$seconds"
    else
        "$leasehold" load --relay --server='[::1]:'100{1,2} --link-address 2001:db8:1::1 --seed "$1" --rate "$1/s" \
            --clients $(($1 * seconds)) --duration "${seconds}s" >load.log 2>&1 || { cat load.log >&2 && exit 1; }
    fi
    echo "$before $(counters)" | awk -v rate="$1" '{
        time = $6 - $1
        printf "%d leases/s: %.2f GB/day written, %.0f wake-ups/s, CPU ms/s: store nodes %.1f, frontends %.1f\n",
            rate, ($7 - $2) / time * 86400 / 1e9, ($8 - $3) / time, ($9 - $4) / time, ($10 - $5) / time
    }'
}

for number in $(seq $((${INTERFACES:-0} / 2))); do echo "link add a$number up type veth peer b$number"; done | ip -batch -
mount_disk
start_site
# The first samples of the pools' usage follow each other closely.
sleep 20
for rate in "${rates[@]}"; do measure "$rate"; done
