#!/usr/bin/env bash
# Builds a signed APT repository of the Debian packages in DIRECTORY, in DIRECTORY/apt, and prints its path.
# Usage: scripts/package/apt-repository.sh DIRECTORY KEY
#   KEY   the fingerprint of a secret key in GnuPG's keyring. Its public key is saved as leasehold.asc
set -euo pipefail
[[ $# -eq 2 && -n $2 ]] || { sed -n '2,4s/^# //p' "$0" >&2; exit 2; }
key=$2
cd "$1"
compgen -G '*.deb' >/dev/null || { echo "$1 has no Debian package; run \`make deb\`" >&2; exit 1; }
fingerprints=$(gpg --batch --with-colons --list-secret-keys -- "$key" | grep -c '^sec:') || true
[ "$fingerprints" = 1 ] || { echo "\`$key\` must name exactly one secret key; see \`gpg --list-secret-keys\`" >&2; exit 1; }
umask 022

# The previous repository stays until the new one is signed.
work=$(mktemp -d "$PWD/apt.XXXXXX")
trap 'rm -rf "$work"' EXIT
mkdir "$work/apt"
install -m644 -t "$work/apt" ./*.deb
(
    cd "$work/apt"
    apt-ftparchive packages . >Packages
    apt-ftparchive -o APT::FTPArchive::Release::Origin=Leasehold -o APT::FTPArchive::Release::Label=Leasehold \
        release . >../Release
    gpg --local-user "$key" --digest-algo SHA512 --clearsign --output InRelease ../Release
    gpg --armor --export --export-options export-minimal -- "$key" >leasehold.asc
)
rm -rf apt
mv "$work/apt" apt
echo "$PWD/apt"
