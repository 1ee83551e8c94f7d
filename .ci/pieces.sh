# shellcheck shell=bash
# SPDX-License-Identifier: MIT
#
# Divides the stages of .ci/full into pieces, runs those, and records their results.
# Source .ci/stages.sh first.

# shellcheck source=.ci/record.sh
source .ci/record.sh

# The stages in which each test is a piece: the preset, and selections of tools/passes.py.
declare -A tests_of=()
# The stages with so many numbered pieces.  They find theirs in GRADWIRE_PART, as I/N.
declare -A part_count=()

# No piece starts from this Unix time on, if it is set.
deadline=
# tests/supervise.c adds a line for each test of the batch that ends.
finished_tests=$(mktemp)
batch_stage='' batch_commit=''

# pieces_of STAGE...: prints their names.
pieces_of() {
    local stage preset selections selection
    for stage; do
        if [ -n "${tests_of[$stage]:-}" ]; then
            read -r preset selections <<<"${tests_of[$stage]}"
            [ "$preset" = release ] || configure "$preset"
            for selection in $selections; do
                python3 tools/passes.py names "$(build_dir "$preset")" "$selection" | sed "s,^,$stage/," || return
            done
        elif [ -n "${part_count[$stage]:-}" ]; then
            seq -f "$stage/%g" "${part_count[$stage]}"
        else
            echo "$stage"
        fi
    done
}

is_past_deadline() {
    [ -n "$deadline" ] && [ $EPOCHSECONDS -ge "$deadline" ]
}

# record_batch: takes the lines of record_results.  They count only if the tree was one commit throughout.
record_batch() {
    if [ -n "$batch_commit" ] && [ "$batch_commit" = "$(clean_commit)" ]; then
        record_results "$batch_commit"
    else
        cat >/dev/null
        say "$batch_stage is not recorded: the tree was not committed, or changed meanwhile (see git status)"
    fi
}

# results_of_tests [PIECE...]: "PIECE RESULT SECONDS" for each test that has ended.  Those of these
# pieces that left no line could not be built, or hung.  A test that came too late to start has no
# result, and so keeps its place among those that are due.
results_of_tests() {
    {
        sed "s,^\([^ ]*\) \([^ ]*\) ,\2 $batch_stage/," "$finished_tests"
        [ $# -eq 0 ] || printf '0 %s 1\n' "$@"
    } | awk '!seen[$2]++ && $3 != -1 { print $2, ($3 ? "failed" : "passed"), $1 }'
}

# After an interruption, the tests that had finished are still recorded.
record_and_clean_up() {
    [ ! -s "$finished_tests" ] || results_of_tests | record_batch
    rm "$finished_tests"
    clean_up
}
trap record_and_clean_up EXIT
# Ctrl-C must not count as a failure, even if the stage handles it and exits with a status.
trap 'exit 130' INT

# run_tests_of STAGE PIECE...
# shellcheck disable=SC2154 # failed_stages
run_tests_of() {
    local pieces=("${@:2}") results failures_before=${#failed_stages[@]}
    GRADWIRE_ONLY="${pieces[*]#*/}" GRADWIRE_TEST_TIMES=$finished_tests GRADWIRE_TEST_DEADLINE=$deadline run_stage "$1"
    results=$(results_of_tests "${pieces[@]}")
    : >"$finished_tests"
    [ -z "$results" ] || record_batch <<<"$results"
    if [[ $results == *' failed '* ]]; then
        mapfile -t -O "$failures_before" failed_stages < <(awk '$2 == "failed" { print $1 }' <<<"$results")
    fi
}

# run_whole STAGE PIECE
run_whole() {
    local result=passed start=$SECONDS failures_before=${#failed_stages[@]}
    GRADWIRE_PART=${part_count[$1]:+${2#*/}/${part_count[$1]}} run_stage "$1"
    [ ${#failed_stages[@]} -eq "$failures_before" ] || result=failed failed_stages[-1]=$2
    record_batch <<<"$2 $result $((SECONDS - start))"
}

# batches: joins the lines of with_results into a line of names for each batch of tests, which run
# side by side in ctest's order.  Only neighbours with the same result and day are joined, so that the
# order of the lines still decides.  The size of a batch is limited, because that of ctest's patterns is.
batches() {
    awk -v joined=" ${!tests_of[*]} " '
        { stage = $1; sub("/.*", "", stage)
          key = index(joined, " " stage " ") ? stage " " $2 " " substr($4, 1, 10) " " int(NR / 1000) : NR
          printf "%s%s ", (NR > 1 && key != last_key ? "\n" : ""), $1
          last_key = key }
        END { if (NR) print "" }'
}

# run_pieces LINES: runs the pieces of these lines of with_results, until the deadline.  As with
# run_stage, do not call this in a condition.
run_pieces() {
    local all_batches batch pieces
    [ -n "$1" ] || return 0
    mapfile -t all_batches < <(batches <<<"$1")
    for batch in "${all_batches[@]}"; do
        ! is_past_deadline || break
        read -ra pieces <<<"$batch"
        batch_stage=${pieces[0]%%/*} batch_commit=$(clean_commit)
        if [ -n "${tests_of[$batch_stage]:-}" ]; then
            run_tests_of "$batch_stage" "${pieces[@]}"
        else
            run_whole "$batch_stage" "${pieces[0]}"
        fi
    done
}
