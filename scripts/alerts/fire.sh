#!/usr/bin/env bash
# Triggers every alert in deploy/prometheus/alerts.yml by injecting faults into a real cluster monitored by Prometheus.
# Fails if an alert does not fire, fires before its fault, or fires on a healthy cluster. Takes about four minutes.
#
# Usage: scripts/alerts/fire.sh BINARY [--record]
# --record saves the run's series and alerts to deploy/prometheus/tests/recorded.yml.
#
# Uses the shipped rules, with all `for` durations, range selectors and the scrape interval divided by 15.
# Requires root or user namespaces, plus cc, curl, ip, jq and nft. Runs in private network and PID namespaces.
set -euo pipefail
[[ -x ${1:-} && ${2:---record} = --record ]] || { echo "usage: $0 BINARY [--record]" >&2; exit 2; }
root=$(realpath "$(dirname "$0")/../..")
program=$(realpath "$1")

if [ $$ != 1 ]; then
    for tool in cc curl ip jq nft; do command -v $tool >/dev/null || { echo "$tool is required" >&2; exit 2; }; done
    PROMETHEUS=$("$root/scripts/alerts/promtool.sh")/prometheus
    export PROMETHEUS
    work=$(mktemp -d -t leasehold-alerts.XXXXXX)
    user=()
    [ "$(id -u)" = 0 ] || user=(--map-root-user)
    # When PID 1 in the namespace exits, the kernel kills the remaining processes.
    if (cd "$work" && timeout --foreground -s KILL 900 unshare "${user[@]}" --net --pid --mount-proc --kill-child \
        "$root/scripts/alerts/fire.sh" "$program" "${@:2}"); then
        rm -rf "$work"
        exit
    fi
    echo "failed; the logs are in $work" >&2
    exit 1
fi

trap 'exit 130' INT TERM
# shellcheck source=scripts/alerts/site.sh
. "$root/scripts/alerts/site.sh"

failed=0
report_error() { echo "FAILED: $*" >&2; failed=1; }
declare -A started fault
firing() { echo "ALERTS{alertname=\"Leasehold$1\", alertstate=\"firing\", job=\"leasehold\"}"; }

# cause FAULT ALERT...: records the start of the fault that should trigger these alerts.
cause() {
    local alert
    for alert in "${@:2}"; do
        ! query_matches "$(firing "$alert")" || report_error "$alert fired before its fault"
        started[$alert]=$EPOCHSECONDS fault[$alert]=$1
    done
}

# expect ALERT...: waits for each alert to fire and prints its row. Then prolongs the fault briefly, so that replaying
# the series does not depend on exact timing.
expect() {
    local alert at
    for alert; do
        within 60 query_matches "$(firing "$alert")" || { report_error "$alert did not fire"; continue; }
        at=$(query "$(firing "$alert")[$((EPOCHSECONDS - ${started[$alert]} + 1))s]" | jq '[.[].values[0][0]] | min | ceil')
        printf '%-29s %-61s %3d\n' "$alert" "${fault[$alert]}" $((at - ${started[$alert]}))
        echo "Leasehold$alert ${started[$alert]} $at ${fault[$alert]}" >>fired.txt
    done
    sleep 4
}

# expect_resolved ALERT...: waits for each alert to resolve.
expect_resolved() {
    local alert
    for alert; do within 60 query_matches "absent($(firing "$alert"))" || report_error "$alert did not resolve"; done
}

# new_certificate NAME DAYS
new_certificate() {
    "$program" certs issue --dir pki --role "$(role "$1")" --name "$1" --days "$2" --out new >/dev/null
    mv "new/$(role "$1")-$1".* pki/
}

healthy() {
    clients 1 calm-fe --rate 5/s --clients 5000 --duration 15m
    clients 1 "fe-a fe-b" --rate 20/s --clients 20000 --duration 15m
    # Planned maintenance must not trigger alerts.
    admin frontend drain fe-b >/dev/null
    local old
    old=$(leader)
    stop TERM "$old"
    start "$old"
    sleep 22
    admin frontend undrain fe-b >/dev/null
    sleep 3
    healthy_until=$EPOCHSECONDS
    ! query_matches 'count_over_time(ALERTS{alertstate="firing"}[1h])' || report_error "alerts fired without a fault: $(query ALERTS)"
}

