/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_MEMBERSHIP_INSPECTION_H
#define COORDINATOR_MEMBERSHIP_INSPECTION_H

/* The coordinator's side of `gradwire-node --doctor`.  Such a peer has an entry in the table of
 * members, but no name, and the job never hears of it. */

#include <coordinator/membership/members.h>

enum { INSPECTIONS_MAX = 4 }; /* at a time */

/* Answers INSPECT.  true: the caller adds the job's WELCOME. */
bool inspection_begin(struct members *members, struct member *peer, const struct input *input,
                      bool job_is_running);

/* For a peer in MEMBER_INSPECTING.  Anything but a PROBE within the limits ends the connection. */
void inspection_on_message(struct members *members, struct member *peer, const struct input *input);

#endif
