/* SPDX-License-Identifier: MIT */
#ifndef TESTS_DEVICES_COURSE_H
#define TESTS_DEVICES_COURSE_H

/* A small problem, and one course through every kind of work that a replica does. */

#include <tests/train/problem.h>

/* An epoch has four steps, of which the last is short.  `workers`: as in struct schedule. */
struct problem *course_problem(uint32_t workers);

/* For one thread, with the training samples as test samples too. */
struct replica_config course_config(const struct problem *problem, const char *device);

/* Has the initial weights.  Its device is not open yet. */
struct replica *course_open(const struct replica_config *config);

/* Likewise, with the device open. */
struct replica *course_replica(const struct problem *problem, const char *device);

/* Takes steps first ... end - 1 as a node without peers does, until one is not finite.  Returns a
 * hash of all that a node would report about them. */
uint64_t course_steps(struct replica *replica, uint64_t first, uint64_t end);

/* Returns a hash of all results, and of the final state. */
uint64_t course_run(struct replica *replica);

/* The course on the CPU. */
uint64_t course_expected(const struct problem *problem);

/* Takes all notices.  Returns the only warning among them, or "". */
const char *course_warning(struct replica *replica);

#endif
