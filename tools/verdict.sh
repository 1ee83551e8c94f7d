# shellcheck shell=bash
# SPDX-License-Identifier: MIT
#
# Builds and runs selections of tests, and counts the results.  Source tools/lib.sh first.

passed=0 failed=0 skipped=0 late=0

# results FILE: "passed|failed|skipped|late NAME" for each test of a JUnit report.  ctest also reports
# a missing program as skipped, so only exit code 77 counts as a skip here.  A late test was not
# started, because GRADWIRE_TEST_DEADLINE had passed.
results() {
    awk '/<testcase / {
             match($0, / name="[^"]*"/)
             name[++n] = substr($0, RSTART + 7, RLENGTH - 8)
             result[n] = / status="run"/ ? "passed" : "failed"
         }
         /<skipped message="SKIP_RETURN_CODE/ { result[n] = "skipped" }
         /<skipped message="SKIP_REGULAR_EXPRESSION/ { result[n] = "late" }
         END { for (i = 1; i <= n; i++) print result[i], name[i] }' "$1"
}

# can_run_everything: whether this machine has all that the tests need.
can_run_everything() {
    [ "$(id -u)" -eq 0 ] && command -v dpkg-query >/dev/null && unshare -n true 2>/dev/null &&
        { : <>/dev/net/tun; } 2>/dev/null
}

# run_tests DIR [CTEST_OPTION...]: runs each test once and adds the results to the totals.
run_tests() {
    local report result name status=0 failed_before=$failed
    report=$(realpath "$1")/junit.xml
    rm -f "$report"
    ctest --test-dir "$@" --output-on-failure --no-tests=error --no-label-summary \
        --output-junit "$report" || status=$?
    [ -s "$report" ] || die "ctest wrote no report in $1"
    while read -r result name; do
        if [ "$result" = skipped ] && can_run_everything; then
            say "$name failed: it was skipped on a machine that can run every test"
            result=failed
        fi
        case $result in
        passed) passed=$((passed + 1)) ;;
        skipped) skipped=$((skipped + 1)) ;;
        late) late=$((late + 1)) ;;
        failed) failed=$((failed + 1)) ;;
        esac
    done < <(results "$report")
    [ "$status" -eq 0 ] || [ "$failed" -gt "$failed_before" ] || die "ctest exited with $status in $1"
}

# build_selection DIR SELECTION [FOLDER]: builds its test programs, and the targets in $goal.
build_selection() {
    local targets
    targets=$(python3 tools/passes.py targets "$@")
    [ -n "$targets${goal:-}" ] || return 0 # Without a target, ninja would build everything.
    # shellcheck disable=SC2086,SC2154 # lists of names, and lib.sh sets jobs
    ninja -C "$1" -j "$jobs" $targets ${goal:-}
}

# run_selection DIR SLOTS SELECTION [FOLDER]
run_selection() {
    local lines options
    lines=$(python3 tools/passes.py options "$1" "${@:3}")
    [ -n "$lines" ] || return 0 # GRADWIRE_ONLY names none of its tests
    mapfile -t options <<<"$lines"
    run_tests "$1" -j "$2" "${options[@]}"
}

# run_script NAME COMMAND...: runs a test without ctest, and adds it to the totals.
run_script() {
    if "${@:2}"; then
        passed=$((passed + 1))
    else
        say "$1 failed"
        failed=$((failed + 1))
    fi
}

# run_pass NAME: runs the function pass_NAME, and prints its times and its longest tests.  A caller
# that wants the line of each test names an empty file in GRADWIRE_TEST_TIMES.
run_pass() {
    local TIMEFORMAT="== $1 took %0R s, CPU %0U + %0S s"
    local -x GRADWIRE_TEST_TIMES=${GRADWIRE_TEST_TIMES:-$PWD/build/test-times/$1}
    mkdir -p build/test-times
    : >"$GRADWIRE_TEST_TIMES"
    say "pass $1"
    time "pass_$1"
    sed '/ -1$/d' "$GRADWIRE_TEST_TIMES" | LC_ALL=C sort -rn | LC_ALL=C awk '
        NR == 1  { print "     CPU  elapsed  the longest tests" }
        NR <= 20 { printf "%6.1f s %6.1f s  %s\n", $1, $2, $3 }
                 { total += $1 }
        END      { if (NR) printf "%6.1f s           all %d tests\n", total, NR }' >&2
}

# skip NAME REASON
skip() {
    say "skipped $1: $2"
    skipped=$((skipped + 1))
}

# verdict: prints the totals; succeeds if none failed, and a test passed or the time was over.
verdict() {
    [ "$late" -eq 0 ] || say "$late tests were not started, because the time was over"
    printf '%d passed, %d failed, %d skipped\n' "$passed" "$failed" "$skipped"
    [ "$failed" -eq 0 ] && [ $((passed + late)) -gt 0 ]
}
