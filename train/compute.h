/* SPDX-License-Identifier: MIT */
#ifndef TRAIN_COMPUTE_H
#define TRAIN_COMPUTE_H

/*
 * A crew: threads that do one piece of work together.  Whoever calls crew_run is hand 0, so a crew
 * of one has no thread of its own.
 */

#include <stdint.h>

enum { CREW_MAX = 256 };

struct crew; /* opaque */

/* hands: 1 ... CREW_MAX.  `start` is called once by every thread the crew makes.  Returns 0, or -1
 * when memory or threads are out. */
int crew_open(struct crew **out, uint32_t hands, void (*start)(void));
void crew_free(struct crew *crew);

/* work(arg, hand) on every hand at once; returns when all have returned. */
void crew_run(struct crew *crew, void (*work)(void *arg, uint32_t hand), void *arg);

/*
 * Work sharing inside crew_run.  A thread with nothing left to do calls crew_help, which runs parts
 * of others' loops until all threads have called it.  Either all do, or none.
 */
void crew_help(struct crew *crew);

/* The caller, and its fair share of the threads that are in crew_help or have yet to start. */
uint32_t crew_available(const struct crew *crew);

/* Calls fn for every part, on the calling thread and on helpers; returns when all calls have. */
void crew_share(struct crew *crew, uint32_t parts,
                void (*fn)(void *arg, uint32_t part, uint32_t hand), void *arg);

#endif
