#!/usr/bin/env bash
# A quick subset of scripts/test/bare-debian.sh. Checks that scripts/build/setup.sh detects a missing libclang, and that the
# one it accepts can be loaded and finds its headers. Needs root, to hide directories in a mount namespace.
set -euo pipefail
cd "$(dirname "$0")/../.."

found=$(scripts/build/setup.sh missing)
[ -z "$found" ] || { echo "run scripts/build/setup.sh first: $found"; exit 1; }

# Reads a line of C as bindgen does.
dir=$(mktemp -d)
trap 'rm -rf "$dir"' EXIT
cat >"$dir/load.cc" <<'CPP'
#include <dlfcn.h>
#include <stdio.h>
typedef void *(*create_index)(int, int);
typedef void *(*parse)(void *, const char *, const char *const *, int, void *, unsigned, unsigned);
typedef unsigned (*count)(void *);
int main(int, char **arguments) {
    void *library = dlopen(arguments[1], RTLD_NOW);
    if (!library) return puts(dlerror()), 1;
    void *index = ((create_index)dlsym(library, "clang_createIndex"))(0, 1);
    void *unit = ((parse)dlsym(library, "clang_parseTranslationUnit"))(index, arguments[2], nullptr, 0, nullptr, 0, 0);
    return !unit || ((count)dlsym(library, "clang_getNumDiagnostics"))(unit) != 0;
}
CPP
echo '#include <stddef.h>' >"$dir/header.h"
g++ -o "$dir/load" "$dir/load.cc" -ldl
library=${LIBCLANG_PATH:-$(find /usr/lib/llvm-*/lib /usr/local/lib /usr/lib -maxdepth 1 -name 'libclang.so*' | head -n 1)}
[ ! -d "$library" ] || library=$(find "$library" -maxdepth 1 -name 'libclang.so*' | head -n 1)
"$dir/load" "$library" "$dir/header.h" || { echo "$library does not read a C header"; exit 1; }
echo "libclang reads a header: $library"

missing_packages() { # files in LLVM's lib directories
    unshare --mount bash -euc '
        mount --make-rprivate /
        for dir in /usr/lib/llvm-*; do
            mount -t tmpfs none "$dir"
            mkdir -p "$dir/lib"
            for file in $1; do mkdir -p "$(dirname "$dir/lib/$file")"; : >"$dir/lib/$file"; done
        done
        env -u LIBCLANG_PATH PATH=/usr/sbin:/usr/bin:/sbin:/bin scripts/build/setup.sh missing' bash "$1"
}
expect() { # files in LLVM's lib directories, packages that must be reported missing
    local got
    got=$(missing_packages "$1")
    [ "$got" = "$2" ] || { echo "with '$1' in LLVM's directory, setup.sh asks for '$got', not '$2'"; exit 1; }
}
expect "" libclang-dev
expect "libclang-cpp.so.14 clang/14/include/stddef.h" libclang-dev
expect "libclang.so.1" libclang-dev
expect "libclang.so.1 clang/14/include/stddef.h" ""
echo "setup.sh asks for what is missing"
