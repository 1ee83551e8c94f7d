/* SPDX-License-Identifier: MIT */
#ifndef NODE_INVITED_H
#define NODE_INVITED_H

/* `--join -`: a node that gets its job from standard input, and lasts as long as that is open. */

#include <cluster/proto/invitation.h>

/* Reads one line.  From then on the end of the input acts as SIGTERM, and ends the process if that
 * has not done so within 10 s.  false: `why` has one line. */
bool invited_begin(struct invitation *out, char *why, size_t cap);

#endif
