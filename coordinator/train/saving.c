/* SPDX-License-Identifier: MIT */

/* When a checkpoint is kept.  While one is on its way the next commit waits: it would change what
 * is being written.  The nodes compute meanwhile. */

#include <coordinator/train/state.h>

#include <cluster/util/text.h>

#include <assert.h>
#include <inttypes.h>

struct save *coord_save(struct coord *coord, void *job)
{
    return job == &coord->save ? &coord->save : NULL;
}

static void keep(struct coord *coord)
{
    if (!coord->config.keeps || coord->step == coord->kept)
        return;
    assert(!coord->saving);
    assert(!coord->committing);
    coord->kept = coord->step;
    coord->saving = true;
    coord->save_record = (struct record){.kind = RECORD_SAVE, .step = coord->step};
    actions_add(coord->out, ACT_RECORD)->record = &coord->save_record;
    coord->save = (struct save){.step = coord->step,
                                .evaluated = coord->evaluated,
                                .weights = coord->weights[coord->step % 2],
                                .optimizer = committer_state(coord->committer),
                                .best = coord->best.state};
    if (coord->best.state.step > 0)
        coord->save.best_weights = coord_result(coord);
    actions_add(coord->out, ACT_COMPUTE)->job = &coord->save;
}

void saving_after_step(struct coord *coord)
{
    uint32_t every = coord->config.keep_every;

    coord->evaluated = false;
    if (every > 0 && coord->step % every == 0 && coord->step < coord->steps)
        keep(coord);
}

void saving_at_end(struct coord *coord)
{
    keep(coord);
}

static void failed(struct coord *coord, const char *why)
{
    if (coord->phase != PHASE_END) {
        coord_finish(coord, EXIT_OTHER, why);
        return;
    }
    if (coord->code == EXIT_STOPPED) { /* which says that there is a checkpoint */
        coord->code = EXIT_OTHER;
        text_format(coord->text, sizeof coord->text, "%s", why);
        return;
    }
    text_format(coord_event(coord)->text, ACTION_TEXT_MAX,
                "warning checkpoint=failed step=%" PRIu64 " reason=\"%s\"", coord->save.step, why);
}

void saving_done(struct coord *coord)
{
    const struct save *save = &coord->save;

    assert(coord->saving);
    coord->saving = false;
    switch (save->outcome) {
    case SAVE_DONE:
        text_format(coord_event(coord)->text, ACTION_TEXT_MAX, "checkpoint step=%" PRIu64,
                    save->step);
        break;
    case SAVE_REFUSED:
        text_format(coord_event(coord)->text, ACTION_TEXT_MAX,
                    "warning checkpoint=none step=%" PRIu64 " reason=\"%s\"", save->step,
                    save->why);
        break;
    case SAVE_FAILED:
        failed(coord, save->why);
        break;
    }
}
