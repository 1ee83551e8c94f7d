/* SPDX-License-Identifier: MIT */
/* The kernels of a batch norm in training, for short and for long rows. */
#include "batch_norm_rows.h"

KERNEL(short_norm_forward, batch_norm_job, NORM_THREADS, 4)
{
    norm_rows_forward(memory, shared, job, NORM_SHORT_TEAM);
}

KERNEL(long_norm_forward, batch_norm_job, NORM_THREADS, 4)
{
    norm_rows_forward(memory, shared, job, NORM_THREADS);
}

KERNEL(short_norm_backward, batch_norm_job, NORM_THREADS, 4)
{
    norm_rows_backward(memory, shared, job, NORM_SHORT_TEAM);
}

KERNEL(long_norm_backward, batch_norm_job, NORM_THREADS, 4)
{
    norm_rows_backward(memory, shared, job, NORM_THREADS);
}
