/* SPDX-License-Identifier: MIT */
/*
 * Stands in for Debian's OpenBLAS on a machine with any number of slow cores: it sleeps instead of
 * computing, and crashes beyond 127 callers.  A slice appends + to the file `calls` when it begins,
 * and - when it ends.  Each function declares only the leading arguments that it needs.
 */
#include <assert.h>
#include <fcntl.h>
#include <unistd.h>

enum {
    TERMS_PER_US = 100,
    PROBE_TERMS = 1 << 24,
    CALLERS_MAX = 127 /* newer versions keep one of the 128 buffers */
};

static void record(const char *mark)
{
    const int fd = open("calls", O_WRONLY | O_APPEND);
    const ssize_t written = write(fd, mark, 1);

    assert(written == 1);
    close(fd);
}

static void compute(double terms)
{
    static _Atomic int callers;
    const int inside = ++callers;

    assert(inside <= CALLERS_MAX);
    if (terms > PROBE_TERMS)
        record("+");
    usleep((useconds_t)(terms / TERMS_PER_US));
    if (terms > PROBE_TERMS)
        record("-");
    callers--;
}

void cblas_sgemm(int order, int op_a, int op_b, int m, int n, int k)
{
    compute(1.0 * m * n * k);
}

void cblas_ssyrk(int order, int triangle, int op, int n, int k)
{
    compute(0.5 * n * n * k);
}

void cblas_dgemm(void)
{
}
void cblas_dsyrk(void)
{
}
void cblas_sgemv(void)
{
}
void cblas_dgemv(void)
{
}
void openblas_set_num_threads(void)
{
}

const char *openblas_get_corename(void)
{
    return "Sleeping";
}

const char *openblas_get_config(void)
{
    return "OpenBLAS 0.3.21 MAX_THREADS=64";
}
