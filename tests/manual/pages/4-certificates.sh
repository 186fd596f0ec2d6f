# Certificates are issued, renewed and revoked. No node is restarted.

open_certificates_page() {
    page docs/guides/certificates.md desk
    keep 'cd /etc/leasehold'
    keep 'cert_dirs='
    keep 'distribute()'
}

# The package's units give these rights at a start, and the services need them to read new files.
chmod 2750 "$WORK/dhcp3/etc/leasehold/store"
chmod 640 "$WORK"/dhcp3/etc/leasehold/store/*
rights() { stat -c '%a %n' "$WORK"/dhcp3/etc/leasehold/store/{,*}; }
rights_before=$(rights)

open_certificates_page
run 'certs issue' Issued
run 'certs show' leasehold://site/admin/anna

cp "$site"/authority/{admin-anna.*,ca.pem,crl.pem} "$WORK/desk/home"
block toml 1 >"$WORK/desk/home/anna.toml"
prelude='' look anna.toml NORMAL

certificate=$WORK/dhcp2/etc/leasehold/frontend/cert.pem
before=$(<"$certificate")
run 'certs renew' 'Renewed leasehold://site/frontend/fe-b'
run distribute
[ "$(<"$certificate")" != "$before" ] || fail "the renewed certificate did not reach its node"
wait_until grep certificates_read "$WORK/dhcp2/run/leasehold-frontend.log"

run 'certs revoke' Revoked
run 'certs revoke' Revoked
run 'cp authority/crl.pem'
run distribute
is_refused() { ! admin -c anna.toml status && admin status; }
wait_until is_refused
rm -r "$site/machines/dhcp3.example.net/frontend"

rights >"$WORK/said"
[ "$(rights)" = "$rights_before" ] || fail "the rights of the certificate files have changed"
wait_until is_well
lease "${relayed[@]}"
