/* SPDX-License-Identifier: MIT */
#include <coordinator/serve/ops/op.h>

static void *open_sum(const struct call_opening *opening)
{
    call_add_matrix_result(opening);
    call_add_terms(opening);
    return NULL;
}

const struct call_op call_op_sum = {.op = BLOCK_COMBINE, .open = open_sum};
