#!/usr/bin/env bash
# Prints the directory that contains promtool and prometheus. If they are not installed, unpacks Debian's package into
# the build directory on first use. This installs no service and does not require root.
set -euo pipefail
cd "$(dirname "$0")/../.."
if promtool=$(command -v promtool) && [ -x "${promtool%/*}/prometheus" ]; then echo "${promtool%/*}"; exit; fi
dir=$(realpath -m "${CARGO_TARGET_DIR:-target}")/tools/prometheus
if [ ! -x "$dir/promtool" ]; then
    mkdir -p "${dir%/*}"
    work=$(mktemp -d "$dir.XXXXXX")
    trap 'rm -rf "$work"' EXIT
    cd "$work"
    # apt's sandbox user cannot write to this directory.
    apt=(apt-get -qq -o APT::Sandbox::User=root)
    if ! "${apt[@]}" download prometheus >/dev/null 2>&1; then
        # The package lists are probably missing or stale. A private copy can be updated without root.
        mkdir -p lists/partial
        apt+=(-o "Dir::State::Lists=$work/lists" -o "Dir::Cache=$work")
        { "${apt[@]}" update && "${apt[@]}" download prometheus; } >&2 ||
            { echo "cannot download Debian's prometheus package; put promtool and prometheus on the PATH" >&2; exit 1; }
    fi
    dpkg-deb -x prometheus_*.deb root
    # A concurrent run may already have created the directory.
    mv -T root/usr/bin "$dir" 2>/dev/null || [ -x "$dir/promtool" ]
fi
echo "$dir"
