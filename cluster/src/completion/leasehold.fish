# fish completion for leasehold.
function __leasehold_complete
    set -l program (commandline -opc)[1]
    set -l found (command $program completions fish -- (commandline -cp | string collect) (commandline -p | string collect) 2>/dev/null)
    if test "$found[1]" = files
        set -l word (commandline -ct)
        set -l option (string match -r -- '^--[^=]*=' "$word")
        printf '%s\n' "$option"(__fish_complete_path (string replace -r -- '^--[^=]*=' '' "$word"))
    else
        string join \n -- $found[2..]
    end
end
complete --command leasehold --no-files --arguments '(__leasehold_complete)'
