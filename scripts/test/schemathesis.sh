#!/usr/bin/env bash
# Runs the pinned release of Schemathesis, and installs it in a cached virtual environment on first use.
# The system test `http::routes::schemathesis_finds_no_errors` supplies the cluster and the arguments.
set -euo pipefail
version=4.32.5
venv=${XDG_CACHE_HOME:-$HOME/.cache}/leasehold/schemathesis-$version
mkdir -p "$venv"
(
    flock 9
    [ ! -e "$venv/installed" ] || exit 0
    python3 -m venv "$venv"
    "$venv/bin/pip" install --quiet --disable-pip-version-check "schemathesis==$version"
    touch "$venv/installed"
) 9>"$venv/lock"
NO_PROXY='*' exec "$venv/bin/schemathesis" --config-file "$(dirname "$0")/schemathesis.toml" "$@"
