/* SPDX-License-Identifier: MIT */
/*
 * DESIGN: OpenBLAS reads its variables in the library's constructor, before any code of ours could
 * set them if we were linked with it.  So it is loaded by hand: once as it comes, to learn what it
 * would choose on its own; and if the processor offers better, unloaded, told, and loaded again.
 * The road not taken, a list of the models it knows, would be as wrong one day as its own list.
 *
 * OpenBLAS has a fixed table of buffers, one for each simultaneous caller, and 0.3.21 can crash
 * when that overflows.  A machine with more cores therefore loads further copies of the library.
 */
#define _GNU_SOURCE /* setenv, MAP_ANONYMOUS */

#include "gemm.h"

#include "../base/fail.h"
#include "../base/thread.h"
#include "library_copy.h"

#include <assert.h>
#include <errno.h>
#include <limits.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <dlfcn.h>
#include <sys/mman.h>
#include <sys/resource.h>
#include <unistd.h>

enum { KERNEL_NAME_MAX = 32, NOTE_MAX = 256, BLAS_ADDRESSES = 512 << 20 };

enum {
    BUFFER_LEN = 128 << 20,
    BUFFER_ROOM = BUFFER_LEN + (16 << 20), /* other threads may allocate a little meanwhile */
    CALLERS_MIN = 49,                      /* that any build has buffers for */
    CALLERS_MAX = 512,
    COPIES_MAX = 6
};

#define CORETYPE    "OPENBLAS_CORETYPE"
#define NUM_THREADS "OPENBLAS_NUM_THREADS"

/* The CBLAS standard fixes these values, and load() requires 32-bit sizes.  cblas.h is not
 * used because its place and its type names differ between distributions. */
enum cblas_order { CBLAS_ROW_MAJOR = 101 };
enum cblas_transpose { CBLAS_NO_TRANS = 111, CBLAS_TRANS = 112 };
enum cblas_triangle { CBLAS_UPPER = 121 };

typedef void sgemm_fn(enum cblas_order, enum cblas_transpose, enum cblas_transpose, int, int, int,
                      float, const float *, int, const float *, int, float, float *, int);
typedef void dgemm_fn(enum cblas_order, enum cblas_transpose, enum cblas_transpose, int, int, int,
                      double, const double *, int, const double *, int, double, double *, int);
typedef void sgemv_fn(enum cblas_order, enum cblas_transpose, int, int, float, const float *, int,
                      const float *, int, float, float *, int);
typedef void dgemv_fn(enum cblas_order, enum cblas_transpose, int, int, double, const double *, int,
                      const double *, int, double, double *, int);
typedef void ssyrk_fn(enum cblas_order, enum cblas_triangle, enum cblas_transpose, int, int, float,
                      const float *, int, float, float *, int);
typedef void dsyrk_fn(enum cblas_order, enum cblas_triangle, enum cblas_transpose, int, int, double,
                      const double *, int, double, double *, int);
typedef char *get_corename_fn(void);
typedef char *get_config_fn(void);
typedef void set_num_threads_fn(int);
typedef void *memory_alloc_fn(int);
typedef void memory_free_fn(void *);

struct library {
    void *handle;
    sgemm_fn *sgemm;
    dgemm_fn *dgemm;
    sgemv_fn *sgemv;
    dgemv_fn *dgemv;
    ssyrk_fn *ssyrk;
    dsyrk_fn *dsyrk;
    char kernel[KERNEL_NAME_MAX];
    enum cpu_class kernel_class;
    int fd;           /* of a copy; -1: it is the library itself */
    uint32_t callers; /* that it takes at one time */
    uint32_t buffers; /* that were mapped in advance */
};

/* These change only while no other thread computes.  The first copy is the library itself. */
static struct library copies[COPIES_MAX];
static struct library *const blas = copies;
static size_t copies_count;
static char own_kernel[KERNEL_NAME_MAX]; /* empty until it has been loaded */
static char note[NOTE_MAX];
static bool is_private; /* even the first is a copy */

static _Atomic uint32_t callers_inside[COPIES_MAX]; /* counted only if there are several */

