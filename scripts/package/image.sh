#!/usr/bin/env bash
# Builds the container image from the newest tarball in dist/, and saves it there for `docker load`. Prints its path.
set -euo pipefail
cd "$(dirname "$0")/../.."
tarball=$(find dist -maxdepth 1 -name 'leasehold-*.tar.gz' 2>/dev/null | sort -V | tail -n 1) || true
[ -n "$tarball" ] || { echo "dist/ has no tarball; run \`make tarball\`" >&2; exit 1; }

docker build -f deploy/container/Containerfile -t localhost/leasehold . >&2

# Not compressed, because Debian 12's Podman fails to load that.
file=${tarball%.tar.gz}-image.tar
docker save localhost/leasehold >"$file.new"
mv "$file.new" "$file"
echo "$PWD/$file"
