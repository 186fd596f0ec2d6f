#!/usr/bin/env bash
# Builds the Debian package from an existing binary, and prints its path.
# Usage: scripts/package/deb.sh PROGRAM DIRECTORY.
set -euo pipefail
[ $# -eq 2 ] || { sed -n '2,3s/^# //p' "$0" >&2; exit 2; }
program=$(realpath "$1")
out=$(realpath -m "$2")
cd "$(dirname "$0")/../.."
umask 022
version=$("$program" --version | cut -d' ' -f2)
# Use the time of the last commit, for reproducible builds.
export SOURCE_DATE_EPOCH=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
deploy/stage.sh "$program" "$work/leasehold/usr"
cp -r deploy/debian "$work/leasehold/"
cat >"$work/leasehold/debian/changelog" <<CHANGELOG
leasehold ($version) unstable; urgency=medium

  * See /usr/share/doc/leasehold/CHANGELOG.md.

 -- $(sed -n 's/^Maintainer: //p' deploy/debian/control)  $(date -uR -d "@$SOURCE_DATE_EPOCH")
CHANGELOG
(cd "$work/leasehold" && dpkg-buildpackage --build=binary --no-sign) >"$work/log" 2>&1 || { cat "$work/log" >&2; exit 1; }

package=$(basename "$work"/*.deb)
install -Dm644 "$work/$package" "$out/$package"
echo "$out/$package"
