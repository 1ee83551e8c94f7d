/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MATMUL_OPERANDS_H
#define COORDINATOR_MATMUL_OPERANDS_H

/* The files of `matmul`: turns vectors and matrices into two matrices that fit the operation, by
 * NumPy's rules, and gives the result NumPy's shape. */

#include <nn/data.h>

/* Zero it first, and close it even after a failure. */
struct operands {
    const char *paths[2]; /* borrowed */
    struct nn_operand files[2];
    struct nn_matrix a, b; /* as the operation takes them; no data before operands_read */
    uint32_t result_rank;
    bool rounded; /* an integer operand has values that float32 may not hold */
    struct nn_notes notes;
};

/* Works out the shapes without reading the elements of a .npy file. */
int operands_open(struct operands *operands, const char *a, const char *b, bool multiplies,
                  struct nn_error *error);
void operands_close(struct operands *operands);

int operands_read(struct operands *operands, struct nn_error *error);

/* CSV if the name ends in .csv, else .npy. */
int operands_write_result(const struct operands *operands, const char *path,
                          const struct nn_matrix *c, struct nn_error *error);

/* Would integer arithmetic have been exact where float32 may not be? */
bool operands_lost_digits(const struct operands *operands, const struct nn_matrix *c);

#endif
