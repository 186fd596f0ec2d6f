#!/usr/bin/env bash
# Times the commands, HTTP routes and console pages on a small site and on one a hundred times larger. Needs root, curl,
# jq and python3, and for the console Node.js, Chromium and `make console`.
# Usage: scripts/bench/interfaces.sh PROGRAM [calls|console [SMALL [LARGE]]]
#          calls (default)  every command and route; fails if one is missing here or has an unexpected result
#          console          every page: until it is displayed, and then for each second that it stays open
#        The sites have SMALL (80) and LARGE (8000) links, with 25 leases and 6.25 hosts for each link.
set -euo pipefail
[ $# -ge 1 ] || { sed -n '2,7s/^# \{0,1\}//p' "$0" >&2; exit 2; }
repository=$(realpath "$(dirname "$0")/../..")
part=${2:-calls}
[[ $part =~ ^(calls|console)$ ]] || { echo "unknown benchmark $part; use calls or console" >&2 && exit 2; }

# Joins the rows of two sites. A row has a name, wall ms, CPU ms, the store's part of it, bytes and requests.
compare() { # small, large
    local format='%7s %7s  %8s %8s %7s  %8s %8s  %9s %10s %7s  %4s %4s  %s\n'
    awk -F '\t' -v format="$format" '
        function ratio(small, large) { return small > 0 ? sprintf("%.1f", large / small) : "-" }
        BEGIN {
            printf "%15s  %25s  %17s  %28s  %9s\n", "wall ms", "CPU ms", "of that, store", "bytes", "requests"
            printf format, "small", "large", "small", "large", "ratio", "small", "large",
                "small", "large", "ratio", "sm.", "la.", "call"
        }
        NR == FNR { rows[FNR] = $0; next }
        {
            split(rows[FNR], small)
            printf format, small[2], $2, small[3], $3, ratio(small[3], $3), small[4], $4,
                small[5], $5, ratio(small[5], $5), small[6], $6, $1
        }' "$1" "$2"
}

# Each site gets a process and a namespace of its own.
if [ -z "${BENCH_LINKS:-}" ]; then
    failed=0
    small=$(BENCH_LINKS=${3:-80} "$0" "$1" "$part") || failed=1
    large=$(BENCH_LINKS=${4:-8000} "$0" "$1" "$part") || failed=1
    compare <(echo "$small") <(echo "$large")
    exit $failed
fi
# shellcheck source=scripts/bench/site.sh
source "$repository/scripts/bench/site.sh"

# The site. The link `wifi`, its pools and clients and the host `zebra` come last in every order, at every size.

address=2001:db8:ffff::1:a prefix=3fff:ffff:0:a00::/56 duid=0003000102ffff00000a mac=02:ff:ff:00:00:0a
no_address=2001:db8:eeee::1 no_duid=0003000102eeee000001 no_mac=02:ee:ee:00:00:01

# Ten clients with an address and a prefix on each link, in Kea's format.
write_leases() {
    echo address,duid,valid_lifetime,expire,subnet_id,pref_lifetime,lease_type,iaid,prefix_len,state
    awk -v links="$BENCH_LINKS" -v expire=$((EPOCHSECONDS + 86400)) 'BEGIN {
        for (link = 1; link <= links; link++) for (client = 1; client <= 10; client++) {
            id = link < links ? link : 65535
            addresses = link < links ? sprintf("2001:db8:2:%x", link) : "2001:db8:ffff"
            prefixes = link < links ? sprintf("3fff:1:%x", link) : "3fff:ffff:0"
            holder = sprintf("00:03:00:01:02:%02x:%02x:00:00:%02x,86400,%d,1,86400", id / 256, id % 256, client, expire)
            printf "%s::1:%x,%s,0,1,128,0\n%s:%x00::,%s,2,1,56,0\n", addresses, client, holder, prefixes, client, holder
        }
    }'
} >leases.csv

write_hosts() {
    echo name,mac,addresses
    awk -v links="$BENCH_LINKS" 'BEGIN {
        for (n = 1; n < links * 6.25; n++)
            printf "host-%d,06:00:00:%02x:%02x:%02x,2001:db8:2:%x::2:%x\n", n, n / 65536, n / 256 % 256, n % 256, n % (links - 1) + 1, n / (links - 1)
    }'
    echo zebra,06:ff:ff:00:00:01,2001:db8:ffff::2:1
} >hosts.csv

