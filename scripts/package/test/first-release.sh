# Part of scripts/package/test.sh: upgrades from the first release to the package, under load. That release had no package
# or units, so the site follows its README and uses minimal units.

write_old_unit() { # machine, store or frontend, name of the node
    cat >"$work/$1/etc/systemd/system/leasehold-$2.service" <<UNIT
[Service]
ExecStart=/usr/local/bin/leasehold $2 -c /etc/leasehold/$3.toml
User=leasehold
AmbientCapabilities=CAP_NET_BIND_SERVICE
Restart=always
[Install]
WantedBy=multi-user.target
UNIT
}

write_old_config() { # machine, role, name; reads the start of the file from standard input
    local dir=$work/$1/etc/leasehold
    mkdir -p "$dir"
    "$RELEASED" certs issue --dir "$work/pki" --role "$2" --name "$3" --out "$dir" >/dev/null
    cp "$work/pki/ca.pem" "$dir/"
    { cat; printf '\n[tls]\nca = "ca.pem"\ncert = "%s.pem"\nkey = "%s.key"\n' "$2-$3" "$2-$3"; } >"$dir/$3.toml"
}

start_old_site() {
    local name other stores='["a.example.net:7547", "b.example.net:7547", "c.example.net:7547"]'
    "$RELEASED" certs init --dir "$work/pki" --cluster home >/dev/null
    for name in a b c; do
        install "$RELEASED" "$work/$name/usr/local/bin/leasehold"
        {
            printf '[store]\nname = "%s"\ncluster = "home"\n' "${store_of[$name]}"
            printf 'data = "/var/lib/leasehold"\nlisten = "[::]:7547"\n'
            for other in a b c; do
                printf '\n[[store.node]]\nname = "%s"\naddress = "%s.example.net:7547"\n' "${store_of[$other]}" $other
            done
        } | write_old_config $name store "${store_of[$name]}"
        write_old_unit $name store "${store_of[$name]}"
    done
    for name in a b; do
        printf '[frontend]\nname = "%s"\ncluster = "home"\nstore = %s\n\n[[interface]]\nname = "eth0"\nlink = "lan"\n' \
            "${frontend_of[$name]}" "$stores" | write_old_config $name frontend "${frontend_of[$name]}"
        write_old_unit $name frontend "${frontend_of[$name]}"
    done
    printf '[admin]\nstore = %s\n' "$stores" | write_old_config a admin admin
    cat >"$work/a/etc/leasehold/network.toml" <<'NETWORK'
[[link]]
name = "lan"
prefixes = ["2001:db8:1::/64"]

[[pool]]
name = "lan-addresses"
link = "lan"
addresses = "2001:db8:1::/64"

[[relationship]]
name = "r1"
primary = "fe-a"
secondary = "fe-b"
pools = ["lan-addresses"]
NETWORK
    renew_often /etc/leasehold/network.toml
    for name in a b c; do
        on $name 'useradd --system leasehold
            install -d -o leasehold /var/lib/leasehold
            chown leasehold /etc/leasehold/*.key
            systemctl enable --quiet --now /etc/systemd/system/leasehold-*.service'
    done
    within 60 "the first release accepts a network configuration" on a "$admin network apply /etc/leasehold/network.toml"
}

part_first_release() {
    local name admin="leasehold admin -c /etc/leasehold/admin.toml"
    boot a b c client
    start_old_site
    wait_until_healthy
    first_lease
    step "From $("$RELEASED" --version) to the package"
    start_load 90
    for name in a b c; do page $name guides/old-releases "Upgrade from 0.1.0" 1; done
    admin=/usr/bin/$admin
    for name in $(followers_then_leader); do
        page "$name" guides/old-releases "Upgrade from 0.1.0" 2
        check "$name runs the package's store node" runs_installed_program "$name" leasehold-store
        wait_until_healthy
    done
    client_renews "with new store nodes and old frontends"
    on a "$admin status"
    for name in a b; do
        page $name guides/old-releases "Upgrade from 0.1.0" 3
        check "$name runs the package's frontend" runs_installed_program $name leasehold-frontend
        wait_until_healthy
    done
    for name in a b c; do page $name guides/old-releases "Upgrade from 0.1.0" 4; done
    client_renews "after the upgrade"
    check "the store still knows its lease" on a "$admin lease $address"
    page a guides/maintenance "Upgrade order" 1
    check_load
}
