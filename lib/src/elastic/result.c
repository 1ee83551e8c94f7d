/* SPDX-License-Identifier: MIT */
#include "result.h"

#include "task.h"

#include <inttypes.h>

static enum trainer_result end(struct trainer *t, struct gradwire_task *task, bool is_finished)
{
    const struct participant *p = t->participant;

    if (is_finished && history_equal(p->log.end, p->result.history))
        return task_give(task, GRADWIRE_TASK_DONE, NULL);
    failure_set(&t->failure, GRADWIRE_ESTOPPED,
                "the run has finished without this member, which is at step %" PRIu64
                "; the main member has the result",
                progress_steps(&t->progress, 0));
    return TRAINER_FAILED;
}

enum trainer_result result_next(struct trainer *t, struct gradwire_task *task)
{
    struct participant *p = t->participant;
    const bool is_finished =
        t->goal == GOAL_FINISH && t->rounds.unsent + t->rounds.offered == 0 && !p->has_offer;

    if (p->is_released)
        return end(t, task, is_finished);
    if (!history_equal(t->saved_history, p->log.end))
        t->saving = SAVING_NOT_DONE;
    if (is_finished && (p->must_save || t->is_alone) && t->saving == SAVING_NOT_DONE) {
        t->saved_history = p->log.end;
        if (t->can_save)
            return task_give(task, (enum gradwire_task_kind)GRADWIRE_TASK_SAVE_RESULT, NULL);
        t->saving = SAVING_DONE;
    }
    if (!t->is_alone)
        return TRAINER_WAIT;
    p->is_released = p->is_main = true;
    p->result = (struct elastic_result){.history = p->log.end,
                                        .is_saved = t->can_save && t->saving == SAVING_DONE};
    return end(t, task, is_finished);
}

void result_take(struct trainer *t, const struct gradwire_task *task)
{
    t->saving = task->state_len > 0 ? SAVING_DONE : SAVING_FAILED;
}
