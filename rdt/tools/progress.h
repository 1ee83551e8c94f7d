/* SPDX-License-Identifier: MIT */
#ifndef RDT_TOOLS_PROGRESS_H
#define RDT_TOOLS_PROGRESS_H

/* rdt-cat's progress line on standard error. */

#include <stdbool.h>
#include <stdint.h>

enum { PROGRESS_INTERVAL_NS = 200000000 };

struct progress {
    uint64_t sent_bytes;
    uint64_t received_bytes;
    uint64_t input_bytes; /* 0: unknown */
    double start_s;
    double drawn_s;
};

void progress_start(struct progress *p);

/* Redraws at most once per interval.  The last call always draws, and ends the line. */
void progress_draw(struct progress *p, bool is_last);

#endif
