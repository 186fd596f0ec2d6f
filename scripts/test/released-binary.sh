#!/usr/bin/env bash
# Builds the binary of a release from its commit, once, and prints its path.
# Usage: scripts/test/released-binary.sh VERSION|latest
set -euo pipefail
cd "$(dirname "$0")/../.."
case ${1:-} in
0.1.0) commit=9e2b606 ;;
0.2.0) commit=5c2a961c ;;
0.3.0) commit=fe687c18 ;;
0.4.0) commit=3917354c ;;
0.5.0 | latest) commit=b6921013 ;;
*) echo "usage: $0 VERSION|latest" >&2 && exit 2 ;;
esac
git cat-file -e "$commit^{commit}" 2>/dev/null ||
    { echo "needs commit $commit: use a full clone, or run \`git fetch --unshallow\`" >&2 && exit 1; }

library=$(scripts/build/rocksdb.sh debug)
directory=${XDG_CACHE_HOME:-$HOME/.cache}/leasehold/released/$commit-$(cksum <<<"$library" | cut -d' ' -f1)
mkdir -p "$directory"
exec 9>"$directory/lock"
flock 9
if [ ! -x "$directory/leasehold" ]; then
    built=$(realpath -m "${CARGO_TARGET_DIR:-target}")/debug
    echo "==> Building the release $commit, once" >&2
    rm -rf "$directory/source"
    mkdir -p "$directory/source/target/debug"
    git archive "$commit" | tar -x -C "$directory/source"
    cp rust-toolchain.toml "$directory/source/"
    cd "$directory/source"
    # Cargo reuses the dependencies that it finds compiled in the same version and with the same settings.
    if [ -d "$built/build" ]; then
        tar -c --format=posix -C "$built" --exclude='leasehold*' build | tar -x -C target/debug
    fi
    export ROCKSDB_LIB_DIR=${library%/*} CARGO_INCREMENTAL=0
    [[ $library = *.so ]] || export ROCKSDB_STATIC=1
    # The tests put little load on it, so it is not optimised. RUSTFLAGS would change the dependencies' settings too.
    cat >wrapper <<'END'
#!/bin/sh
exec "$@" -Copt-level=0 "-Clink-arg=-Wl,-rpath,$ROCKSDB_LIB_DIR"
END
    chmod +x wrapper
    # `--examples` gives dependencies the features that they have in tests, as in the Makefile.
    RUSTC_WORKSPACE_WRAPPER=$PWD/wrapper cargo build --locked --workspace --bin leasehold --examples --target-dir target \
        --config profile.dev.debug=false --config profile.dev.debug-assertions=false >&2 9>&-
    mv target/debug/leasehold "$directory/"
    rm -rf "$directory/source"
fi
echo "$directory/leasehold"
