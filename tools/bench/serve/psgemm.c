/* SPDX-License-Identifier: MIT */
/* mpirun -n 2 psgemm N GRID_ROWS BLOCK: seconds of ScaLAPACK's f32 product of matrices that are
 * already distributed, after one warm-up. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

/* ScaLAPACK has no C header. */
void blacs_get_(int *, int *, int *), blacs_gridinit_(int *, const char *, int *, int *);
void blacs_gridinfo_(int *, int *, int *, int *, int *), blacs_barrier_(int *, const char *);
void blacs_exit_(int *);
double dwalltime00_(void);
int numroc_(int *, int *, int *, int *, int *);
void psgemm_(const char *, const char *, int *, int *, int *, float *, float *, int *, int *, int *,
             float *, int *, int *, int *, float *, float *, int *, int *, int *);

int main(int argc, char **argv)
{
    assert(argc == 4);
    int n = (int)strtol(argv[1], NULL, 10), rows = (int)strtol(argv[2], NULL, 10);
    int block = (int)strtol(argv[3], NULL, 10), columns = 2 / rows;
    int context, row, column, zero = 0, one = 1;
    float alpha = 1, beta = 0;
    double started = 0;

    blacs_get_(&zero, &zero, &context);
    blacs_gridinit_(&context, "R", &rows, &columns);
    blacs_gridinfo_(&context, &rows, &columns, &row, &column);
    const int height = numroc_(&n, &block, &row, &zero, &rows);
    const size_t count = (size_t)height * (size_t)numroc_(&n, &block, &column, &zero, &columns);
    int layout[] = {1, context, n, n, block, block, 0, 0, height};
    float *a = malloc(3 * count * sizeof *a), *b = a + count, *c = b + count;

    for (size_t i = 0; i < 3 * count; i++)
        a[i] = (float)rand() / (float)RAND_MAX;
    for (int run = 0; run < 2; run++) {
        started = dwalltime00_();
        psgemm_("N", "N", &n, &n, &n, &alpha, a, &one, &one, layout, b, &one, &one, layout, &beta,
                c, &one, &one, layout);
        blacs_barrier_(&context, "A");
    }
    if (row + column == 0)
        printf("%f\n", dwalltime00_() - started);
    free(a);
    blacs_exit_(&zero);
    return 0;
}
