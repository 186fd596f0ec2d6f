# Day-to-day tasks, and the history.

# The client in the examples. A reservation gives it the address that they use.
duid=00030001525400123456 address=20010db8000100000000000000000007
wait_until admin hosts add laptop --duid $duid --address 2001:db8:1::7
# It sends a Rebind through a relay.
rebind=06000001.0001000a$duid.000800020000.00030028.000000010000000000000000.00050018$address.0000000000000000
forward=0c00.20010db8000100000000000000000001.fe800000000000000000000000000007.00090044$rebind
printf "$(sed 's/\.//g; s/../\\x&/g' <<<"$forward")" >"$WORK/rebind"
after_rebind() { # command
    on router bash -c 'for host in 11 12; do cat "$WORK/rebind" >/dev/udp/2001:db8:ff::$host/547; done'
    "$@"
}
wait_until after_rebind prints ACTIVE admin lease 2001:db8:1::7

page docs/guides/administration.md desk
wait_until is_healthy
poll 'leasehold status' NORMAL
poll 'leasehold pools' lan-prefixes
poll 'leasehold frontends' fe-b
poll 'leasehold nodes' store-3
poll 'leasehold lease show' ACTIVE
for text in 'find 5254' 'find 2001' 'find --partial' 'leases --mac'; do poll "$text" 2001:db8:1::7; done
poll 'find printer'
poll 'find ge-'
poll 'leases --link' ACTIVE
poll '--filter' 2001:db8:1::7
serve 'leasehold trace' trace desk
wait_until after_rebind grep 2001:db8:1::7 "$WORK/desk/run/leasehold-trace.log"
stop trace desk
poll 'leasehold audit' Admin/PutHosts

run 'network show'
cp "$WORK/desk/home/edit/network.toml" "$WORK/desk/home/"
wait_until grep '^# After editing' "$WORK/desk/home/network.toml"
run 'config check'
# The examples refer to versions up to 9.
edit_network() { sed -i -E "s/2001:db8::[0-9]+/2001:db8::$1/; $2" "$WORK"/desk/home/{,edit/}network.toml; }
for number in 5 6 7 8 9; do
    edit_network $number ''
    wait_until admin network apply edit/network.toml
done
edit_network 53 ''
run '--dry-run' dns_servers
run '--note' version
edit_network 54 's/^name = "lan"$/&\nreconfigure = true/'
run '--only main' version
run 'network history' 'new DNS server'
run 'diff 7 9' dns_servers
run 'diff current'
run 'leasehold reconfigure'
run 'rollback 7' version

run 'frontend drain'
wait_until prints PARTNER-DOWN admin status
run 'frontend undrain'
wait_until is_healthy

page docs/guides/recovery.md desk
poll 'status --check' 'no problems found'

page docs/guides/monitoring.md dhcp1
poll /metrics leasehold_frontend_messages_total
poll /livez ok
poll /readyz ok
machine=desk
poll 'status --check' 'no problems found'
poll 'leasehold events' 'elected leader'
poll 'events --after' NORMAL
for what in events leases pools; do
    serve "follow $what" follow desk
    wait_until grep following "$WORK/desk/run/leasehold-follow.log"
    stop follow desk
done

page docs/guides/history.md desk
run 'backup --history' 'lease history'
run 'backup --check' 'valid backup'
run '--merge-history' Merged
poll 'history 2001:db8:1::7' held
run '--at'
poll '--duid' 2001:db8:1::7
poll '--mac' 2001:db8:1::7
run '--line'
run '--csv' '^from,until,end,'
run '--until'
run 'openssl rand'
run 'openssl dgst' '[0-9a-f]{64}'
hash=$(grep -oE '[0-9a-f]{64}' "$WORK/last.log")

# A node's history log must contain that hash. The node is started manually, as the page shows.
stop store dhcp3
cp "$WORK/desk/home/history.key" "$WORK/dhcp3/etc/leasehold"
sed -i "/^keep/a $(block toml 2 | grep ^file)\nhash_key = \"history.key\"" "$WORK/dhcp3/etc/leasehold/store.toml"
page docs/guides/planning.md dhcp3
serve 'leasehold store' store dhcp3
wait_until is_healthy
page docs/guides/administration.md desk
run 'lease free'
wait_until grep "${hash:0:32}" "$WORK/dhcp3/var/log/leasehold/history.log"
