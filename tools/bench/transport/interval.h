/* SPDX-License-Identifier: MIT */
#ifndef BENCH_TRANSPORT_INTERVAL_H
#define BENCH_TRANSPORT_INTERVAL_H

/*
 * Measures a transfer during the --secs seconds from --start on.  On a link that varies, timing
 * from the first byte to the last would give each contender a different stretch, and would leave
 * out a stall at either end.  Only whole messages of --chunk bytes count, also on a stream of
 * bytes.
 *
 * The result is "RECV bytes=.. secs=.. wait=..".  `wait` is the longest time in seconds from one
 * message to the next or to the end.  Without any message, it is the whole time.
 */

#include "args.h"

/* Sleeps until --start, if that is given.  Ends the program if it has passed. */
void interval_await(const struct args *args);

/* Starts a thread that calls interval_finish when the time is over. */
void interval_open(const struct args *args);

void interval_count(uint64_t len);

/* Prints the result, and ends the program. */
__attribute__((noreturn)) void interval_finish(void);

#endif
