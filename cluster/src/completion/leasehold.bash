# bash completion for leasehold. The binary parses the line itself, because bash splits words at `:` and `=`.
_leasehold() {
    local program=${1/#\~/$HOME} found
    mapfile -t found < <("$program" completions bash -- "${COMP_LINE:0:COMP_POINT}" "$COMP_LINE" "$2" 2>/dev/null)
    COMPREPLY=("${found[@]:1}")
    if [[ ${found[0]-} == files ]]; then
        compopt -o default
    fi
}
complete -F _leasehold leasehold
