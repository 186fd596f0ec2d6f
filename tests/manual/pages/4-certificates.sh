# Certificates are issued, renewed and revoked. No node is restarted.

open_offline_ca_page() {
    page docs/guides/offline-ca.md desk
    keep 'cd /etc/leasehold'
    keep 'cert_dirs='
    keep 'distribute()'
}

# The package's units set these permissions at startup. The services need them to read new files.
chmod 2750 "$WORK/dhcp3/etc/leasehold/store"
chmod 640 "$WORK"/dhcp3/etc/leasehold/store/*
permissions() { stat -c '%a %n' "$WORK"/dhcp3/etc/leasehold/store/{,*}; }
permissions_before=$(permissions)

open_offline_ca_page
run 'certs issue' Issued
run 'certs show' leasehold://site/admin/anna

cp "$site"/authority/{admin-anna.*,ca.pem,crl.pem} "$WORK/desk/home"
current_page=docs/reference/node-files.md block toml 3 | sed 's/store-\([1-3]\)/dhcp\1/g' >"$WORK/desk/home/anna.toml"
prelude='' poll anna.toml NORMAL

certificate=$WORK/dhcp2/etc/leasehold/frontend/cert.pem
before=$(<"$certificate")
run 'certs renew' 'Renewed leasehold://site/frontend/fe-b'
run distribute
[ "$(<"$certificate")" != "$before" ] || fail "the renewed certificate did not reach its node"
wait_until grep certificates_read "$WORK/dhcp2/run/leasehold-frontend.log"

run 'certs revoke --dir' Revoked
run 'certs revoke --dir' Revoked
run 'cp authority/crl.pem'
run distribute
is_refused() { ! admin -c anna.toml status && admin status; }
wait_until is_refused
rm -r "$site/machines/dhcp3.example.net/frontend"

permissions >"$WORK/last.log"
[ "$(permissions)" = "$permissions_before" ] || fail "the permissions of the certificate files have changed"
wait_until is_healthy
lease "${relayed[@]}"
