#!/usr/bin/env bash
# Measures the cost of the lease history and of a restore, in a private network namespace. Needs root, curl and jq.
# Usage: scripts/bench/operations.sh PROGRAM history [CLIENTS] [ROUNDS]
#          one node records CLIENTS (500000) x 2 leases x ROUNDS (10) changes: disk usage and query time
#        scripts/bench/operations.sh PROGRAM backup [CLIENTS]
#          three nodes: restoring a backup of CLIENTS (500000) x 2 leases
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,6s/^# \{0,1\}//p' "$0" >&2; exit 2; }
if [ -z "${BENCH_INSIDE:-}" ]; then BENCH_INSIDE=yes exec unshare --net "$0" "$(realpath "$1")" "${@:2}"; fi
leasehold=$1 clients=${3:-500000}
ip link set lo up
dir=$(mktemp -d "${TMPDIR:-/var/tmp}/leasehold-bench.XXXXXX")
cd "$dir"
declare -A pid
trap 'kill -9 "${pid[@]}" 2>/dev/null; wait 2>/dev/null; rm -rf "$dir"' EXIT

admin() { "$leasehold" -c admin.toml "$@"; }
load() { "$leasehold" load --relay --server '[::1]:547' --output json "$@"; }
median() { sort -g | awk '{ all[NR] = $1 } END { print all[int((NR + 1) / 2)] }'; }
seconds() { local started=$EPOCHREALTIME; "$@" >/dev/null; awk "BEGIN { print $EPOCHREALTIME - $started }"; }
await() {
    for _ in {1..3000}; do "$@" >/dev/null 2>&1 && return; sleep 0.25; done
    echo "timed out waiting for: $*" >&2
    exit 1
}
status() { admin --output json status | jq -e "$1"; }
replies() { curl -s 'http://[::1]:9548/metrics' | awk '/_messages_sent_total.*"reply"/ { print $2 }'; }
has_replied() { [ "$(replies)" -ge "$1" ]; }
all_reported() { admin --output json frontends | jq -e 'all(.dirty_leases == 0)'; }
start() { # node, options
    "$leasehold" store -c "machines/127.0.0.$1/store.toml" "${@:2}" >>"store-$1.log" 2>&1 &
    pid[$1]=$!
}
start_frontend() {
    "$leasehold" frontend -c machines/127.0.0.1/frontend.toml >>frontend.log 2>&1 &
    pid[frontend]=$!
}

start_site() { # the nodes
    local hosts=() node
    for node; do hosts+=(--store "127.0.0.$node"); done
    "$leasehold" init --dir . --prefix 2001:db8:1::/64 --delegate 2001:db8:f000::/36 --frontend 127.0.0.1 "${hosts[@]}" >/dev/null
    sed -i '/^\[log\]/,+1d; /^\[metrics\]/,+1d; /^\[backup\]/,+3d; s|/var/lib/leasehold-store|own|' machines/*/store.toml
    sed -i '/^\[log\]/,+1d; /^status_socket/d; s|/var/lib/leasehold-frontend/||' machines/*/frontend.toml
    for node; do
        sed -i "s|\[::\]|127.0.0.$node|" "machines/127.0.0.$node/store.toml"
        start "$node"
    done
    await status '.incarnation == 1'
    admin network apply network.toml >/dev/null 2>&1
    start_frontend
    await status '.relationships[0].primary_live'
}

# Assigns or renews an address and a prefix for each client. Each round uses a different relay, so that the history records
# every renewal.
round() { # number, clients
    local goal=$(($(replies) + $2))
    "$leasehold" load --relay --server '[::1]:547' --link-address "2001:db8:1::$1" --seed 1 --clients "$2" --ia both \
        --rapid-commit --duration 1h >/dev/null &
    pid[load]=$!
    await has_replied "$goal"
    kill "${pid[load]}"
    wait "${pid[load]}" || true
    await all_reported
}

history() {
    local rounds=${1:-10} number
    start_site 1
    for number in $(seq "$rounds"); do round "$number" "$clients"; done
    local changes bytes
    changes=$(admin --output json history --from 1d 2>/dev/null | wc -l)
    bytes=$(du -sb machines/127.0.0.1/own/history | cut -f1)
    echo "$changes changes in $((bytes >> 20)) MiB: $((bytes / changes)) bytes per change"
    admin --output json leases --limit 50000 | jq -r '.[] | "\(.address) \(.duid)"' | shuf -n 21 >samples
    echo "by address: $(while read -r lease _; do seconds admin history "$lease"; done <samples | median) s"
    echo "by client:  $(while read -r _ duid; do seconds admin history --duid "$duid"; done <samples | median) s"
    echo "admin nodes, for comparison: $(while read -r _; do seconds admin nodes; done <samples | median) s"
}

backup() {
    local number
    start_site 1 2 3
    round 1 "$clients"
    admin backup site.backup
    admin backup --check site.backup

    kill -9 "${pid[1]}" "${pid[2]}" "${pid[3]}" "${pid[frontend]}"
    wait 2>/dev/null
    rm -r machines/*/own
    # The backup has every lease. Without a surviving frontend, the store would otherwise wait for days (R11).
    for number in 1 2 3; do start "$number" --restore site.backup --without-waiting; done
    start_frontend
    echo "restored, until the frontend serves: $(seconds await status '.incarnation == 2 and .relationships[0].primary_live') s"
    load --link-address 2001:db8:1::1 --seed 1 --clients 10000 --ia both | jq -r '"\(.clients_bound) of 10000 known clients are served"'
    status '.leases[] | select(.state == "active").count'
}

case $2 in
history) history "${4:-}" ;;
backup) backup ;;
*) echo "unknown benchmark $2; use history or backup" >&2; exit 2 ;;
esac
