/* SPDX-License-Identifier: MIT */
/* The public form of the generator. */
#include "../formulas/philox.h"

#include "nn/nn.h"

void nn_philox(uint64_t key, uint64_t counter_low, uint64_t counter_high, uint32_t out[4])
{
    philox(key, counter_low, counter_high, out);
}
