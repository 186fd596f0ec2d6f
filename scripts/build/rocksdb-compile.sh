#!/usr/bin/env bash
# Compiles the RocksDB that librocksdb-sys bundles into DIRECTORY/librocksdb.a. It uses a few large units instead of 343
# files, because most of the time goes into parsing the same headers.
# Usage: scripts/build/rocksdb-compile.sh DIRECTORY debug|release
set -euo pipefail
cd "$(dirname "$0")/../.."
directory=$1
# With units of this size a compiler needs up to 2 GiB.
if [ "$2" = release ]; then level=-O2 unit_bytes=600000; else level=-O0 unit_bytes=900000; fi

cargo fetch --locked --quiet
source_of() { # crate; prints its source directory
    cargo metadata --locked --offline --format-version 1 |
        grep -oE "\"manifest_path\":\"[^\"]*/$1-[0-9][^\"/]*/Cargo.toml\"" | head -n 1 | sed 's/.*":"//; s/\/Cargo.toml"//'
}
crate=$(source_of librocksdb-sys)
lz4=$(source_of lz4-sys)
work=$directory/work
rm -rf "$work"
mkdir "$work"

# The flags of the crate's build.rs for Linux with lz4. Local paths are stripped from source file names in messages.
flags=("$level" -pipe -fPIC -std=c++20 -include cstdint -w -ffunction-sections -fdata-sections -ffile-prefix-map="$crate"=librocksdb-sys
    -I"$crate/rocksdb/include" -I"$crate/rocksdb" -I"$crate" -I"$lz4/liblz4/lib"
    -DLZ4=1 -DNDEBUG=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX -DROCKSDB_PLATFORM_POSIX
    -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT
    -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT)

# Group adjacent files into units. The file `units` lists each unit's size and name.
grep -vE '^util/(build_version|crc32c).cc$' "$crate/rocksdb_lib_sources.txt" | sort | while read -r file; do
    printf '%s\t%s\n' "$(stat -c %s "$crate/rocksdb/$file")" "$crate/rocksdb/$file"
done | awk -F '\t' -v limit="$unit_bytes" -v work="$work" '
    !unit || size[unit] + $1 > limit { unit++ }
    { size[unit] += $1; printf "#include \"%s\"\n", $2 >(work "/" unit ".cc") }
    END { for (unit in size) print size[unit], work "/" unit ".cc" }' >"$work/units"
cp "$crate/build_version.cc" "$work/version.cc"
cp scripts/build/rocksdb-crc32c.cc "$work/crc32c.cc"
printf '0 %s\n' "$work/version.cc" "$work/crc32c.cc" >>"$work/units"

# Names may clash between the files of a unit. Such a unit is compiled file by file.
compile() { # unit, flags...
    local unit=$1 file at=0
    shift
    g++ "$@" -c "$unit" -o "${unit%.cc}.o" 2>"$unit.log" && return
    while read -r file; do
        at=$((at + 1))
        echo "$file" >"${unit%.cc}.$at.cc"
        g++ "$@" -c "${unit%.cc}.$at.cc" -o "${unit%.cc}.$at.o" || return 255
    done <"$unit"
}
export -f compile
# Start with the largest units, so that the jobs finish at about the same time.
sort -rn "$work/units" | cut -d' ' -f2- | xargs -d '\n' -P "$(nproc)" -I{} bash -c 'compile "$@"' compile {} "${flags[@]}"
ar crs "$work/librocksdb.a" "$work"/*.o
mv "$work/librocksdb.a" "$directory/"
rm -rf "$work"
