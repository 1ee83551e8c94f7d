/* SPDX-License-Identifier: MIT */
#ifndef LIB_INTERRUPTIBLE_H
#define LIB_INTERRUPTIBLE_H

/*
 * The waits of the public functions in a form that lets the caller handle signals.  It is for the
 * Python package of the same release, and is not installed.
 *
 * Those with `wait_ms` return GRADWIRE_PENDING after about that time, and may then be called again.
 */

#include <gradwire/gradwire.h>

#include <stdbool.h>

/* As gradwire_flush, but without an error message. */
GRADWIRE_API int gradwire_await_flush(int64_t timeout_ms, int64_t wait_ms);

/* gradwire_abort consists of the first and the second.  gradwire_close consists of the first, the
 * third and the fourth.  A caller may skip the waits, or give them up. */
GRADWIRE_API int gradwire_await_delivery(struct gradwire_group *group, int64_t wait_ms);
GRADWIRE_API void gradwire_abort_now(struct gradwire_group *group);
GRADWIRE_API int gradwire_await_departure(struct gradwire_group *group, int64_t wait_ms);
GRADWIRE_API void gradwire_close_now(struct gradwire_group *group);

/* While it is set, a member of Elastic or Split leaves as soon as its coordinator or a peer has
 * been silent for a second.  Its calls then return GRADWIRE_ESTOPPED. */
GRADWIRE_API void gradwire_set_interrupted(bool is_set);

/* While this thread has it set, a function of gradwire/cluster.h that would first have to wait for
 * the service returns GRADWIRE_PENDING, and has had no effect. */
GRADWIRE_API void gradwire_cluster_refuse_waits(bool refuses);

#endif
