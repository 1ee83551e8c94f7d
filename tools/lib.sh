# shellcheck shell=bash
# SPDX-License-Identifier: MIT
#
# What the scripts in this directory share.  Source it first; it moves to the root of
# the tree and stops the script at the first error.

set -euo pipefail
case ${1:-} in
-h | --help) # what the script says of itself at its head
    sed -n '4,/^$/s/^# \{0,1\}//p' "$0"
    exit 0
    ;;
esac
cd "$(dirname "${BASH_SOURCE[0]}")/.."

# Two at least: quickstart and CI are sized for two cores.
# nproc would obey these variables, which users of PyTorch often set to 1.
jobs=$(env -u OMP_NUM_THREADS -u OMP_THREAD_LIMIT nproc 2>/dev/null || echo 2)
# What ctest -j is given: halves of a processor, see cmake/tests.cmake.
# shellcheck disable=SC2034 # for the scripts that source this
halves=$((2 * jobs))
# The Python environment that tools/test-env makes.
# shellcheck disable=SC2034
test_env=$PWD/build/env
source_folders=(rdt nn cluster lib train blocks python/native coordinator node tests tools)

# ccache keeps its objects in the home folder.  With relative paths, all clones share them.  It cannot
# rewrite a path that make would escape, and a clone would then depend on the files of a different one.
export CCACHE_BASEDIR=$PWD CCACHE_NOHASHDIR=1 CCACHE_DEPEND=1
[[ $PWD =~ ^[[:alnum:]/._+-]+$ ]] || unset CCACHE_BASEDIR
! command -v ccache >/dev/null || export CMAKE_C_COMPILER_LAUNCHER=ccache

say() { printf '== %s\n' "$*" >&2; }

die() {
    printf '%s: %s\n' "$(basename "$0")" "$*" >&2
    exit 1
}

# no_arguments "$@": for a script that takes none.
no_arguments() {
    [ $# -eq 0 ] || die "unexpected '$1': this script takes no arguments (see --help)"
}

# take_build_only "$@" && shift: for a script that can stop before it runs its tests.
take_build_only() {
    build_only=false
    [ "${1:-}" != --build-only ] || build_only=true
    $build_only
}

# packages GROUP...: the names listed for these groups in tools/packages.
packages() {
    local group
    for group in "$@"; do
        awk -v group="$group" '$1 == group {print $2}' tools/packages
    done
}

is_installed() {
    [ "$(dpkg-query -W -f='${db:Status-Status}' "$1" 2>/dev/null)" = installed ]
}

# has_nvidia_card: nn/cmake/gpu.cmake looks for the same files.  The last is WSL's.
has_nvidia_card() {
    [ -e /dev/nvidiactl ] || [ -e /proc/driver/nvidia ] || [ -e /usr/lib/wsl/lib/libcuda.so.1 ]
}

# has_shared NAMES: whether the linker finds one of these shared libraries.
has_shared() {
    local name
    command -v "${CC:-cc}" || return 127
    for name in $1; do
        "${CC:-cc}" -shared -o /dev/null "-l:$name" && return 0
    done
    return 1
}

# look_for KIND NAME: prints found, missing, or unknown when there is no means to check.
look_for() {
    local status=0
    case $1 in
    program) command -v "$2" ;;
    library) pkg-config --exists "$2" ;;
    header) "${CC:-cc}" -E - <<<"#include <$2>" ;;
    shared) has_shared "$2" ;;
    folder) [ -d "$2" ] ;;
    *) status=127 ;;
    esac >/dev/null 2>&1 || status=$?
    case $status in
    0) echo found ;;
    127) echo unknown ;;
    *) echo missing ;;
    esac
}

