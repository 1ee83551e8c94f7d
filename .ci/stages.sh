# shellcheck shell=bash
# SPDX-License-Identifier: MIT
#
# What .ci/run and .ci/full share.  A stage is a function stage_NAME.

# shellcheck source=tools/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../tools/lib.sh"
exec </dev/null
# Debian's python3 comes first, because it has the Debian modules that the tests import.
export PATH=/usr/bin:/bin:$PATH:$test_env/bin GRADWIRE_PYTHON=$test_env/bin/python
export CCACHE_DIR=$PWD/build/ccache CCACHE_NOHASHDIR=1 CCACHE_DEPEND=1

durations=$(mktemp)
background_log=$(mktemp)
background_pid=
failed_stages=()

clean_up() {
    [ -z "$background_pid" ] || kill -- "-$background_pid" 2>/dev/null || true
    cat "$durations" >&2
    rm "$durations" "$background_log"
}
trap clean_up EXIT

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
    local status TIMEFORMAT
    TIMEFORMAT="$(printf '%-14s' "$1") %0R s, CPU %0U + %0S s"
    say "stage $1"
    set +e
    { time { (set -e; "stage_$1") 2>&1; }; } 2>>"$durations"
    status=$?
    set -e
    [ $status -eq 0 ] || failed_stages+=("$1")
}

# start_background_stage NAME: runs it at the lowest priority, so that it uses the time in which
# tests wait.  Job control gives it a process group, through which clean_up stops all of it.
start_background_stage() {
    set -m
    (
        renice -n 19 -p $BASHPID >/dev/null
        run_stage "$1"
        [ ${#failed_stages[@]} -eq 0 ]
    ) >"$background_log" 2>&1 &
    background_pid=$!
    set +m
}

# finish_background_stage NAME: waits for it, prints its output, and notes a failure.
finish_background_stage() {
    wait "$background_pid" || failed_stages+=("$1")
    background_pid=
    cat "$background_log"
}

stop_if_failed() {
    [ ${#failed_stages[@]} -eq 0 ] || die "failed after $SECONDS s: ${failed_stages[*]}"
}
