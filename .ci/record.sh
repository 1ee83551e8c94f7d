# shellcheck shell=bash
# SPDX-License-Identifier: MIT
#
# The commit at which each stage of .ci/full last passed.  Source .ci/stages.sh first.

# A file for each stage, with the commit, the date and the seconds that it took.
record=build/passed

# clean_commit: prints the commit, or nothing if the tree differs from it or is not a repository.
clean_commit() {
    local changes
    [ -e .git ] && changes=$(git status --porcelain --untracked-files=normal) || return 0
    [ -n "$changes" ] || git rev-parse HEAD
}

# has_passed STAGE COMMIT
has_passed() {
    [ -n "$2" ] && grep -qs "^$2 " "$record/$1"
}

# run_and_record STAGE: as with run_stage, do not call this in a condition.
# shellcheck disable=SC2154 # failed_stages
run_and_record() {
    local commit start=$SECONDS failures_before=${#failed_stages[@]}
    commit=$(clean_commit)
    run_stage "$1"
    if [ ${#failed_stages[@]} -gt "$failures_before" ]; then
        ! has_passed "$1" "$commit" || rm "$record/$1"
    elif [ -n "$commit" ] && [ "$commit" = "$(clean_commit)" ]; then
        mkdir -p $record
        echo "$commit $(date -u +%F) $((SECONDS - start))" >"$record/$1"
    else
        say "$1 passed, but is not recorded: the tree was not one clean commit (see git status)"
    fi
}

# show_record PART STAGE...
show_record() {
    local stage current commit date seconds note count=0
    current=$(clean_commit)
    for stage in "${@:2}"; do
        if [ ! -s "$record/$stage" ]; then
            printf '  %-15s has not passed\n' "$stage"
            continue
        fi
        read -r commit date seconds <"$record/$stage"
        note='  (not this tree)'
        [ "$commit" != "$current" ] || note='' count=$((count + 1))
        printf '  %-15s passed at %.8s on %s in %4d s%s\n' "$stage" "$commit" "$date" "$seconds" "$note"
    done
    current=${current:0:8}
    echo "$1: $count of $(($# - 1)) stages have passed on ${current:-this tree, which is not a clean commit}"
}
