#!/usr/bin/env bash
# Builds the files of a release from an existing binary: the three packages and their checksums.
# Usage: scripts/package/dist.sh PROGRAM DIRECTORY [TAG]
set -euo pipefail
[ $# -ge 2 ] || { sed -n '2,3s/^# //p' "$0" >&2; exit 2; }
program=$(realpath "$1")
version=$("$program" --version | cut -d' ' -f2)

if [[ -n ${3:-} && $3 != "v$version" ]]; then
    echo "The tag is $3, but the binary has version $version. Correct the tag, or the version in Cargo.toml." >&2
    exit 1
fi

files=()
for kind in deb rpm tarball; do
    file=$("$(dirname "$0")/$kind.sh" "$program" "$2")
    files+=("${file##*/}")
done

cd "$2"
sha256sum "${files[@]}" | tee SHA256SUMS
