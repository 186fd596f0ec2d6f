# Sets up the site that the other scripts use: dhcp1 to dhcp3, administered from `desk`. `router` simulates clients and a relay.

# Simulates clients, all of which must get a lease.
lease() { # options of `leasehold load`
    wait_until on router leasehold load --clients 3 --duration 200ms "$@"
}
relayed=(--relay --link-address 2001:db8:1::1 --server '[2001:db8:ff::11]:547' --server '[2001:db8:ff::12]:547')

add_machine first 21
page README.md first
run 'leasehold init' 'Both services are running'
poll 'leasehold status' NORMAL
crash frontend first
crash store first

add_machine single 22
page docs/getting-started.md single
run '--start' 'Both services are running'
poll 'leasehold status' NORMAL
lease --interface eth0
poll 'leasehold leases' ACTIVE
crash frontend single
crash store single

add_machine desk 10
stores=(dhcp1 dhcp2 dhcp3)
site=$WORK/desk/etc/leasehold
# Seven commands, and no files copied. The placeholders work verbatim, because `join` also accepts a file name.
machine=dhcp1
run '--address' 'Both services are running'
run '--role store'
grep ^lh1- "$WORK/last.log" | tee "$WORK"/dhcp{2,3}/home/STORE_TOKEN >/dev/null
run '--role frontend'
grep ^lh1- "$WORK/last.log" >"$WORK/dhcp2/home/FRONTEND_TOKEN"
machine=dhcp2 run STORE_TOKEN 'store-2 is one of 2'
machine=dhcp3 run STORE_TOKEN 'store-3 is one of 3'
machine=dhcp2 run FRONTEND_TOKEN 'fe-b is up'
machine=router run 'leasehold load'

run 'network apply' unchanged
diff <(block toml 1) <(tail -n +3 "$WORK/dhcp1/etc/leasehold/network.toml") >"$WORK/last.log" ||
    fail "init writes a different network from what $current_page shows"
machine=dhcp3 poll 'status --check' 'no problems found'
machine=dhcp2 poll 'leasehold leases' ACTIVE
wait_until prints NORMAL on dhcp1 leasehold status

run 'frontend drain'
poll 'leasehold status' PARTNER-DOWN
machine=router run 'leasehold load'
run 'frontend undrain'

page docs/guides/certificates.md dhcp3
rm -r "$WORK"/dhcp3/etc/leasehold/admin*
run '--local-admin' 'store.store-3'
wait_until on dhcp3 leasehold token list

page docs/guides/maintenance.md dhcp1
run '--role admin' 'leasehold status'
wait_until on dhcp3 leasehold token list
run '--name fe-b' 'no restart is needed'

# The first machine dies, and one with another address replaces it.
ip link set eth1-11 nomaster
crash frontend dhcp1
crash store dhcp1
machine=dhcp2 poll replace-machine 'leasehold join .* --interface eth0 --relay-interface eth1 --start'
printed=$(grep '^leasehold join' "$WORK/last.log")
add_machine spare 23
on spare bash -c "$printed" >"$WORK/last.log" 2>&1 || fail "the command from replace-machine failed"
wait_until on spare leasehold status --check
lease --relay --link-address 2001:db8:1::1 --server '[2001:db8:ff::23]:547'

crash frontend spare dhcp2
crash store spare dhcp2 dhcp3
ip link set eth1-11 master link-eth1
rm -rf "$WORK"/dhcp?/{etc/leasehold/*,var/lib/*,home/.config}

page docs/guides/offline-ca.md desk
run '--store' 'Wrote the files'
keep 'cd /etc/leasehold'
run 'scp -r machines'
for host in "${stores[@]}"; do run "ssh root@$host"; done
run 'network apply' 'version 1'
wait_until is_healthy

# Add a link and a frontend for it, then remove both, so that the site matches the other pages again.
keep 'new='
run mkdir
run 'certs issue'
run 'mv authority'
run 'mv authority'
run 'cp authority'
run 'sed '
run 'scp -r $new'
run 'ssh root@dhcp3'
page docs/guides/administration.md desk
{ cat "$site/network.toml" && block toml 1; } >"$WORK/desk/home/larger.toml"
wait_until admin network apply larger.toml
wait_until is_healthy
lease --relay --link-address 2001:db8:2::1 --server '[2001:db8:ff::13]:547' --server '[2001:db8:ff::12]:547'
stop frontend dhcp3
wait_until admin network rollback 1 --allow-lease-loss

page docs/guides/planning.md dhcp1
block nft 1 | tee "$WORK"/dhcp{1,2,3}/home/leasehold.nft >/dev/null
for machine in "${stores[@]}"; do run 'nft -f'; done
# The firewall rules stay active for all later scripts.
lease --interface eth0
lease "${relayed[@]}"
for port in 9547 9548; do wait_until on desk curl -fsS "http://dhcp1.example.net:$port/readyz"; done
for port in 7547 9547; do
    exit_code=0
    on router curl -sS --connect-timeout 0.2 "http://dhcp1.example.net:$port/" >"$WORK/last.log" 2>&1 || exit_code=$?
    [ "$exit_code" = 28 ] || fail "the firewall lets an outside host reach port $port"
done
