#!/usr/bin/env bash
# Measures one store node with many links, frontends, hosts or leases, in a private network namespace. Needs root, curl,
# jq, python3 and ss.
# Usage: scripts/bench/large-site.sh PROGRAM links [LINKS [RANGE_SIZE]]
#          two frontends serve LINKS (4000) links with two pools each: first apply, crash, edit, renumbering and idle CPU
#        scripts/bench/large-site.sh PROGRAM frontends [FRONTENDS]
#          FRONTENDS (8) serve one link under [auto]: cost per lease, and of losing and adding a frontend
#        scripts/bench/large-site.sh PROGRAM hosts [HOSTS]
#          two frontends and HOSTS (1000000) host reservations: import, memory and restarts
#        scripts/bench/large-site.sh PROGRAM recovery [LEASES]
#          two frontends with LEASES (1000000) leases: restoring the store from a backup, while clients are active
#        scripts/bench/large-site.sh PROGRAM lock [LEASES]
#          the longest hold of the store's lock with LEASES (1000000) leases: searches, an export, a backup and lookups
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,13s/^# \{0,1\}//p' "$0" >&2; exit 2; }
# shellcheck source=scripts/bench/site.sh
source "$(dirname "$0")/site.sh"

mebibytes() { awk '/^VmRSS/ { print int($2 / 1024) }' "/proc/$1/status"; }
bytes_sent() { ss -Htin 'sport = :7547' | grep -o 'bytes_sent:[0-9]*' | awk -F: '{ all += $2 } END { printf "%.0f", all }'; }

# The longest hold of the store's lock since the last call, and where in the source it was taken.
longest_hold() {
    sed -nE 's/.*held_us=([0-9]+) holder=([^ ]+).*/\1 \2/p' store.log | sort -n |
        awk 'END { if (NR) printf "%.0f ms at %s", $1 / 1000, $2; else printf "under 2 ms" }'
    : >store.log
}

# The most CPU time that the first frontend's packet thread has spent away from packets since the last call.
longest_tick() {
    sed -nE 's/.*cpu_us=([0-9]+).*/\1/p' frontend-1.log | sort -n |
        awk 'END { if (NR) printf "%.0f ms", $1 / 1000; else printf "under 2 ms" }'
    : >frontend-1.log
}

longest_wait() { jq -r '.longest_waits | "longest wait of a client: \([.new_lease_ms, .unanswered_new_lease_ms] | max) ms"' load.json; }

