/* SPDX-License-Identifier: MIT */
#ifndef RDT_CORE_CC_CUT_H
#define RDT_CORE_CC_CUT_H

/*
 * When a window is cut for losses, and when that is taken back: one flight cuts once, and a cut
 * whose losses all prove spurious was none.  Only the books: how much is cut, and what the window
 * was before, is for the algorithm to know.
 */

#include <stdbool.h>
#include <stdint.h>

struct cc_loss;
struct cc_spurious;

struct cc_cut {
    bool has_cut;
    uint64_t at_ns;      /* packets that left until then do not cut again */
    uint64_t before_ns;  /* the cut before that; 0: none */
    uint64_t undo_bytes; /* losses behind it that have not proven spurious; 0: no way back */
};

/* Had this packet left before the last cut? */
static inline bool cc_cut_covers(const struct cc_cut *cut, uint64_t sent_ns)
{
    return cut->has_cut && sent_ns <= cut->at_ns;
}

/* true: cut now.  A mark is a loss of 0 bytes, and nothing takes back a cut for it. */
bool cc_cut_on_loss(struct cc_cut *cut, const struct cc_loss *loss);

/* true: the last cut was for nothing; undo it. */
bool cc_cut_on_spurious(struct cc_cut *cut, const struct cc_spurious *spurious);

/* The window has collapsed: the losses that will be found have been paid for. */
void cc_cut_on_collapse(struct cc_cut *cut, uint64_t now_ns);

#endif