/* A pointer to a function cannot be cast from void * in C; POSIX says that it may be copied. */
bool gemm_resolve(void *handle, const char *name, void *function, size_t size)
{
    void *symbol = dlsym(handle, name);

    assert(size == sizeof symbol);
    memcpy(function, &symbol, size);
    return symbol != NULL;
}

/* OpenBLAS asks for memory by the 128 MiB, and again for ever when it does not get them. */
static bool can_map(size_t len, int protection)
{
    void *room = mmap(NULL, len, protection, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);

    if (room == MAP_FAILED)
        return false;
    munmap(room, len);
    return true;
}

static bool can_map_buffer(void)
{
    return can_map(BUFFER_ROOM, PROT_READ | PROT_WRITE);
}

static void report_no_buffer(struct nn_error *error)
{
    struct rlimit data = {.rlim_cur = RLIM_INFINITY};

    getrlimit(RLIMIT_DATA, &data);
    nn_fail(error, NN_ENOMEM, NULL,
            "not enough memory: OpenBLAS needs %d MiB for its buffer (see %s)", BUFFER_ROOM >> 20,
            data.rlim_cur == RLIM_INFINITY
                ? "vm.overcommit_memory, and CommitLimit in /proc/meminfo"
                : "ulimit -d");
}

static const char *config_of(void *handle)
{
    get_config_fn *get_config;

    if (!gemm_resolve(handle, "openblas_get_config", &get_config, sizeof get_config))
        return "";
    return get_config();
}

/* Distributions give such a build another name, but one made from source can have the usual one. */
static bool has_64_bit_sizes(void *handle)
{
    return strstr(config_of(handle), "USE64BITINT") != NULL;
}

/* Only a build that describes itself has a known limit.  0.3.33 keeps a buffer for itself. */
static uint32_t callers_max(void *handle)
{
    static const char key[] = "MAX_THREADS=";
    const char *config = config_of(handle), *threads = strstr(config, key);
    const unsigned long buffers = threads ? 2 * strtoul(threads + strlen(key), NULL, 10) : 0;

    if (config[0] == '\0' || buffers > CALLERS_MAX)
        return CALLERS_MAX;
    return buffers > CALLERS_MIN ? (uint32_t)buffers - 1 : CALLERS_MIN;
}

/* OpenBLAS keeps a freed buffer for its next caller.  Returns how many callers have one.  A build
 * that hides these functions has to rely on the space that the program leaves. */
static uint32_t map_buffers(struct library *lib, uint32_t wanted)
{
    void *buffers[CALLERS_MAX];
    memory_alloc_fn *take;
    memory_free_fn *release;
    uint32_t count = 0;

    if (!gemm_resolve(lib->handle, "blas_memory_alloc", &take, sizeof take) ||
        !gemm_resolve(lib->handle, "blas_memory_free", &release, sizeof release))
        return wanted;
    while (count < wanted && (count < lib->buffers || can_map_buffer()))
        buffers[count++] = take(0);
    for (uint32_t i = 0; i < count; i++)
        release(buffers[i]);
    if (count > lib->buffers)
        lib->buffers = count;
    return count;
}

static void close_library(const struct library *lib)
{
    dlclose(lib->handle);
    if (lib->fd >= 0)
        close(lib->fd);
}

/* Sets the handle and the descriptor.  If the library is in use already, this loads a copy. */
static int open_library(struct library *lib, struct nn_error *error)
{
    /* The wheel's copy, which only its programs find; then Debian's and Fedora's names for the
     * build with threads of its own.  The OpenMP one would start a team in every caller, and the
     * serial one is not always safe for concurrent callers. */
    static const char *const names[] = {
        "libopenblas-gradwire.so.0", "/usr/lib/x86_64-linux-gnu/openblas-pthread/libopenblas.so.0",
        "libopenblasp.so.0", "libopenblas.so.0"};
    static const char symbol[] = "openblas_get_corename";
    void *original = copies_count > 0 ? blas->handle : NULL;

    for (size_t i = 0; i < sizeof names / sizeof names[0] && original == NULL; i++)
        original = is_private ? library_open_apart(names[i], symbol)
                              : dlopen(names[i], RTLD_NOW | RTLD_LOCAL);
    if (original == NULL) {
        nn_fail(error, NN_EMISSING, NULL,
                "cannot load OpenBLAS: %s (install libopenblas0-pthread or openblas-threads)",
                dlerror());
        return NN_EMISSING;
    }
    if (copies_count == 0 && !is_private) {
        lib->handle = original;
        return 0;
    }
    errno = 0;
    lib->handle = library_copy_open(original, symbol, &lib->fd);
    const char *cause = errno == EFBIG ? "is larger than ulimit -f allows; raise that limit"
                                       : "needs /proc and an executable memfd";

    if (copies_count == 0)
        dlclose(original);
    if (lib->handle == NULL) {
        nn_fail(error, NN_EMISSING, NULL, "cannot load a copy of OpenBLAS, which %s", cause);
        return NN_EMISSING;
    }
    return 0;
}

