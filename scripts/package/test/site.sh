# Part of scripts/package/test.sh: three machines, upgraded under load. a and b have a frontend besides their store node.

declare -A store_of=([a]=store-1 [b]=store-2 [c]=store-3) frontend_of=([a]=fe-a [b]=fe-b)
# The admin command, run on machine a.

admin_output_matches() { on a "leasehold --output json $1" | jq -e "$2"; }
all_nodes_answer() { admin_output_matches nodes 'length == 3 and all(.reachable)'; }
both_frontends_serve() { on a "leasehold status" | grep -w NORMAL; }

wait_until_healthy() {
    within 60 "all store nodes answer" all_nodes_answer
    within 60 "both frontends serve" both_frontends_serve
}

followers_then_leader() {
    local leader name
    leader=$(on a "leasehold --output json status" | jq -r .leader)
    for name in a b c; do [ "${store_of[$name]}" = "$leader" ] || echo "$name"; done
    for name in a b c; do [ "${store_of[$name]}" != "$leader" ] || echo "$name"; done
}

runs_installed_program() { on "$1" "test /proc/$(main_pid "$1" "$2")/exe -ef /usr/bin/leasehold"; }

part_site() {
    local name command
    boot a b c client
    # The tutorial's frontends listen for relays on eth1.
    for name in a b; do on $name 'ip link add eth1 up type veth peer name relay; ip link set relay up'; done
    for name in a b c; do page $name getting-started "Install the package" 2; done
    page a guides/offline-ca "Set up a cluster" 1 | tee "$work/init.log"
    renew_often /etc/leasehold/network.toml
    # The cluster bootstraps shortly after its last node starts. A script is fast enough to notice, so retry.
    while read -r command; do within 20 "$command" on a "$command"; done < <(sed '1,/^Next:/d' "$work/init.log")
    wait_until_healthy
    first_lease
    upgrade_packages
    remove_package
}

# The newer package contains the same binary. tests/tests/integration/upgrade covers mixed versions.
build_newer_package() {
    local name
    [ -d "$work/newer" ] || dpkg-deb --raw-extract "$package" "$work/newer"
    sed -i 's/^Version: .*/&.1/' "$work/newer/DEBIAN/control"
    for name in a b c; do dpkg-deb --build -Znone "$work/newer" "$work/$name/root/${package##*/}" >/dev/null; done
}

upgrade_packages() {
    local name was
    step "Upgrade by package"
    build_newer_package
    start_load 75
    page a guides/maintenance "Upgrade order" 1
    for name in $(followers_then_leader); do
        was=$(main_pid "$name" leasehold-frontend)
        page "$name" guides/maintenance "Upgrade the package" 2
        check "$name runs the new store node" runs_installed_program "$name" leasehold-store
        check "its frontend was left alone" test "$(main_pid "$name" leasehold-frontend)" = "$was"
        wait_until_healthy
    done
    for name in a b; do
        page $name guides/maintenance "Upgrade the package" 3
        check "$name runs the new frontend" runs_installed_program $name leasehold-frontend
        wait_until_healthy
    done
    client_renews "after the upgrade"
    check_load

    # Without LEASEHOLD_RESTART, all running services are restarted, and no others are started.
    build_newer_package
    for name in b c; do
        page $name guides/maintenance "Upgrade the package" 1
        check "$name runs the new store node" runs_installed_program $name leasehold-store
        wait_until_healthy
    done
    check "b runs the new frontend" runs_installed_program b leasehold-frontend
    check "c runs none" test "$(main_pid c leasehold-frontend)" = 0

    step "Upgrade while the store has no quorum"
    was=$(main_pid b leasehold-frontend)
    for name in a c; do on $name "systemctl stop leasehold-store"; done
    check "the package says what to do" on b "dpkg-reconfigure leasehold 2>&1 | grep 'left running'"
    check "the frontend was left alone" test "$(main_pid b leasehold-frontend)" = "$was"
    for name in a c; do on $name "systemctl start leasehold-store"; done
    wait_until_healthy
}

remove_package() {
    local files='find /etc/leasehold /var/lib/leasehold-* -type f -exec sha256sum {} + | sort' kept
    step "Removal, on the machine of the primary frontend"
    start_load 45
    client_renews "before the removal"
    page a getting-started Uninstall 1
    check "both services have stopped" on a '! systemctl is-active leasehold-store leasehold-frontend'
    client_renews "without machine a"
    kept=$(on a "$files")
    page a getting-started Uninstall 2
    check "the purge left data and files alone" test "$(on a "$files")" = "$kept"
    check "the leases are among them" grep /var/lib/leasehold-store/ <<<"$kept"
    check_load
    page a getting-started "Install the package" 2
    on a "systemctl enable --now leasehold-store leasehold-frontend"
    wait_until_healthy
    client_renews "with machine a back"
}
