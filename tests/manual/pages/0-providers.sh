# A provider's server and a relay, which the later scripts do not use.

add_machine provider 31
add_machine access 32
page docs/guides/providers.md provider
run 'leasehold init' 'Both services are running'
block toml 1 >"$WORK/provider/etc/leasehold/network.toml"
run 'network apply' 'version 2'
wait_until prints NORMAL on provider leasehold status

delegated() { on provider leasehold leases | grep -oE '2001:db8:f[0-9a-f:]+/56' | sort; }
has_delegated() { [ "$(delegated | wc -l)" = "$1" ]; }
machine=access poll 'leasehold load'
wait_until has_delegated 3
before=$(delegated)
machine=access run 'leasehold load'
poll 'leasehold leases' ACTIVE
poll 'leasehold find' ended
[ "$(delegated)" = "$before" ] || fail "$current_page: the new routers got other prefixes"

run 'hosts add flat-7'
run 'hosts add erin'

page docs/guides/bngs.md provider
file=$WORK/provider/etc/leasehold/network.toml
block toml 1 >"$file"
run 'network apply' 'prefix per relay'
wait_until prints 2001:db8:2:: on provider leasehold links
machine=access poll 'for bng in'
wait_until prints '2001:db8:2:.*ACTIVE' on provider leasehold leases
has_delegated 6 || fail "$current_page: the routers got other prefixes behind the second BNG"

{ block toml 1 | head -n -2 && block toml 2 && echo ']'; } >"$file"
run 'network apply' 'empty by'
poll 'leasehold pools' 'to be empty by 2030-0.*6 active'
crash frontend provider
crash store provider
