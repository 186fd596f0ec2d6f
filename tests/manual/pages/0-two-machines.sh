# A pair that loses its first machine while the second is restarted. The later scripts use the emptied machines.

add_machine router 1
for number in 1 2 3; do add_machine dhcp$number 1$number; done

page docs/guides/two-machines.md dhcp1
run 'leasehold init' 'Both services are running'
run '--role store'
grep ^lh1- "$WORK/last.log" >"$WORK/dhcp2/home/STORE_TOKEN"
run '--role frontend'
grep ^lh1- "$WORK/last.log" >"$WORK/dhcp2/home/FRONTEND_TOKEN"

machine=dhcp2
run STORE_TOKEN 'store-2 is one of 2'
run FRONTEND_TOKEN 'fe-b is up'
poll 'status --check'

crash frontend dhcp1 dhcp2
crash store dhcp1 dhcp2
start store dhcp2
start frontend dhcp2
run 'recover --lost' 'All pools are open'
wait_until on router leasehold load --clients 3 --duration 200ms --interface eth0
poll 'leasehold nodes' 'store-1.*learner'

start store dhcp1
start frontend dhcp1
poll 'leasehold nodes' 'store-1.*follower'
poll 'status --check'

crash frontend dhcp1
crash store dhcp1
run 'recover --lost' 'the only voter'
poll replace-machine '^leasehold join'
on dhcp3 bash -c "$(grep '^leasehold join' "$WORK/last.log")" >"$WORK/join.log" 2>&1 || fail "$(<"$WORK/join.log")"
poll 'leasehold nodes' 'store-1.*follower'
poll 'status --check'

crash frontend dhcp2 dhcp3
crash store dhcp2 dhcp3
rm -rf "$WORK"/dhcp?/{etc/leasehold/*,var/lib/*,home/.config}