static int load(struct library *out, struct nn_error *error)
{
    struct library lib = {.handle = NULL, .fd = -1};
    get_corename_fn *get_corename;
    set_num_threads_fn *set_num_threads;

    if (!can_map(BLAS_ADDRESSES, PROT_NONE)) {
        nn_fail(error, NN_ENOMEM, NULL, "OpenBLAS needs %d MiB of address space (see ulimit -v)",
                BLAS_ADDRESSES >> 20);
        return NN_ENOMEM;
    }
    if (!can_map_buffer()) { /* Some versions take one as they are loaded. */
        report_no_buffer(error);
        return NN_ENOMEM;
    }
    const int err = open_library(&lib, error);
    if (err < 0)
        return err;
    if (!gemm_resolve(lib.handle, "cblas_sgemm", &lib.sgemm, sizeof lib.sgemm) ||
        !gemm_resolve(lib.handle, "cblas_dgemm", &lib.dgemm, sizeof lib.dgemm) ||
        !gemm_resolve(lib.handle, "cblas_sgemv", &lib.sgemv, sizeof lib.sgemv) ||
        !gemm_resolve(lib.handle, "cblas_dgemv", &lib.dgemv, sizeof lib.dgemv) ||
        !gemm_resolve(lib.handle, "cblas_ssyrk", &lib.ssyrk, sizeof lib.ssyrk) ||
        !gemm_resolve(lib.handle, "cblas_dsyrk", &lib.dsyrk, sizeof lib.dsyrk) ||
        !gemm_resolve(lib.handle, "openblas_get_corename", &get_corename, sizeof get_corename) ||
        !gemm_resolve(lib.handle, "openblas_set_num_threads", &set_num_threads,
                      sizeof set_num_threads)) {
        nn_fail(error, NN_EFORMAT, NULL, "libopenblas.so.0 lacks a required function: %s",
                dlerror());
        close_library(&lib);
        return NN_EFORMAT;
    }
    if (has_64_bit_sizes(lib.handle)) {
        nn_fail(error, NN_EFORMAT, NULL,
                "OpenBLAS was built with 64-bit integers (use a build without INTERFACE64)");
        close_library(&lib);
        return NN_EFORMAT;
    }
    set_num_threads(1);
    snprintf(lib.kernel, sizeof lib.kernel, "%s", get_corename());
    lib.kernel_class = cpu_kernel_class(lib.kernel);
    *out = lib;
    return 0;
}

/* A variable that is set for as long as OpenBLAS loads. */
struct override {
    const char *name;
    bool was_set;
    char before[NOTE_MAX];
};

static bool override_begin(struct override *override, const char *name, const char *value)
{
    const char *before = getenv(name);

    *override = (struct override){.name = name, .was_set = before != NULL};
    if (before != NULL)
        snprintf(override->before, sizeof override->before, "%s", before);
    return setenv(name, value, 1) == 0;
}

static void override_end(const struct override *override)
{
    if (override->was_set)
        setenv(override->name, override->before, 1);
    else
        unsetenv(override->name);
}

/* Loads it with the kernel named, or for NULL with its own choice.  A second BLAS thread would
 * change bits, and with NUM_THREADS set it does not even start any. */
