/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_OPS_OP_H
#define COORDINATOR_MATMUL_OPS_OP_H

/* How each operation takes its operands from files, and keeps its result in files.  See
 * cluster/proto/ops/op.h.  Functions that return false have set the failure, unless they ask a
 * question. */

#include <coordinator/matmul/operands.h>

struct json_writer;
struct stored_product;

/* The form of a result: a matrix, or matches. */
struct result_op {
    const char *command;         /* the `job` of a status */
    const char *noun;            /* for the job, in messages */
    const char *changed_options; /* names those that the tiles depend on */
    const char *suffix;          /* of the binary format */
    const char *csv_advice;
    const char *npy_obstacle;         /* NULL: the output may be a .npy file */
    const char *rounding_warnings[2]; /* by block.f64 */

    /* A number that tells a tile from the others.  Stored journals depend on it. */
    uint64_t (*place_of)(const struct tile *tile);
    /* Sets the operation's callbacks for the result.  It touches no file. */
    void (*connect)(struct stored_product *product);
    /* The disk space that is needed, as far as the shapes tell. */
    uint64_t (*disk_len)(const struct stored_product *product);
    /* May a run with --check continue these files?  NULL: the journal tells, tile by tile. */
    bool (*are_checked)(const struct product_dir *dir);

    /* The rest follow in this order, and an int is 0 or an errno.  The first is optional: it reads
     * the inputs, and may give the earlier work and the operation a smaller block. */
    bool (*examine)(struct stored_product *product);
    /* `fd` will take the tiles. */
    int (*open)(struct stored_product *product, int *fd);
    int (*verify)(struct stored_product *product, const struct stored_tiles *stored);
    /* The last step before the first tile. */
    bool (*prepare)(struct stored_product *product);
    /* Optional, before the first tile of a fresh run: follows a change of the plan's tiles.  NULL:
     * they cannot change. */
    int (*replan)(struct stored_product *product);
    /* What `verify` will need of a tile that has just been stored.  For any thread. */
    uint64_t (*summarize)(const struct stored_product *product, uint64_t idx);
    int (*read_back)(struct stored_product *product); /* NULL: `publish` notices damage itself */
    int (*publish)(struct stored_product *product);
    void (*close)(struct stored_product *product);

    /* The start of the last line on stdout, and optionally further keys of the JSON result. */
    void (*print)(const struct stored_product *product, const char *output);
    void (*print_json)(const struct stored_product *product, struct json_writer *json);
};

struct file_op {
    /* Arranges the views, and sets the block and the result's shape.  Do the shapes match? */
    bool (*fit)(struct operands *operands, const struct matmul_request *request);
    const char *shape_rule;
    /* Optional: the limits beyond block_ok. */
    bool (*check)(const struct operands *operands, struct failure *failure);

    /* By an axis of A's view and one of B's, where 0 is the rows: it pairs them by position. */
    bool pairs_axes[2][2];
    bool compares_rows;   /* so the inputs are records rather than plain matrices */
    bool blas_transposes; /* instead of the reader, so that X'X has equal panels on both sides */

    /* Sets the operation's callbacks and keys for A and B. */
    void (*connect)(struct stored_product *product);
    const struct result_op *result;
};

extern const struct file_op file_op_product, file_op_sum, file_op_search;
extern const struct result_op result_op_matrix, result_op_matches;

#endif