# Prints when one client got its leases from the first frontend, if it did.
try_client() { # link, or `host` for a client with a reservation
    local report started=$EPOCHREALTIME client=(--link-address 2001:db8:1::1 --seed 2)
    [ "$1" = host ] || client=(--link-address "2001:db8:2:$(printf %x "$1")::1" --ia both)
    report=$("$leasehold" load --relay "${servers[0]}" "${client[@]}" --clients 1 --duration 50ms --output json 2>/dev/null) || true
    # jq 1.6 takes up to 90 ms to start. Running it for every attempt would take the CPU from the servers.
    [[ $report =~ \"clients_bound\":\ *1 ]] || return 0
    jq "select(.refusals == {}) | $started + .new_lease.max_us / 1e6" <<<"$report"
}

# Prints when a link was first served. Clients start ten times a second, because each retransmits only after a second.
first_served() { # link
    : >"served-$1"
    for _ in {1..600}; do
        [ ! -s "served-$1" ] || break
        try_client "$1" >>"served-$1" &
        sleep 0.1
    done
    wait
    sort -g "served-$1" | sed -n 1p | grep . || { echo "link $1 was not served within a minute" >&2 && exit 1; }
}

# Runs an operation under 2,000 exchanges/s, and times it until the first frontend serves the last link.
measure() { # description, links, command...
    local started served slowest before
    start_load 2000 10
    sleep 1
    (while kill -0 "${pid[load]}" 2>/dev/null; do
        before=$EPOCHREALTIME
        admin nodes >/dev/null 2>&1 || true
        calc "($EPOCHREALTIME - $before) * 1000" 0 && echo
        sleep 0.1
    done >calls) &
    pid[probe]=$!
    started=$EPOCHREALTIME
    "${@:3}"
    served=$(first_served "$2")
    finish_load
    wait "${pid[probe]}"
    unset 'pid[probe]'
    slowest=$(sort -n calls | tail -1)
    echo "$1: $(calc "$served - $started" 2) s; slowest \`nodes\`: $slowest ms; $(longest_wait)"
    echo "  idle after $(seconds_until_idle "$started") s; longest hold of the lock: $(longest_hold);" \
        "longest pause of the packet thread: $(longest_tick)"
}

restart() { crash 1 && start_frontend 1; }

links() {
    local before
    start_pair 0
    write_network "$pair" "$1" 1
    measure "first apply" "$1" apply
    measure "frontend crash" "$1" restart
    sed -i 's/^name = "vlan1"$/&\nrapid_commit = true/' network.toml
    measure "one link edited" "$1" apply
    write_network "$pair" "$1" 2
    measure "new prefix pools" "$1" apply
    before=$(cpu_seconds "${pid[@]}")
    sleep 10
    echo "idle: $(calc "($(cpu_seconds "${pid[@]}") - $before) / 10" 3) cores;" \
        "store $(mebibytes "${pid[store]}") MiB, frontend $(mebibytes "${pid[2]}") MiB"
    scrape
    echo "longest hold of the lock with a scrape of the metrics: $(longest_hold)"
}

frontends() {
    local number store_before all_before bytes_before leases spare=$(($1 + 1))
    start_store "$spare"
    write_network "$(printf '[auto]\nshards = 16\nfrontends = [%s]' "$(quoted "${names[@]:0:$1}")")" 0 1 && apply
    for number in $(seq "$1"); do start_frontend "$number"; done
    await all_live
    sleep 3
    store_before=$(cpu_seconds "${pid[store]}") all_before=$(cpu_seconds "${pid[@]}") bytes_before=$(bytes_sent)
    start_load 500 10 && finish_load
    leases=$(jq .leases_given load.json)
    echo "$leases leases; per lease: store $(calc "($(cpu_seconds "${pid[store]}") - $store_before) * 1e6 / $leases" 0) µs" \
        "and $(calc "($(bytes_sent) - $bytes_before) / $leases" 0) bytes sent," \
        "all processes $(calc "($(cpu_seconds "${pid[@]}") - $all_before) * 1e6 / $leases" 0) µs; frontend $(mebibytes "${pid[1]}") MiB"

    start_load 500 8 && sleep 1
    start_frontend "$spare"
    write_network "$(printf '[auto]\nshards = 16\nfrontends = [%s]' "$(quoted "${names[@]}")")" 0 1 && apply
    finish_load
    echo "adding a frontend: $(longest_wait)"
    start_load 500 8 && sleep 1
    crash 1
    finish_load
    echo "losing a frontend: $(longest_wait)"
}

until_served() { # description
    local started=$EPOCHREALTIME host new
    (first_served host >host-served) &
    new=$(first_served 1)
    wait $! && host=$(<host-served)
    echo "$1: a host is served after $(calc "$host - $started" 2) s, a new client after $(calc "$new - $started" 2) s"
}

hosts() {
    local started store_before frontend_before
    start_pair 1
    # Their DUIDs are those of `leasehold load --seed 2`.
    awk -v hosts="$1" 'BEGIN {
        print "name,duid,addresses"
        # Client 0 comes last, so it is also loaded last.
        for (n = 0; n < hosts; n++)
            printf "host-%d,000200007ed900000002%08x,2001:db8:1::1:%x:%x\n", n, hosts - 1 - n, n / 65536, n % 65536
    }' >hosts.csv
    store_before=$(mebibytes "${pid[store]}") frontend_before=$(mebibytes "${pid[1]}") started=$EPOCHREALTIME
    admin hosts import hosts.csv >/dev/null
    echo "import: $(calc "$EPOCHREALTIME - $started") s"
    sleep 3
    echo "bytes per host: store $(calc "($(mebibytes "${pid[store]}") - $store_before) * 2^20 / $1" 0)," \
        "frontend $(calc "($(mebibytes "${pid[1]}") - $frontend_before) * 2^20 / $1" 0)"

    crash 2
    restart && until_served "frontend restart"
    crash store && restart && start_node && until_served "restart of frontend and store"
}

start_pair_with_leases() { # leases
    start_pair 0
    sed -i 's|^pool = \[|limits = { leases_per_link = 100000000 }\n&{ prefixes = "3fff::/24", delegated_length = 56 }, |' network.toml
    apply
    "$leasehold" load --relay "${servers[@]}" --link-address 2001:db8:1::1 --seed 1 --clients $(($1 / 2)) --ia both \
        --duration 1h >/dev/null 2>&1 &
    pid[load]=$!
    for _ in {1..600}; do status "$active >= $1" >/dev/null && break; sleep 1; done
    kill "${pid[load]}" && wait "${pid[load]}" || true
    unset 'pid[load]'
}

recovery() {
    local started
    start_pair_with_leases "$1"
    admin backup site.backup >/dev/null
    crash store && rm -r machines/*/own && start_node
    start_load 200 60 --seed 1 --ia both
    sleep 2
    started=$EPOCHREALTIME
    "$leasehold" recover -c admin.toml site.backup --yes >recover.log 2>&1 || { cat recover.log >&2 && exit 1; }
    echo "recover: $(calc "$EPOCHREALTIME - $started") s, $(status "$active") leases"
    finish_load
    longest_wait
}

hold_during() { # description, command...
    longest_hold >/dev/null
    "${@:2}" >command.log 2>&1 || { tail -5 command.log >&2 && exit 1; }
    echo "$1: $(longest_hold)"
}

flood() {
    "$leasehold" load --relay "${servers[@]}" --link-address 2001:db8:3::1 --seed 3 --rate 20000/s --clients 200000 --duration 10s
    admin --output json lookups | jq -e '.[0].accepted > 0'
}

lock() {
    start_pair_with_leases "$1"
    seconds_until_idle 0 >/dev/null
    echo "assigning the leases: $(longest_hold)"

    # Both read all leases: the first builds the index, and the second cannot use it.
    hold_during "search" admin find 000200007ed90000000100000007
    hold_during "partial search" admin find --partial 7ed9000000010001
    cat >kea.conf <<END
{ "Dhcp6": { "subnet6": [{
  "id": 1, "subnet": "2001:db8:1::/64", "pools": [{ "pool": "2001:db8:1::/64" }],
  "pd-pools": [{ "prefix": "3fff::", "prefix-len": 24, "delegated-len": 56 }]
}] } }
END
    hold_during "export" "$leasehold" export kea -c admin.toml kea.conf --out kea
    hold_during "backup" admin backup site.backup
    hold_during "scrape of the metrics" scrape

    add_lookup
    hold_during "flood of lookups" flood
}

case $2 in
links) range_size=${4:-} links "${3:-4000}" ;;
frontends) frontends "${3:-8}" ;;
hosts) hosts "${3:-1000000}" ;;
recovery) recovery "${3:-1000000}" ;;
lock) lock "${3:-1000000}" ;;
*) echo "unknown benchmark $2; use links, frontends, hosts, recovery or lock" >&2; exit 2 ;;
esac
