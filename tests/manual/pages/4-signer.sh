# A site with an offline CA enables tokens. A user is revoked without copying files.

page docs/guides/certificates.md desk
poll 'certs signer' 'Installed the signer on store-1'
cmp "$site/authority/signer.pem" "$WORK/dhcp3/etc/leasehold/store/signer.pem"
run 'token create' lh1-operator-
run 'token list' ben
run 'leasehold access' 'join-token'
run 'access revoke' Revoked
run 'replace-secret' Replaced
wait_until is_healthy
