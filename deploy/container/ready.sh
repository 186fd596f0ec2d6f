#!/bin/bash
# Queries /readyz on the given local port and prints the response. Uses Bash so that the image needs no HTTP client.
set -euo pipefail
exec 3<>"/dev/tcp/::1/$1"
printf 'GET /readyz HTTP/1.0\r\n\r\n' >&3
answer=$(cat <&3)
echo "${answer##*$'\r\n'}"
[[ $answer = HTTP/1.?" 200 "* ]]
