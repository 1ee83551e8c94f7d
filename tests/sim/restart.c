/* SPDX-License-Identifier: MIT */

/* The coordinator is killed in mid-run, and another process goes on from its log and newest
 * checkpoint: what session.c does with files, this does with memory. */

#include "state.h"

#include <coordinator/train/save.h>

#include <stdlib.h>
#include <string.h>

static size_t optimizer_floats(const struct world *world)
{
    const struct coord_config *coord = &world->problem->coord;

    return nn_model_parameters(coord->model) * nn_optim_vectors(&coord->optim);
}

static float *copy(const float *floats, size_t count)
{
    float *out = nn_floats(count + 1);

    if (!out)
        abort();
    memcpy(out, floats, count * sizeof *out);
    return out;
}

static void save_checkpoint(void *context, struct save *save)
{
    struct world *world = context;
    struct checkpoint *kept = &world->checkpoint;

    restart_close(world);
    kept->step = save->step;
    kept->scores = world->saving;
    kept->weights = copy(save->weights, nn_model_parameters(world->problem->coord.model));
    kept->optimizer = copy(save->optimizer, optimizer_floats(world));
    kept->workers = save->workers;
    kept->workers.data = save->workers.rows > 0
                             ? copy(save->workers.data, save->workers.rows * save->workers.cols)
                             : NULL;
    if (save->best_weights)
        kept->best_weights = copy(save->best_weights, nn_model_parameters(world->problem->model));
    save->outcome = SAVE_DONE;
    world->tally->checkpoints++;
}

void restart_close(struct world *world)
{
    nn_floats_free(world->checkpoint.weights);
    nn_floats_free(world->checkpoint.workers.data);
    nn_floats_free(world->checkpoint.optimizer);
    nn_floats_free(world->checkpoint.best_weights);
    memset(&world->checkpoint, 0, sizeof world->checkpoint);
}

void restart_apply(struct world *world)
{
    const struct plan_restart *plan = &world->plan->restart;

    if (world->back_at || plan->step == 0 || world->furthest < plan->step ||
        !machine_is_alive(world->coordinator))
        return;
    if (world->crash_at == 0)
        world->crash_at = world->now + plan->delay_ns;
    if (world->now < world->crash_at)
        return;
    world->back_at = world->now + plan->down_ns + 1; /* this turn is over */
    verdict_on_event(world->coordinator, &(struct event){.text = "kill"}, world->now);
    machine_close(world->coordinator);
}

void restart_config(struct world *world, struct coord_config *config)
{
    const struct checkpoint *kept = &world->checkpoint;

    config->save =
        world->plan->restart.step > 0 || world->plan->end == PLAN_STOP ? save_checkpoint : NULL;
    config->save_context = world;
    config->save_every = world->plan->restart.keep_every;
    if (world->coordinator->restarts == 0)
        return;
    config->lifecycle.members.run_id++;
    config->lifecycle.nodes = world->plan->min_nodes;
    config->step = kept->step;
    config->scores = kept->scores;
    config->start_weights = kept->weights;
    config->start_optimizer = kept->optimizer;
    config->start_best_weights = kept->best_weights;
    config->start_workers = kept->workers;
    if (world->steps > 0)
        config->logged_mode = world->outcome->log[world->steps - 1].note.mode;
    if (kept->step > 0)
        config->start_mode = world->outcome->log[kept->step - 1].note.mode;
    config->resumed = true;
    config->logged_steps = world->steps;
    if (world->steps > kept->step)
        config->logged_ns = world->outcome->steps[world->steps - 1].meter.at_ns -
                            world->outcome->steps[kept->step].meter.at_ns;
    config->logged_hash = world->logged[world->steps];
    config->logged_previous_hash = world->steps > 0 ? world->logged[world->steps - 1] : 0;
    world->evals = kept->scores.last.step / schedule_epoch_steps(&config->schedule);
    world->from_nodes = kept->step == 0 && world->steps > 0;
    world->tally->coordinators_resumed += kept->step > 0;
}
