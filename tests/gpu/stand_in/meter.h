/* SPDX-License-Identifier: MIT */
#ifndef TESTS_GPU_METER_H
#define TESTS_GPU_METER_H

/*
 * What a process asks of its cards, and the CPU time that it spends outside the stand-in.  The
 * meter also knows whether the cards take no time.  docs/testing.md shows how to use both.
 */
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* For a program that has loaded the stand-in, as through Python's ctypes.  Call them while no work
 * is queued.  The text is that of STAND_IN_COUNTS, and lasts until the next call. */
__attribute__((visibility("default"))) void stand_in_take_no_time(bool takes_no_time);
__attribute__((visibility("default"))) const char *stand_in_counts(void);

/* The driver calls the rest under its lock. */
void meter_start(void);
void meter_count_launch(void);
void meter_count_copy(size_t len, bool is_download);
void meter_count_wait(void);

/* Of the work that is queued now.  It needs no lock. */
bool meter_takes_no_time(void);

/* The calling thread's time between these is the card's, and not the host's. */
void meter_pause(void);
void meter_resume(void);

#endif
