/* SPDX-License-Identifier: MIT */
#include <coordinator/dispatch/stages.h>

#include <math.h>

bool stages_form_grid(const struct operation *operation)
{
    return operation_shares_panels(operation, BLOCK_A) &&
           operation_shares_panels(operation, BLOCK_B);
}

/* The van der Corput sequence: 0, 1/2, 1/4, 3/4, 1/8 and so on. */
static double scattered(uint64_t band)
{
    double place = 0;

    for (int digit = 1; band > 0; band /= 2, digit++)
        place += ldexp((double)(band % 2), -digit);
    return place;
}

struct stages stages_of(const struct operation *operation, uint64_t idx)
{
    struct stages stages = {.tile = 0};

    if (stages_form_grid(operation)) {
        const struct tile tile = operation_tile(operation, idx);
        const uint64_t row = tile.first / operation->tiling.m;
        const uint64_t column = tile.first_column / operation->tiling.n;

        /* Equally many rows and columns complete the most tiles for their bytes. */
        stages.bands[BLOCK_A] = scattered(row) * (double)operation->block.m;
        stages.bands[BLOCK_B] = scattered(column) * (double)operation->block.n;
    } else {
        for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++)
            stages.bands[side] = operation_shares_panels(operation, side) ? 0 : (double)idx;
    }
    stages.tile = fmax(stages.bands[BLOCK_A], stages.bands[BLOCK_B]);
    return stages;
}
