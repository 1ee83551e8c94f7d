/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROCESS_H
#define CLUSTER_PROCESS_H

/*
 * Process-wide state: the standard streams and signals.
 *
 * SIGINT, SIGTERM and SIGHUP request a stop; a SIGHUP that was ignored at startup (nohup) stays
 * ignored.  Signals within a second of the first count as the same request, because some senders
 * signal twice.  A later one exits immediately with PROCESS_EXIT_FORCED.
 *
 * SIGUSR2 requests a stop too, but never forces the exit.  It is for a parent that passes on a
 * request, and cannot know whether this process has already received it.
 */

#include <cluster/proto/body.h>

#include <stdbool.h>

enum { PROCESS_EXIT_DATA = 2, PROCESS_EXIT_STOPPED = 4, PROCESS_EXIT_FORCED = 7 };

/* Call first in main.  Closed standard streams are reopened read-only on /dev/null, so that output
 * fails instead of going to the first file or socket opened.  A broken pipe or the file size limit
 * becomes a write error.  If a mapped data file is truncated, the process reports it and exits
 * with PROCESS_EXIT_DATA. */
void process_init(void);

/* Reports that a data file was modified while in use, and exits with PROCESS_EXIT_DATA.  Any thread
 * may call it. */
_Noreturn void process_exit_for_changed_data(const char *path);

/* From now on, where the process would exit with PROCESS_EXIT_DATA, it runs its program again with
 * these arguments, under the same process ID.  They must stay valid until exit. */
void process_allow_restart(char *const *argv);

/* Does that now, from any thread or signal handler.  It returns if a restart is not allowed or has
 * failed, or if a stop has been requested. */
void process_restart(void);

/* From now on a stop request is recorded and `notice` is written to stderr.  The notice includes
 * its newline and must stay valid until exit; NULL writes nothing. */
void process_defer_stop(const char *notice);

/* From now on a stop request writes `notice` and exits with PROCESS_EXIT_STOPPED.  For work that
 * needs no cleanup and does not poll for requests. */
void process_exit_on_stop(const char *notice);

/* `given`, or if that is NULL, the host name and the process ID. */
void process_choose_name(char out[BODY_NAME_MAX], const char *given);

bool process_stop_requested(void);

/* The same, for code that knows nothing of the process. */
const _Atomic bool *process_stop_flag(void);

/* The signal handler calls wake(arg) on a stop request.  One event loop may watch at a time. */
void process_watch_stop(void (*wake)(void *arg), void *arg);

/* Removes the watcher and clears the request.  The handlers stay installed, so that a late signal
 * does not interrupt the final output. */
void process_unwatch_stop(void);

/* These enclose a call in which OpenBLAS maps its buffers.  libnn checks first that they fit, but a
 * different process can take that memory in between, and OpenBLAS then retries for ever.  After a
 * second of CPU time in that state, the process ends with the reason, or restarts if it may. */
void process_watch_mapping(void);
void process_unwatch_mapping(void);

#endif
