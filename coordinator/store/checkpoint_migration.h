/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_CHECKPOINT_MIGRATION_H
#define COORDINATOR_STORE_CHECKPOINT_MIGRATION_H

/* The text of a checkpoint's state.json in any format. */

#include <coordinator/store/checkpoint_state.h>

/* 0: its number is invalid. */
uint32_t checkpoint_migration_format(const char *text);

/* Turns an older text into one that checkpoint_state_parse takes.  A damaged one stays invalid.
 * The fingerprint of a different release becomes 0. */
void checkpoint_migration_upgrade(char text[CHECKPOINT_TEXT_MAX]);

#endif
