#!/usr/bin/env bash
# Tests the README's commands on a minimal Debian. Creates a base system with debootstrap, adds only Rust and a clone of
# HEAD, and runs the commands there, including package installation. Needs root and debootstrap.
#
# Usage: scripts/test/bare-debian.sh DIR [PACKAGE...] [-- COMMAND...]
#   DIR       where to create the system; it is kept, so a second run reuses the build
#   PACKAGE   additional packages to install, for example llvm-14-dev
#   COMMAND   default: `make demo`
set -euo pipefail
cd "$(dirname "$0")/../.."
[ $# -ge 1 ] && [ "$1" != -- ] || { sed -n '2,10s/^# \{0,1\}//p' "$0" >&2; exit 2; }
[ "$(id -u)" -eq 0 ] || { echo "debootstrap and chroot need root" >&2; exit 2; }
command -v debootstrap >/dev/null || { echo "apt-get install debootstrap, then run this again" >&2; exit 2; }
dir=$(realpath -m "$1")
shift
packages=()
while [ $# -gt 0 ] && [ "$1" != -- ]; do packages+=("$1"); shift; done
[ $# -eq 0 ] || shift
[ $# -gt 0 ] || set -- make demo

if [ ! -e "$dir/made" ]; then
    debootstrap --variant=minbase --include=ca-certificates,git,make "$(. /etc/os-release && echo "$VERSION_CODENAME")" "$dir"
    cp -a "$(rustc --print sysroot)" "$dir/opt/rust"
    git init -q "$dir/root/leasehold"
    touch "$dir/made"
fi
# Use the host's resolver and CA certificates to reach the package registries.
cp -L /etc/resolv.conf "$dir/etc/resolv.conf"
cp -rL /etc/ssl/certs/ca-certificates.crt "$dir/etc/ssl/certs/"
git -C "$dir/root/leasehold" fetch -q "$PWD" HEAD
git -C "$dir/root/leasehold" checkout -qf FETCH_HEAD

# Mounts and processes end with the command.
export dir
exec unshare --mount --pid --fork --kill-child bash -euc '
    mount --make-rprivate /
    # Tests create their own mount namespaces, which start at the real root, so a chroot is not enough.
    mount --bind "$dir" "$dir"
    mount -t proc proc "$dir/proc"
    mount --rbind /dev "$dir/dev"
    mount -t sysfs sysfs "$dir/sys"
    cd "$dir"
    pivot_root . mnt
    cd /
    umount --lazy /mnt
    packages=$1; shift
    run=(env -i HOME=/root PATH=/opt/rust/bin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin TERM="${TERM:-dumb}")
    [ -z "$packages" ] || { "${run[@]}" apt-get update -q; "${run[@]}" apt-get install -qy --no-install-recommends $packages; }
    "${run[@]}" bash -c "cd /root/leasehold && time \"\$@\"" bash "$@"
' bash "${packages[*]}" "$@"
