/* SPDX-License-Identifier: MIT */
/* Hides IORING_FEAT_NO_IOWAIT from the driver, as kernels before Linux 6.15 do. */
#include <liburing.h>

enum { FEATURE_NO_IOWAIT = 1 << 17 };

int real_init(unsigned entries, struct io_uring *ring,
              struct io_uring_params *params) __asm__("__real_io_uring_queue_init_params");
int older_init(unsigned entries, struct io_uring *ring,
               struct io_uring_params *params) __asm__("__wrap_io_uring_queue_init_params");

int older_init(unsigned entries, struct io_uring *ring, struct io_uring_params *params)
{
    const int err = real_init(entries, ring, params);

    if (!err)
        ring->features &= ~(unsigned)FEATURE_NO_IOWAIT;
    return err;
}
