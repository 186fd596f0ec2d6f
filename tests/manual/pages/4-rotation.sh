# The authority and all certificates are rotated. No node is restarted.

page docs/operations/rotating.md desk
keep 'cd /etc/leasehold'
keep 'hand_out()'
before=$(<"$WORK/dhcp3/etc/leasehold/store/key.pem")
run 'rotate trust' 'The new authority'
run hand_out
look 'rotate reissue' 'store/store-3 has a new key'
run hand_out
look 'rotate finish' 'is trusted now'
run hand_out
[ "$(<"$WORK/dhcp3/etc/leasehold/store/key.pem")" != "$before" ] || fail "the new key did not reach its node"
cmp "$site/authority/ca.pem" "$WORK/dhcp3/etc/leasehold/store/ca.pem"
[ "$(rights)" = "$rights_before" ] || fail "the rights of the certificate files have changed"
wait_until is_well
lease "${relayed[@]}"
