#!/usr/bin/env bash
# Lints DIRECTORY/openapi.json, generates a Python and a TypeScript client from it, and type-checks the manual's
# examples against them. The system test `http::clients` supplies the document and runs the examples.
# Usage: scripts/test/clients/generate.sh DIRECTORY
set -euo pipefail
here=$(dirname "$(realpath "$0")")
python_tools=(openapi-python-client==0.29.1 mypy==2.5.0)
cache=${XDG_CACHE_HOME:-$HOME/.cache}/leasehold/clients-$(cat "$0" "$here/package-lock.json" | sha256sum | cut -c1-12)
mkdir -p "$cache"
(
    flock 9
    [ ! -e "$cache/installed" ] || exit 0
    python3 -m venv "$cache/venv"
    "$cache/venv/bin/pip" install --quiet --disable-pip-version-check "${python_tools[@]}"
    cp "$here/package.json" "$here/package-lock.json" "$cache"
    npm --prefix "$cache" ci --ignore-scripts --no-audit --no-fund
    touch "$cache/installed"
) 9>"$cache/lock"

cd "$1"
PATH=$cache/venv/bin:$cache/node_modules/.bin:$PATH
cp "$here/package.json" "$here"/../../../docs/examples/{http_client.py,http-client.ts} .
ln -s "$cache/node_modules" .
ln -s "$cache/venv" .

REDOCLY_TELEMETRY=off REDOCLY_SUPPRESS_UPDATE_NOTICE=true redocly lint --extends recommended-strict openapi.json

# It warns that it leaves out the CSV and TOML forms of three bodies. It must not leave out an operation.
openapi-python-client generate --path openapi.json --meta none --output-path leasehold_client
[ "$(find leasehold_client/api -name '[a-z]*.py' | wc -l)" = "$(grep -o '"operationId"' openapi.json | wc -l)" ]
mypy --strict --follow-imports silent http_client.py

openapi-typescript openapi.json --default-non-nullable false --output leasehold.d.ts
tsc --noEmit --strict --skipLibCheck --target es2022 --module nodenext http-client.ts
