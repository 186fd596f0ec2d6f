# The pages about files, and the ones that need no site.

page README.md router
# The repository may be in a directory that the machines cannot see.
select_command 'make help'
bash -c "$command" >"$WORK/last.log" 2>&1 || fail "$command"

page docs/reference/node-files.md dhcp1
run 'config check' 'keep = "90d"'
for number in 1 2 3; do
    block toml $number >"$WORK/example.toml"
    leasehold config check "$WORK/example.toml" >"$WORK/last.log" 2>&1 || fail "example $number of $current_page has errors"
done

page docs/reference/network-file.md desk
cp "$site/network.toml" "$WORK/desk/home"
run 'config check' lan-addresses
run 'network apply'
run 'network show' lan-addresses
run 'config schema'
block toml 1 | leasehold config check - >"$WORK/last.log" 2>&1 || fail "the example of $current_page has errors"

page docs/guides/migration.md desk
cp cluster/migrate/src/import/kea-dhcp6.conf "$WORK/desk/home"
echo 00:03:00:01:52:54:00:00:00:07 >"$WORK/desk/home/kea-dhcp6-serverid"
run 'import kea' 'not converted'
run 'config check' 00:03:00:01:52:54:00:00:00:07

cp cluster/migrate/src/import/dhcpd6.conf "$WORK/desk/home"
echo 'server-duid 00:03:00:01:52:54:00:00:00:08;' >"$WORK/desk/home/dhcpd6.leases"
run 'import dhcpd' 'not converted'
run 'config check' 00:03:00:01:52:54:00:00:00:08

rm "$WORK/desk/home/kea-dhcp6-serverid"
cat >"$WORK/desk/home/kea-leases6.csv" <<END
address,duid,valid_lifetime,expire,subnet_id,pref_lifetime,lease_type,iaid,prefix_len,fqdn_fwd,fqdn_rev,hostname
2001:db8:1::1,00:03:00:01:07,900,1000,1,300,0,7,128,0,0,
END
run '--dry-run' '0 would be imported, 1 expired'
run 'import leases' '0 imported, 1 expired'
run 'export kea' kea-leases6.csv

page docs/guides/reservations.md desk
block csv 1 >"$WORK/desk/home/hosts.csv"
run 'add printer'
run 'add flat-7'
run '--dry-run' router
run 'import'
run 'leasehold hosts' router
