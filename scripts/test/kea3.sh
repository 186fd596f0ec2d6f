#!/usr/bin/env bash
# Unpacks Kea 3 from Debian 13's backports with all its libraries, so that it runs on older releases too. Uses the system's
# Debian mirror, with private package lists in which nothing is installed.
# Usage: scripts/test/kea3.sh DIRECTORY
set -euo pipefail
root=$(realpath -m "$1")
apt=$(mktemp -d)
trap 'rm -rf "$apt"' EXIT

mirror=$(apt-get indextargets --format '$(REPO_URI)' 'Origin: Debian' 'Label: Debian' | sed -n 1p)
[ -n "$mirror" ] || { echo 'apt knows no Debian mirror; run `apt-get update`' >&2; exit 1; }
for suite in trixie trixie-backports; do
    echo "deb [signed-by=/usr/share/keyrings/debian-archive-keyring.gpg] $mirror $suite main"
done >"$apt/sources.list"
mkdir -p "$apt/lists/partial" "$apt/cache/archives/partial" "$root"
touch "$apt/status"

options=(-qq -oDir::Etc::sourceparts=- -oAPT::Sandbox::User=root "-oDir::Etc::sourcelist=$apt/sources.list"
    "-oDir::State::lists=$apt/lists" "-oDir::State::status=$apt/status" "-oDir::Cache=$apt/cache")
apt-get "${options[@]}" update
apt-get "${options[@]}" install -y --download-only --no-install-recommends -t trixie-backports \
    kea-dhcp4-server kea-dhcp6-server kea-dhcp-ddns-server

for package in "$apt"/cache/archives/*.deb; do dpkg-deb --extract "$package" "$root"; done
