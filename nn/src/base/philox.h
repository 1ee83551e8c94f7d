/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_PHILOX_H
#define NN_SRC_PHILOX_H

/* The constants of Philox4x32-10, for nn_philox and its vector form in kernels/masks.c. */
#include <stdint.h>

enum { PHILOX_ROUNDS = 10 };

static const uint32_t philox_multiplier[2] = {0xD2511F53u, 0xCD9E8D57u};
static const uint32_t philox_weyl[2] = {0x9E3779B9u, 0xBB67AE85u};

#endif
