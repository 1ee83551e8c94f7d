/* SPDX-License-Identifier: MIT */
#ifndef NETEM_PREDICT_H
#define NETEM_PREDICT_H

/* Runs packets through the link model in simulated time, as the reference for `compare`. */

#include <rdt/link.h>

/* Reads a line "SEND_NS LENGTH" for each packet from standard input, in order, and prints a line
 * "NUMBER ARRIVAL_NS" for each that passes `up` and then `down` undamaged.  `down` may be NULL.
 * Returns false at a line that it cannot read. */
bool predict(struct rdt_link *up, struct rdt_link *down);

#endif
