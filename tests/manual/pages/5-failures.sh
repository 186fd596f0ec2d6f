# Store nodes and frontends fail, and are recovered as the manual describes.

empty_data_dirs() {
    local host
    for host in "${stores[@]}"; do
        find "$WORK/$host/var/lib/leasehold-store" -mindepth 1 -maxdepth 1 ! -name history -exec rm -r {} +
    done
}
has_incarnation() { prints "\"incarnation\": ?$1\b" admin --output json status; }

page docs/guides/maintenance.md dhcp3
stop store dhcp3
for file in "$WORK"/dhcp3/var/lib/leasehold-store/log*/CURRENT; do echo damaged >"$file"; done
serve --rejoin store dhcp3
wait_until grep damage_set_aside "$WORK/dhcp3/run/leasehold-store.log"
wait_until is_healthy

page docs/guides/planning.md dhcp2
stop frontend dhcp2
serve 'leasehold frontend' frontend dhcp2
wait_until is_healthy

page docs/guides/recovery.md desk
run 'backup site.backup' 'Wrote and verified'
run 'backup --check' 'is a valid backup'

machine=dhcp1
crash store dhcp2 dhcp3
machine=desk poll 'status --stale' 'the store has no quorum'
crash store dhcp1
poll frontend-status 'has been disconnected'
lease "${relayed[@]}"

run store-export 'log index'
empty_data_dirs
for host in "${stores[@]}"; do on "$host" systemctl start leasehold-store; done
machine=desk
run --dry-run 'within seconds'
run --yes 'All pools are open'
wait_until has_incarnation 2
wait_until prints "incarnation 2" admin status
wait_until prints ACTIVE admin leases
wait_until is_healthy
lease "${relayed[@]}"

crash frontend dhcp1
page docs/guides/recovery.md desk
code=7 poll 'status --check' COMMUNICATIONS-INTERRUPTED
run declare-down
run 'leasehold conflicts'
sed 's/"fe-a", //' "$site/network.toml" >"$WORK/desk/home/network.toml"
version=$(admin network history | awk 'END { print $1 }')
wait_until admin network apply network.toml --expected-version "$version"
run 'frontend remove'
