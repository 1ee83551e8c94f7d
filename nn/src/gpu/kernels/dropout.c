/* SPDX-License-Identifier: MIT */
/* Dropout, as in formulas/dropout.h.  The backward pass draws the mask again instead of reading it.
 */
#include "activations.h"
#include "dropout_jobs.h"

#include "../../formulas/philox.h"

KERNEL(drop_values, dropout_job, ELEMENT_THREADS, 4)
{
    const uint32_t idx = BLOCK_X * ELEMENT_THREADS + THREAD, columns = job.columns.by;
    const uint32_t group = quotient(idx, job.columns), column = idx - group * columns;
    const uint32_t first = group * DROPOUT_VALUES;
    GLOBAL const struct step_header *header = (GLOBAL const void *)(memory + job.header);
    GLOBAL const uint64_t *ids = (GLOBAL const void *)(memory + job.ids);
    uint32_t key[PHILOX_WORDS], words[DROPOUT_VALUES];
    float x[DROPOUT_VALUES];

    if (first >= job.values)
        return;
    EACH_INDEX (i, DROPOUT_VALUES)
        x[i] = first + i < job.values ? memory[job.x + (first + i) * columns + column] : 0.0f;
    philox(job.seed, ids[column], job.purpose | header->step, key);
    EACH_INDEX (k, DROPOUT_VALUES / PHILOX_WORDS) {
        philox((uint64_t)key[1] << 32 | key[0], first / PHILOX_WORDS + k, job.layer,
               &words[k * PHILOX_WORDS]);
    }
    EACH_INDEX (i, DROPOUT_VALUES) {
        const float mask = words[i] < job.limit ? 0.0f : job.scale;

        if (first + i < job.values)
            store_gradient(memory, job.to, (first + i) * columns + column, x[i] * mask);
    }
}
