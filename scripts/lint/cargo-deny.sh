#!/usr/bin/env bash
# Checks the licences and sources of dependencies. Installs cargo-deny in the target directory if it is missing.
set -euo pipefail
cd "$(dirname "$0")/../.."
root=$(realpath -m "${CARGO_TARGET_DIR:-target}")/tools/cargo-deny
PATH=$PATH:$root/bin
if ! cargo deny --version >/dev/null 2>&1; then
    echo "installing cargo-deny in $root, once"
    # conda-forge's build is older, but saves minutes.
    micromamba create -qy -p "$root" --override-channels -c conda-forge cargo-deny=0.19.0 >/dev/null 2>&1 ||
        env -u CARGO_TARGET_DIR cargo install cargo-deny --version 0.20.2 --locked --debug --quiet --root "$root"
fi
cargo deny --locked --all-features --log-level warn check --hide-inclusion-graph bans licenses sources
