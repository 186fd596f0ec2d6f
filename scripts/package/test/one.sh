# Part of scripts/package/test.sh: a site on one machine, from the package and from the tarball.

install_and_lease() { # heading, number of the block with the install command
    local started
    boot a client
    started=$(date +%s%3N)
    page a getting-started "$1" "$2"
    check "nothing runs or is enabled yet" on a '
        for unit in leasehold-store leasehold-frontend; do
            [ "$(systemctl is-active $unit) $(systemctl is-enabled $unit)" = "inactive disabled" ]
        done'
    page a getting-started "Run on one machine" 1
    first_lease
    echo "from the installation to the first lease: $(($(date +%s%3N) - started)) ms"
    page a getting-started "Run on one machine" 2
    within 10 "the store knows the lease" on a "leasehold lease $address"
}

part_tarball() { install_and_lease Tarball 2; }

part_one() {
    install_and_lease "Install the package" 2
    page a getting-started "Manage the services" 1
    sandbox
    watchdog
    certificates
    history_log
    restore
}

can_read() { on a "setpriv --reuid $1 --regid $1 --clear-groups test -r /etc/leasehold/$2"; }
cannot_read() { on a "test -e /etc/leasehold/$2" && ! can_read "$@"; }

sandbox() {
    local service file
    step "Sandbox"
    on a "systemd-analyze security leasehold-store leasehold-frontend" | grep Overall
    check "both units have an exposure score of at most 2.0" \
        on a "systemd-analyze security --threshold=20 leasehold-store leasehold-frontend"
    check "the store has no capability" on a "grep -x 'CapBnd:.0*' /proc/$(main_pid a leasehold-store)/status"
    check "the frontend has only CAP_NET_BIND_SERVICE" \
        on a "grep -x 'CapBnd:.0*400' /proc/$(main_pid a leasehold-frontend)/status"
    if dpkg --compare-versions "$(uname -r)" ge 6.12 && grep -qs '^se.slice' /proc/self/sched; then
        check "the packet thread has its short time slice" \
            on a "grep -x 'se.slice *: *300000' /proc/$(main_pid a leasehold-frontend)/task/*/sched"
    fi
    check "the frontend cannot read the store's key" cannot_read leasehold-frontend store/key.pem
    check "the store cannot read the frontend's key" cannot_read leasehold-store frontend/key.pem
    for service in store frontend; do
        for file in authority/ca.key admin/key.pem; do
            check "the $service cannot read $file" cannot_read "leasehold-$service" "$file"
        done
        check "the $service gets no huge pages" on a "grep -x 'THP_enabled:.0' /proc/$(main_pid a leasehold-$service)/status"
        check "the $service's entries in the journal have fields" \
            on a "journalctl -u leasehold-$service -o json LEASEHOLD_EVENT=${service}_up | grep PRIORITY"
    done
    check "the status socket answers" on a "leasehold frontend-status"
    check "the frontend holds its lock" on a "test -f /var/lib/leasehold-frontend/lock && ! flock -n \$_ true"
}

has_restarted() { [[ $(main_pid a "$1") != @(0|"$2") ]] && on a "systemctl status $1 | grep 'Status: \"serving\"'"; }

watchdog() {
    local unit
    local -A was=()
    step "Watchdog"
    for unit in leasehold-store leasehold-frontend; do
        was[$unit]=$(main_pid a $unit)
        on a "kill -STOP ${was[$unit]}"
    done
    for unit in leasehold-store leasehold-frontend; do
        within 60 "$unit serves again after it hung" has_restarted $unit "${was[$unit]}"
        check "the watchdog restarted it" on a "journalctl -u $unit | grep 'Watchdog timeout'"
    done
}

expiry() { # metrics port
    on a "exec 3<>/dev/tcp/::1/$1; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; cat <&3" |
        awk '/^leasehold_certificate_expiry_timestamp_seconds/ { printf "%d\n", $2 }'
}
expires_after() { [ "$(expiry "$1")" -gt "$2" ]; }

certificates() {
    local store frontend pids
    step "Certificates"
    store=$(expiry 9547) frontend=$(expiry 9548) pids=$(main_pid a "leasehold-store leasehold-frontend")
    page a guides/offline-ca "Renew certificates" 2
    within 30 "the store uses its renewed certificate" expires_after 9547 "$store"
    within 30 "the frontend uses its renewed certificate" expires_after 9548 "$frontend"

    store=$(expiry 9547)
    on a "leasehold certs issue --dir /etc/leasehold/authority --role store --name store-1 --days 500 --out new >/dev/null
        mv new/store-store-1.key /etc/leasehold/store/key.pem
        mv new/store-store-1.pem /etc/leasehold/store/cert.pem"
    page a guides/offline-ca "Fix file permissions" 1
    within 30 "the store uses a new key that root moved in" expires_after 9547 "$store"
    check "neither was restarted" test "$(main_pid a "leasehold-store leasehold-frontend")" = "$pids"
}

restart_client() { # sed script for the client's lease file; deleting the DUID makes it a new client
    on client "dhclient -6 -x eth0; ip address flush dev eth0 scope global; sed -i '$1' /var/lib/dhcp/dhclient6.leases"
    first_lease >/dev/null
}

history_log() {
    step "History log"
    on a "sed -i '/^keep = /a syslog = \"/dev/log\"' /etc/leasehold/store.toml; systemctl restart leasehold-store"
    restart_client d
    within 30 "lines reach syslog" on a "journalctl -t leasehold-history | grep 2001:db8:1:"
    on a "sed -i 's,^syslog = .*,file = \"/var/log/leasehold/history.log\",' /etc/leasehold/store.toml
        systemctl restart leasehold-store"
    restart_client d
    within 30 "lines reach the file" on a "grep 2001:db8:1: /var/log/leasehold/history.log"
    check "logrotate keeps them" on a "logrotate --force /etc/logrotate.d/leasehold
        grep 2001:db8:1: /var/log/leasehold/history.log-*"
}

has_incarnation() { on a "leasehold --output json status" | jq -e ".incarnation == $1"; }

restore() {
    local old_address=$address
    step "Backup and restore"
    page a guides/recovery "Take a backup" 1
    on a "systemctl stop leasehold-store
        find /var/lib/leasehold-store/ -mindepth 1 -delete
        systemctl start leasehold-store"
    page a guides/recovery "Restore the cluster" 1
    within 30 "the cluster is restored" has_incarnation 2
    on a "systemctl restart leasehold-store"
    within 30 "the store knows the lease, also after a restart" on a "leasehold lease $address"
    restart_client '/^default-duid/!d'
    check "the client gets its address again" test "$address" = "$old_address"
    on a "systemctl show -p StatusText leasehold-frontend"
}