static int load_kernel(struct library *out, const char *kernel, struct nn_error *error)
{
    struct override threads, coretype;
    int err = NN_ENOMEM;
    bool is_set = override_begin(&threads, NUM_THREADS, "1");

    if (kernel != NULL)
        is_set = override_begin(&coretype, CORETYPE, kernel) && is_set;
    if (is_set)
        err = load(out, error);
    else
        nn_fail(error, err, NULL, "not enough memory to set the variables of OpenBLAS");
    if (kernel != NULL)
        override_end(&coretype);
    override_end(&threads);
    return err;
}

const char *gemm_better(const struct cpu *cpu, const char *chosen)
{
    const char *best = cpu_kernel(cpu);

    /* OpenBLAS goes by model number, but a virtual CPU may lack that model's instructions. */
    if (!cpu_can_run(cpu, chosen))
        return cpu_fallback_kernel(cpu);
    if (best == NULL || cpu_kernel_speed(chosen) >= cpu_kernel_speed(best))
        return NULL;
    return best;
}

/* On Zen 4 and later, 0.3.34 gives every kernel the block sizes of the AVX-512 one.  They overrun
 * a buffer on the stack of the narrower kernels (OpenMathLib/OpenBLAS#6021). */
bool gemm_is_faulty(const struct cpu *cpu, const char *config, const char *kernel)
{
    const bool enlarges_blocks =
        strstr(config, "OpenBLAS 0.3.34") && strstr(config, "DYNAMIC_ARCH");
    const bool is_zen4_or_later = cpu->avx512 && strcmp(cpu->vendor, "AuthenticAMD") == 0;

    return enlarges_blocks && is_zen4_or_later && cpu_kernel_class(kernel) < CPU_AVX512;
}

/* Makes it the library of this process, or closes it. */
static int adopt(const struct cpu *cpu, struct library *lib, struct nn_error *error)
{
    if (gemm_is_faulty(cpu, config_of(lib->handle), lib->kernel)) {
        close_library(lib);
        return nn_fail(error, NN_EINVAL, NULL,
                       "kernel %s of OpenBLAS 0.3.34 can crash on AMD CPUs with AVX-512; use "
                       "kernel SkylakeX, or a different version such as 0.3.33",
                       lib->kernel);
    }
    lib->callers = map_buffers(lib, 1);
    if (lib->callers == 0) {
        close_library(lib);
        report_no_buffer(error);
        return NN_ENOMEM;
    }
    *blas = *lib;
    copies_count = 1;
    return 0;
}

static int open_best(const struct cpu *cpu, struct nn_error *error)
{
    struct library lib = {.handle = NULL};
    char own[KERNEL_NAME_MAX];
    int err = load_kernel(&lib, NULL, error);

    if (err < 0)
        return err;
    const char *better = gemm_better(cpu, lib.kernel);
    if (better == NULL) {
        snprintf(note, sizeof note, "kernel=%s chosen_by=openblas", lib.kernel);
        return adopt(cpu, &lib, error);
    }
    memcpy(own, lib.kernel, sizeof own);
    close_library(&lib);
    err = load_kernel(&lib, better, error);
    if (err < 0)
        return err;
    if (cpu_same_kernel(lib.kernel, better)) {
        snprintf(
            note, sizeof note,
            "kernel=%s instead_of=%s reason=\"OpenBLAS does not recognize %s family %u model %u\"",
            lib.kernel, own, cpu->vendor, cpu->family, cpu->model);
    } else { /* Somebody else in this process holds it: a Python module, say. */
        snprintf(note, sizeof note,
                 "kernel=%s slower_than=%s reason=\"OpenBLAS was already loaded; set " CORETYPE
                 "=%s\"",
                 lib.kernel, better, better);
    }
    return adopt(cpu, &lib, error);
}

static int open_named(const struct cpu *cpu, const char *kernel, const char *asked_by,
                      struct nn_error *error)
{
    struct library lib = {.handle = NULL};

    if (!cpu_can_run(cpu, kernel)) {
        return nn_fail(error, NN_EINVAL, NULL,
                       "kernel %s (requested by %s) is not supported by this CPU; use %s", kernel,
                       asked_by, cpu_fallback_kernel(cpu));
    }
    int err = load_kernel(&lib, kernel, error);
    if (err < 0)
        return err;
    if (!cpu_same_kernel(lib.kernel, kernel)) {
        nn_fail(error, NN_EINVAL, NULL,
                "OpenBLAS has no kernel %.*s (requested by %s); it would use %s", KERNEL_NAME_MAX,
                kernel, asked_by, lib.kernel);
        close_library(&lib);
        return NN_EINVAL;
    }
    const char *better = gemm_better(cpu, lib.kernel);
    snprintf(note, sizeof note, "kernel=%s chosen_by=%s%s%s", lib.kernel, asked_by,
             better == NULL ? "" : " slower_than=", better == NULL ? "" : better);
    return adopt(cpu, &lib, error);
}

