# shellcheck shell=bash
# Sets up the clusters and Prometheus. Sourced by scripts/alerts/fire.sh, which sets `program` and `root` and runs in an
# empty directory inside private namespaces.
#
# Faults are injected into the job "leasehold" (three store nodes, two frontends). The job "leasehold-calm" is a
# single-machine cluster that stays healthy.
# shellcheck disable=SC2154

# Speed-up factor: Prometheus scrapes every second instead of every 15 s, and a minute in the rules becomes 4 s.
SPEED=15
declare -A number=([store-1]=1 [store-2]=2 [store-3]=3 [fe-a]=4 [fe-b]=5 [calm-store]=6 [calm-fe]=7)
declare -A pid
seed=0

role() { if [[ $1 = *store* ]]; then echo store; else echo frontend; fi; }
admin() { "$program" -c admin.toml "$@"; }
query() { curl -fsS -m 10 --noproxy '*' -g 'http://[::1]:9090/api/v1/query' --data-urlencode "query=$1" | jq -c .data.result; }
query_matches() { [[ $(query "$1") = '[{'* ]]; }
leader() { query 'leasehold_store_is_leader{job="leasehold"} == 1' | jq -er '.[0].metric.instance'; }

# within SECONDS COMMAND...: repeats the command until it succeeds.
within() {
    local end=$((SECONDS + $1))
    until "${@:2}" >last.log 2>&1; do
        ((SECONDS < end)) || { echo "timed out after $1 s: ${*:2}"; cat last.log; return 1; } >&2
        sleep 0.5
    done
}

# tls ROLE NAME: issues a certificate and prints the [tls] table for it.
tls() {
    "$program" certs issue --dir pki --role "$1" --name "$2" >/dev/null
    printf '[tls]\nca = "pki/ca.pem"\ncert = "pki/%s.pem"\nkey = "pki/%s.key"\ncrl = "pki/crl.pem"\n' "$1-$2" "$1-$2"
}

# store_list STORE...
store_list() {
    local store list=
    for store; do list+="\"[::1]:754${number[$store]}\", "; done
    echo "store = [$list]"
}

# write_node NAME STORE...
write_node() {
    local name=$1 n=${number[$1]} store
    {
        printf '[%s]\nname = "%s"\ncluster = "alerts"\n' "$(role "$name")" "$name"
        if [ "$(role "$name")" = store ]; then
            mkdir "$name"
            mount -t tmpfs -o size=512m,mode=700 tmpfs "$name"
            printf 'data = "%s"\nlisten = "[::1]:754%s"\n[history]\nkeep = "1d"\n' "$name" "$n"
            printf '[backup]\nfolder = "%s.backups"\nevery = "10s"\n' "$name"
            for store in "${@:2}"; do
                printf '[[store.node]]\nname = "%s"\naddress = "[::1]:754%s"\n' "$store" "${number[$store]}"
            done
        else
            store_list "${@:2}"
            printf 'listen_address = "::1"\nlisten_port = 154%s\nlock_file = "%s.lock"\n' "$n" "$name"
            printf '[overload]\nreceive_buffer_bytes = 65536\n'
        fi
        printf '[metrics]\nlisten = "[::1]:954%s"\n' "$n"
        tls "$(role "$name")" "$name"
    } >"$name.toml"
    # The node's clock offset in seconds.
    truncate -s 8 "$name.clock"
}

# link N NAME ADDRESSES [LINE]: a link with one pool.
link() {
    printf '[[link]]\nname = "%s"\nprefixes = ["2001:db8:%s::/64"]\n' "$2" "$1"
    printf '[[pool]]\nname = "%s"\nlink = "%s"\naddresses = "%s"\n%s\n' "$2" "$2" "$3" "${4:-}"
}

write_networks() {
    {
        link 1 lan 2001:db8:1::/64 'autonomy = "unlimited"'
        link 2 guests 2001:db8:2::1-2001:db8:2::14
        link 3 lab 2001:db8:3::100/120 'autonomy = "40s"'
        link 4 printer 2001:db8:4::1-2001:db8:4::1
        link 5 hall 2001:db8:5::/64 'autonomy = "unlimited"' | sed '/^prefixes/a limits = { leases_per_link = 8 }'
        link 6 cable 2001:db8:6::/64 'autonomy = "unlimited"'
        link 7 fibre 2001:db8:7::/64 'autonomy = "unlimited"' | sed '/^prefixes/a lookup = "crm"'
        printf '[[relationship]]\nname = "pair"\nprimary = "fe-a"\nsecondary = "fe-b"\n'
        printf 'pools = ["lan", "guests", "lab", "printer", "hall", "cable", "fibre"]\n'
    } >network.toml
    {
        link 1 lan 2001:db8:1::/64
        printf '[[relationship]]\nname = "alone"\nprimary = "calm-fe"\npools = ["lan"]\n'
    } >calm-network.toml
}

