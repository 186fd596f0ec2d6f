#!/usr/bin/env bash
# Tests the packages, tarball and container with the commands in docs/getting-started.md and docs/guides/. Each machine is a
# minimal system booted with systemd. The machines share one link in a private network namespace. Needs root, and takes about
# ten minutes. Not covered: Docker Engine, the real base image, needrestart and reboots.
#
# Usage: scripts/package/test.sh PROGRAM [PART...]
#   PART      one, unattended, tarball, rpm, site, join, migration, container (default: all)
#   $BASE     the base system. If it is missing, debootstrap creates it for $CODENAME (default: this machine's release)
#   $BUILT    a directory with both packages and the tarball, prebuilt
set -euo pipefail
[ $# -ge 1 ] || { sed -n '2,9s/^# \{0,1\}//p' "$0" >&2; exit 2; }
[ "$(id -u)" -eq 0 ] || { echo "booting machines needs root" >&2; exit 2; }
program=$(realpath "$1")
shift
cd "$(dirname "$0")/../.."
all_parts=(one unattended tarball rpm site join migration container)
[ $# -gt 0 ] || set -- "${all_parts[@]}"
for part; do [[ " ${all_parts[*]} " = *" $part "* ]] || { echo "the parts are: ${all_parts[*]}" >&2; exit 2; }; done

for file in scripts/package/test/*.sh; do . "$file"; done

# Do everything that needs the real network before entering the namespace.
if [ -z "${PACKAGE_TEST_INSIDE:-}" ]; then
    create_base package-test isc-dhcp-client,logrotate,rpm
    if [[ " $* " = *" migration "* && ! -d $BASE.kea3 ]]; then
        scripts/test/kea3.sh "$BASE.kea3.new"
        mv "$BASE.kea3.new" "$BASE.kea3"
    fi
    enter_namespace scripts/package/test.sh "$program" "$@"
fi

work=$(mktemp -d "$BASE.run-XXXXXX")
trap 'status=$?; stop_machines $status; stop_containers $status; rm -rf --one-file-system "$work"' EXIT
prepare_machines

export PROGRAM=$program DIST=${BUILT:-$work/dist}
if [ -z "${BUILT:-}" ]; then
    step "Build"
    # Clear MAKEFLAGS so that the variables of a calling make do not override PROGRAM and DIST.
    MAKEFLAGS='' page here getting-started "Install the package" 1
    MAKEFLAGS='' page here getting-started Tarball 1
    check "lintian has no warning" lintian --fail-on error,warning "$DIST"/*.deb
    MAKEFLAGS='' make rpm
    check "rpmlint has no warning" rpmlint --strict --config deploy/rpm/rpmlint.toml "$DIST"/*.rpm
fi
package=$(echo "$DIST"/*.deb)

for part; do
    step "Part $part, on $(. "$BASE/etc/os-release" && echo "$PRETTY_NAME")"
    "part_${part//-/_}"
    stop_machines
    stop_containers
done
[ "$*" != "${all_parts[*]}" ] || [ -n "${BUILT:-}" ] || all_blocks_ran
step "Passed: $*"
