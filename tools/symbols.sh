#!/bin/sh
# SPDX-License-Identifier: MIT
#
# symbols.sh BUILD: asks the object files of a build what the layers promise.
# "only" rows list all that pure code may call; "never" rows what a layer must not touch.
# A row whose object files do not exist fails: a missing library proves nothing.
set -eu

if [ $# -ne 1 ] || [ ! -d "$1" ]; then
    echo "usage: symbols.sh BUILD_DIRECTORY" >&2
    exit 1
fi
build=$1
status=0

memory='malloc|calloc|realloc|free|aligned_alloc|mem(cpy|move|set|cmp|chr)'
string='str(len|nlen|cmp|ncmp|chr|rchr|cspn|spn|tod|toul|toull|tol)|__errno_location'
compiler='__assert_fail|__stack_chk_fail|_GLOBAL_OFFSET_TABLE_|__tls_get_addr|abort'
sanitizer='__(asan|ubsan|tsan|sanitizer)_.*'
mathematics='(sqrt|cbrt|exp|exp2|log|log2|pow|floor|ceil|round|fmin|fmax|fabs|fmod|ldexp|frexp)f?|l?l?round|qsort'
crypto='XXH.*|crypto_.*|sodium_.*|EVP_.*|OPENSSL_init_crypto'
loader='dlopen|dlsym|getauxval' # tools/layers.py allows their headers only in crypto/gcm_*.c
pages='mmap(64)?|munmap|mprotect|madvise|sysconf|getrlimit(64)?' # and these only in util/reservation.c

network='socket|connect|bind|listen|accept4?|shutdown|[gs]etsockopt|getsockname|getpeername|send(to|msg|mmsg)?|recv(from|msg|mmsg)?|p?poll|p?select|epoll_.*|eventfd|io_uring_.*|getaddrinfo|gethostbyname'
clock='time|clock|clock_.*|gettimeofday|nanosleep|usleep|sleep|timerfd_.*'
thread='background_.*|pthread_.*|thrd_.*|mtx_.*|cnd_.*|sem_.*'
file='f?open(at|64)?|fopen64|fdopen|close|read|write|p(read|write)v?(64)?|fsync|rename|unlink|mkdir|stat|fstat|mmap(64)?'
process='fork|vfork|exec.*|posix_spawn|system|popen|kill|signal|sigaction|exit|_exit|getenv|setenv|secure_getenv'
print='printf|fprintf|vprintf|vfprintf|puts|putchar|fputs|fputc|perror|fwrite'
chance='rand(om)?|s?rand|random_r|getrandom|getentropy|arc4random.*'

# row NAME only|never REGEX DIRECTORY FIND_ARGUMENT...
row() {
    name=$1 kind=$2 regex=$3 dir=$build/$4
    shift 4
    objects=$([ ! -d "$dir" ] || find "$dir" -name '*.c.o' "$@")
    if [ -z "$objects" ]; then
        echo "symbols: $name: no object file under $dir"
        status=1
        return
    fi
    # shellcheck disable=SC2086 # paths of our own build, no spaces
    own=$(nm --defined-only $objects | awk 'NF == 3 {print $3}' | sort -u)
    # shellcheck disable=SC2086
    called=$(nm -u $objects | awk '$1 == "U" {print $2}' | sort -u)
    foreign=$(echo "$called" | grep -vxF -e "$own" || true)
    case $kind in
    only) bad=$(echo "$foreign" | grep -vxE "$regex|" || true) ;;
    never) bad=$(echo "$foreign" | grep -xE "$regex" || true) ;;
    esac
    if [ -n "$bad" ]; then
        echo "symbols: $name calls outside its layer:"
        # shellcheck disable=SC2086
        for symbol in $bad; do
            echo "  $symbol, in$(nm -A -u $objects | awk -v s="$symbol" '$NF == s {
                sub(/:.*/, ""); sub(/.*\//, ""); printf " %s", $0}')"
        done
        status=1
    else
        echo "symbols: $name: $(echo "$objects" | wc -l) objects, no fault"
    fi
}

pure="$network|$clock|$thread|$file|$process|$print|$chance"
row "rdt/core" only "$memory|$string|$compiler|$sanitizer|$mathematics|$crypto|$loader|$pages" \
    rdt -path '*.dir/core/*'
row "rdt/trace" never "$network|$clock|$thread|$process|$chance" rdt -path '*/trace/*'
row "nn" never "$network|$thread|$clock|$chance|rdt_.*" nn -path '*/src/*' \
    -not -name context.c.o -not -name modules.c.o -not -name budget.c.o
row "nn's sharing of a card" never "$network|$clock|$chance|rdt_.*" \
    nn '(' -name context.c.o -o -name modules.c.o -o -name budget.c.o ')'
row "cluster without host" never "$network|$clock|$thread|$chance" \
    cluster -not -name host.c.o -not -name process.c.o -not -name lookup.c.o \
    -not -name thread_system.c.o -not -name tunnel.c.o -not -name memory_watch.c.o -not -name shared_memory.c.o \
    -not -name job_key.c.o -not -name clock.c.o -not -name background.c.o -not -name python_child.c.o
row "cluster's keys" never "$network|$clock|$thread" cluster -name job_key.c.o
row "cluster's tunnel" never "$clock|$thread|$chance" cluster -name tunnel.c.o
row "cluster's shared memory" never "$clock|$thread" cluster -name shared_memory.c.o
row "cluster's watch of memory" never "$network|$chance" cluster -name memory_watch.c.o
row "cluster's signals" never "$network|$thread|$chance" cluster -name process.c.o
row "coordinator's step function" never "$pure" \
    coordinator -path '*/coordinator_core.dir/*'
row "a member's step function" never "$pure" cluster -path '*/member/*'
row "node's step function" never "$pure" \
    node '(' -name trainer.c.o -o -name executor.c.o \
    -o -name node.c.o -o -name supply.c.o -o -name matrix.c.o -o -name site.c.o ')'
exit $status