int gemm_open(const struct cpu *cpu, const char *kernel, struct nn_error *error)
{
    const char *variable = getenv(CORETYPE);
    char user[KERNEL_NAME_MAX] = ""; /* setenv ends the life of what getenv returned */

    if (variable != NULL)
        snprintf(user, sizeof user, "%s", variable);
    if (blas->handle != NULL) {
        if (kernel == NULL || cpu_same_kernel(kernel, blas->kernel))
            return 0;
        return nn_fail(error, NN_EINVAL, NULL,
                       "OpenBLAS is already using kernel %s; cannot switch to %s", blas->kernel,
                       kernel);
    }
    if (kernel != NULL)
        return open_named(cpu, kernel, "the run", error);
    const int err = user[0] ? open_named(cpu, user, CORETYPE, error) : open_best(cpu, error);
    if (err == 0)
        memcpy(own_kernel, blas->kernel, sizeof own_kernel);
    return err;
}

int nn_blas_open(const char *kernel, struct nn_error *error)
{
    struct cpu cpu = cpu_read();

    return gemm_open(&cpu, kernel, error);
}

int nn_blas_open_private(struct nn_error *error)
{
    is_private = true;
    return nn_blas_open(NULL, error);
}

static void unload(void)
{
    while (copies_count > 0) {
        struct library *lib = &copies[--copies_count];

        close_library(lib);
        *lib = (struct library){.handle = NULL};
    }
}

int nn_blas_switch(const char *kernel, struct nn_error *error)
{
    char before[KERNEL_NAME_MAX], note_before[NOTE_MAX];
    struct nn_error ignored;

    if (copies_count > 0 && cpu_same_kernel(kernel ? kernel : own_kernel, blas->kernel))
        return 0;
    memcpy(before, blas->kernel, sizeof before);
    memcpy(note_before, note, sizeof note);
    unload();
    const int err = nn_blas_open(kernel, error);
    if (err < 0 && before[0] != '\0' && nn_blas_open(before, &ignored) == 0)
        memcpy(note, note_before, sizeof note);
    return err;
}

const char *nn_blas_known_kernel(size_t idx)
{
    return cpu_known_kernel(idx);
}

double nn_blas_slowdown(void)
{
    const struct cpu cpu = cpu_read();
    const char *chosen = getenv(CORETYPE);
    const char *own = chosen && chosen[0] ? chosen : cpu_fallback_kernel(&cpu);

    return cpu_kernel_speed(own) / cpu_kernel_speed(nn_blas_kernel());
}

/* An upgrade may have replaced the file with one that gives different bits. */
static bool add_copy(void)
{
    struct library lib = {.handle = NULL};
    struct nn_error error;

    if (load_kernel(&lib, blas->kernel, &error) < 0)
        return false;
    assert(lib.handle != NULL);
    if (strcmp(config_of(lib.handle), config_of(blas->handle)) != 0) {
        close_library(&lib);
        return false;
    }
    copies[copies_count++] = lib;
    return true;
}

uint32_t nn_blas_reserve(uint32_t callers, bool maps_now)
{
    assert(blas->handle != NULL);
    const uint32_t each = callers_max(blas->handle);
    uint32_t left = callers;

    for (size_t i = 0; i < COPIES_MAX && left > 0 && (i < copies_count || add_copy()); i++) {
        const uint32_t wanted = left < each ? left : each;

        copies[i].callers = maps_now ? map_buffers(&copies[i], wanted) : wanted;
        left -= copies[i].callers;
        if (copies[i].callers < wanted && i + 1 == copies_count)
            break; /* a further copy would not fit either */
    }
    return callers - left;
}