# name_missing GROUP...: lists what a system without apt lacks, and stops if the build needs it.
name_missing() {
    local group package rpm kind name names unknown=() can_build=true
    while read -r group package rpm kind name; do
        [[ " $* " == *" $group "* ]] || continue
        names="Debian: $package"
        [ "$rpm" = - ] || names+=", dnf: $rpm"
        case $(look_for "${kind%\?}" "$name"),$kind in
        unknown,*) unknown+=("$package") ;;
        missing,*\?) printf 'missing, but optional: %s (%s)\n' "$name" "$names" >&2 ;;
        missing,*)
            printf 'missing: %s %s (%s)\n' "$kind" "$name" "$names" >&2
            [ "$group" != build ] || can_build=false
            ;;
        esac
    done <tools/packages
    [ ${#unknown[@]} -eq 0 ] || say "cannot check for the equivalents of Debian's ${unknown[*]}"
    $can_build || die "apt is not available: install the above with your package manager, \
including the libraries' development files, and run this again (see docs/guide/install.md)"
}

# need GROUP...: installs what is missing of these groups.  Asks the network for nothing
# when nothing is missing, so an offline machine that is set up stays usable.
need() {
    local name as_root=()
    local missing=()
    if ! command -v dpkg-query >/dev/null || ! command -v apt-get >/dev/null; then
        name_missing "$@"
        return 0
    fi
    for name in $(packages "$@"); do
        is_installed "$name" || missing+=("$name")
    done
    [ ${#missing[@]} -gt 0 ] || return 0
    if [ "$(id -u)" -ne 0 ]; then
        command -v sudo >/dev/null || die "run as root: apt-get install ${missing[*]}"
        as_root=(sudo)
    fi
    say "installing ${missing[*]}"
    "${as_root[@]}" apt-get update -q </dev/null >&2
    for name in $(packages "${@/%/?}"); do
        if apt-get install --simulate "$name" >/dev/null 2>&1; then
            missing+=("$name")
        fi
    done
    "${as_root[@]}" env DEBIAN_FRONTEND=noninteractive \
        apt-get install -q -y --no-install-recommends "${missing[@]}" </dev/null >&2
}

# make_venv DIR: creates a virtual environment, or keeps the one there.  Prefers the system's Python
# to one of pyenv or conda, because tools/python.lock is made for it.
make_venv() {
    local python
    for python in /usr/bin/python3 python3 python3.{13,12,11}; do
        if "$python" -c 'import ensurepip, sys; sys.exit(sys.version_info < (3, 11))' 2>/dev/null; then
            "$python" -m venv "$1"
            return
        fi
    done
    die "found no Python 3.11 or later with the venv module"
}

# renew_backdated_files: ninja compares times of modification, which `rsync -a`, tar and `cp -p` set
# back.  So this touches each file that has arrived in that way since the last call.
renew_backdated_files() {
    local stamp=build/sources-checked since=()
    [ ! -e $stamp ] || since=(-cnewer "$stamp")
    if [ -e build/build.ninja ] || [ -e $stamp ]; then
        { find CMakeLists.txt cmake packaging "${source_folders[@]}" -type f "${since[@]}" -printf '%T@ %C@ %p\n' || true; } |
            awk '$1 "" != $2 "" { print substr($0, length($1 $2) + 3) }' | xargs -r -d '\n' touch || return
    fi
    touch $stamp
}

# configure PRESET [CMAKE_OPTION...]: release lands in build/, the others in build/PRESET.
configure() {
    if ! { mkdir -p build && renew_backdated_files && cmake --preset "$@" >/dev/null; }; then
        die "cannot configure $(build_dir "$1")/.  If it is from a different place or user, delete it first"
    fi
}

# build PRESET [CMAKE_OPTION...]: configures it, and builds the targets in $goal, or all.
build() {
    say "building $1"
    configure "$@"
    # shellcheck disable=SC2086 # a list of names
    cmake --build --preset "$1" -j "$jobs" --target ${goal:-all}
}

# build_programs TARGET...: builds them in build/, which needs no package of the tests.  It leaves
# the tests on if they are, because a switch would link every test program again.
build_programs() {
    local tests=OFF
    ! grep -qsx GRADWIRE_TESTS:BOOL=ON build/CMakeCache.txt || tests=ON
    goal=$* build release -DGRADWIRE_TESTS=$tests
}

build_dir() {
    if [ "$1" = release ]; then echo build; else echo "build/$1"; fi
}

# part_of I/N: filters a list to every Nth line, from the Ith on.
part_of() {
    sed -n "${1/\//\~}p"
}

# sources: every C file of the tree, one a line.
sources() {
    find "${source_folders[@]}" -name '*.[ch]' -not -path '*/build*/*' | sort
}
