/* SPDX-License-Identifier: MIT */

/*
 * usage: search_client SOCKET local|nodes
 *
 * Makes the calls that the matrix service gained in release 0.6.0, and prints the results.
 */

#include <gradwire/cluster.h>

#include <inttypes.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { ROWS = 4, COLUMNS = 3, PAIRS = ROWS * ROWS };

/* B is stored as int8, column by column. */
static const float a[ROWS * COLUMNS] = {1, 2, 3, 0, 0, 0, 7, -8, 9, 2, 1, 2};
static const int8_t b[COLUMNS * ROWS] = {3, -1, 4, 1, -5, 9, 2, 6, -5, 3, 5, 8};
static const size_t b_shape[] = {ROWS, COLUMNS}, b_strides[] = {1, ROWS};
static const struct gradwire_operand operands[] = {{.data = a}, {.data = b}};
static const struct gradwire_layout layouts[] = {{.dtype = GRADWIRE_F32},
                                                 {GRADWIRE_I8, 2, b_shape, b_strides}};

static struct gradwire_cluster *cluster;
static enum gradwire_where where;

static void require(bool holds, const char *what)
{
    if (!holds) {
        fprintf(stderr, "%s failed: %s\n", what, gradwire_last_error());
        exit(1);
    }
}

static void search(const char *name, struct gradwire_nearest_args args)
{
    int64_t indices[PAIRS], row_starts[ROWS + 1];
    double scores[PAIRS];
    struct gradwire_found found;

    args.size = sizeof args;
    args.operands = operands;
    args.layouts = layouts;
    args.m = args.n = ROWS;
    args.k = COLUMNS;
    args.indices = indices;
    args.scores = scores;
    args.row_starts = row_starts;
    args.capacity = PAIRS;
    args.where = where;
    args.found = &found;
    require(gradwire_nearest(cluster, &args, NULL) == 0, name);

    printf("%s: zero_rows=%" PRIu64, name, found.zero_rows[0]);
    for (size_t i = 0; i < found.matches; i++)
        printf(" %" PRId64 "=%.17g", indices[i], scores[i]);
    for (size_t i = 0; args.top == 0 && i <= ROWS; i++)
        printf(" start=%" PRId64, row_starts[i]);
    printf("\n");
}

static void add_into_private_memory(void)
{
    struct gradwire_matrix_args args = {.size = sizeof args,
                                        .operands = operands,
                                        .layouts = layouts,
                                        .m = ROWS,
                                        .n = COLUMNS,
                                        .where = where};

    require(gradwire_cluster_alloc_private(cluster, sizeof a, &args.out) == 0, "alloc_private");
    require(gradwire_add(cluster, &args, NULL) == 0, "add");
    printf("add:");
    for (size_t i = 0; i < sizeof a / sizeof *a; i++)
        printf(" %g", (double)((const float *)args.out)[i]);
    printf("\n");
    gradwire_cluster_free(cluster, args.out);
}

int main(int argc, char **argv)
{
    require(argc == 3 && gradwire_cluster_open(&cluster, argv[1]) == 0, "open");
    where = strcmp(argv[2], "nodes") == 0 ? GRADWIRE_NODES : GRADWIRE_LOCAL;
    search("top", (struct gradwire_nearest_args){.top = 2});
    search("within", (struct gradwire_nearest_args){.metric = GRADWIRE_DOT, .within = 20});
    search("one_operand",
           (struct gradwire_nearest_args){.metric = GRADWIRE_EUCLIDEAN, .count = 1, .top = 1});
    add_into_private_memory();
    gradwire_cluster_close(cluster);
    return 0;
}
