#!/usr/bin/env bash
# Installs one of cargo's tools beside what is built, if the machine lacks it. Usage: scripts/tool.sh cargo-NAME VERSION [CONDA_VERSION]
set -euo pipefail
! cargo "${1#cargo-}" --version >/dev/null 2>&1 || exit 0
tools=${CARGO_TARGET_DIR:-$PWD/target}/tools
echo "installing $1 in $tools, once"
# Where micromamba is at hand, conda-forge's build saves minutes. It lags behind, so there is a version for each.
if command -v micromamba >/dev/null && micromamba create -qy -p "$tools/$1" -c conda-forge "$1=${3:-$2}" >/dev/null 2>&1; then
    mkdir -p "$tools/bin"
    ln -sf "../$1/bin/$1" "$tools/bin/"
    exit 0
fi
# Not optimised, it is compiled in a fraction of the time.
CARGO_TARGET_DIR=$tools/build cargo install "$1" --version "$2" --locked --debug --quiet --root "$tools"
rm -rf "$tools/build"
