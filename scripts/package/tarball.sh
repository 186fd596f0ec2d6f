#!/usr/bin/env bash
# Packs an existing binary, the systemd units and the manual for unpacking in /usr/local. Prints the tarball's path.
# Usage: scripts/package/tarball.sh PROGRAM DIRECTORY
set -euo pipefail
[ $# -eq 2 ] || { sed -n '2,3s/^# //p' "$0" >&2; exit 2; }
program=$(realpath "$1")
out=$(realpath -m "$2")
cd "$(dirname "$0")/../.."
name=leasehold-$("$program" --version | cut -d' ' -f2)-linux-$(uname -m)
time=${SOURCE_DATE_EPOCH:-$(git log -1 --format=%ct 2>/dev/null || date +%s)}

work=$(mktemp -d)
trap 'rm -rf "$work"' EXIT
deploy/stage.sh "$program" "$work/$name"
sed -i 's,/usr/,/usr/local/,g' "$work/$name"/lib/systemd/system/*
mkdir -p "$out"
tar -C "$work" --sort=name --owner=0 --group=0 --numeric-owner --mtime="@$time" -czf "$out/$name.tar.gz" "$name"

# The required library versions depend on the build machine.
newest() { objdump -T "$program" | grep -o "$1_[0-9.]*[0-9]" | sort -uV | tail -n 1; }
echo "the program needs $(newest GLIBC), $(newest GLIBCXX) and $(newest CXXABI)" >&2
echo "$out/$name.tar.gz"
