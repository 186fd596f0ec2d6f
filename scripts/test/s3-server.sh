#!/usr/bin/env bash
# Prints the path of MinIO's server, which the tests use as an S3 service. Installs it from conda-forge if it is missing.
set -euo pipefail
cd "$(dirname "$0")/../.."
root=$(realpath -m "${CARGO_TARGET_DIR:-target}")/tools/minio
PATH=$PATH:$root/bin

command -v minio && exit
if ! command -v micromamba >/dev/null; then
    echo "Put MinIO's server (2024.12 or later) on the PATH as minio, or install micromamba." >&2
    exit 1
fi
micromamba create -qy -p "$root" --override-channels -c conda-forge minio-server=2025.01.20.14.49.07 >&2
command -v minio
