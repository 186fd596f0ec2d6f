#!/usr/bin/env bash
# Checks the links between pages, the pages named in code, units and alert rules, and the table of contents.
# Run it at the root of the repository.
set -euo pipefail
shopt -s globstar
failed=0
report_error() { echo "$*" >&2 && failed=1; }

prose() { awk '/^ *```/ { code = !code; next } !code' "$1"; }
targets() { grep -oE '\]\([^) ]+\)' | sed -E 's/^..//; s/.$//; /^[a-z]+:/d' || true; }
# Derives anchors from headings as GitHub does.
anchors() { prose "$1" | sed -nE '/^#+ /{ s/^#+ //; s/\]\([^)]*\)//g; s/[^[:alnum:] _-]//g; s/ /-/g; s/.*/\L&/p }'; }

pages=(*.md docs/**/*.md)
declare -A has_anchor
for page in "${pages[@]}"; do
    for anchor in $(anchors "$page"); do has_anchor["$page#$anchor"]=1; done
done

links=0
for page in "${pages[@]}"; do
    dir=$(dirname "$page")
    for target in $(prose "$page" | targets); do
        links=$((links + 1))
        file=$page
        [[ $target == '#'* ]] || file=$(realpath -m --relative-to=. "$dir/${target%%#*}")
        if [ ! -e "$file" ]; then
            report_error "$page: $target: there is no such file"
        elif [[ $page == docs/* && $file != docs/* ]]; then
            report_error "$page: $target: a link out of docs/ would be broken in the book"
        elif [[ $target == *'#'* && -z ${has_anchor["$file#${target#*#}"]:-} ]]; then
            report_error "$page: $target: there is no such heading"
        fi
    done
done

while IFS=: read -r source target; do
    [[ -e $target || -n ${has_anchor["$target"]:-} ]] || report_error "$source: $target: there is no such page or heading"
done < <(git grep -IoE 'docs/[a-z0-9/-]+\.md(#[a-z0-9_-]+)?' -- ':!tests/released')

listed=$(targets <docs/SUMMARY.md && echo SUMMARY.md)
for page in docs/**/*.md; do
    grep -qxF "${page#docs/}" <<<"$listed" || report_error "docs/SUMMARY.md does not list $page"
done

[ "$failed" = 0 ] || exit 1
echo "manual: ${#pages[@]} pages with $links links"
