/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_STORE_STORED_RUN_H
#define COORDINATOR_STORE_STORED_RUN_H

/* What became of the training run in a directory.  Reading it changes nothing there. */

#include <stdbool.h>

enum stored_run_state {
    STORED_RUN_NONE,    /* no training run has begun there */
    STORED_RUN_LIVE,    /* a coordinator holds its lock */
    STORED_RUN_CRASHED, /* it has saved no model */
    STORED_RUN_STOPPED, /* it has saved a model, and a checkpoint that is at least as new */
    STORED_RUN_FAILED,  /* it has saved a model without such a checkpoint, as after a NaN */
    STORED_RUN_FINISHED
};

struct stored_run {
    enum stored_run_state state;
    bool has_checkpoint;
    bool is_damaged; /* with STORED_RUN_NONE: a run began here, but its logs are missing or empty */
    bool may_be_live; /* the file system has no locks */
};

struct stored_run stored_run_read(const char *dir);

/* Whether it has crashed or was stopped. */
bool stored_run_is_unfinished(const struct stored_run *run);

#endif
