/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_STOP_H
#define CLUSTER_STOP_H

/*
 * SIGINT, SIGTERM and SIGHUP as a request to stop.  They belong to the process: one loop at a time
 * watches.  What comes within a second of the first is the same request, for many a sender sends
 * twice; a later one ends the process at once with HOST_EXIT_CUT.
 */

/* From here on they count.  May be called again. */
void stop_catch(void);

/* What the first one writes to stderr, in the handler: lines with their ends, borrowed for good.
 * NULL: nothing. */
void stop_says(const char *line);

/* Until stop_says the first one ends the process at once, with this line and HOST_EXIT_STOPPED: for
 * work that leaves nothing behind. */
void stop_ends(const char *line);

/* `wake` is called in the handler, with its argument, until stop_forget. */
void stop_wakes(void (*wake)(void *arg), void *arg);

/* How many requests have come: 0 or 1. */
int stop_count(void);

/* Counts anew.  The handlers stay: until the process ends a late signal must not cut off its last
 * words. */
void stop_forget(void);

#endif
