#!/usr/bin/env bash
# Installs the system packages for building and for the given task. Without root or sudo, prints the command to run.
# Usage: scripts/build/setup.sh [missing] [namespaces | guest | interop | console | browser | bench | migration | deb | rpm | package-test |
#     ansible-test | apt-repository]; `missing` only lists them.
set -euo pipefail
list_only=false
if [ "${1:-}" = missing ]; then list_only=true; shift; fi

missing=()
need() { # package, command that succeeds if it is installed
    if ! eval "$2" >/dev/null 2>&1; then missing+=("$1"); fi
}

# To read RocksDB's header, bindgen needs libclang (not libclang-cpp.so) and the compiler's own headers (stddef.h),
# which are not in the library's package.
has_libclang() {
    local dir
    [ -z "${LIBCLANG_PATH:-}" ] || return 0
    for dir in "$(llvm-config --prefix)/lib" /usr/local/llvm*/lib /usr/local/lib /usr/lib/llvm-*/lib /usr/lib64 /usr/lib; do
        compgen -G "$dir/libclang.so*" || compgen -G "$dir/libclang-[0-9]*.so*" || continue
        ! compgen -G "$dir/clang/*/include/stddef.h" || return 0
        # RHEL has the library in /usr/lib64, and newer releases have the headers in /usr/lib.
        ! compgen -G "${dir%64}/clang/*/include/stddef.h" || return 0
    done
    return 1
}

need g++ "command -v g++"
need make "command -v make"
need libclang-dev has_libclang
if [ "${1:-}" = namespaces ] || [ "${1:-}" = interop ]; then
    need jq "command -v jq"
    need ansible-core "command -v ansible-playbook"
    need curl "command -v curl"
    need openssl "command -v openssl"
    need e2fsprogs "command -v mkfs.ext4 || test -x /sbin/mkfs.ext4"
    need iproute2 "command -v ip"
    need nftables "command -v nft || test -x /usr/sbin/nft"
    need python3-scapy "/usr/bin/python3 -c 'import scapy'"
fi
if [ "${1:-}" = guest ]; then
    need user-mode-linux "command -v linux.uml"
    need kmod "command -v modprobe || test -x /sbin/modprobe"
    need e2fsprogs "command -v mkfs.ext4 || test -x /sbin/mkfs.ext4"
    need iproute2 "command -v ip"
fi
if [ "${1:-}" = interop ]; then
    need python3-venv "python3 -c 'import ensurepip'"
    # For docs/examples.
    need protobuf-compiler "test -x /usr/bin/protoc"
    need protobuf-compiler-grpc "command -v grpc_python_plugin"
    need python3-grpcio "/usr/bin/python3 -c 'import grpc'"
    need python3-protobuf "/usr/bin/python3 -c 'import google.protobuf'"
    need golang-go "command -v go"
    need protoc-gen-go "command -v protoc-gen-go"
    need protoc-gen-go-grpc "command -v protoc-gen-go-grpc"
    need golang-github-golang-protobuf-1-5-dev "test -d /usr/share/gocode/src/google.golang.org/protobuf"
    need golang-google-grpc-dev "test -d /usr/share/gocode/src/google.golang.org/grpc"
fi
if [ "${1:-}" = browser ]; then
    need chromium 'command -v "${CHROMIUM:-chromium}"'
    need fonts-liberation "test -d /usr/share/fonts/truetype/liberation"
    need apache2-bin "test -x /usr/sbin/apache2"
    need libapache2-mod-auth-openidc "test -f /usr/lib/apache2/modules/mod_auth_openidc.so"
fi
if [ "${1:-}" = bench ]; then
    need curl "command -v curl"
    need jq "command -v jq"
    need python3 "command -v python3"
    need iproute2 "command -v ip"
    need nftables "command -v nft"
    need postgresql "compgen -G '/usr/lib/postgresql/*/bin/postgres'"
fi
if [ "${1:-}" = migration ]; then
    need iproute2 "command -v ip"
    need postgresql "compgen -G '/usr/lib/postgresql/*/bin/postgres'"
    need mariadb-server-core "test -x /usr/sbin/mariadbd"
    need mariadb-client "command -v mariadb"
fi
if [[ ${1:-} =~ ^(deb|package-test|ansible-test)$ ]]; then
    need build-essential "dpkg-query -W -f '\${Status}' build-essential | grep 'ok installed'"
    need debhelper "command -v dh"
fi
case ${1:-} in rpm | package-test) need rpm "command -v rpmbuild" ;; esac
if [ "${1:-}" = apt-repository ] || [ "${1:-}" = ansible-test ]; then
    need apt-utils "command -v apt-ftparchive"
    need gpg "command -v gpg"
    need gpg-agent "command -v gpg-agent"
fi
if [ "${1:-}" = package-test ] || [ "${1:-}" = ansible-test ]; then
    need debootstrap "command -v debootstrap"
    need iproute2 "command -v ip"
    need jq "command -v jq"
    need openssh-client "command -v ssh-keygen"
    need systemd-container "command -v systemd-nspawn"
fi
if [ "${1:-}" = ansible-test ]; then need ansible-core "command -v ansible-playbook"; fi
if [ "${1:-}" = package-test ]; then
    need lintian "command -v lintian"
    need rpmlint "command -v rpmlint"
    need podman "command -v podman"
    need crun "command -v crun"
    need netavark "test -x /usr/lib/podman/netavark"
    need aardvark-dns "test -x /usr/lib/podman/aardvark-dns"
    need iptables "command -v iptables || test -x /usr/sbin/iptables"
    need docker-compose "command -v docker-compose"
fi
if $list_only; then echo "${missing[*]}"; exit 0; fi

if ! command -v cargo >/dev/null 2>&1; then
    echo "Rust is missing: install it with rustup (https://rustup.rs), then run this again." >&2
    exit 1
fi
# Debian's Node.js is too old.
if [[ ${1:-} =~ ^(interop|console|browser)$ ]] && ! node -e 'process.exit(parseInt(process.versions.node) < 26 ? 1 : 0)' 2>/dev/null; then
    echo "Node.js 26 or later is missing: install it (https://nodejs.org), then run this again." >&2
    exit 1
fi
if [ "${#missing[@]}" -eq 0 ]; then exit 0; fi

# RHEL's names are known only for what the build and `make rpm` need.
declare -A on_rhel=([g++]=gcc-c++ [make]=make [libclang-dev]=clang-devel [rpm]=rpm-build)
update=
if command -v apt-get >/dev/null; then
    update="apt-get update"
    line="apt-get install -y --no-install-recommends ${missing[*]}"
elif command -v dnf >/dev/null && [ "${1:-rpm}" = rpm ]; then
    for at in "${!missing[@]}"; do missing[at]=${on_rhel[${missing[at]}]}; done
    line="dnf install -y ${missing[*]}"
else
    echo "Install this system's equivalents of these Debian packages, then try again: ${missing[*]}" >&2
    exit 1
fi
if [ "$(id -u)" -eq 0 ]; then
    run=()
elif sudo -n true 2>/dev/null; then
    run=(sudo -n)
else
    echo "Missing packages: ${missing[*]}. Run this once, then try again:" >&2
    echo "    ${update:+sudo $update && }sudo $line" >&2
    exit 1
fi
echo "==> Installing packages (about a minute): ${missing[*]}"
# Package lists may be absent or old on a fresh machine.
[ -z "$update" ] || "${run[@]}" apt-get update -qq || true
output=$("${run[@]}" env DEBIAN_FRONTEND=noninteractive $line 2>&1) || { echo "$output" >&2 && exit 1; }
