# shellcheck shell=bash
# SPDX-License-Identifier: MIT
#
# The last result of each piece of .ci/full.  A piece is named STAGE or STAGE/PART.  The filters
# here read one name on each line.

# A line for each piece: its name, `passed` or `failed`, the commit, the time in UTC and the seconds.
record=.ci/passed
manual_paths=(docs '*.md')
# A piece that takes longer once it is built must be divided.  This does not fail it, because machines differ.
piece_limit_s=600

# clean_commit: prints the commit of the tree, or nothing if more than the record differs from it.
clean_commit() {
    local changes
    [ -e .git ] && changes=$(git status --porcelain --untracked-files=normal -- . ":!$record") || return 0
    [ -n "$changes" ] || git rev-parse --short=10 HEAD
}

# record_results COMMIT: replaces the lines of the pieces that standard input lists as
# "PIECE RESULT SECONDS".
record_results() {
    local lines
    lines=$(awk -v commit="$1" -v time="$(date -u +%FT%R)" '{ printf "%s %s %s %s %d\n", $1, $2, commit, time, $3 }' |
        cat - $record | LC_ALL=C sort --stable --unique --key=1,1)
    [ -n "$lines" ] || return 0
    # A full disk must not truncate the record.
    echo "$lines" >build/passed.new
    mv build/passed.new $record
}

# with_results: gives each piece its line of the record, or the result `new`.
with_results() {
    awk 'FILENAME != "-" { line[$1] = $0; next } { print ($1 in line) ? line[$1] : $1 " new" }' $record -
}

# in_due_order: first the pieces that failed, then the new ones, then those whose pass is oldest.
# That is also the order of the three results in the alphabet.
in_due_order() {
    with_results | LC_ALL=C sort --stable --key=2,2 --key=4,4
}

# commits_from COMMIT: it and its descendants up to HEAD, with the short names of the record.
commits_from() {
    git log --format=%H --ancestry-path "$1..HEAD" | cat - <(git rev-parse "$1^{commit}") | cut -c1-10
}

# without_valid_pass FEATURE_COMMIT: filters lines of with_results to the pieces that a release must
# still run.  The commits after that one are fixes, which repeat only the gate.  The pieces that check
# the manual must also have passed since it last changed.
without_valid_pass() {
    awk 'since != "" { is_since[since, $1] = 1; next }
         { commit = substr($3, 1, 10)
           counts = $2 == "passed" && is_since["feature", commit]
           if ($1 == "gate") counts = counts && is_since["change", commit]
           if ($1 == "docs" || $1 == "readme") counts = counts && is_since["manual", commit] }
         !counts' \
        since=feature <(commits_from "$1") \
        since=change <(commits_from "$(git log -1 --format=%H -- . ":!$record")") \
        since=manual <(commits_from "$(git log -1 --format=%H -- "${manual_paths[@]}")") since= -
}

# show_record FEATURE_COMMIT: a line for each stage, and for each piece that failed or took too long.
show_record() {
    local lines
    lines=$(with_results)
    awk -v limit=$piece_limit_s -v commit="$(git rev-parse --short=10 "$1")" '
        part == "pending" { pending[$1] = 1; next }
        { stage = $1; sub("/.*", "", stage)
          if (!(stage in count)) stages[++stage_count] = stage
          count[stage]++; all++
          if (!($1 in pending)) { valid[stage]++; all_valid++ }
          if ($2 == "new") new[stage]++
          if ($2 == "passed" && (!oldest[stage] || $4 < oldest[stage])) oldest[stage] = $4
          if ($2 == "failed") remarks = remarks sprintf("%s failed at %s\n", $1, $3)
          if ($5 > limit) remarks = remarks sprintf("%s took %d s; divide it if it takes over %d s once it is built\n", $1, $5, limit) }
        END { print "stage           pieces  count  never run  oldest pass"
              for (i = 1; i <= stage_count; i++) {
                  stage = stages[i]
                  printf "%-15s %6d %6d %10d  %s\n", stage, count[stage], valid[stage], new[stage], substr(oldest[stage] ? oldest[stage] : "-", 1, 10)
              }
              printf "%s%d of %d pieces have passed since the feature commit %s\n", remarks, all_valid, all, commit }' \
        part=pending <(without_valid_pass "$1" <<<"$lines") part=pieces - <<<"$lines"
}
