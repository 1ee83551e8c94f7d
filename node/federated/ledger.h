/* SPDX-License-Identifier: MIT */
#ifndef NODE_FEDERATED_LEDGER_H
#define NODE_FEDERATED_LEDGER_H

/*
 * Keeps the sums that a site enters, in all runs, from differing by one site or by a few rows.
 *
 * The state directory has the group of each offered file, and a sketch of each version of it that
 * was summed.  Rows are bound to the group of their file, and to that of every related sketch. They
 * are refused if they are close to any sketch, since the two sums would reveal the difference.
 */

#include <node/federated/row_sketch.h>
#include <node/federated/state_dir.h>

struct ledger {
    struct sketched_rows rows;
    char name[STATE_NAME_MAX];       /* of the offered file's records */
    char group_path[STATE_PATH_MAX]; /* of the record that binds the rows; "": none does */
    bool is_test_close; /* to those of an earlier sum; they are left out of calibration */
    bool is_recorded;

    /* After a failure. */
    struct nn_error error; /* for the node's owner */
    const char *refusal;   /* for the coordinator */
};

/* Once `rows` is set.  Sets offer->site and offer->group to the earlier ones of these rows, or to
 * the node's name and "".  -1: they may enter no sum. */
int ledger_open(struct ledger *ledger, struct offer *offer, const char *node_name);

/* Before the rows enter a sum in this group.  It checks them again, because a different node may
 * have recorded since, and returns once they are on disk. */
int ledger_record(struct ledger *ledger, const struct offer *offer, const char *group);

#endif
