#!/usr/bin/env bash
# Builds the binary for the package, tarball and container, and prints its path. It is stripped and contains no local
# paths. This needs different flags, so it uses a separate target directory.
set -euo pipefail
cd "$(dirname "$0")/../.."
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")/dist
cargo_home=${CARGO_HOME:-$HOME/.cargo}

# Packages link the bundled RocksDB statically, whatever this machine has.
export ROCKSDB_LIB_DIR=auto
scripts/build/rocksdb.sh release >/dev/null
cargo fetch --locked --quiet
# The last matching rule wins.
rules=("$cargo_home=cargo" "$(rustc --print sysroot)=rust" "$target=target")
for registry in "$cargo_home"/registry/src/*; do rules+=("$registry=crates"); done
rust_flags=() c_flags=
for rule in "${rules[@]}"; do
    rust_flags+=("--remap-path-prefix=$rule")
    c_flags+=" '-ffile-prefix-map=$rule'"
done
CARGO_ENCODED_RUSTFLAGS=$(IFS=$'\x1f' && echo "${rust_flags[*]}") CC_SHELL_ESCAPED_FLAGS=1 CFLAGS=$c_flags CXXFLAGS=$c_flags \
    cargo build --release --locked --package leasehold --target-dir "$target" \
    --config 'profile.release.strip="symbols"' >&2

program=$target/release/leasehold
for dir in "$cargo_home" "$target" "$PWD"; do
    if grep -qaF "$dir/" "$program"; then
        echo "$program contains the path $dir: add a rule for it to $0" >&2
        exit 1
    fi
done
echo "$program"
