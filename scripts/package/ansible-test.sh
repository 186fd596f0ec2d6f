#!/usr/bin/env bash
# Runs the Ansible role and its example in deploy/ansible over SSH, on the machines of scripts/package/test.sh. Needs root, and
# takes about 20 minutes. Not covered: a witness and reboots.
#
# Usage: scripts/package/ansible-test.sh PROGRAM [PART...]
#   PART       three (machines, from package files), two (from a signed APT repository), interrupted (default: all)
#   $PREVIOUS  the binary to upgrade from (default: the latest release, which is built once)
#   $BASE      the base system. If it is missing, debootstrap creates it for $CODENAME (default: this machine's release)
#   $LOAD_SECS how long the load runs. The upgrade must end before it does (default: 180)
# shellcheck disable=SC2154 # The files in test/ set the variables.
set -euo pipefail
[ $# -ge 1 ] || { sed -n '2,9s/^# \{0,1\}//p' "$0" >&2; exit 2; }
[ "$(id -u)" -eq 0 ] || { echo "booting machines needs root" >&2; exit 2; }
program=$(realpath "$1")
shift
[ -z "${PREVIOUS:-}" ] || PREVIOUS=$(realpath "$PREVIOUS")
cd "$(dirname "$0")/../.."
[ $# -gt 0 ] || set -- three two interrupted
for part; do [[ $part =~ ^(three|two|interrupted)$ ]] || { echo "the parts are: three two interrupted" >&2; exit 2; }; done
# shellcheck source=/dev/null
for file in scripts/package/test/{pages,machines,site}.sh; do . "$file"; done

if [ -z "${PACKAGE_TEST_INSIDE:-}" ]; then
    create_base ansible-test python3-apt,sudo
    PREVIOUS=${PREVIOUS:-$(scripts/test/released-binary.sh latest)}
    export PREVIOUS
    enter_namespace scripts/package/ansible-test.sh "$program" "$@"
fi

version_of() { "$1" --version | cut -d' ' -f2; }

# The previous release's package is the current one with the other binary.
build_packages() {
    new_version=$(version_of "$program") old_version=$(version_of "$PREVIOUS")
    new_package=$(scripts/package/deb.sh "$program" "$DIST")
    old_package=$DIST/leasehold_$old_version.deb
    dpkg-deb --raw-extract "$new_package" "$work/previous"
    strip -o "$work/previous/usr/bin/leasehold" "$PREVIOUS"
    sed -i "s/^Version: .*/Version: $old_version/" "$work/previous/DEBIAN/control"
    dpkg-deb --build -Znone "$work/previous" "$old_package" >/dev/null
}

prepare_ansible() {
    local name
    ip address add 2001:db8:1::1/64 dev lan
    echo "* $(cat "$BASE/etc/ssh/ssh_host_ed25519_key.pub")" >"$work/known_hosts"
    for name in a b c; do
        printf 'Host %s\nHostName 2001:db8:1::%s\n' "${tutorial_name[$name]}.example.net" "${number[$name]}"
    done >"$work/ssh_config"
    printf 'Host *\nUser root\nIdentityFile %s\nUserKnownHostsFile %s\n' "$work/id_ed25519" "$work/known_hosts" >>"$work/ssh_config"
    # The sockets are in this namespace's own /run, because their paths must be short.
    export ANSIBLE_SSH_ARGS="-F $work/ssh_config -o ControlMaster=auto -o ControlPersist=30s" ANSIBLE_SSH_CONTROL_PATH_DIR=/run/ansible
    export ANSIBLE_HOME=$work/ansible ANSIBLE_PIPELINING=true ANSIBLE_PYTHON_INTERPRETER=/usr/bin/python3 ANSIBLE_NOCOLOR=true LC_ALL=C.UTF-8
}

# A second load generator needs its own namespace, because each binds the client port.
prepare_newcomers() {
    ip netns add newcomers
    ip netns exec newcomers sysctl -qw net.ipv6.conf.default.accept_dad=0
    ip link add newcomers up master lan type veth peer name eth0 netns newcomers
    ip -n newcomers link set eth0 up
}

copy_example() {
    rm -rf "$work/site"
    cp -r deploy/ansible "$work/site"
}

# The previous release's binary may use a shared RocksDB, which the machines lack.
new_machines() { # machines
    local name library
    boot "$@"
    for name; do
        for library in $(ldd "$PREVIOUS" | grep -o '/[^ ]*'); do
            [[ -e $BASE$library || -L $BASE$library ]] || cp "$library" "$work/$name/usr/local/lib"
        done
        on "$name" ldconfig
        # No mirror is reachable.
        : >"$work/$name/etc/apt/sources.list"
    done
}

# Every run has the most detailed output, so that a token would show.
playbook() { # arguments
    local status=0 socket
    timeout 900 ansible-playbook -vvv -i "$work/site/inventory.yml" "$work/site/playbook.yml" "$@" \
        </dev/null >"$work/play.log" 2>&1 || status=$?
    # A connection must not outlive its machine.
    for socket in /run/ansible/*; do ssh -F none -S "$socket" -O exit any 2>/dev/null || true; done
    ! grep -qE 'lh1-(store|frontend)-' "$work/play.log" || fail "Ansible's output has a token"
    return $status
}

play() { # description, arguments
    local started=$SECONDS
    playbook "${@:2}" || { grep -vE '^<|^Using module|^Pipelining' "$work/play.log" | tail -n 100 >&2; fail "$1"; }
    echo "ok after $((SECONDS - started)) s: $1"
    sed '1,/^PLAY RECAP/d; /^$/d' "$work/play.log"
}

play_fails() { # description, expected message, arguments
    ! playbook "${@:3}" || fail "$1"
    grep -A40 -E '^(fatal|failed):' "$work/play.log" | grep -F -- "$2" >/dev/null || { tail -n 80 "$work/play.log" >&2; fail "$1"; }
    echo "ok: $1"
}

state() {
    local name
    for name in $(printf '%s\n' "${!nspawn[@]}" | sort); do
        on "$name" "cksum /etc/leasehold/*.toml /etc/leasehold/*/cert.pem"
        main_pid "$name" "leasehold-store leasehold-frontend"
    done
    network_version
}

network_version() { on a "leasehold status --output json" | jq .network_version; }

repeat() { # arguments
    local was
    was=$(state)
    play "a second run" "$@"
    check "Ansible reports no change" test "$(grep -cE ' changed=0 +unreachable=0' "$work/play.log")" = "${#nspawn[@]}"
    check "nothing was rewritten, restarted or applied" test "$(state)" = "$was"
}

all_run() { # version
    admin_output_matches nodes "length == ${#nspawn[@]} and all(.reachable and .role != \"learner\" and .version == \"$1\")" &&
        admin_output_matches frontends "map(select(.latest)) | length == 2 and all(.state == \"up\" and .version == \"$1\")"
}

# Prints the machines' services in the order in which they were last started.
start_order() {
    local name service
    for name in "${!nspawn[@]}"; do
        for service in store ${frontend_of[$name]:+frontend}; do
            echo "$(on "$name" "systemctl show --value -p ExecMainStartTimestampMonotonic leasehold-$service") $service-$name"
        done
    done | sort -n | cut -d' ' -f2 | xargs
}

upgrade() { # arguments
    local seconds=${LOAD_SECS:-180} order
    step "Upgrade from $old_version to $new_version under load"
    # The leader is not the last in the inventory, so the role has to change that order.
    check "store-1 leads" on a "leasehold nodes lead store-1"
    order="$(followers_then_leader | grep -xF "$(printf '%s\n' "${!nspawn[@]}")" | sed 's/^/store-/' | xargs) frontend-a frontend-b"
    start_load "$seconds"
    # Those clients only renew after the first seconds. A second generator keeps adding new ones.
    ip netns exec newcomers "$program" load --interface eth0 --clients $((seconds * 20)) --rate 20/s --duration "${seconds}s" \
        --output json >"$work/newcomers.json" &
    newcomers_pid=$!
    play "the upgrade" "$@"
    check "all nodes run $new_version" all_run "$new_version"
    check "the order was $order" test "$(start_order)" = "$order"
    check "there is a backup" on a "leasehold backup --check /var/backups/leasehold"
    check_load
    wait "$newcomers_pid" || { cat "$work/newcomers.json" >&2; fail "the second load generator passes its checks"; }
    newcomers_pid=
    jq -c '{leases_given, clients_unanswered, retransmissions, longest_waits}' "$work/newcomers.json"
    check "no client was unanswered, refused or lost its lease" jq -es \
        'all(.refusals == {} and .clients_unanswered + .leases_lost + .leases_expired == 0)' "$work"/{load,newcomers}.json
    repeat "$@"
}

change_network() { # arguments
    local was network=$work/site/network
    step "Change the network"
    was=$(network_version)
    printf '[[link]]\nname = "guests"\nprefixes = ["2001:db8:20::/64"]\n' >"$network/guests.toml"
    sed -i '1i include = ["guests.toml"]' "$network/network.toml"
    play "a dry run" --check "$@"
    check "it reports the change" grep -E ' changed=1 +unreachable=0' "$work/play.log"
    check "it applies nothing" test "$(network_version)" = "$was"
    play "a network file with an include" "$@"
    check "the link exists" on a "leasehold network show | grep guests"
    sed -i.good 's/{ addresses = [^}]*}, //' "$network/network.toml"
    play_fails "a file that takes leases is refused" --allow-lease-loss "$@"
    mv "$network/network.toml"{.good,}
}

# The first machine is the hardest to replace, because its successor must not create a second cluster.
replace_first_machine() { # arguments
    local cluster lease name
    cluster=$(on b "leasehold status --output json" | jq .cluster_id)
    lease=$(on b "leasehold leases --limit 1 --output json" | jq -r '.[0].address')
    play_fails "the role refuses to run on the new machine alone" "Do not use --limit" --limit dhcp1.example.net "$@"
    play_fails "it asks for confirmation" leasehold_replace=dhcp1.example.net "$@"
    play "the replacement" -e leasehold_replace=dhcp1.example.net "$@"
    check "all nodes are up" all_run "$new_version"
    check "the new machine is in the same cluster" admin_output_matches status ".cluster_id == $cluster"
    check "the leases are kept" on a "leasehold lease $lease | grep -i active"
    for name in "${!nspawn[@]}"; do
        check "the journal of $name has no token" on "$name" "journalctl -o export >journal; grep -aq ansible journal; ! grep -aE 'lh1-(store|frontend)-' journal"
    done
    repeat -e leasehold_replace=dhcp1.example.net "$@"
    on b "systemctl stop leasehold-frontend"
    check "the new frontend serves clients" "$program" load --interface lan --clients 20 --duration 2s
}

lose_first_machine() {
    step "Replace a machine"
    destroy a
    new_machines a
    ip -6 neighbour flush dev lan
}

part_three() {
    local old=(-e "leasehold_deb=$old_package") new=(-e "leasehold_deb=$new_package")
    new_machines a b c
    play "the installation of $old_version" "${old[@]}"
    check "all nodes run $old_version" all_run "$old_version"
    repeat "${old[@]}"
    upgrade "${new[@]}"
    change_network "${new[@]}"
    lose_first_machine
    replace_first_machine "${new[@]}"
}

build_repository() {
    local -x GNUPGHOME=/run/gnupg-test
    install -d -m 700 "$GNUPGHOME"
    gpg --batch --quiet --passphrase '' --quick-generate-key test@example.net ed25519 sign 1d
    mkdir -p "$work/repository"
    cp "$DIST"/*.deb "$work/repository"
    scripts/package/apt-repository.sh "$work/repository" test@example.net || { gpgconf --kill gpg-agent; fail "the repository"; }
    gpgconf --kill gpg-agent
}

add_repository() { # machines
    local name
    for name; do
        cp -r "$work/repository/apt" "$work/$name/srv/"
        on "$name" "install -Dm644 -t /etc/apt/keyrings /srv/apt/leasehold.asc
            echo 'deb [signed-by=/etc/apt/keyrings/leasehold.asc] file:/srv/apt ./' >/etc/apt/sources.list.d/leasehold.list"
    done
}

part_two() {
    local old=(-e "leasehold_version=$old_version") new=(-e "leasehold_version=$new_version")
    sed -i '/dhcp3/,+1d' "$work/site/inventory.yml"
    build_repository
    new_machines a b
    add_repository a b
    check "apt refuses a repository that was changed after signing" on a "sed -i.good s/^Origin:/Origin:x/ /srv/apt/InRelease
        if apt-get update 2>apt.log; then exit 1; fi
        grep BADSIG apt.log
        mv /srv/apt/InRelease{.good,}"
    play "the installation of $old_version" "${old[@]}"
    check "all nodes run $old_version" all_run "$old_version"
    upgrade "${new[@]}"
    check "the package is held" on a "apt-mark showhold | grep -x leasehold"
    lose_first_machine
    add_repository a
    check "the other machine takes over" on b "leasehold recover --lost store-1 --yes"
    replace_first_machine "${new[@]}"
}

installed_version() { on "$1" "dpkg-query --show --showformat '\${Version}' leasehold"; }
other_pids() { main_pid a "leasehold-store leasehold-frontend"; main_pid b leasehold-frontend; main_pid c leasehold-store; }

# An installation, an upgrade and a replacement fail halfway. The role must stop on all machines, and the next run must finish.
part_interrupted() {
    local new=(-e "leasehold_deb=$new_package") newer=(-e "leasehold_deb=$work/newer.deb") name was
    local fault=/run/systemd/system/leasehold-store.service.d/fault.conf package=$new_package
    new_machines a b c
    sed -i 's/^    leasehold_interface: .*/&\n    leasehold_relay_interface: eth1/' "$work/site/inventory.yml"
    for name in a b; do on $name 'ip link add eth1 up type veth peer name relay; ip link set relay up'; done
    sed -i.good '1i no_such_key = 1' "$work/site/network/network.toml"
    play_fails "an invalid network file stops the installation" no_such_key "${new[@]}"
    check "no machine has joined" admin_output_matches nodes 'length == 1'
    mv "$work/site/network/network.toml"{.good,}
    play "the rest of the installation of $new_version" "${new[@]}"
    check "all nodes run $new_version" all_run "$new_version"
    check "both frontends accept relays" admin_output_matches frontends 'all(.relay_interfaces == ["eth1"])'

    step "An upgrade in which a store node does not start"
    build_newer_package
    mv "$work/a/root/${package##*/}" "$work/newer.deb"
    check "store-1 leads" on a "leasehold nodes lead store-1"
    was=$(other_pids)
    on b "mkdir ${fault%/*}; printf '[Service]\nExecStartPre=/bin/false\n' >$fault; systemctl daemon-reload"
    play_fails "the upgrade stops" "Unable to restart service" "${newer[@]}"
    check "the other machines have the old package" test "$(installed_version a) $(installed_version c)" = "$new_version $new_version"
    check "nothing else was restarted" test "$(other_pids)" = "$was"
    on b "rm $fault; systemctl daemon-reload"
    play "the rest of the upgrade" "${newer[@]}"
    for name in a b c; do check "$name runs the new store node" runs_installed_program $name leasehold-store; done
    for name in a b; do check "$name runs the new frontend" runs_installed_program $name leasehold-frontend; done

    check "clients get leases" "$program" load --interface lan --clients 20 --duration 2s
    lose_first_machine
    on a 'ip link add eth1 up type veth peer name relay; ip link set relay up'
    play_fails "the error of \`join\` is shown" "invalid value" "${newer[@]}" \
        -e leasehold_replace=dhcp1.example.net -e leasehold_interface=no/such/name
    replace_first_machine "${newer[@]}"
}

work=$(mktemp -d "$BASE.run-XXXXXX")
DIST=$work/dist newcomers_pid=
trap 'status=$?; [ -z "$newcomers_pid" ] || kill "$newcomers_pid" || true; stop_machines $status; rm -rf --one-file-system "$work"' EXIT
prepare_machines
prepare_ansible
prepare_newcomers
step "Build"
build_packages

for part; do
    step "Part $part, with $(ansible-playbook --version </dev/null 2>&1 | grep '^ansible-playbook')"
    copy_example
    "part_$part"
    stop_machines
done
step "Passed: $*"
