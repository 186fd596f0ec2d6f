#!/usr/bin/env bash
# Fuzzes the code that reads untrusted input. Builds the targets in tests/fuzz with coverage and step counting, runs
# each on its corpus and then for the given time, and prints statistics and findings.
#
# Usage: scripts/test/fuzz.sh [SECONDS]           each target for SECONDS (20)
#        scripts/test/fuzz.sh SECONDS TARGET…     these only
#        scripts/test/fuzz.sh build               builds them
#        scripts/test/fuzz.sh seeds               regenerates the seeds in tests/fuzz/corpus
#
# Runs of a minute or more use a random seed, and share a growing corpus in the target directory. Shorter runs, such as
# those in CI, use a fixed seed and only the committed corpus. Each failing input is printed with the command that
# reproduces it. The pinned compiler is sufficient, because the instrumentation is part of LLVM and libFuzzer comes
# with the libfuzzer-sys crate.
set -euo pipefail
cd "$(dirname "$0")/../.."
what=${1:-20}
shift || true
targets=("$@")
[ ${#targets[@]} -gt 0 ] || targets=(decode engine config)
dir=$(realpath -m "${CARGO_TARGET_DIR:-target}")/fuzz
host=$(rustc -vV | sed -n 's/^host: //p')
mkdir -p "$dir"

# Edges are counted twice: inline for libFuzzer, and through a callback as steps (tests/fuzz/src/budget.rs). libFuzzer
# defines the same callback, and its definition must not be linked.
flags=(
    -Cpasses=sancov-module
    -Cllvm-args=-sanitizer-coverage-level=3
    -Cllvm-args=-sanitizer-coverage-inline-8bit-counters
    -Cllvm-args=-sanitizer-coverage-pc-table
    -Cllvm-args=-sanitizer-coverage-trace-compares
    -Cllvm-args=-sanitizer-coverage-trace-pc
    -Clink-arg=-Wl,--allow-multiple-definition
)
# With --target, the flags do not apply to build scripts and macros.
CARGO_ENCODED_RUSTFLAGS=$(printf '%s\x1f' "${flags[@]}")
export CARGO_ENCODED_RUSTFLAGS=${CARGO_ENCODED_RUSTFLAGS%$'\x1f'}
CARGO_TARGET_DIR=$dir cargo build --release --locked --quiet --manifest-path tests/fuzz/Cargo.toml --target "$host" --bins
programs=$dir/$host/release

case $what in
build) exit ;;
seeds)
    LEASEHOLD_FUZZ_SEEDS=tests/fuzz/corpus "$programs/decode" 2>/dev/null
    du -sh --apparent-size tests/fuzz/corpus
    exit
    ;;
esac

failed=0
for target in "${targets[@]}"; do
    known=tests/fuzz/corpus/$target
    found=$dir/found/$target
    seed=0 # libFuzzer picks a random seed
    [ "$what" -ge 60 ] || { found=$dir/short/$target seed=1; }
    bugs=$dir/bugs/$target/$(date +%Y%m%d-%H%M%S)
    log=$dir/$target.log
    mkdir -p "$found" "$bugs"
    rm -rf "${dir:?}/short/$target"/*
    rc=0
    # Longer inputs only add repetition, because a short script can already expand to a datagram of 65,535 bytes.
    # The cost of a call is checked in steps. The timeout only catches hangs, and allows for a busy machine.
    "$programs/$target" -seed="$seed" -max_total_time="$what" -timeout=120 -rss_limit_mb=1024 \
        -max_len=16384 -len_control=20 -print_final_stats=1 -verbosity=1 -artifact_prefix="$bugs/" \
        "$found" "$known" >"$log" 2>&1 || rc=$?
    runs=$(sed -n 's/^stat::number_of_executed_units: *//p' "$log")
    edges=$(grep -oE 'cov: [0-9]+' "$log" | tail -n 1 | grep -oE '[0-9]+' || true)
    bugs_found=$(find "$bugs" -type f | wc -l)
    printf '%-8s %9s executions, %4s s, %s edges, %s inputs, %d findings\n' \
        "$target" "${runs:-?}" "$what" "${edges:-?}" "$(find "$found" "$known" -type f | wc -l)" "$bugs_found"
    if [ "$rc" -ne 0 ] || [ "$bugs_found" -gt 0 ]; then
        failed=1
        tail -n 40 "$log"
        find "$bugs" -type f -printf "again: $programs/$target %p\n"
    fi
    rmdir --ignore-fail-on-non-empty "$bugs"
done
exit $failed
