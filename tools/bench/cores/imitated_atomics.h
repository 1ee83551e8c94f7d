/* SPDX-License-Identifier: MIT */
#ifndef TOOLS_BENCH_CORES_IMITATED_ATOMICS_H
#define TOOLS_BENCH_CORES_IMITATED_ATOMICS_H

/*
 * Included before the source of the thread pool.  Each atomic operation first lets the threads
 * with earlier clocks catch up, and pays for its cache line.
 * Only one thread really runs at a time, so no memory order is needed.
 */

#include <stdatomic.h>

/* Returns its argument. */
void *imitated_access(const volatile void *address);

#define IMITATED(object) ((__typeof__(object))imitated_access(object))

#undef atomic_load
#undef atomic_store
#undef atomic_exchange
#undef atomic_fetch_add
#undef atomic_fetch_sub
#undef atomic_fetch_or
#undef atomic_fetch_and

#define atomic_load(object) atomic_load_explicit(IMITATED(object), memory_order_relaxed)
#define atomic_store(object, value)                                                                \
    atomic_store_explicit(IMITATED(object), value, memory_order_relaxed)
#define atomic_exchange(object, value)                                                             \
    atomic_exchange_explicit(IMITATED(object), value, memory_order_relaxed)
#define atomic_fetch_add(object, value)                                                            \
    atomic_fetch_add_explicit(IMITATED(object), value, memory_order_relaxed)
#define atomic_fetch_sub(object, value)                                                            \
    atomic_fetch_sub_explicit(IMITATED(object), value, memory_order_relaxed)
#define atomic_fetch_or(object, value)                                                             \
    atomic_fetch_or_explicit(IMITATED(object), value, memory_order_relaxed)
#define atomic_fetch_and(object, value)                                                            \
    atomic_fetch_and_explicit(IMITATED(object), value, memory_order_relaxed)

#endif
