#!/usr/bin/env bash
# Chooses a RocksDB library and prints its path. The reason for the choice goes to standard error.
# Usage: scripts/build/rocksdb.sh debug|release
#
# The first usable one wins: $ROCKSDB_LIB_DIR, pkg-config, conda-forge if micromamba is installed, the bundled source.
# Release builds skip pkg-config and conda-forge, so that the binary runs on other machines.
set -euo pipefail
cd "$(dirname "$0")/../.."
profile=${1:?usage: $0 debug|release}
version=$(sed -n '/^name = "librocksdb-sys"/{n;s/.*+\(.*\)"/\1/p;}' Cargo.lock)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/leasehold/rocksdb-$version
mkdir -p "$cache"
exec 9>"$cache/lock"
flock -n 9 || { echo "RocksDB: waiting for another build that uses $cache" >&2 && flock 9; }
work=$(mktemp -d "$cache/probe.XXXXXX")
trap 'rm -rf "$work"' EXIT

choose() { # origin, library
    echo "RocksDB $version: $1 ($2)" >&2
    echo "$2"
    exit
}

# Succeeds if a program that is linked with the library can create a database with LZ4. Otherwise prints why not.
probe() { # library
    [ -e "$1" ] || { echo "$1 does not exist" && return 1; }
    rm -rf "$work/db"
    cc scripts/build/rocksdb-probe.c "$1" -Wl,-rpath,"${1%/*}" -Wl,--allow-shlib-undefined -o "$work/probe" 2>&1 || return
    "$work/probe" "$work/db" 2>&1 || return
    local found
    found=$(sed -n 's/^ *rocksdb_version=//p' "$work"/db/OPTIONS-* | tail -n 1)
    [ "${found%.*}" = "${version%.*}" ] || { echo "it is version $found, and ${version%.*} is needed" && return 1; }
}

try() { # origin, directory
    local library problem
    library=$(realpath -m "$2")/librocksdb.so
    if problem=$(probe "$library"); then choose "$1" "$library"; fi
    echo "RocksDB: not using $2 $1: ${problem%%$'\n'*}" >&2
}

# `auto` comes from .cargo/config.toml.
[ "${ROCKSDB_LIB_DIR:-auto}" = auto ] || try "from ROCKSDB_LIB_DIR" "$ROCKSDB_LIB_DIR"
compiled=$cache/$profile-$(cat scripts/build/rocksdb-{compile.sh,crc32c.cc} | cksum | cut -d' ' -f1)
if [ "$profile" = debug ]; then
    if directory=$(pkg-config --variable=libdir rocksdb 2>/dev/null); then try "from pkg-config" "$directory"; fi
    conda=$cache/conda
    if [ ! -e "$conda/complete" ] && [ ! -e "$compiled/librocksdb.a" ] && command -v micromamba >/dev/null; then
        echo "RocksDB: installing conda-forge's build (some seconds)" >&2
        rm -rf "$conda"
        if timeout --foreground 300 micromamba create -y -p "$conda" --override-channels -c conda-forge \
            "rocksdb=$version=*_default" >"$conda.log" 2>&1; then
            touch "$conda/complete"
        else
            echo "RocksDB: micromamba failed, see $conda.log" >&2
        fi
    fi
    [ ! -e "$conda/complete" ] || try "from conda-forge" "$conda/lib"
fi
if [ ! -e "$compiled/librocksdb.a" ]; then
    [ "$profile" = debug ] && minutes=3 || minutes=8
    echo "RocksDB: compiling from source, once (about $minutes minutes on two cores)" >&2
    mkdir -p "$compiled"
    scripts/build/rocksdb-compile.sh "$compiled" "$profile" >&2
fi
choose "compiled from source" "$compiled/librocksdb.a"
