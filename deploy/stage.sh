#!/usr/bin/env bash
# Stages the files for the packages and the tarball, laid out as under /usr. Usage: deploy/stage.sh BINARY DIRECTORY
set -euo pipefail
program=$(realpath "$1")
to=$(realpath -m "$2")
cd "$(dirname "$0")/.."
umask 022
doc=$to/share/doc/leasehold

# Prints the deduplicated licence notices of all crates in Cargo.lock that cargo has unpacked. This covers every crate
# compiled into the binary, and possibly some test dependencies.
third_party() {
    local crate dir file sum
    local -A unpacked=() holders=() text=()
    for crate in $(awk -F'"' '/^name/ { name = $2 } /^version/ { version = $2 } /^source/ { print name "-" version }' Cargo.lock); do
        for dir in "${CARGO_HOME:-$HOME/.cargo}"/registry/src/*/"$crate"; do
            [ ! -d "$dir" ] || unpacked[$crate]=$dir
        done
    done
    [ "${#unpacked[@]}" -gt 0 ] || { echo "crate sources not found; run \`cargo fetch\`" >&2; return 1; }
    awk -F'"' '/^license = / { count = split(FILENAME, part, "/"); print part[count - 1] ": " $2 }' \
        "${unpacked[@]/%//Cargo.toml}" | sort
    while read -r sum file; do
        crate=${file##*/registry/src/} crate=${crate#*/}
        holders[$sum]+=" $crate" text[$sum]=$file
    done < <(find "${unpacked[@]}" -maxdepth 4 -type f \( -iname 'licen[cs]e*' -o -name 'NOTICE*' -o -name 'COPYRIGHT*' \) \
        -print0 | sort -z | xargs -0 sha256sum)
    for sum in $(printf '%s\n' "${!text[@]}" | sort); do
        printf '\n========%s\n\n' "${holders[$sum]}"
        cat "${text[$sum]}"
    done
}

install -D "$program" "$to/bin/leasehold"
strip --remove-section=.comment "$to/bin/leasehold"

install -Dm644 -t "$to/lib/systemd/system" deploy/systemd/*.{service,timer}
install -Dm644 deploy/systemd/leasehold.sysusers "$to/lib/sysusers.d/leasehold.conf"
install -Dm644 deploy/systemd/leasehold.tmpfiles "$to/lib/tmpfiles.d/leasehold.conf"

mkdir -p "$to"/share/{man/man1,bash-completion/completions,zsh/site-functions,fish/vendor_completions.d}
"$program" man "$to/share/man/man1" >/dev/null
"$program" completions bash >"$to/share/bash-completion/completions/leasehold"
"$program" completions zsh >"$to/share/zsh/site-functions/_leasehold"
"$program" completions fish >"$to/share/fish/vendor_completions.d/leasehold.fish"

# Preserve the directory layout so that relative links work.
install -Dm644 -t "$doc" README.md ARCHITECTURE.md CONTRIBUTING.md CHANGELOG.md RELEASING.md SECURITY.md LICENSE-*
for dir in docs deploy/prometheus deploy/grafana; do
    [ ! -d "$dir" ] || cp -r --parents --no-preserve=mode "$dir" "$doc"
done
rm -rf "$doc/deploy/prometheus/tests"
{ third_party; printf '\n======== web console\n\n'; cat cluster/console/web/built/licenses.txt; } >"$doc/THIRD-PARTY"

# Generate the example files so that they always match the binary. The generated keys are discarded.
site=$(mktemp -d)
trap 'rm -rf "$site"' EXIT
"$program" init --dir "$site" --prefix 2001:db8:1::/64 --interface eth0 --delegate 2001:db8:f000::/36 --dns 2001:db8::53 \
    --store a.example.net,b.example.net,c.example.net --frontend a.example.net,b.example.net >/dev/null
install -Dm644 -t "$doc/examples" "$site"/*.toml "$site"/machines/a.example.net/*.toml deploy/examples/*
