# The CA and all certificates are rotated. No node is restarted.

open_offline_ca_page
# The CA directory is lost, and is recreated from a node's files as the page describes.
rm -r "$site/authority"
mkdir -p "$site/authority/issued"
cp "$WORK"/dhcp3/etc/leasehold/store/{ca,crl}.pem "$site/authority"
before=$(<"$WORK/dhcp3/etc/leasehold/store/key.pem")
run 'rotate trust' 'The new CA'
run distribute
poll 'rotate reissue' 'store/store-3 has a new key'
run distribute
poll 'rotate finish' 'now trust only'
run distribute
[ "$(<"$WORK/dhcp3/etc/leasehold/store/key.pem")" != "$before" ] || fail "the new key did not reach its node"
cmp "$site/authority/ca.pem" "$WORK/dhcp3/etc/leasehold/store/ca.pem"
[ "$(permissions)" = "$permissions_before" ] || fail "the permissions of the certificate files have changed"
wait_until is_healthy
lease "${relayed[@]}"
