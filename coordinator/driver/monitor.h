/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_DRIVER_MONITOR_H
#define COORDINATOR_DRIVER_MONITOR_H

/* Keeps the status model of a job up to date, and carries out `stop` and `drain`.  For the event
 * loop's thread.  Events, inputs, turns and monitor_close accept a NULL monitor. */

#include <cluster/runtime/meter.h>
#include <coordinator/job/lifecycle.h>
#include <coordinator/status/board.h>

struct monitor;

/* `dir` must exist, or be NULL; the logs that it holds are read.  NULL: with errno. */
struct monitor *monitor_open(const char *dir);

/* For `serve`, which computes on this many threads itself: also creates `dir`, unless it is NULL,
 * and listens there.  0, or an exit code with one line in `why`; close it either way. */
int monitor_open_service(struct monitor **out, const char *dir, uint32_t threads, char *why,
                         size_t cap);

/* For `matmul`, which is shown under `name`.  `threads` is 0 if only nodes compute.  NULL: with
 * errno. */
struct monitor *monitor_open_product(const char *dir, const char *name, uint32_t threads);

/* As control_socket_open. */
const char *monitor_listen(struct monitor *monitor, char *why, size_t cap);

/* For a job under the gradwire command: writes the absolute path of the directory, if there is one,
 * and a zero byte to `fd`, and closes that.  false: with errno. */
bool monitor_announce(struct monitor *monitor, int fd, bool has_ticket);

struct status_board *monitor_board(struct monitor *monitor);

void monitor_event(struct monitor *monitor, const struct event *event);
void monitor_record(struct monitor *monitor, const struct record *record);
void monitor_product(struct monitor *monitor, const struct product_status *product);

/* After the lifecycle has taken the input. */
void monitor_input(struct monitor *monitor, struct lifecycle *life, const struct input *input);

/* A few times a second.  A dispatcher calls both, with its own work and finished operations. */
void monitor_turn(struct monitor *monitor, struct lifecycle *life, uint64_t now_ns);
void monitor_service_turn(struct monitor *monitor, struct meter *meter, double file_share,
                          uint64_t operations, const struct rdt_endpoint *ep, uint64_t now_ns);

/* Whether the status shows this member as connected. */
bool monitor_lists(const struct member *member);

/* Both set the final state by the exit code; the second also writes status.json. */
void monitor_set_outcome(struct monitor *monitor, int code);
void monitor_end(struct monitor *monitor, int code);
void monitor_close(struct monitor *monitor);

#endif
