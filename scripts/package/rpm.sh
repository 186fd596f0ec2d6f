#!/usr/bin/env bash
# Builds the RPM package from an existing binary, and prints its path.
# Usage: scripts/package/rpm.sh PROGRAM DIRECTORY [OPTION FOR RPMBUILD...]
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,3s/^# //p' "$0" >&2; exit 2; }
program=$(realpath "$1")
out=$(realpath -m "$2")
shift 2
cd "$(dirname "$0")/../.."
umask 022
version=$("$program" --version | cut -d' ' -f2)
# Use the time of the last commit, for reproducible builds.
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
deploy/stage.sh "$program" "$work/staged/usr"
install -Dm644 deploy/debian/leasehold.logrotate "$work/staged/etc/logrotate.d/leasehold"
install -Dm644 deploy/debian/leasehold.leasehold-store.default "$work/staged/etc/default/leasehold-store"
cat deploy/rpm/leasehold.spec - >"$work/leasehold.spec" <<CHANGELOG

%changelog
* $(LC_ALL=C date -u -d "@$SOURCE_DATE_EPOCH" '+%a %b %d %Y') $(sed -n 's/^Maintainer: //p' deploy/debian/control) - $version-1
- See /usr/share/doc/leasehold/CHANGELOG.md.
CHANGELOG
rpmbuild -bb --define "_topdir $work" --define "_rpmdir $work/RPMS" --define "_dbpath $work/db" \
    --define "staged $work/staged" --define "program_version $version" --define '_buildhost localhost' \
    --define 'use_source_date_epoch_as_buildtime 1' --define 'clamp_mtime_to_source_date_epoch 1' \
    "$@" "$work/leasehold.spec" >"$work/log" 2>&1 || { cat "$work/log" >&2; exit 1; }

package=$(basename "$work"/RPMS/*/*.rpm)
install -Dm644 "$work"/RPMS/*/"$package" "$out/$package"
if rpm --dbpath "$work/db" --query --requires --package "$out/$package" | grep -F '(GLIBCXX_3.4.30)' >/dev/null; then
    echo "RHEL 9 will refuse this package, because its libstdc++ is older than the program needs: build there instead" >&2
fi
echo "$out/$package"
