#!/usr/bin/env bash
# Checks the dependency rules in ARCHITECTURE.md. Indirect dependencies count too.
set -euo pipefail
cd "$(dirname "$0")/../.."
failed=0

# forbid EDGES PATTERN PACKAGE...: no package may depend on a crate whose name matches the pattern.
forbid() {
    local edges=$1 pattern=$2 package crates found
    shift 2
    for package; do
        crates=$(cargo tree --locked --all-features --prefix none --edges "$edges" --package "$package" |
            cut -d' ' -f1 | sort -u)
        if found=$(grep -xE "$pattern" <<<"$crates"); then
            echo "$package must not depend on ${found//$'\n'/, }; see \`cargo tree -p '$package' -i CRATE\`" >&2
            failed=1
        fi
    done
}

pure=(leasehold-{proto,model,store-core,frontend-core,sim})
forbid normal,build,dev 'tokio|tonic|openraft|rocksdb' "${pure[@]}"
forbid normal 'tracing|socket2|nix' "${pure[@]}"
forbid normal,build,dev 'leasehold-frontend.*' 'leasehold-store*'
forbid normal,build,dev 'leasehold-store.*' 'leasehold-frontend*'
forbid normal,build,dev leasehold-admin leasehold-{client,http}

exit $failed
