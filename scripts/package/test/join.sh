# Part of scripts/package/test.sh: three machines that join by token, and renewal inside the sandbox.

renews() { # machine, role, [command that triggers the renewal]
    local before
    before=$(on "$1" "cksum </etc/leasehold/$2/cert.pem")
    within 60 "the $2 on $1 renews its certificate" on "$1" "${3:-true}; test \"\$(cksum </etc/leasehold/$2/cert.pem)\" != '$before'"
}

part_join() {
    local name role
    boot a b c client
    for name in a b; do on $name 'ip link add eth1 up type veth peer name relay; ip link set relay up'; done
    for name in a b c; do page $name getting-started "Install the package" 2; done
    page a getting-started "Start the first machine" 1
    for name in b:store c:store b:frontend; do
        on "${name%:*}" "leasehold join --start $(on a "leasehold token create --role ${name#*:} --cert-lifetime 1m")"
    done
    on c "leasehold join --dir /etc/leasehold $(on a "leasehold token create --role admin --cert-lifetime 1m")"
    wait_until_healthy
    first_lease
    check "the timer for profiles is running" on c "systemctl is-active leasehold-renew.timer"
    renews c admin "systemctl reset-failed; systemctl start leasehold-renew"
    for role in store frontend; do renews b $role; done
    check "the viewer profile works" on b "leasehold status --check"
}
