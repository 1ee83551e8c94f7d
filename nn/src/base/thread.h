/* SPDX-License-Identifier: MIT */
#ifndef NN_THREAD_H
#define NN_THREAD_H

#include <stdbool.h>

/* Sets whether the calling thread flushes denormals to zero, and returns the previous setting.
 * Training flushes them for speed; matmul keeps them, as NumPy does. */
bool thread_flush_denormals(bool flush);

#endif
