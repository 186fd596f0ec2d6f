# Extracts the commands from the manual's `sh` blocks, and defines the functions that the scripts in pages/ run them with.
# A script selects a command by a substring. The full text from the page is executed.

pages=() commands=() was_run=()

# A command is one line, continued by a backslash, an open `do` or an open function body.
read_commands() { # pages
    local page command
    while IFS= read -r -d '' page && IFS= read -r -d '' command; do
        pages+=("$page") commands+=("$command") was_run+=('')
    done < <(awk '
        /^ *```/ { is_shell = $1 ~ /^```(sh|bash|shell|console)$/; next }
        !is_shell || /^ *(#|$)/ { next }
        { sub(/^ +/, ""); text = text $0 }
        /; do$|^[a-z_]+\(\) [{]/ && !/; [}]$/ { depth++ }
        /^(done|[}])/ { depth-- }
        depth || /\\$/ { text = text "\n"; next }
        { print FILENAME "\036" text "\036"; text = "" }' "$@" | sed -z 's/\x1e\n\?/\x00/g')
}

# Selects a page, and the machine on which its commands run.
page() { # page, machine
    current_page=$1 machine=$2 prelude=''
    [ -z "${VERBOSE:-}" ] || echo "==== $1, after $SECONDS s"
}

# Sets `command` to the first match that has not run yet, or else to the last match.
select_command() { # substring
    local at found=''
    for at in "${!commands[@]}"; do
        [[ ${pages[at]} == "$current_page" && ${commands[at]} == *"$1"* ]] || continue
        found=$at
        [ -n "${was_run[at]}" ] || break
    done
    [ -n "$found" ] || fail "$current_page has no command with: $1"
    was_run[found]=1 command=${commands[found]}
    [ -z "${VERBOSE:-}" ] || echo "$machine# $command"
}

# Runs `command` and sets `exit_code`. Succeeds if that equals `code` (default 0) and the output matches the pattern.
try_command() { # [pattern]
    exit_code=0
    on "$machine" timeout 120 bash -eo pipefail -c "$prelude$command" >"$WORK/output" 2>&1 || exit_code=$?
    cat "$WORK/output"
    [ "$exit_code" = "${code:-0}" ] && { [ $# = 0 ] || grep -qE -- "$1" "$WORK/output"; }
}

# Runs a command that must succeed. Retries only while the store is unreachable, because a busy machine causes elections.
run() { # substring, [pattern]
    local deadline=$((SECONDS + 60))
    select_command "$1"
    until try_command "${@:2}" >"$WORK/last.log"; do
        ((exit_code == 4 && SECONDS < deadline)) || fail "$current_page: exit code $exit_code${2:+, or its output lacks $2}: $command"
        sleep 0.05
    done
    [ -z "${VERBOSE:-}" ] || head -n 20 "$WORK/last.log"
}

# Repeats a read-only command until it succeeds.
poll() { # substring, [pattern]
    select_command "$1"
    wait_until try_command "${@:2}"
    [ -z "${VERBOSE:-}" ] || head -n 20 "$WORK/last.log"
}

# Runs a command whose effect on the shell lasts for the rest of the page: `cd`, a variable, a function.
keep() { # substring
    run "$1"
    prelude+=$command$'\n'
}

# Starts a long-running command on each machine. `stop UNIT` stops it.
serve() { # substring, unit, machines
    local machine=$3
    select_command "$1"
    for machine in "${@:3}"; do
        : >"$WORK/$machine/run/leasehold-$2.log"
        on "$machine" bash -c "${prelude}exec $command" >>"$WORK/$machine/run/leasehold-$2.log" 2>&1 &
        echo $! >"$WORK/$machine/run/leasehold-$2.pid"
        disown
    done
}

# Prints the page's nth code block in a language.
block() { # language, number
    awk -v fence='```'"$1" -v wanted="$2" '/^ *```/ { inside = $1 == fence && ++count == wanted; next } inside' "$current_page"
}

# Fails if a command was neither run nor listed, or if a line of the list matches no command.
check_coverage() { # list
    local at page prefix reason matched listed=0 wrong=0 ran=0
    for at in "${!commands[@]}"; do [ -z "${was_run[at]}" ] || ran=$((ran + 1)); done
    while IFS='|' read -r page prefix reason; do
        page=${page% } prefix=${prefix# } prefix=${prefix% } matched=''
        for at in "${!commands[@]}"; do
            [[ -z ${was_run[at]} && ${pages[at]} == "$page" && -n $reason ]] || continue
            [[ $prefix == '*' || ${commands[at]} == "$prefix"* ]] || continue
            was_run[at]=1 matched=1 listed=$((listed + 1))
        done
        [ -n "$matched" ] || { echo "$1: no command is left for: $page | $prefix" >&2 && wrong=1; }
    done < <(grep -vE '^(#|$)' "$1")
    for at in "${!commands[@]}"; do
        [ -n "${was_run[at]}" ] || { echo "${pages[at]}: neither run nor in $1: ${commands[at]}" >&2 && wrong=1; }
    done
    [ "$wrong" = 0 ] || exit 1
    echo "manual: $ran commands run in $SECONDS s, $listed listed in $1"
}
