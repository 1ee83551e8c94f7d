/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_FINISHED_H
#define COORDINATOR_STORE_FINISHED_H

#include <stdbool.h>
#include <stdint.h>

/* Whether summary.json and run.jsonl agree that the run in this directory is done, after `steps`.
 */
bool run_is_finished(const char *dir, uint64_t *steps);

#endif
