#!/usr/bin/env bash
# Builds the program that packages, tarball and container hold, and prints where it lies. It is stripped, and holds no
# folder of this machine. That takes flags of its own, so it has a target folder of its own, too.
set -euo pipefail
cd "$(dirname "$0")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")/dist
cargo_home=${CARGO_HOME:-$HOME/.cargo}

# Packages link the bundled RocksDB statically, whatever this machine has.
export ROCKSDB_LIB_DIR=auto
scripts/build/rocksdb.sh release >/dev/null
cargo fetch --locked --quiet
# The last rule that fits counts.
rules=("$cargo_home=cargo" "$(rustc --print sysroot)=rust" "$target=target")
for registry in "$cargo_home"/registry/src/*; do rules+=("$registry=crates"); done
rust_flags=() c_flags=
for rule in "${rules[@]}"; do
    rust_flags+=("--remap-path-prefix=$rule")
    c_flags+=" '-ffile-prefix-map=$rule'"
done
CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${rust_flags[*]}") CC_SHELL_ESCAPED_FLAGS=1 CFLAGS=$c_flags CXXFLAGS=$c_flags \
    cargo build --release --locked --package leasehold --target-dir "$target" \
    --config profile.release.debug=false --config 'profile.release.strip="symbols"' >&2

program=$target/release/leasehold
for folder in "$cargo_home" "$target" "$PWD"; do
    if grep -qaF "$folder/" "$program"; then
        echo "$program names the folder $folder: add a rule for it to $0" >&2
        exit 1
    fi
done
echo "$program"