build_site() {
    start_store 2
    write_network "frontends = [$(quoted "${names[@]}")]" $((BENCH_LINKS - 1)) 1
    sed -i 's|^name = "lan"$|&\nlimits = { leases_per_link = 100000000 }|' network.toml
    cat >>network.toml <<END
[[link]]
name = "wifi"
prefixes = ["2001:db8:ffff::/64"]
reconfigure = true
pool = [
  { name = "wifi-addresses", addresses = "2001:db8:ffff::/64" },
  { name = "wifi-prefixes", prefixes = "3fff:ffff::/48", delegated_length = 56 },
]
END
    add_lookup
    write_leases && "$leasehold" import leases -c admin.toml leases.csv >/dev/null
    write_hosts && admin hosts import hosts.csv >/dev/null
    start_frontend 1 && start_frontend 2
    await all_live
    seconds_until_idle 0 >/dev/null

    # A fifth of the leases are on one link, and come from the frontends.
    "$leasehold" load --relay "${servers[@]}" --link-address 2001:db8:1::1 --seed 1 --lines --clients $((BENCH_LINKS * 5)) \
        --duration 1h >/dev/null 2>&1 &
    pid[load]=$!
    await status "$active >= $((BENCH_LINKS * 25))"
    crash load
    token=$(admin tokens create --api --name bench --role admin 2>/dev/null)
    seconds_until_idle 0 >/dev/null
}

# Measuring.

