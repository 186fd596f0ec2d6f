#!/usr/bin/env bash
# Builds the program of the first release, from which the tests of upgrades begin, and prints where it lies. It is built once
# and kept beside what is built. Where that is not possible, prints what is missing and fails.
set -euo pipefail
cd "$(dirname "$0")/.."
commit=9e2b606
target=$(realpath -m "${CARGO_TARGET_DIR:-target}")
folder=$target/released/$commit
program=$folder/leasehold
mkdir -p "$folder"
exec 9>"$folder/lock"
flock 9
if [ -x "$program" ]; then echo "$program"; exit; fi

git cat-file -e "$commit^{commit}" 2>/dev/null || { echo "needs the commit $commit, which this clone lacks"; exit 1; }
work=$folder/work
# What an earlier attempt compiled is gone on with.
if [ ! -d "$work" ]; then
    rm -rf "$work.new"
    mkdir -p "$work.new/source" "$work.new/target/release"
    git archive "$commit" | tar -x -C "$work.new/source"
    # Cargo gives dependencies the features that tests need only where it compiles a test: an empty one does.
    mkdir "$work.new/source/cluster/tests"
    : >"$work.new/source/cluster/tests/features.rs"
    # Dependencies that were compiled for the present program serve this one too. They are copied, so that neither build
    # touches what the other made. The fingerprints come first: what they speak for is complete.
    for part in .fingerprint build deps; do
        [ -d "$target/release/$part" ] || continue
        mkdir "$work.new/target/release/$part"
        find "$target/release/$part" -mindepth 1 -maxdepth 1 ! -name '*leasehold*' \
            \( -type d -o -name '*.rlib' -o -name '*.rmeta' -o -name '*.so' -o -name '*.d' \) \
            -exec cp -a --reflink=auto -t "$work.new/target/release/$part" {} +
    done
    mv "$work.new" "$work"
fi
# The tests put little load on it, so its own crates are not optimised: that takes a fifth of the time.
quickly=(--config profile.release.debug=false)
for crate in leasehold leasehold-{proto,store,frontend,tests}; do
    quickly+=(--config "profile.release.package.$crate.opt-level=0")
done
(
    cd "$work/source" &&
        "${CARGO:-cargo}" build "${quickly[@]}" --release --locked --workspace --bins --test features \
            --target-dir "$work/target" 9>&-
) >&2 || { echo "needs the program of $commit, which cannot be built"; exit 1; }
mv "$work/target/release/leasehold" "$program"
rm -rf "$work"
echo "$program"
