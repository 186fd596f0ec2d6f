#!/usr/bin/env bash
# Compiles the Rust tests and prints a line for each: its suite, name, package directory and binary, separated by tabs.
# Usage: scripts/test/list.sh
set -euo pipefail
cd "$(dirname "$0")/../.."

names() { "$@" --list --format terse | sed -n 's/: test$//p' | sort; }

binaries=$(cargo build --locked --tests --message-format json-render-diagnostics |
    sed -nE 's|.*"manifest_path":"([^"]*)/Cargo.toml".*"executable":"([^"]*/out/[^"/]*)".*|\1\t\2|p' | sort -r)

while IFS=$'\t' read -r package binary; do
    all=$(names "$binary")
    ignored=$(names "$binary" --ignored)
    {
        comm -23 <(echo "$all") <(echo "$ignored") | sed -n 's/^./quick\t&/p'
        # A test binary prints the reason only when it skips the test.
        if [ -n "$ignored" ]; then
            xargs "$binary" --exact <<<"$ignored" |
                sed -nE 's/^test ([^ ]+) .*\.\.\. ignored(, )?(suite: )?(.*)/\4\t\1/p'
        fi
    } | awk -v OFS='\t' -v package="$package" -v binary="$binary" '{ print $0, package, binary }'
done <<<"$binaries"