# start NAME [BINARY]
start() {
    LD_PRELOAD=$PWD/faults.so WALL_CLOCK=$1.clock DISK_FAULT=$1.disk \
        "${2:-$program}" "$(role "$1")" -c "$1.toml" >>"$1.log" 2>&1 &
    pid[$1]=$!
}

# stop SIGNAL NAME
stop() {
    kill "-$1" "${pid[$2]}"
    wait "${pid[$2]}" 2>/dev/null || true
}

# clients LINK FRONTENDS OPTION...: simulates new clients in the background; $! is the load generator's PID.
clients() {
    local name servers=()
    for name in $2; do servers+=(--server "[::1]:154${number[$name]}"); done
    seed=$((seed + 1))
    "$program" load --relay "${servers[@]}" --link-address "2001:db8:$1::ffff" --seed "$seed" "${@:3}" >>load.log 2>&1 &
}

start_prometheus() {
    local name
    awk -v second=$((60 / SPEED)) '{
        while (!/^ *#/ && match($0, /(\[|for: )[0-9]+m/)) {
            span = substr($0, RSTART, RLENGTH - 1); minutes = span
            sub(/[0-9]+/, "", span); gsub(/[^0-9]/, "", minutes)
            $0 = substr($0, 1, RSTART - 1) span minutes * second "s" substr($0, RSTART + RLENGTH)
        }
        print
    }' "$root/deploy/prometheus/alerts.yml" >alerts.yml
    target() { echo "      - {targets: ['[::1]:954${number[$1]}'], labels: {instance: $1}}"; }
    {
        printf 'global: {scrape_interval: 1s, evaluation_interval: 1s}\nrule_files: [alerts.yml]\nscrape_configs:\n'
        printf '  - job_name: leasehold\n    static_configs:\n'
        for name in store-{1,2,3} fe-{a,b}; do target "$name"; done
        printf '  - job_name: leasehold-calm\n    static_configs:\n'
        for name in calm-{store,fe}; do target "$name"; done
    } >prometheus.yml
    "$1" --config.file=prometheus.yml --storage.tsdb.path=series --web.listen-address='[::1]:9090' >prometheus.log 2>&1 &
    pid[prometheus]=$!
}

# set_up PROMETHEUS
set_up() {
    local name
    ip link set lo up
    cc -shared -fPIC -o faults.so "$root/tests/src/failures/nemesis/wall_clock.c" "$root/scripts/alerts/disk.c" -ldl
    "$program" certs init --dir pki --cluster alerts >/dev/null
    for name in store-{1,2,3} fe-{a,b}; do write_node "$name" store-{1,2,3}; done
    for name in calm-{store,fe}; do write_node "$name" calm-store; done
    { echo '[admin]'; store_list store-{1,2,3}; tls admin anna; } >admin.toml
    { echo '[admin]'; store_list calm-store; tls admin bob; } >calm-admin.toml
    (umask 077; echo "whsec_$(head -c 24 /dev/urandom | base64)" >hook.secret)
    printf '%s\n' '[[hook]]' 'name = "billing"' 'url = "http://[::1]:9"' 'secret_file = "hook.secret"' \
        'links = ["cable"]' 'queue_size = "64KiB"' | tee -a store-{1,2,3}.toml >/dev/null
    printf '%s\n' '[[lookup]]' 'name = "crm"' 'url = "http://[::1]:9"' 'secret_file = "hook.secret"' |
        tee -a store-{1,2,3}.toml >/dev/null
    write_networks
    for name in "${!number[@]}"; do start "$name"; done
    within 60 admin network apply network.toml
    within 60 "$program" -c calm-admin.toml network apply calm-network.toml
    within 60 admin status --check
    start_prometheus "$1"
    within 60 query_matches "sum(leasehold_ready) == ${#number[@]}"
}
