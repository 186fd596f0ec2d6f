#!/usr/bin/env bash
# Checks the dependency rules in ARCHITECTURE.md. Indirect, build and test dependencies count too.
set -euo pipefail
cd "$(dirname "$0")/../.."
failed=0

# forbid PATTERN PACKAGE...: no package may depend on a crate whose name matches the pattern.
forbid() {
    local pattern=$1 package crates found
    shift
    for package; do
        crates=$(cargo tree --locked --all-features --prefix none --package "$package" | cut -d' ' -f1 | sort -u)
        if found=$(grep -xE "$pattern" <<<"$crates"); then
            echo "$package must not depend on ${found//$'\n'/, }; see \`cargo tree -p '$package' -i CRATE\`" >&2
            failed=1
        fi
    done
}

forbid 'tokio|tonic|openraft|(rust-)?rocksdb|tracing|socket2|nix' leasehold-{proto,store-core,frontend-core,sim}
forbid 'leasehold-frontend.*' 'leasehold-store*'
forbid 'leasehold-store.*' 'leasehold-frontend*'

exit $failed
