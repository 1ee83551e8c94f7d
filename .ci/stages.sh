# shellcheck shell=bash
# SPDX-License-Identifier: MIT
#
# What .ci/run and .ci/full share.  A stage is a function stage_NAME.

# shellcheck source=tools/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../tools/lib.sh"
exec </dev/null
# Debian's python3 comes first, because it has the Debian modules that the tests import.
export PATH=/usr/bin:/bin:$PATH:$test_env/bin GRADWIRE_PYTHON=$test_env/bin/python
unset GRADWIRE_ONLY GRADWIRE_PART GRADWIRE_TEST_DEADLINE GRADWIRE_TEST_TIMES # They would leave out tests.

# The CPU seconds that a stage should not exceed, if it has a budget.
declare -A budgets=()
durations=$(mktemp)
background_log=$(mktemp)
background_pid=
failed_stages=()

show_durations() {
    awk 'NR == 1 { print "stage           elapsed      CPU" ($5 ? "   budget" : "") }
         { cpu = $3 + $4; all_cpu += cpu; all_budgets += $5
           printf "%-14s %6d s %6d s", $1, $2, cpu
           if ($5) printf " %6d s%s", $5, (cpu > $5 ? "  over" : "")
           print "" }
         END { if (all_budgets) printf "%-23s %6d s %6d s\n", "all", all_cpu, all_budgets }' "$durations"
}

clean_up() {
    [ -z "$background_pid" ] || kill -- "-$background_pid" 2>/dev/null || true
    show_durations >&2
    rm "$durations" "$background_log"
}
trap clean_up EXIT

# CMake keeps these settings, so every stage compiles the same objects, and ccache can share them.
prepare_release_build() {
    configure release -DGRADWIRE_WERROR=ON -DCMAKE_C_COMPILER_LAUNCHER=ccache
    # The tests write no bytecode, so each of their processes would compile these again.
    python3 -m compileall -q python/gradwire
    python3 -m compileall -q -l tests/{compat,dashboard,e2e,netem,python,serve} tools/netem
}

check_stages() {
    local name known
    known=$(compgen -A function stage_ | sed 's/^stage_//' | xargs)
    for name; do
        declare -F "stage_$name" >/dev/null || die "unknown stage '$name'; choose from: $known"
    done
}

# run_stage NAME: notes its duration, and adds it to failed_stages if it fails.  Do not call this
# in a condition, where the shell would let the stage continue after an error.
run_stage() {
    local status TIMEFORMAT="$1 %0R %0U %0S ${budgets[$1]:-}"
    say "stage $1"
    set +e
    # In this shell, `time` would also count a background stage that ends meanwhile.
    (time { (set -e; "stage_$1") 2>&1; }) 2>>"$durations"
    status=$?
    set -e
    [ $status -eq 0 ] || failed_stages+=("$1")
}

stop_if_failed() {
    [ ${#failed_stages[@]} -eq 0 ] || die "failed after $SECONDS s: ${failed_stages[*]}"
}

run_in_order() {
    local stage
    for stage; do
        run_stage "$stage"
        stop_if_failed
    done
}

# start_background_stages NAME...: runs them in order at the lowest priority, so that they use the
# time in which tests wait.  Job control gives them a process group, through which clean_up stops them.
start_background_stages() {
    set -m
    (
        renice -n 19 -p $BASHPID >/dev/null
        run_in_order "$@"
    ) >"$background_log" 2>&1 &
    background_pid=$!
    set +m
}

# finish_background_stages: waits for them, prints their output, and stops if one has failed.
finish_background_stages() {
    local status=0
    wait "$background_pid" || status=$?
    background_pid=
    cat "$background_log"
    [ $status -eq 0 ] || exit 1
}
