/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CC_LAN_H
#define RDT_CORE_CC_LAN_H

/*
 * State of RDT_CC_LAN, kept inside struct cc.  Nobody but cc_lan.c looks into it; the idea and the
 * numbers are explained there.
 */

#include "cc_cut.h"

struct cc_lan {
    bool filled; /* something has been lost: the window grows slowly from here on */
    uint64_t window_bytes;
    struct cc_cut cut;
    uint64_t undo_window_bytes; /* before the last reduction, as undo_filled */
    bool undo_filled;
};

#endif
