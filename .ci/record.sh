# shellcheck shell=bash
# SPDX-License-Identifier: MIT
#
# The last pass of each stage of .ci/full.  Source .ci/stages.sh first.

# shellcheck source=.ci/paths.sh
source .ci/paths.sh

# A line for each stage: its name, the hash of its inputs, the commit, the date and the seconds.
# The last three are only shown, and `-` stands for an unknown one.
record=.ci/passed

# hash_inputs STAGE: prints a hash of its function and of the contents of its paths.  Prints nothing
# if those have uncommitted changes, or outside a repository.
hash_inputs() {
    local paths changes files
    [ -e .git ] || return 0
    mapfile -t paths < <(paths_of "$1")
    paths+=(":!$record")
    changes=$(git status --porcelain --untracked-files=normal -- CMakeLists.txt "${paths[@]}") || return
    [ -z "$changes" ] || return 0
    files=$(git -c core.quotePath=true ls-files --stage --error-unmatch -- "${paths[@]}") ||
        die "the stage $1 lists a path that does not exist; correct .ci/paths.sh"
    {
        declare -f "stage_$1"
        sed '/^project(/s/VERSION [0-9.]*//' CMakeLists.txt
        echo "$files"
    } | sha256sum | cut -c1-32
}

# has_passed STAGE HASH
has_passed() {
    [ -n "$2" ] && grep -qs "^$1 $2 " $record
}

# replace_line STAGE [LINE]
replace_line() {
    local others
    others=$(grep -sv "^$1 " $record) || true
    printf '%s\n' "$others" "${2:-}" | sed '/^$/d' | LC_ALL=C sort >$record.new
    mv $record.new $record
}

# run_and_record STAGE: as with run_stage, do not call this in a condition.
# shellcheck disable=SC2154 # failed_stages
run_and_record() {
    local inputs start=$SECONDS failures_before=${#failed_stages[@]}
    inputs=$(hash_inputs "$1")
    run_stage "$1"
    if [ ${#failed_stages[@]} -gt "$failures_before" ]; then
        ! has_passed "$1" "$inputs" || replace_line "$1"
    elif [ -n "$inputs" ] && [ "$inputs" = "$(hash_inputs "$1")" ]; then
        replace_line "$1" "$1 $inputs $(git rev-parse --short=8 HEAD) $(date -u +%F) $((SECONDS - start))"
        say "$1 is recorded in $record; commit that file to keep the pass"
    else
        say "$1 passed, but is not recorded: its paths were not committed, or changed meanwhile (see git status)"
    fi
}

# show_record PART STAGE...: also sets pending_count to the number of those that have to run.
show_record() {
    local stage line inputs commit date seconds
    pending_count=0
    for stage in "${@:2}"; do
        inputs=
        if line=$(grep -s "^$stage " $record); then
            inputs=$(hash_inputs "$stage")
            read -r _ _ commit date seconds <<<"$line"
            line="passed at $commit"
            [ "$date" = - ] || line+=" on $date"
            [ "$seconds" = - ] || line+=" in $seconds s"
            has_passed "$stage" "$inputs" || line+=", but its paths have changed"
        else
            line='has not passed'
        fi
        has_passed "$stage" "$inputs" || pending_count=$((pending_count + 1))
        printf '  %-15s %s\n' "$stage" "$line"
    done
    echo "$1: $(($# - 1 - pending_count)) of $(($# - 1)) stages have passed on this tree"
}