gradual_faults() {
    # Simulate another release by patching the version number in a copy of the binary.
    local version old
    version=$("$program" --version | grep -oE '[0-9]+\.[0-9]+\.[0-9]+' | head -1)
    LC_ALL=C sed "s/${version//./\\.}/${version%?}$(((${version: -1} + 1) % 10))/g" "$program" >other-version
    chmod +x other-version
    cause "store-1 runs a different version" MixedVersions
    stop TERM store-1
    start store-1 ./other-version
    within 30 admin status

    cause "19 clients in a pool of 20" PoolNearlyFull StatusWarns
    clients 2 "fe-a fe-b" --clients 19 --rate 10/s --duration 4s
    cause "the backup directory of store-2 is read-only" BackupOverdue
    mount --bind -o ro store-2.backups store-2.backups
    cause "400 leases for a hook whose receiver is down" HookLagging HookEventsDropped
    clients 6 "fe-a fe-b" --clients 400 --rate 100/s --duration 6s
    cause "3 clients for a lookup whose server is down" LookupFailing
    clients 7 "fe-a fe-b" --clients 3 --rate 3/s --duration 60s
    cause "7 clients on a link limited to 8 leases" LinkCrowded
    clients 5 "fe-a fe-b" --clients 7 --rate 10/s --duration 2s
    cause "store-2 has a certificate that expires in 20 days" CertificateExpiresIn30Days
    new_certificate store-2 20
    cause "store-3 has a certificate that expires in 5 days" CertificateExpiresIn7Days
    new_certificate store-3 5
    cause "fe-a has a certificate that expires in 1 day" CertificateExpiresIn1Day
    new_certificate fe-a 1
    cause "the clock on fe-b jumps a minute ahead" ClockJumped ClockWrong
    printf '\074' | dd of=fe-b.clock conv=notrunc status=none
    expect ClockJumped CertificateExpiresIn{30Days,7Days,1Day}

    # Move the pool's series to another instance while its alert is pending.
    within 30 query_matches 'ALERTS{alertname="LeaseholdPoolNearlyFull"}'
    old=$(leader)
    stop KILL "$old"
    within 30 query_matches "leasehold_store_is_leader{job=\"leasehold\", instance!=\"$old\"} == 1"
    if [ "$old" = store-1 ]; then start store-1 ./other-version; else start "$old"; fi
    cause "disk writes on store-2 take 100 ms" DiskSlow
    echo slow >store-2.disk
    cause "the disk on store-3 has 40 of 512 MiB free" DiskFilling HistoryFailing
    fallocate -l $(($(df -B1 --output=avail store-3 | tail -1) - (40 << 20))) store-3/filler
    expect PoolNearlyFull LinkCrowded ClockWrong DiskSlow DiskFilling HistoryFailing BackupOverdue
    umount --lazy store-2.backups
    query_matches 'count(changes(ALERTS_FOR_STATE{alertname="LeaseholdPoolNearlyFull"}[1h])) == 1
        and sum(changes(ALERTS_FOR_STATE{alertname="LeaseholdPoolNearlyFull"}[1h])) == 0' ||
        report_error "PoolNearlyFull was reset by the leader change"
    rm store-3/filler

    cause "3 more clients exhaust the pool of 20" PoolFull
    clients 2 "fe-a fe-b" --clients 3 --rate 10/s --duration 3s
    cause "disk writes on store-2 hang" DiskHangs
    echo hang >store-2.disk
    expect PoolFull DiskHangs HookEventsDropped HookLagging LookupFailing
    rm store-2.disk
    expect_resolved DiskHangs DiskFilling
}

packet_faults() {
    cause "fe-a is paused half of the time at 1,000 clients/s" Overloaded
    clients 1 fe-a --rate 1000/s --clients 20000 --duration 20s
    for _ in {1..20}; do
        kill -STOP "${pid[fe-a]}"; sleep 0.5; kill -CONT "${pid[fe-a]}"; sleep 0.5
    done &
    local pauses=$!
    expect Overloaded
    wait $pauses
    # Responses may have been dropped as stale during the pauses.
    expect_resolved AnswersNotSent
    cause "the firewall drops responses from fe-a" AnswersNotSent
    nft "add table inet faults; add chain inet faults out { type filter hook output priority 0; }
        add rule inet faults out udp sport 154${number[fe-a]} drop"
    clients 1 fe-a --rate 20/s --clients 400 --duration 20s
    expect AnswersNotSent
    nft delete table inet faults
}

