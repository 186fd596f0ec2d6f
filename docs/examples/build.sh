#!/usr/bin/env bash
# Builds drain and the modules for leases.py in DIRECTORY, using Debian's packages.
# Usage: docs/examples/build.sh DIRECTORY
set -euo pipefail
here=$(dirname "$(realpath "$0")")
out=$(realpath -m "$1")
mkdir -p "$out/go/src"
cd "$here/../../proto/proto"

cp "$here/leases.py" "$out"
protoc --python_out="$out" --grpc_out="$out" --plugin=protoc-gen-grpc="$(command -v grpc_python_plugin)" leasehold/v1/*.proto

# The .proto files do not set go_package, so choose an import path here.
package=$(printf 'M%s=example.org/leasehold/v1,' leasehold/v1/*.proto)
protoc --go_out="${package%,}:$out/go/src" --go-grpc_out="${package%,}:$out/go/src" leasehold/v1/*.proto
GO111MODULE=off GOPATH="$out/go:/usr/share/gocode" go build -o "$out/drain" "$here/drain.go"
