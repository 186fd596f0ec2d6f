# Part of scripts/package/test.sh: switching over from Kea 3 on its own machine.

start_kea() {
    local libraries
    libraries=/opt/kea/usr/lib/$(uname -m)-linux-gnu
    cp -a "$BASE.kea3" "$work/a/opt/kea"
    cat >"$work/a/root/kea-dhcp6.conf" <<'END'
{ "Dhcp6": {
    "interfaces-config": { "interfaces": ["eth0"] },
    "lease-database": { "type": "memfile", "lfc-interval": 0 },
    "renew-timer": 5, "rebind-timer": 3000,
    "subnet6": [{ "id": 1, "subnet": "2001:db8:1::/64", "interface": "eth0",
                  "pools": [{ "pool": "2001:db8:1::100-2001:db8:1::1ff" }] }]
} }
END
    on a "install -d -m 750 /var/lib/kea /run/kea /run/lock/kea
        systemd-run --unit kea $libraries/ld-linux*.so.* --library-path $libraries /opt/kea/usr/sbin/kea-dhcp6 -c /root/kea-dhcp6.conf"
}

part_migration() {
    local step
    boot a client
    start_kea
    first_lease
    on a 'ln -s /var/lib/kea/kea-dhcp6-serverid /var/lib/kea/kea-leases6.csv .'

    page a getting-started "Install the package" 2
    page a guides/migration "Convert a Kea configuration" 1
    for step in 1 2; do page a guides/migration "Switch over" $step; done
    client_renews "with Kea, beside the store"

    on a 'systemctl stop kea; sleep 5'
    check "nothing serves before the import" on a '[ -z "$(ss -Hlun sport = 547)" ]'
    for step in 3 4; do page a guides/migration "Switch over" $step; done
    client_renews "with Leasehold"
    check "the store has its lease" on a "leasehold lease $address | grep -i active"
}