disconnected_frontend() {
    local printer=$seed
    clients 4 "fe-a fe-b" --clients 1 --duration 2s
    wait $! || true
    expect_resolved PartnerLost StoreOutOfReach
    cause "fe-b is disconnected by revoking its certificate" PartnerLost StoreOutOfReach
    cause "fe-b is disconnected, with an autonomy of 40 s" AutonomyRunningOut
    "$program" certs revoke --dir pki pki/frontend-fe-b.pem >/dev/null
    within 30 query_matches 'leasehold_frontend_store_in_reach{instance="fe-b"} == 0'
    cause "fe-b is disconnected and the network configuration changes" NetworkVersionLags
    printf '[options]\ndns_servers = ["2001:db8::53"]\n' >>network.toml
    admin network apply network.toml >/dev/null 2>&1
    cause "fe-b is disconnected and 300 clients exhaust its reserve" NewClientsUnanswered
    clients 3 fe-b --clients 300 --rate 30/s --duration 30s
    # The printer renews its lease with fe-b, which cannot report it to the store.
    seed=$printer clients 4 fe-b --clients 1 --duration 5s
    expect PartnerLost StoreOutOfReach AutonomyRunningOut NetworkVersionLags NewClientsUnanswered

    cause "fe-b is declared down while running, and its lease is freed" AddressConflict
    admin frontend declare-down fe-b --i-made-sure >/dev/null
    admin lease free 2001:db8:4::1 --i-made-sure >/dev/null
    clients 4 fe-a --clients 1 --duration 5s
    wait $! || true
    new_certificate fe-b 365
    expect AddressConflict StatusWarns MixedVersions
}

crashes() {
    # Kill only followers. This is the harder case, because the remaining node still reports itself as leader.
    local followers last name
    last=$(leader)
    mapfile -t followers < <(printf '%s\n' store-{1,2,3} | grep -vx "$last")
    cause "a follower is killed" ProcessDown NoQuorumMargin
    stop KILL "${followers[0]}"
    expect ProcessDown NoQuorumMargin
    cause "the other follower is killed too" NoLeader
    stop KILL "${followers[1]}"
    expect NoLeader
    cause "all store nodes start with empty disks" DataLost
    stop KILL "$last"
    # Nodes that remember their first cluster wait for `recover`, which is the NoLeader alert.
    find store-{1,2,3} -mindepth 1 -delete
    rm pki/bootstrapped
    for name in store-{1,2,3}; do start "$name"; done
    expect DataLost
    cause "both frontends are killed" NoFrontendReady
    stop KILL fe-a
    stop KILL fe-b
    expect NoFrontendReady
}

# Saves the rules' input series and the alerts that fired as a promtool test.
record() {
    local rules=$root/deploy/prometheus/alerts.yml selector
    for selector in 'up' $(grep -v '^ *#' "$rules" | grep -oE 'leasehold_[a-z_]+(\{[^}]*\})?' | sort -u) 'ALERTS{alertstate="firing"}'; do
        query "${selector}[1h]"
    done | jq -rs --argjson from "$from" --argjson until "$EPOCHSECONDS" --argjson healthy "$healthy_until" \
        --argjson speed "$SPEED" --rawfile fired fired.txt -f "$root/scripts/alerts/record.jq" >recorded.yml
    cp recorded.yml "$root/deploy/prometheus/tests/recorded.yml"
}

set_up "$PROMETHEUS"
from=$EPOCHSECONDS
healthy
printf '%-29s %-61s %s\n' alert fault "seconds to fire (at ${SPEED}x speed)"
gradual_faults
packet_faults
disconnected_frontend
crashes

calm=$(query 'count_over_time(ALERTS{alertstate="firing", job!="leasehold"}[1h])')
[ "$calm" = '[]' ] || report_error "alerts fired on the healthy cluster: $calm"
while read -r alert; do
    grep -q "^$alert " fired.txt || report_error "no fault triggered $alert"
done < <(sed -n 's/^ *- alert: //p' alerts.yml | grep -vx LeaseholdInvariantViolated) # Only a bug triggers that one.
[[ $failed = 1 || -z ${2:-} ]] || record
exit $failed
