/* SPDX-License-Identifier: MIT */
/* The real thread pool, with atomic operations that the imitated machine sees. */
#include <tools/bench/cores/imitated_atomics.h>

#include <cluster/threads/thread_pool.c> /* NOLINT(bugprone-suspicious-include) */
