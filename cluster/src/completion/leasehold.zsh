#compdef leasehold
_leasehold() {
    local program=${${(Q)words[1]}/#\~/$HOME}
    local -a found
    found=("${(@f)$("$program" completions zsh -- "${(j: :)words[1,CURRENT]}" "${(j: :)words}" 2>/dev/null)}")
    if [[ $found[1] == files ]]; then
        compset -P 1 '--*='
        _files
    else
        shift found
        _describe leasehold found
    fi
}
# When autoloaded from fpath, this file runs as the completion function.
if [[ $funcstack[1] == _leasehold ]]; then
    _leasehold "$@"
else
    compdef _leasehold leasehold
fi
