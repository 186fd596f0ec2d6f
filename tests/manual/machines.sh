# Machines for the manual's commands. Each has its own network, /etc, /run, /var/lib and /var/log, in $WORK/NAME.
# All have eth0 on the clients' link, and eth1 on the link of relays and store nodes.

prepare_machines() { # program
    mount -t tmpfs tmpfs "$WORK"
    cp -r tests/manual/stand-ins "$WORK/bin"
    touch "$WORK/bin/leasehold"
    mount --bind "$1" "$WORK/bin/leasehold"
    PATH=$WORK/bin:$PATH:/usr/sbin:/sbin
    unset LEASEHOLD_LOG LEASEHOLD_CONTEXT XDG_CONFIG_HOME NOTIFY_SOCKET {http,https,all}_proxy {HTTP,HTTPS,ALL}_PROXY
    local link
    for link in eth0 eth1; do
        ip link add "link-$link" up type bridge mcast_snooping 0
    done
}

add_machine() { # name, last part of its addresses
    local root=$WORK/$1 file link
    mkdir -p "$root"/{etc/leasehold,run/systemd/system,var/lib,var/log,home}
    for file in /etc/{passwd,group,ld.so.cache,alternatives,protocols,services}; do
        [ ! -e "$file" ] || cp -a "$file" "$root/etc"
    done
    echo 'hosts: files' >"$root/etc/nsswitch.conf"
    printf '%s\n' '::1 localhost' '2001:db8:ff::1'{'1 dhcp1','2 dhcp2','3 dhcp3'}.example.net >"$root/etc/hosts"
    unshare --mount --net bash -ec '
        for dir in run var/lib var/log etc; do mount --bind "$0/$dir" "/$dir"; done
        echo 0 >/proc/sys/net/ipv6/conf/default/accept_dad
        echo $$ >"$0/pid"
        exec sleep infinity' "$root" &
    wait_until test -s "$root/pid"
    for link in eth0 eth1; do
        ip link add "$link-$2" up master "link-$link" type veth peer name "$link" netns "$(<"$root/pid")"
    done
    on "$1" ip -batch - <<-END
		link set lo up
		link set eth0 up
		link set eth1 up
		address add 2001:db8:1::f:$2/64 dev eth0
		address add 2001:db8:ff::$2/64 dev eth1
	END
}

# Every unit has a PID file, even if a command from the manual started it.
signal() { # signal, unit, machines
    local name=$1 unit=$2 host pids=() pid
    shift 2
    for host; do pids+=("$(<"$WORK/$host/run/leasehold-$unit.pid")"); done
    kill "-$name" "${pids[@]}"
    for pid in "${pids[@]}"; do wait_until has_exited "$pid"; done
}
stop() { signal TERM "$@"; }
crash() { signal KILL "$@"; }
start() { # unit, machines
    local unit=$1 host
    shift
    for host; do on "$host" systemctl start "leasehold-$unit"; done
}
has_exited() { [ ! -e "/proc/$1" ]; }

admin() { on desk leasehold "$@"; }
is_healthy() { admin status --check && ! prints RECOVER admin status; }

# Whether a command succeeds and its output matches a pattern.
prints() { # pattern, command
    local output
    output=$("${@:2}" 2>&1) && grep -E -- "$1" <<<"$output" && return
    echo "$output"
    return 1
}

wait_until() { # command
    local deadline=$((SECONDS + 60))
    until "$@" >"$WORK/last.log" 2>&1; do
        ((SECONDS < deadline)) || fail "$current_page: timed out waiting for: ${*/#try_command/${command:-}}"
        sleep 0.05
    done
}

fail() {
    {
        tail -n 5 "$WORK/${machine:-}"/run/*.log "$WORK"/dhcp?/run/*.log || true
        echo "FAILED: $*"
        tail -n 40 "$WORK/last.log"
    } >&2
    exit 1
}
