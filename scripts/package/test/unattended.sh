# Part of scripts/package/test.sh: scheduled backups, reloads, a restore, repeated set-up and the diagnostic bundle.
# shellcheck shell=bash disable=SC2154 # The other files set the variables.

backups=/var/lib/leasehold-backups

part_unattended() {
    install_and_lease "Install the package" 2
    repeat_init
    scheduled_backups
    full_backup_disk
    bundle_after_bad_reload
    restore_scheduled_backup
}

repeat_init() {
    local files='cat /etc/leasehold/*.toml /etc/leasehold/*/*.pem | sha256sum' was
    step "Repeated set-up"
    was=$(on a "$files"; main_pid a "leasehold-store leasehold-frontend")
    check "init succeeds again" on a "leasehold init --prefix 2001:db8:1::/64 --interface eth0 --start --if-missing"
    check "it changed and restarted nothing" test "$(on a "$files"; main_pid a "leasehold-store leasehold-frontend")" = "$was"
}

reload_with() { on a "sed -i '$1' /etc/leasehold/store.toml; systemctl reload leasehold-store"; }
store_metrics() { on a "exec 3<>/dev/tcp/::1/9547; printf 'GET /metrics HTTP/1.0\r\n\r\n' >&3; cat <&3"; }
has_metric() { store_metrics | grep "^leasehold_$1"; }
has_no_schedule() { has_metric store_term && ! has_metric store_backup_age_seconds; }
backup_has_lease() { on a "leasehold backup --check $backups --output json" | jq -e '.lease_records > 0'; }

scheduled_backups() {
    local pid first
    step "Scheduled backups"
    pid=$(main_pid a leasehold-store)
    within 30 "a new site takes a backup by itself" on a "leasehold backup --check $backups"
    check "only the store can read it" test "$(on a "stat -c '%U %a' $backups/*.backup")" = "leasehold-store 600"

    # A node file may have no [backup] table.
    reload_with '/^# Scheduled backups/,/^copies/d'
    within 30 "a reload ends the schedule" has_no_schedule
    on a "rm -r $backups/*"
    page a guides/recovery "Schedule backups" 1
    within 30 "one command starts it on an existing site" backup_has_lease
    within 30 "its age is a metric" has_metric store_backup_age_seconds

    first=$(on a "ls $backups/*.backup")
    reload_with 's/^every = .*/every = "3s"/; s/^copies = .*/copies = 2/'
    within 60 "two newer backups replace it" on a "[ ! -e $first ] && [ \$(ls $backups/*.backup | wc -l) = 2 ]"
    check "the store node was not restarted" test "$(main_pid a leasehold-store)" = "$pid"
}

full_backup_disk() {
    step "A disk with little space"
    on a "systemctl stop leasehold-store
        mount -t tmpfs -o size=10m none $backups
        systemctl start leasehold-store"
    within 30 "backups go to the small disk" backup_has_lease
    on a "cat /dev/zero >$backups/filler || true"
    within 30 "they fail when it is full" on a "leasehold status --check | grep 'scheduled backup failed'"
    check "the newest is kept" backup_has_lease
    on a "rm $backups/filler"
    within 30 "they resume" has_metric 'health_findings{code="backup_failing",severity="action"} 0'
}

bundle_after_bad_reload() {
    step "Diagnostic bundle"
    on a "sed -i.good 's/^every = .*/every = \"PLANTED\"/' /etc/leasehold/store.toml"
    check "an invalid file is not reloaded" on a "! systemctl reload leasehold-store && systemctl is-active leasehold-store"
    within 30 "the log quotes the file" on a "journalctl -t leasehold | grep PLANTED"
    page a guides/monitoring "Report a bug" 1 >/dev/null
    check "the bundle has the log" on a "grep 'wrote and verified the scheduled backup' bundle.txt"
    check "it does not quote the file" on a "! grep PLANTED bundle.txt"
    on a "mv /etc/leasehold/store.toml{.good,}"
}

restore_scheduled_backup() {
    local last
    step "Restore from a scheduled backup"
    # Without the frontend, the lease can only come from the backup.
    on a "systemctl stop leasehold-frontend leasehold-store
        find /var/lib/leasehold-store/ -mindepth 1 -delete
        systemctl start leasehold-store"
    last=$(on a "ls $backups/*.backup | tail -n 1")
    on a "leasehold recover $backups --yes"
    within 30 "the cluster is restored" has_incarnation 2
    within 30 "the store knows the lease" on a "leasehold lease $address"
    within 60 "the new cluster takes backups" on a "[ \$(find $backups -name '*.backup' -newer $last | wc -l) = 2 ]"
    check "the lost cluster's last backup is kept" on a "leasehold backup --check $last"
}
