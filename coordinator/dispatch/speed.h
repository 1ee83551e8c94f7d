/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DISPATCH_SPEED_H
#define COORDINATOR_DISPATCH_SPEED_H

/* Measured rates: of a thread in block_cost per ns, and of the network in bytes per ns. */

#include <cluster/proto/ops/op.h>

struct rate {
    double now, best;
};

void rate_sample(struct rate *rate, double amount, uint64_t taken_ns);

/* Moves it a little toward its best, so that what once seemed slow is eventually tried again. */
void rate_recover(struct rate *rate);

struct speed {
    struct rate blas, inference;
    /* Products of integers can be several times as fast, by a factor that depends on their values
     * and on the CPU.  It is 0 until one has been timed. */
    struct rate integers;
    /* By operation, of a thread that computes on a device.  The times are those of whole slices, so
     * they include the copies over the bus, the launches and the CPU's part. */
    struct rate device[BLOCK_OPS];
    bool has_device;
    bool only_probed; /* no real product of floats has been timed */
};

struct speed speed_from_probe(uint64_t probe_ns);

/* Follows the opening or the loss of the machine's device.  It may be repeated. */
void speed_set_device(struct speed *speed, bool has_device);
bool speed_uses_device(const struct speed *speed, const struct block *block);

void speed_sample(struct speed *speed, const struct block *block, uint64_t taken_ns);
void speed_recover(struct speed *speed);
double speed_for(const struct speed *speed, const struct block *block);

/* Whether speed_for a product or search rests on no more than the probe. */
bool speed_is_only_probed(const struct speed *speed, const struct block *block);

/* Whether that is only the guess for a device, which may be a hundred times too low. */
bool speed_has_untimed_device(const struct speed *speed, const struct block *block);

/* As speed_for, but comparable with that of `other`: if only one of them has timed integers, this
 * machine is taken to gain as much from them as the other one is known to. */
double speed_beside(const struct speed *speed, const struct speed *other,
                    const struct block *block);

#endif
