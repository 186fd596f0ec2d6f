# Part of scripts/package/test.sh: machines on one link, a real client, and load.

declare -A number=([a]=a [b]=b [c]=c [client]=e) nspawn=() init=()
declare -A tutorial_name=([a]=dhcp1 [b]=dhcp2 [c]=dhcp3)
cgroup=/sys/fs/cgroup/leasehold-package-test-$$
load_pid=

# Sets BASE to the system that the machines boot, and creates it if it is missing.
create_base() { # directory under target, further packages
    local suite
    suite=${CODENAME:-$(. /etc/os-release && echo "$VERSION_CODENAME")}
    BASE=$(realpath -m "${BASE:-${CARGO_TARGET_DIR:-target}/$1/$suite}")
    [ ! -d "$BASE" ] || return 0
    rm -rf "$BASE.new"
    mkdir -p "$BASE.new"
    debootstrap --variant=minbase --include="systemd,dbus,iproute2,openssh-server,$2" "$suite" "$BASE.new"
    mv "$BASE.new" "$BASE"
}

enter_namespace() { # command
    export BASE PACKAGE_TEST_INSIDE=yes
    exec unshare --net --mount --propagation private "$@"
}

prepare_machines() {
    # With these private mounts, systemd-nspawn needs no systemd on the host and leaves nothing behind.
    mount -t tmpfs none /run
    mount -t sysfs none /sys
    mount -t cgroup2 none /sys/fs/cgroup
    ip link set lo up
    sysctl -qw net.ipv6.conf.default.accept_dad=0
    ip link add lan type bridge mcast_snooping 0
    # Without a fixed MAC address, a bridge uses that of a port, and changes it when the port is removed.
    ip link set lan address 02:00:00:00:00:01 up
    ssh-keygen -q -t ed25519 -N '' -f "$work/id_ed25519"
}

on() { # machine, commands
    timeout 300 nsenter --target "${init[$1]}" --all env -i HOME=/root DEBIAN_FRONTEND=noninteractive LANG=C.UTF-8 \
        PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin bash -ec "cd; $2" </dev/null
}

has_booted() {
    init[$1]=$(pgrep --parent "${nspawn[$1]}" --exact systemd) &&
        [[ $(on "$1" 'systemctl is-system-running') =~ ^(running|degraded)$ ]]
}

boot() { # machines
    local name other root
    for name; do
        root=$work/$name
        mkdir -p "$root" "$root.changes" "$root.work" "$cgroup/$name"
        mount -t overlay none -o "lowerdir=$BASE,upperdir=$root.changes,workdir=$root.work" "$root"
        systemd-id128 new >"$root/etc/machine-id"
        echo "$name" >"$root/etc/hostname"
        : >"$root/etc/resolv.conf"
        for other in a b c; do
            echo "2001:db8:1::${number[$other]} $other.example.net ${tutorial_name[$other]}.example.net"
        done >"$root/etc/hosts"
        install -Dm600 "$work/id_ed25519" "$root/root/.ssh/id_ed25519"
        install -Dm600 "$work/id_ed25519.pub" "$root/root/.ssh/authorized_keys"
        echo "*.example.net $(cat "$BASE/etc/ssh/ssh_host_ed25519_key.pub")" >"$root/root/.ssh/known_hosts"
        # No mirror is reachable, so apt need not read its lists. It must not prompt either.
        rm -rf "$root"/var/lib/apt/lists/*_*
        echo 'APT::Get::Assume-Yes "true"; quiet "2"; Dpkg::Use-Pty "false";' >"$root/etc/apt/apt.conf.d/90test"
        cp "$DIST"/* "$root/root/"
        (
            echo "$BASHPID" >"$cgroup/$name/cgroup.procs"
            SYSTEMD_NSPAWN_UNIFIED_HIERARCHY=1 exec systemd-nspawn --quiet --boot --directory "$root" --machine "$name" \
                --register=no --keep-unit --network-bridge=lan --resolv-conf=off --timezone=off --link-journal=no \
                --console=passive
        ) >"$root.log" 2>&1 &
        nspawn[$name]=$!
    done
    for name; do
        within 90 "$name has booted" has_booted "$name"
        on "$name" "ip link set host0 down name eth0
            echo 0 >/proc/sys/net/ipv6/conf/eth0/accept_dad
            ip link set eth0 up"
        [ "$name" = client ] || on "$name" "ip address add 2001:db8:1::${number[$name]}/64 dev eth0"
    done
}

destroy() { # machine
    local name=$1
    # Killing a machine's init ends all its processes.
    kill -KILL "${init[$name]:-${nspawn[$name]}}" 2>/dev/null || true
    wait "${nspawn[$name]}" || true
    ip link delete "vb-$name" 2>/dev/null || true
    umount --lazy "$work/$name"
    rm -rf --one-file-system "${work:?}/$name"{,.changes,.work}
    unset "nspawn[$name]" "init[$name]"
    [ ! -d "$cgroup/$name" ] || find "$cgroup/$name" -depth -type d -delete
}

stop_machines() { # the test's exit status, if it has ended
    local status=${1:-0} name
    [ -z "$load_pid" ] || kill "$load_pid" 2>/dev/null || true
    for name in "${!nspawn[@]}"; do
        if [ "$status" -ne 0 ]; then
            cat "$work/$name.log"
            [ -z "${init[$name]:-}" ] || on "$name" "journalctl -n 25 -u 'leasehold*'" || true
        fi >&2
        destroy "$name"
    done
    load_pid=
    [ ! -d "$cgroup" ] || find "$cgroup" -depth -type d -delete
}

main_pid() { on "$1" "systemctl show --value -p MainPID $2"; }

# dhclient returns once it has a lease, and continues in the background.
first_lease() {
    on client 'timeout 60 dhclient -6 -1 -v eth0 >dhclient.log 2>&1; grep -E "^(XMT|RCV): [A-Z]|Bound" dhclient.log'
    address=$(client_address)
    [ -n "$address" ] || fail "the client has no address"
    echo "the client has $address"
}

client_address() { on client 'ip -6 -json address show dev eth0 scope global' | jq -r '.[].addr_info[].local // empty'; }
client_replies() { on client 'grep -c "^lease6" /var/lib/dhcp/dhclient6.leases'; }
has_more_replies() { [ "$(client_replies)" -gt "$1" ]; }

# Makes the real client renew every ten seconds.
renew_often() { # network file on machine a
    on a "printf '[lifetimes]\npreferred = \"20s\"\n' >>$1"
}

client_renews() { # when
    within 30 "dhclient renews $1" has_more_replies "$(client_replies)"
    check "it still has $address, and no other" test "$(client_address)" = "$address"
}

# The load generator checks each response, and reports the result when it exits.
start_load() { # seconds
    "$program" load --interface lan --clients 400 --rate 200/s --renew-interval 2s --duration "$1s" --output json \
        >"$work/load.json" &
    load_pid=$!
}

check_load() {
    check "the load generator is still running" kill -0 "$load_pid"
    wait "$load_pid" || { cat "$work/load.json" >&2; fail "the load generator passes its checks"; }
    load_pid=
    jq -c '{passed, seconds, clients_bound, clients_unanswered, exchanges, retransmissions, longest_waits}' "$work/load.json"
    check "each client of the load was answered" jq -e '.passed and .clients_unanswered == 0' "$work/load.json"
}
