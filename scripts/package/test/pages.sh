# Part of scripts/package/test.sh: assertions, and running the manual's command blocks.

step() { printf '\n==== %s\n' "$*"; }
fail() { echo "FAILED: $*" >&2; exit 1; }

check() { # description, command
    "${@:2}" >"$work/last.log" 2>&1 || { cat "$work/last.log" >&2; fail "$1"; }
    echo "ok: $1"
}

within() { # timeout in seconds, description, command
    local started=$SECONDS
    until "${@:3}" >"$work/last.log" 2>&1; do
        ((SECONDS - started < $1)) || { cat "$work/last.log" >&2; fail "after $1 s: $2"; }
        sleep 0.5
    done
    echo "ok after $((SECONDS - started)) s: $2"
}

# Prints each line of a page's `sh` blocks as: heading, tab, number of the block under that heading, tab, line.
blocks() {
    awk '/^ *```/ { shell = !open && /```sh$/; open = !open; count += shell; next }
        !open && sub(/^#+ /, "") { heading = $0; count = 0 }
        shell { sub(/^ +/, ""); print heading "\t" count "\t" $0 }' "docs/$1.md"
}

page() { # machine or `here`, page, heading, number of the block
    local commands
    commands=$(blocks "$2" | awk -F'\t' -v heading="$3" -v number="$4" '$1 == heading && $2 == number { print $3 }')
    [ -n "$commands" ] || fail "$2.md has no block $4 under \"$3\""
    sed "s/^/$1# /" <<<"$commands"
    if [ "$1" = here ]; then (cd "${here:-.}" && bash -ec "$commands" </dev/null); else on "$1" "$commands"; fi || fail "$2.md, \"$3\", block $4"
    printf '%s\t%s\t%s\n' "$2" "$3" "$4" >>"$work/ran"
}

block_names() { blocks "$1" | cut -f1,2 | sed "s,^,$1\t,"; }

# The sections that tests/manual/not-run.txt leaves to this test. tests/manual runs the rest.
required_blocks() {
    block_names getting-started | grep -vE 'Join the other machines|Edit the network file|Check the cluster|Try a failover'
    block_names guides/maintenance | grep Upgrade
}

all_blocks_ran() {
    local left
    left=$(required_blocks | sort -u | grep -vxFf "$work/ran" || true)
    [ -z "$left" ] || fail "no part runs these blocks:"$'\n'"$left"
    echo "ok: all $(sort -u "$work/ran" | wc -l) blocks of commands in the pages were run"
}
