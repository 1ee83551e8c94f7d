/* SPDX-License-Identifier: MIT */
#include <coordinator/train/save.h>

#include <inttypes.h>

void save_report(const struct save *save, struct lifecycle *life, enum exit_code end_code)
{
    struct actions *out = life->members.out;

    if (save->outcome == SAVE_DONE)
        actions_event(out, EVENT_CHECKPOINT, "step=%" PRIu64, save->step);
    else if (save->outcome == SAVE_REFUSED || end_code == EXIT_NODES)
        actions_event(out, EVENT_WARNING, "checkpoint=%s step=%" PRIu64 " reason=\"%s\"",
                      save->outcome == SAVE_REFUSED ? "none" : "failed", save->step, save->why);
    else
        lifecycle_finish(life, EXIT_OTHER, save->why);
}