uint64_t nn_blas_mapped_len(void)
{
    uint64_t len = 0;

    for (size_t i = 0; i < copies_count; i++)
        len += (uint64_t)copies[i].buffers * BUFFER_LEN;
    return len;
}

const char *nn_blas_kernel(void)
{
    assert(blas->handle != NULL);

    return blas->kernel;
}

enum cpu_class gemm_kernel_class(void)
{
    return blas->kernel_class;
}

const char *nn_blas_note(void)
{
    assert(blas->handle != NULL);

    return note;
}

/* Some copy has a free buffer, as long as the callers are no more than were reserved. */
static const struct library *enter(void)
{
    assert(copies_count > 0);
    if (copies_count == 1)
        return blas;
    for (size_t i = 0;; i = (i + 1) % copies_count) {
        if (callers_inside[i]++ < copies[i].callers)
            return &copies[i];
        callers_inside[i]--;
    }
}

static void leave(const struct library *lib)
{
    if (copies_count > 1)
        callers_inside[lib - copies]--;
}

void gemm_call(const struct nn_gemm *gemm, float beta)
{
    const enum cblas_transpose op_a = gemm->transpose_a ? CBLAS_TRANS : CBLAS_NO_TRANS;
    const enum cblas_transpose op_b = gemm->transpose_b ? CBLAS_TRANS : CBLAS_NO_TRANS;
    const int m = (int)gemm->m, n = (int)gemm->n, k = (int)gemm->k;
    const int lda = (int)gemm->lda, ldb = (int)gemm->ldb, ldc = (int)gemm->ldc;
    const struct library *lib = enter();

    assert((gemm->m | gemm->n | gemm->k | gemm->lda | gemm->ldb | gemm->ldc) <= INT_MAX);
    if (gemm->f64)
        lib->dgemm(CBLAS_ROW_MAJOR, op_a, op_b, m, n, k, 1, gemm->a, lda, gemm->b, ldb,
                   (double)beta, gemm->c, ldc);
    else
        lib->sgemm(CBLAS_ROW_MAJOR, op_a, op_b, m, n, k, 1, gemm->a, lda, gemm->b, ldb, beta,
                   gemm->c, ldc);
    leave(lib);
}

void gemm_call_syrk(const struct nn_gemm *gemm, float beta)
{
    const enum cblas_transpose op = gemm->transpose_a ? CBLAS_TRANS : CBLAS_NO_TRANS;
    const int n = (int)gemm->n, k = (int)gemm->k, lda = (int)gemm->lda, ldc = (int)gemm->ldc;
    const struct library *lib = enter();

    assert(gemm->m == gemm->n);
    if (gemm->f64)
        lib->dsyrk(CBLAS_ROW_MAJOR, CBLAS_UPPER, op, n, k, 1, gemm->a, lda, (double)beta, gemm->c,
                   ldc);
    else
        lib->ssyrk(CBLAS_ROW_MAJOR, CBLAS_UPPER, op, n, k, 1, gemm->a, lda, beta, gemm->c, ldc);
    leave(lib);
}

void gemm_call_gemv(const struct gemv *gemv)
{
    const enum cblas_transpose op = gemv->transposes ? CBLAS_TRANS : CBLAS_NO_TRANS;
    const int rows = (int)gemv->rows, columns = (int)gemv->columns, stride = (int)gemv->stride;
    const int x_step = (int)gemv->x_step, y_step = (int)gemv->y_step;
    const struct library *lib = enter();

    if (gemv->f64)
        lib->dgemv(CBLAS_ROW_MAJOR, op, rows, columns, 1, gemv->matrix, stride, gemv->x, x_step, 1,
                   gemv->y, y_step);
    else
        lib->sgemv(CBLAS_ROW_MAJOR, op, rows, columns, 1, gemv->matrix, stride, gemv->x, x_step, 1,
                   gemv->y, y_step);
    leave(lib);
}

static void multiply(const struct nn_gemm *gemm, float beta)
{
    const bool flushed = thread_flush_denormals(false);

    gemm_call(gemm, beta);
    thread_flush_denormals(flushed);
}

void nn_gemm(const struct nn_gemm *gemm)
{
    multiply(gemm, 0);
}

void nn_gemm_add(const struct nn_gemm *gemm)
{
    multiply(gemm, 1);
}
