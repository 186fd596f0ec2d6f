# Run by scripts/package/rpm.sh to package the tree prepared by deploy/stage.sh. Nothing is compiled here. The macros
# for systemd are not used, because Debian's rpmbuild lacks them and they do not restart services in order.

# The binary is already stripped.
%global debug_package %{nil}
%global _build_id_links none

Name: leasehold
Version: %{program_version}
Release: 1%{?dist}
Summary: Highly available DHCPv6 service
# The binary includes RocksDB, Rust crates and npm packages. Their notices are in THIRD-PARTY.
License: MIT OR Apache-2.0
# rpmbuild adds the versions of glibc and libstdc++ that the binary needs. An older systemd would ignore PrivateIPC.
Requires: systemd >= 248
Requires(post): systemd
Requires(preun): systemd
Requires(postun): systemd
Suggests: logrotate

%description
Leasehold provides addresses, delegated prefixes and options to DHCPv6
clients, directly or through relays. Stateless frontends serve the clients,
and a replicated store of three or five nodes holds the leases. If a frontend
or store node fails, the others take over without assigning any address twice.

This package contains the leasehold binary and its systemd units. No services
are started on installation; run "leasehold init" to set up a cluster.

%install
cp -a "%{staged}/." "%{buildroot}"
cd "%{buildroot}"
mkdir -p etc/leasehold usr/share/licenses/leasehold
mv usr/share/doc/leasehold/LICENSE-* usr/share/doc/leasehold/THIRD-PARTY usr/share/licenses/leasehold
# Debian's rpmbuild fails to do this itself.
gzip -9n usr/share/man/man1/*

%post
# A restarted frontend serves no leases until it reaches the store. Allows time for a restarted store node to return.
frontend_has_lost_store() {
    [ -S /run/leasehold-frontend/status.sock ] || return 1
    for _ in $(seq 15); do
        sleep 2
        status=$(leasehold frontend-status --json 2>/dev/null) || return 1
        echo "$status" | grep -q '"in_reach": *false' || return 1
        echo "$status" | grep -q '"was_reached": *true' || return 1
    done
}

systemd-sysusers leasehold.conf
# Presets are not applied: they would disable the services of a site that moves here from the tarball.
if [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
    # On upgrade, restart running services in the same order as deploy/debian/postinst, which explains it.
    if [ "$1" -gt 1 ]; then
        for service in store frontend routes; do
            case " ${LEASEHOLD_RESTART-store frontend routes} " in
            *" $service "*)
                if [ "$service" = frontend ] && frontend_has_lost_store; then
                    echo "leasehold-frontend cannot reach the store, so it was left running. Restart it once the store is back." >&2
                    continue
                fi
                systemctl try-restart "leasehold-$service.service" ||
                    echo "leasehold-$service failed to restart; see journalctl -u leasehold-$service" >&2
                ;;
            esac
        done
    fi
fi

%preun
# Stop the frontend before the local store node so that it can return its ranges.
if [ "$1" -eq 0 ]; then
    for service in routes frontend store; do
        [ ! -d /run/systemd/system ] || systemctl stop "leasehold-$service.service" || :
        systemctl --quiet --no-reload disable "leasehold-$service.service" || :
    done
fi

%postun
if [ "$1" -eq 0 ] && [ -d /run/systemd/system ]; then
    systemctl daemon-reload || :
fi

# The lease data, backups, history logs and the files in /etc/leasehold are not listed, so removal leaves them alone.
%files
%dir /etc/leasehold
# Not in /etc/sysconfig, so that the units and the manual are the same on all systems.
%config(noreplace) /etc/default/leasehold-store
%config(noreplace) /etc/logrotate.d/leasehold
%{_bindir}/leasehold
%{_prefix}/lib/systemd/system/leasehold-*
%{_prefix}/lib/sysusers.d/leasehold.conf
%{_prefix}/lib/tmpfiles.d/leasehold.conf
%{_mandir}/man1/leasehold*
# The shells are optional, so this package owns their directories too.
%{_datadir}/bash-completion
%{_datadir}/fish
%{_datadir}/zsh
%doc %{_datadir}/doc/leasehold
%license %{_datadir}/licenses/leasehold
