/* SPDX-License-Identifier: MIT */
#ifndef LIB_ASSEMBLY_H
#define LIB_ASSEMBLY_H

/*
 * Completes calls whose parts run on different members (stripes.h), in the order of the calls.
 * Starts zeroed.  The caller provides the lock.
 */

#include "request.h"

struct assembly {
    struct requests pending;
    struct failure failure; /* the first of any member */
    bool has_failed_call;   /* then all later ones fail too */
};

/* Gives the whole a part for the first stripe, and for each other one that has a share of its call.
 * Sets the thread's error message. */
int assembly_split(struct gradwire_request *whole, const struct shares *shares);

/* Takes a reference to the whole, whose parts have been submitted. */
void assembly_add(struct assembly *assembly, struct gradwire_request *whole);

bool assembly_are_parts_done(const struct gradwire_request *whole);

/* Passes the results and the completions of parts on to their wholes. */
void assembly_collect(struct assembly *assembly);

#endif
