/* SPDX-License-Identifier: MIT */
#include <node/matmul/device_share.h>

#include <math.h>

/* A speed falls only by steps, since a driver stalls for seconds when it compiles for a new shape.
 */
static const double decline = 0.7;

/* A side without work seems to get faster, so that it is measured again in the end. */
static const double recovery = 1.02;

double device_share_of(const struct device_share *share)
{
    const double cpu = share->speeds[SHARE_CPU], device = share->speeds[SHARE_DEVICE];

    return device / (cpu + device);
}

void device_share_sample(struct device_share *share, const double costs[SHARE_SIDES],
                         const uint64_t taken_ns[SHARE_SIDES])
{
    for (int side = 0; side < SHARE_SIDES; side++) {
        double *speed = &share->speeds[side];

        if (costs[side] > 0)
            *speed = fmax(costs[side] / (1 + (double)taken_ns[side]), *speed * decline);
        else
            *speed *= recovery;
    }
}
