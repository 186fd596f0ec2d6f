#!/usr/bin/env bash
# Compiles RocksDB as the crate librocksdb-sys ships it, but in some dozens of large units instead of 343 files: most of the
# time goes into reading the same headers again and again. The library is put where ROCKSDB_LIB_DIR says, for every profile
# and clone that builds there. What is there is not made again, unless Cargo.lock asks for another version.
set -euo pipefail
cd "$(dirname "$0")/.."
folder=${ROCKSDB_LIB_DIR:?is the folder for librocksdb.a}

# Raise the number when the flags or rocksdb-crc32c.cc change.
version="$(grep -A1 '^name = "librocksdb-sys"' Cargo.lock | tail -n 1), flags 3"
[ "$(cat "$folder/version" 2>/dev/null)" != "$version" ] || exit 0
mkdir -p "$folder"
exec 9>"$folder/lock"
flock 9
[ "$(cat "$folder/version" 2>/dev/null)" != "$version" ] || exit 0
echo "compiling RocksDB, once: this takes most of the first build"

cargo fetch --locked --quiet
source_of() { # crate: the folder in which cargo keeps its sources
    cargo metadata --locked --offline --format-version 1 |
        grep -oE "\"manifest_path\":\"[^\"]*/$1-[0-9][^\"/]*/Cargo.toml\"" | head -n 1 | sed 's/.*":"//; s/\/Cargo.toml"//'
}
crate=$(source_of librocksdb-sys)
lz4=$(source_of lz4-sys)
work=$folder/work
rm -rf "$work"
mkdir "$work"

# As build.rs of the crate has it for Linux with lz4. Messages name their source file, without this machine's folders.
flags=(-O2 -fPIC -std=c++20 -include cstdint -w -ffunction-sections -fdata-sections -ffile-prefix-map="$crate"=librocksdb-sys
    -I"$crate/rocksdb/include" -I"$crate/rocksdb" -I"$crate" -I"$lz4/liblz4/lib"
    -DLZ4=1 -DNDEBUG=1 -DHAVE_ALIGNED_NEW -DHAVE_UINT128_EXTENSION -DOS_LINUX -DROCKSDB_PLATFORM_POSIX
    -DROCKSDB_LIB_IO_POSIX -DROCKSDB_SCHED_GETCPU_PRESENT -DROCKSDB_AUXV_GETAUXVAL_PRESENT
    -DROCKSDB_FALLOCATE_PRESENT -DROCKSDB_RANGESYNC_PRESENT)

# Neighbours go together, up to a size that a compiler takes with a gigabyte or two. The file `units` has sizes and names.
grep -vE '^util/(build_version|crc32c).cc$' "$crate/rocksdb_lib_sources.txt" | sort | while read -r file; do
    printf '%s\t%s\n' "$(stat -c %s "$crate/rocksdb/$file")" "$crate/rocksdb/$file"
done | awk -F '\t' -v work="$work" '
    !unit || size[unit] + $1 > 600000 { unit++ }
    { size[unit] += $1; printf "#include \"%s\"\n", $2 >(work "/" unit ".cc") }
    END { for (unit in size) print size[unit], work "/" unit ".cc" }' >"$work/units"
cp "$crate/build_version.cc" "$work/version.cc"
cp scripts/rocksdb-crc32c.cc "$work/crc32c.cc"
printf '0 %s\n' "$work/version.cc" "$work/crc32c.cc" >>"$work/units"

# Two files of a unit may use one name for different things: such a unit is compiled file by file.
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
# The largest first, so that the last ones end together.
sort -rn "$work/units" | cut -d' ' -f2- | xargs -P "$(nproc)" -I{} bash -c 'compile "$@"' compile {} "${flags[@]}"
rm -f "$folder/librocksdb.a"
ar crs "$folder/librocksdb.a" "$work"/*.o
rm -rf "$work"
echo "$version" >"$folder/version"
