/* SPDX-License-Identifier: MIT */

/*
 * One cut a flight, and its way back; see cc_cut.h.
 */

#include "cc_cut.h"

#include "cc.h"

bool cc_cut_on_loss(struct cc_cut *cut, const struct cc_loss *loss)
{
    if (cc_cut_covers(cut, loss->lost_sent_ns)) {
        if (loss->lost_bytes == 0)
            cut->undo_bytes = 0; /* whatever the losses were, a queue was full */
        else if (cut->undo_bytes > 0)
            cut->undo_bytes += loss->lost_bytes;
        return false;
    }
    cut->undo_bytes = loss->lost_bytes;
    cut->before_ns = cut->has_cut ? cut->at_ns : 0;
    cut->at_ns = loss->now_ns;
    cut->has_cut = true;
    return true;
}

bool cc_cut_on_spurious(struct cc_cut *cut, const struct cc_spurious *spurious)
{
    if (cut->undo_bytes == 0 || !cc_cut_covers(cut, spurious->sent_ns) ||
        spurious->sent_ns <= cut->before_ns)
        return false;
    cut->undo_bytes -= cc_least(cut->undo_bytes, spurious->bytes);
    if (cut->undo_bytes > 0)
        return false;
    cut->at_ns = cut->before_ns;
    cut->has_cut = cut->before_ns > 0;
    return true;
}

void cc_cut_on_collapse(struct cc_cut *cut, uint64_t now_ns)
{
    cut->undo_bytes = 0;
    cut->at_ns = now_ns;
    cut->has_cut = true;
}
