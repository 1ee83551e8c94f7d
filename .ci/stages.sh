# shellcheck shell=bash
# SPDX-License-Identifier: MIT
#
# What .ci/run and .ci/full share.  A stage is a function stage_NAME.

# shellcheck source=tools/lib.sh
source "$(dirname "${BASH_SOURCE[0]}")/../tools/lib.sh"
exec </dev/null
# Debian's python3 comes first, because it has the Debian modules that the tests import.
export PATH=/usr/bin:/bin:$PATH:$test_env/bin GRADWIRE_PYTHON=$test_env/bin/python

durations=$(mktemp)
trap 'cat "$durations" >&2; rm "$durations"; kill $(jobs -pr) 2>/dev/null || true' EXIT
failed_stages=()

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

stop_if_failed() {
    [ ${#failed_stages[@]} -eq 0 ] || die "failed after $SECONDS s: ${failed_stages[*]}"
}
