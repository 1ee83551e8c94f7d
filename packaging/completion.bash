# shellcheck shell=bash
# SPDX-License-Identifier: MIT
#
# Bash completion for Gradwire's programs.  Commands and options come from the program's --help, in
# the layout that man.awk describes.  A heading that names commands limits its options to them.

_gradwire() {
    local program=${1/#\~\//$HOME/} current=$2 previous=$3 command='' words
    COMPREPLY=()
    [[ " ${COMP_WORDS[*]:0:COMP_CWORD} " != *" -- "* ]] || return 0
    [ "$COMP_CWORD" -eq 1 ] || command=${COMP_WORDS[1]}
    words=$("$program" --help 2>/dev/null |
        awk -v command="$command" -v current="$current" -v previous="$previous" '
        /^[^ ].*:$/ {
            heading = $0
            limited = named = 0
            for (i = split($0, part, /[ (),:]+/); i > 0; i--) {
                limited += part[i] in commands
                named += command != "" && part[i] == command
            }
            for (i in part)
                if (named && part[i] ~ /^-/ && current ~ /^-/)
                    words = words " " part[i]
        }
        /^  [a-z]/ && heading == "Commands:" {
            commands[$1]
            if (command == "")
                words = words " " $1
        }
        /^(  |      )-/ && (named || !limited) {
            sub(/^ +/, "")
            sub(/  .*/, "")
            gsub(/, /, " ")
            for (i = 1; i <= NF; i++) {
                if ($i ~ /^-/ && current ~ /^-/)
                    words = words " " $i
                if ($i ~ /^-/ && $i == previous && $NF !~ /^-/)
                    value = $NF
            }
        }
        END { print value == "" ? words : value ~ /^[{]/ && gsub(/[{,}]/, " ", value) ? value : "" }')
    mapfile -t COMPREPLY < <(compgen -W "$words" -- "$current")
}

# Without a match, bash completes file names.
complete -o default -F _gradwire gradwire-{coordinator,node,net,net-compare,net-study} rdt-cat
