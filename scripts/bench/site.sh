# shellcheck shell=bash
# Sets up a site of one store node and its frontends for a benchmark, whose first argument is the program. Sourcing this
# file restarts the benchmark in a private network namespace and a temporary directory.
if [ -z "${BENCH_INSIDE:-}" ]; then BENCH_INSIDE=yes exec unshare --net "$0" "$(realpath "$1")" "${@:2}"; fi
leasehold=$1
ip link set lo up
dir=$(mktemp -d "${TMPDIR:-/var/tmp}/leasehold-bench.XXXXXX")
cd "$dir" || exit
declare -A pid
names=() servers=()
trap 'kill -9 "${pid[@]}" 2>/dev/null; wait 2>/dev/null; rm -rf "$dir"' EXIT

admin() { "$leasehold" -c admin.toml "$@"; }
apply() { admin network apply network.toml --allow-lease-loss >apply.log 2>&1 || { tail -5 apply.log >&2 && exit 1; }; }
calc() { awk "BEGIN { printf \"%.${2:-1}f\", $1 }"; }
await() {
    local until=$((SECONDS + 60))
    while [ $SECONDS -lt $until ]; do "$@" >/dev/null 2>&1 && return; sleep 0.05; done
    echo "timed out waiting for: $*" >&2
    exit 1
}
# shellcheck disable=SC2034 # The benchmarks use it.
active='(.leases[] | select(.state == "active").count)'
status() { admin --output json status | jq -e "$1"; }
all_live() { status '.relationships | length > 0 and all(.primary_live and .secondary_live)'; }
cpu_seconds() { for one; do cat "/proc/$one/stat"; done | awk -v hz="$(getconf CLK_TCK)" '{ all += $14 + $15 } END { print all / hz }'; }
scrape() { curl -fsS 'http://[::1]:9547/metrics' >/dev/null; }
quoted() { printf '"%s",' "$@"; }

start_frontend() { # number
    LEASEHOLD_LOG=info,leasehold_frontend::process::tick_timer=debug "$leasehold" frontend -c "fe-$1.toml" >>"frontend-$1.log" 2>&1 &
    pid[$1]=$!
}
start_node() {
    LEASEHOLD_LOG=info,leasehold_store_raft::timed_lock=debug "$leasehold" store -c machines/127.0.0.1/store.toml >>store.log 2>&1 &
    pid[store]=$!
}
crash() { # number, or `store`
    kill -9 "${pid[$1]}"
    wait "${pid[$1]}" 2>/dev/null || true
    unset "pid[$1]"
}

start_store() { # number of frontends to prepare
    local number
    "$leasehold" init --dir . --prefix 2001:db8:1::/64 --store 127.0.0.1 --frontend 127.0.0.1 >/dev/null
    sed -i '/^\[log\]/,+1d; /^\[backup\]/,+3d; s|/var/lib/leasehold-store|own|' machines/*/store.toml
    for number in $(seq "$1"); do
        "$leasehold" certs issue --dir authority --role frontend --name "fe-$number" >/dev/null 2>&1
        cat >"fe-$number.toml" <<END
[frontend]
name = "fe-$number"
cluster = "site"
store = ["127.0.0.1:7547"]
listen_port = $((1000 + number))
lock_file = "fe-$number.lock"
[tls]
ca = "authority/ca.pem"
cert = "authority/frontend-fe-$number.pem"
key = "authority/frontend-fe-$number.key"
END
        names+=("fe-$number")
        servers+=("--server=[::1]:$((1000 + number))")
    done
    start_node
    await status '.incarnation == 1'
}

start_pair() {
    start_store 2
    pair="frontends = [$(quoted "${names[@]}")]"
    write_network "$pair" "$1" 1 && apply
    start_frontend 1 && start_frontend 2
    await all_live
}

# Starts new clients on the first link in the background. `finish_load` waits for the result.
start_load() { # rate, seconds, options
    "$leasehold" load --relay "${servers[@]}" --link-address 2001:db8:1::1 --rate "$1/s" --clients $(($1 * $2)) \
        --duration "$2s" "${@:3}" --output json >load.json 2>/dev/null &
    pid[load]=$!
}
finish_load() {
    wait "${pid[load]}" || true
    unset 'pid[load]'
    jq -e '.double_promises == 0 and .wrong_answers == {}' load.json >/dev/null || { cat load.json >&2 && exit 1; }
}

write_network() { # first line, links, block of the delegated prefixes
    local link
    printf '%s\n[[link]]\nname = "lan"\nprefixes = ["2001:db8:1::/64"]\npool = [{ addresses = "2001:db8:1::/64" }]\n' "$1"
    for link in $(seq "$2"); do
        printf '[[link]]\nname = "vlan%d"\nprefixes = ["2001:db8:2:%x::/64"]\n' "$link" "$link"
        printf 'pool = [{ addresses = "2001:db8:2:%x::/64" }, { prefixes = "3fff:%x:%x::/48", delegated_length = 56%s }]\n' \
            "$link" "$3" "$link" "${range_size:+, range_size = $range_size}"
    done
} >network.toml

# Waits for a second in which all processes together use under a fifth of a core.
seconds_until_idle() { # start time
    local before ended
    for _ in {1..120}; do
        before=$(cpu_seconds "${pid[@]}") ended=$EPOCHREALTIME
        sleep 1
        [ "$(calc "$(cpu_seconds "${pid[@]}") - $before < 0.2" 0)" = 0 ] || break
    done
    calc "$ended - $1" 0
}

# A lookup whose service accepts every client.
add_lookup() {
    python3 -c '
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

class Accept(BaseHTTPRequestHandler):
    protocol_version = "HTTP/1.1"

    def do_POST(self) -> None:
        self.rfile.read(int(self.headers["Content-Length"]))
        self.wfile.write(b"HTTP/1.1 204 No Content\r\n\r\n")

ThreadingHTTPServer.request_queue_size = 128
ThreadingHTTPServer(("127.0.0.1", 8000), Accept).serve_forever()' 2>/dev/null &
    pid[service]=$!

    (umask 077 && echo "whsec_$(head -c 32 /dev/urandom | base64)" >machines/127.0.0.1/crm.secret)
    printf '[[lookup]]\nname = "crm"\nurl = "http://127.0.0.1:8000/"\nsecret_file = "crm.secret"\n' >>machines/127.0.0.1/store.toml
    kill -HUP "${pid[store]}"
    await admin lookups show crm

    printf '[[link]]\nname = "access"\nprefixes = ["2001:db8:3::/64"]\nlookup = "crm"\n' >>network.toml
    printf 'pool = [{ addresses = "2001:db8:3::/64" }]\n' >>network.toml
    apply
}
