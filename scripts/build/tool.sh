#!/usr/bin/env bash
# Runs a tool that is written in Rust. If it is missing, installs it in the target directory: from conda-forge if micromamba
# is available, otherwise with cargo.
#
#     scripts/build/tool.sh NAME CONDA_VERSION CRATE_VERSION [ARGUMENT...]
set -euo pipefail
cd "$(dirname "$0")/../.."
root=$(realpath -m "${CARGO_TARGET_DIR:-target}")/tools/$1
PATH=$PATH:$root/bin
if ! "$1" --version >/dev/null 2>&1; then
    echo "==> Installing $1 in $root"
    micromamba create -qy -p "$root" --override-channels -c conda-forge "$1=$2" >/dev/null 2>&1 ||
        env -u CARGO_TARGET_DIR cargo install "$1" --version "$3" --locked --debug --quiet --root "$root"
fi
exec "$1" "${@:4}"
