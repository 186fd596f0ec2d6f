#!/usr/bin/env bash
# Proves the README's commands on a bare Debian: a base system made by debootstrap, with Rust and nothing else, holds a
# clone of HEAD and runs them there, from the first package to the verdict. Needs root and debootstrap.
#
# Usage: scripts/test/bare-debian.sh DIR [PACKAGE...] [-- COMMAND...]
#   DIR       where the system goes; it is kept, and a second run goes on with what is compiled there
#   PACKAGE   what the machine has besides, for example llvm-14-dev
#   COMMAND   `make demo` unless told otherwise
set -euo pipefail
cd "$(dirname "$0")/../.."
[ $# -ge 1 ] && [ "$1" != -- ] || { sed -n '2,10s/^# \{0,1\}//p' "$0" >&2; exit 2; }
[ "$(id -u)" -eq 0 ] || { echo "debootstrap and chroot need root" >&2; exit 2; }
command -v debootstrap >/dev/null || { echo "apt-get install debootstrap, then run this again" >&2; exit 2; }
folder=$(realpath -m "$1")
shift
packages=()
while [ $# -gt 0 ] && [ "$1" != -- ]; do packages+=("$1"); shift; done
[ $# -eq 0 ] || shift
[ $# -gt 0 ] || set -- make demo

if [ ! -e "$folder/made" ]; then
    debootstrap --variant=minbase --include=ca-certificates,git,make "$(. /etc/os-release && echo "$VERSION_CODENAME")" "$folder"
    cp -a "$(rustc --print sysroot)" "$folder/opt/rust"
    git init -q "$folder/root/leasehold"
    touch "$folder/made"
fi
# How this machine reaches the package registries, it reaches them there.
cp -L /etc/resolv.conf "$folder/etc/resolv.conf"
cp -rL /etc/ssl/certs/ca-certificates.crt "$folder/etc/ssl/certs/"
git -C "$folder/root/leasehold" fetch -q "$PWD" HEAD
git -C "$folder/root/leasehold" checkout -qf FETCH_HEAD

# Mounts and processes end with the command.
export folder
exec unshare --mount --pid --fork --kill-child bash -euc '
    mount --make-rprivate /
    # Tests make mount namespaces of their own, and these begin at the true root. So a chroot is not enough.
    mount --bind "$folder" "$folder"
    mount -t proc proc "$folder/proc"
    mount --rbind /dev "$folder/dev"
    mount -t sysfs sysfs "$folder/sys"
    cd "$folder"
    pivot_root . mnt
    cd /
    umount --lazy /mnt
    packages=$1; shift
    run=(env -i HOME=/root PATH=/opt/rust/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin TERM="${TERM:-dumb}")
    [ -z "$packages" ] || { "${run[@]}" apt-get update -q; "${run[@]}" apt-get install -qy --no-install-recommends $packages; }
    "${run[@]}" bash -c "cd /root/leasehold && time \"\$@\"" bash "$@"
' bash "${packages[*]}" "$@"
