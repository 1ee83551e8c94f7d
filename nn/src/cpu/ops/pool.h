/* SPDX-License-Identifier: MIT */
#ifndef NN_SRC_POOL_H
#define NN_SRC_POOL_H

/* Up to so many samples do not fill a vector, so a pool takes so many channels at once. */
enum { POOL_FEW_SAMPLES = 3, POOL_CHANNELS = 8 };

#endif