# Sets `store_us`. /proc counts a process's CPU time only in steps of 10 ms, so this reads its CPU clock.
read_store_clock() { echo >&"${clock[1]}" && read -r store_us <&"${clock[0]}"; }
start_store_clock() {
    coproc clock {
        exec python3 -uc '
import sys, time
for _ in sys.stdin:
    print(time.clock_gettime_ns(~int(sys.argv[1]) << 3 | 2) // 1000)' "${pid[store]}"
    }
    pid[clock]=$!
}

# Waits until the store uses under a tenth of a core, so that a call pays for the work that it leaves behind.
settle() {
    local before
    read_store_clock
    for _ in {1..600}; do
        before=$store_us
        sleep 0.05
        read_store_clock
        [ $((store_us - before)) -ge 5000 ] || { store_us=$before && return; }
    done
}

# Prints a row, which names any result other than success.
# A command's result is its exit code, or the HTTP status that it writes to the file `result`.
timed() { # name, pattern of the expected result, command...
    local before wall user system result=0 TIMEFORMAT='%3R %3U %3S'
    : >result
    read_store_clock && before=$store_us
    { time "${@:3}" >output 2>errors </dev/null || result=$?; } 2>elapsed
    settle
    read -r wall user system <elapsed
    [ ! -s result ] || result=$(<result)
    if ! [[ $result =~ ^($2)$ ]]; then
        echo "$1: expected $2, got $result: $(head -qc 400 errors output)" >&2
        failed=1
    fi
    local store=$((store_us - before)) own=$((10#${user/./} + 10#${system/./})) note=
    [[ $result =~ ^(0|20.|124)$ ]] || note=" ($result)"
    printf '%s\t%d\t%.1f\t%.1f\t%d\n' "$1$note" $((10#${wall/./})) "$((store + own * 1000))e-3" "${store}e-3" "$(stat -c %s output)"
}

# Callers can set `expect` to an exit code or HTTP status, `shown` to the row's name, and `seconds` to cut off a stream.
run() { # arguments
    echo "$*" >>called
    timed "${shown:-$*}" "${expect:-0}" timeout "${seconds:-300}" "$leasehold" "$@" -c admin.toml
}
run_offline() { # arguments
    echo "$*" >>called
    timed "$*" "${expect:-0}" timeout 300 "$leasehold" "$@"
}
http() { # method, path, arguments of curl
    echo "$1 /v1/${2%%\?*}" >>called
    timed "$1 /v1/${shown:-$2}" "${expect:-20.}" request "$@"
}
# shellcheck disable=SC2329 # `timed` calls it.
request() {
    curl -s --cacert authority/ca.pem -H "Authorization: Bearer $token" --max-time "${seconds:-300}" -w '%{stderr}%{http_code}' \
        -X "$1" "https://127.0.0.1:8547/v1/$2" "${@:3}" 2>result
}
get() { for path; do http GET "$path"; done; }
run_each() { local line words && for line; do read -ra words <<<"$line" && run "${words[@]}"; done; }

# The calls.

read_commands() {
    run_each status 'status --output json' 'top --once' nodes 'nodes show store-1' frontends 'frontends show fe-2' \
        links 'links --limit 10' 'links --filter name=wifi' 'links show wifi' \
        pools 'pools --limit 10' 'pools --link wifi' 'pools --fullest 10' 'pools --short-of-space' 'pools show wifi-prefixes' \
        ranges 'ranges --limit 10' 'ranges --pool wifi-prefixes' 'ranges show 3fff:ffff::' \
        leases 'leases --limit 10' 'leases --link wifi' 'leases --link lan --limit 10' 'leases --link access' \
        'leases --pool wifi-prefixes' 'leases --state abandoned' 'leases --kind pd --limit 10' "leases --duid $duid" \
        "leases --duid $no_duid" "leases --mac $mac" "leases --mac $no_mac" "leases show $address" "leases show $prefix" \
        hosts 'hosts --limit 10' 'hosts --name zebra' 'hosts --link wifi' 'hosts --link access' 'hosts --source lookup' \
        'hosts --address 2001:db8:ffff::2:1' 'hosts --mac 06:ff:ff:00:00:01' "hosts --mac $no_mac" 'hosts --waiting' \
        'hosts show zebra' 'hosts export' \
        "history $address" "history $no_address" "history --duid $duid" "history --mac $no_mac" 'history --line port-7' \
        'history --from 2020-01-01T00:00:00Z --csv' \
        registrations 'registrations --link wifi' names 'names --unfinished' hooks lookups 'lookups show crm' \
        samples 'samples --link wifi' conflicts events 'events --limit 10' 'events show 1' audit 'audit --last 10' \
        'audit --all-hosts' 'audit show 1' access tokens 'tokens show bench' \
        'network show' 'network show --source' 'network history' 'network diff 1 network.toml' 'backup site.backup'
    shown="find $address (first search)" run find "$address"
    run_each "find $address" "find $duid" "find $mac" 'find zebra' 'find wifi' 'find port-7' 'find --partial ffff00000a'
    expect='0|1' run_each "find $no_address" "find $no_mac" 'find nothing' 'find --partial nothing'
    expect='0|7' run_each doctor 'status --check'
    expect='1|5' run_each 'links show nothing' 'pools show nothing' "ranges show $no_address" "leases show $no_address" \
        'hosts show nothing' "registrations show $no_address" 'names show nothing' 'hooks show nothing' 'conflicts show 1' \
        'leases --link nothing'
    run trace --duid "$duid" --for 1s
    seconds=2 expect=124 run_each 'follow events' 'follow leases' 'follow pools'

    cat >kea.conf <<END
{ "Dhcp6": { "subnet6": [{ "id": 1, "subnet": "2001:db8:ffff::/64", "pools": [{ "pool": "2001:db8:ffff::/64" }] }] } }
END
    # The exit code says that this file has no subnets for the other links.
    expect=3 run export kea kea.conf --out kea
    run_offline config check network.toml
    run_offline backup --check site.backup
}

read_routes() {
    get openapi.json && cp output openapi.json
    get status session nodes nodes/store-1 frontends frontends/fe-2 \
        links 'links?limit=10' links/wifi links/wifi/status \
        pools 'pools?limit=10' 'pools?link=wifi' 'pools?fullest=10' 'pools?short_of_space=true' pools/wifi-prefixes \
        ranges 'ranges?limit=10' 'ranges?pool=wifi-prefixes' \
        leases 'leases?limit=10' 'leases?limit=1&count=true' 'leases?link=wifi' 'leases?link=wifi&count=true' 'leases?link=access' \
        'leases?link=lan&state=ended' 'leases?pool=wifi-prefixes' 'leases?state=ended' 'leases?state=active&limit=1&count=true' \
        'leases?kind=pd&limit=10' "leases?duid=$duid" "leases?mac=$mac" "leases?mac=$no_mac" "leases/$address" \
        leases.csv 'leases.csv?link=wifi' "leasequery?address=$address" "leasequery?duid=$duid" \
        'leasequery?link_address=2001:db8:ffff::1' "leasequery?relay_id=$no_duid" 'leasequery?remote_id=3561:nothing' \
        hosts 'hosts?limit=10' 'hosts?link=wifi' 'hosts?link=access' 'hosts?source=lookup' 'hosts?address=2001:db8:ffff::2:1' \
        "hosts?mac=$no_mac" hosts/zebra hosts.csv reservation-waits \
        "search?q=$address" "search?q=$mac" 'search?q=zebra' 'search?q=wifi' 'search?q=nothing' 'search?q=nothing&partial=true' \
        "history?address=$address" "history?duid=$no_duid" "history?mac=$mac" 'history?line=port-7' \
        'history?prefix=2001:db8::/32&limit=10' history/changes 'history/changes?limit=10' \
        registrations 'registrations?link=wifi' names 'names?unfinished=true' hooks lookups samples 'samples?link=wifi' \
        conflicts events 'events?limit=10' audit 'audit?last=10' 'audit?limit=10' access tokens \
        network network/options network/source network/versions network/versions/1 backup
    expect=404 get links/nothing links/nothing/status pools/nothing "leases/$no_address" hosts/nothing
    http POST trace --json "{\"duid\": \"$duid\", \"span_ms\": 1000}"
    seconds=2 get watch/events watch/leases watch/pools
    timed 'GET /metrics' 0 curl -fsS 'http://[::1]:9547/metrics'
}

write_commands() {
    local id
    run_each 'hosts add yak --link-layer 06:ff:ff:00:00:02 --address 2001:db8:ffff::2:2' 'hosts remove yak' \
        'hosts import hosts.csv --dry-run' 'hosts import hosts.csv' 'import leases leases.csv --dry-run' \
        'leases reserve 2001:db8:ffff::1:1' 'leases end 2001:db8:ffff::1:2' 'leases quarantine 2001:db8:ffff::1:3' \
        'leases unquarantine 2001:db8:ffff::1:3' 'leases free 2001:db8:ffff::1:4 --i-made-sure' \
        'reconfigure --link wifi --message renew' 'reconfigure --all --message renew' 'reconfigure replace-secret' \
        'names repeat' 'names forget' 'lookups confirm crm' 'nodes lead store-1' 'frontends drain fe-2' 'frontends undrain fe-2' \
        'tokens create --api --name spare --role viewer'
    id=$(admin --output json tokens | jq -r '.[] | select(.name == "spare").id')
    shown='tokens revoke ID' run tokens revoke "$id"
    expect='0|1|5' run_each "lookups refresh $mac --link access" "lookups forget $mac --link access" 'hooks remove nothing' \
        'access revoke nobody --role viewer --yes'

    shown='network apply, unchanged' run network apply network.toml
    sed -i 's/^name = "wifi"$/&\nrapid_commit = true/' network.toml
    shown='network apply --dry-run, one link edited' run network apply network.toml --dry-run
    shown='network apply, one link edited' run network apply network.toml
    run_each 'network diff 1 2' 'network rollback 1 --yes'
}

write_routes() {
    local id link='{"prefixes": ["2001:db8:7::/64"], "pool": [{"addresses": "2001:db8:7::/64"}]}'
    http PUT hosts/yak --json '{"mac": "06:ff:ff:00:00:02", "addresses": ["2001:db8:ffff::2:2"]}'
    http DELETE hosts/yak
    printf 'name,mac,addresses\nyak,06:ff:ff:00:00:02,2001:db8:ffff::2:2\n' >host.csv
    shown='hosts?dry_run=true, one row' http POST 'hosts?dry_run=true' --data-binary @host.csv
    shown='hosts?sync=crm, one row' http POST 'hosts?sync=crm' --data-binary @host.csv
    shown='hosts, all rows unchanged' http POST hosts --data-binary @hosts.csv
    http POST leases/2001:db8:ffff::1:5/reservation
    http POST leases/2001:db8:ffff::1:6/end
    http POST leases/2001:db8:ffff::1:7/quarantine
    http POST leases/2001:db8:ffff::1:7/unquarantine
    http POST 'leases/2001:db8:ffff::1:8/free?confirm=true'
    http POST import/leases --json '{"leases": []}'
    http POST history/merge --json '{"pages": []}'
    http POST reconfigure --json '{"link": "wifi", "message": "renew"}'
    http POST 'reconfigure/replace-secret?confirm=true'
    http POST names/repeat --json '{}'
    http POST lookups/confirm --json '{"name": "crm"}'
    expect='200|404' http POST lookups/refresh --json "{\"client\": \"$mac\", \"link\": \"access\"}"
    expect='200|404' http POST lookups/forget --json "{\"client\": \"$mac\", \"link\": \"access\"}"
    http POST 'recovery/skip?confirm=true'
    http POST 'recovery/override?confirm=true' --json '{"trust_renewals": true}'
    http POST nodes/store-1/lead
    http POST frontends/fe-2/drain
    http POST frontends/fe-2/undrain

    http POST session
    http DELETE session
    http POST tokens --json '{"name": "other", "role": "viewer"}'
    id=$(admin --output json tokens | jq -r '.[] | select(.name == "other").id')
    shown=tokens/ID http DELETE "tokens/$id"
    expect='200|404' http POST 'certificates/revoke?confirm=true' --json '{"name": "nobody", "role": "viewer"}'

    http POST network/check --data-binary @network.toml
    shown='network?expected_version=3, one link edited' http PUT 'network?expected_version=3' --data-binary @network.toml
    http PUT 'links/lab?dry_run=true' --json "$link"
    http PUT links/lab --json "$link"
    http DELETE links/lab
    http PUT network/options --json '{"dns_servers": ["2001:db8::53"]}'
    http POST network/versions/1/rollback
}

# One healthy node refuses these calls, so the rows show only what it costs to check them.
refused_calls() {
    local address='{"address": "127.0.0.1:7548"}'
    expect='1|5' run_each 'nodes promote store-2' 'nodes move store-2 127.0.0.1:7548' 'nodes remove store-2 --yes' \
        'nodes replace store-2 127.0.0.1:7548 --yes' 'nodes add store-1 127.0.0.1:7548' 'frontends declare-down fe-2 --i-made-sure' \
        'frontends withdraw-down fe-2' 'frontends remove fe-2 --i-made-sure'
    local expect='40[049]'
    http POST nodes --json '{"name": "store-1", "address": "127.0.0.1:7548"}'
    http POST nodes/store-2/promote
    http POST nodes/store-2/move --json "$address"
    http POST 'nodes/store-2/replace?confirm=true' --json "$address"
    http DELETE 'nodes/store-2?confirm=true'
    http POST 'frontends/fe-2/declare-down?confirm=true'
    http POST frontends/fe-2/withdraw-down
    http DELETE 'frontends/fe-2?confirm=true'
    http DELETE 'hooks/nothing?confirm=true'
    http POST join-tokens --json '{"role": "viewer"}'
}

# These move pools between frontends, so they come last.
change_frontends() {
    run_each 'frontends retire fe-2 --yes' 'frontends add fe-2'
    http POST 'frontends/fe-2/retire?confirm=true'
    http POST frontends/fe-2/add --json '{}'
}

# Fails if the OpenAPI document has a route, or the reference a command, that was not called.
check_coverage() {
    local wanted
    # These start or set up processes, work on local files, or need a damaged site.
    local others='init|join|import (kea|dhcpd)|shadow|store|store-export|frontend|frontend-status|demo|bench|config (schema|enable-backups)'
    others+='|console|context|recover|routes|load|certs|completions|man|replace-machine'
    while read -r wanted; do
        grep -qE "^$wanted( |$)" called || { echo "not measured: $wanted" >&2 && failed=1; }
    done < <(
        jq -r '.paths | to_entries[] | "\(.value | keys[] | ascii_upcase) \(.key | gsub("{[a-z_]+}"; "[^/]+"))"' openapi.json
        sed -n -E 's/^#+ leasehold //p' "$repository/docs/reference/cli.md" | grep -vE "^($others)( |$)| list$"
    )
}

failed=0
build_site
if [ "$part" = console ]; then
    TOKEN=$token node "$repository/cluster/console/web/tests/measure.ts" https://127.0.0.1:8547 "${pid[store]}"
else
    start_store_clock
    read_commands
    read_routes
    write_commands
    write_routes
    refused_calls
    change_frontends
    check_coverage
fi
exit $failed
