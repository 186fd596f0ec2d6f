# Part of scripts/package/test.sh: installs, upgrades and removes the RPM package. The machine runs Debian with its rpm
# program, so dnf, SELinux and RHEL's libraries are not covered.
# shellcheck shell=bash disable=SC2154 # The other files set the variables.

# rpm knows nothing of Debian's packages. This installs an empty one that provides the machine's libraries and systemd.
declare_system() { # symbol version to leave out
    local provides
    provides=$(on a "ldd ./program | grep -o '/[^ ]*' | /usr/lib/rpm/elfdeps --provides" | grep -vF "($1)")
    cat >"$work/a/root/system.spec" <<SPEC
Name: system
Version: 1
Release: 1
Summary: What this machine has
License: MIT
Provides: /bin/sh rtld(GNU_HASH) systemd = $(on a 'systemctl --version' | awk 'NR == 1 { print $2 }') ${provides//$'\n'/ }
%description
%files
SPEC
    on a "rpmbuild --quiet -bb system.spec; rpm --upgrade --force rpmbuild/RPMS/*/system-*.rpm"
}

services_are() { # active or inactive, enabled or disabled
    on a "for unit in leasehold-store leasehold-frontend; do
            [ \"\$(systemctl is-active \$unit) \$(systemctl is-enabled \$unit)\" = '$1 $2' ]
        done"
}

# Succeeds if the first unit passed its event before the second one passed its own.
happened_in_order() { # unit, event, unit, event
    on a "[ \$(systemctl show --value -p $2TimestampMonotonic $1) -le \$(systemctl show --value -p $4TimestampMonotonic $3) ]"
}

part_rpm() {
    boot a client
    on a "command -v rpm" >/dev/null || fail "$BASE has no rpm; delete it so that it is created again"
    cp "$program" "$work/a/root/program"
    refuse_rpm
    install_rpm
    scheduled_backups
    upgrade_rpm
    remove_rpm
}

refuse_rpm() {
    local library newest
    step "Systems that are too old"
    for library in GLIBC GLIBCXX; do
        newest=$(objdump -T "$program" | grep -o "${library}_[0-9.]*[0-9]" | sort -uV | tail -n 1)
        declare_system "$newest"
        check "a system without $newest refuses the package" \
            on a "rpm --install leasehold-*.rpm 2>&1 | grep '($newest).* is needed by leasehold'"
    done
}

install_rpm() {
    step "Installation"
    declare_system none
    on a "rpm --install leasehold-*.rpm"
    check "nothing runs or is enabled yet" services_are inactive disabled
    check "both users exist" on a "id leasehold-store; id leasehold-frontend"
    check "the manual pages and completions are installed" on a "cd /usr/share
        ls man/man1/leasehold-store.1.gz bash-completion/completions/leasehold zsh/site-functions/_leasehold \
            fish/vendor_completions.d/leasehold.fish"
    check "the licences are marked as such" on a "rpm --query --licensefiles leasehold | grep THIRD-PARTY"
    on a "leasehold init --prefix 2001:db8:1::/64 --interface eth0 --start"
    first_lease
    within 10 "the store knows the lease" on a "leasehold lease $address"
    check "running the services changed no packaged file" on a "rpm --verify leasehold"
}

upgrade_rpm() {
    local was
    step "Upgrade"
    # The newer package contains the same binary.
    scripts/package/rpm.sh "$program" "$work/a/root/newer" --define 'dist .newer' --define '_binary_payload w1.gzdio'
    on a "echo '# edited' | tee -a /etc/default/leasehold-store >>/etc/logrotate.d/leasehold"
    was=$(main_pid a leasehold-frontend)
    on a "LEASEHOLD_RESTART=store rpm --upgrade newer/*.rpm"
    check "the new store node runs" runs_installed_program a leasehold-store
    check "the frontend was left alone" test "$(main_pid a leasehold-frontend)" = "$was"
    check "both edited files are kept" on a "grep edited /etc/default/leasehold-store; grep edited /etc/logrotate.d/leasehold"
    check "they would also be kept if the package changed them" \
        on a "[ \$(rpm --query --queryformat '[%{FILEFLAGS:fflags}\n]' leasehold | grep -cx cn) = 2 ]"

    # Without LEASEHOLD_RESTART, all running services are restarted, and no others are started.
    on a "rpm --reinstall newer/*.rpm"
    check "the new store node runs" runs_installed_program a leasehold-store
    check "the new frontend runs" runs_installed_program a leasehold-frontend
    check "the store node was restarted first" happened_in_order leasehold-store ActiveEnter leasehold-frontend ActiveExit
    check "both are still enabled" services_are active enabled
    check "leasehold-routes was not started" on a "systemctl show -p AssertTimestampMonotonic leasehold-routes | grep =0"
    within 30 "the store still knows the lease" on a "leasehold lease $address"

    was=$(main_pid a leasehold-frontend)
    on a "systemctl stop leasehold-store; rpm --reinstall newer/*.rpm; systemctl start leasehold-store"
    check "a frontend without a store was left alone" test "$(main_pid a leasehold-frontend)" = "$was"
    within 30 "the store is back" on a "leasehold lease $address"
}

remove_rpm() {
    local settings='find /etc/leasehold -type f -exec sha256sum {} + | sort' kept
    step "Removal"
    kept=$(on a "$settings")
    on a "rpm --erase leasehold"
    check "both services have stopped" on a '! systemctl is-active leasehold-store leasehold-frontend'
    check "the frontend stopped first" on a "journalctl -o cat -u leasehold-store -u leasehold-frontend |
        grep -E '^Stopp(ing|ed) ' | tail -n 3 | head -n 1 | grep 'Stopped.*frontend'"
    check "nothing is left in /usr or enabled" on a "! find /usr /etc/systemd -name '*leasehold*' | grep ."
    check "/etc/leasehold is unchanged" test "$(on a "$settings")" = "$kept"
    check "the edited files are saved" on a "ls /etc/default/leasehold-store.rpmsave /etc/logrotate.d/leasehold.rpmsave"
    check "the backups remain" on a "ls $backups/*.backup"
    check "the users and the log directory remain" on a "id leasehold-store; id leasehold-frontend; ls /var/log/leasehold"
    # Without the frontend, the lease can only come from the store's own data.
    on a "rpm --install newer/*.rpm; systemctl start leasehold-store"
    within 30 "the store knows the lease after a new installation" on a "leasehold lease $address"
}
