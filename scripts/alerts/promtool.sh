#!/usr/bin/env bash
# Prints the folder that holds promtool and prometheus. If the machine lacks them, unpacks Debian's package beside what is
# built, once. That installs no service, and needs no root.
set -euo pipefail
cd "$(dirname "$0")/../.."
if promtool=$(command -v promtool) && [ -x "${promtool%/*}/prometheus" ]; then echo "${promtool%/*}"; exit; fi
folder=$(realpath -m "${CARGO_TARGET_DIR:-target}")/tools/prometheus
if [ ! -x "$folder/promtool" ]; then
    mkdir -p "${folder%/*}"
    work=$(mktemp -d "$folder.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    cd "$work"
    # apt's own user could not write into this folder.
    apt=(apt-get -qq -o APT::Sandbox::User=root)
    if ! "${apt[@]}" download prometheus >/dev/null 2>&1; then
        # Empty or old package lists are the usual cause. Lists of its own need no root.
        mkdir -p lists/partial
        apt+=(-o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work")
        { "${apt[@]}" update && "${apt[@]}" download prometheus; } >&2 ||
            { echo "cannot fetch Debian's prometheus: put promtool and prometheus on the PATH" >&2; exit 1; }
    fi
    dpkg-deb -x prometheus_*.deb root
    # Another run may have been faster.
    mv -T root/usr/bin "$folder" 2>/dev/null || [ -x "$folder/promtool" ]
fi
echo "$folder"
