/* SPDX-License-Identifier: MIT */

/* The coordinator is killed in mid-run, and another process goes on from its newest checkpoint:
 * what session.c does with files, this does with memory. */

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

void restart_save(struct world *world, struct save *save)
{
    struct checkpoint *kept = &world->checkpoint;

    restart_close(world);
    kept->step = save->step;
    kept->evaluated = save->evaluated;
    kept->weights = copy(save->weights, nn_model_parameters(world->problem->coord.model));
    kept->optimizer = copy(save->optimizer, optimizer_floats(world));
    kept->best = save->best;
    if (save->best_weights)
        kept->best_weights = copy(save->best_weights, nn_model_parameters(world->problem->model));
    save->outcome = SAVE_DONE;
    world->tally->checkpoints++;
}

void restart_close(struct world *world)
{
    nn_floats_free(world->checkpoint.weights);
    nn_floats_free(world->checkpoint.optimizer);
    nn_floats_free(world->checkpoint.best_weights);
    memset(&world->checkpoint, 0, sizeof world->checkpoint);
}

void restart_apply(struct world *world)
{
    const struct plan_restart *plan = &world->plan->restart;

    if (world->restarts_coordinator || plan->step == 0 || world->steps < plan->step ||
        !world->coordinator.running || world->coordinator.exited)
        return;
    if (world->crash_at == 0)
        world->crash_at = world->now + plan->delay_ns;
    if (world->now < world->crash_at)
        return;
    world->restarts_coordinator++;
    world->back_at = world->now + plan->down_ns + 1; /* this turn is over */
    world_end_member(world, &world->coordinator);
    coord_free(world->coord);
    world->coord = NULL;
}

/* Evaluations that were recorded when the run was where the checkpoint is. */
static uint64_t evals_at(const struct world *world, const struct checkpoint *kept)
{
    const uint64_t epoch = schedule_epoch_steps(&world->problem->coord.schedule);

    if (!world->problem->coord.test)
        return 0;
    return kept->step / epoch - (kept->step > 0 && kept->step % epoch == 0 && !kept->evaluated);
}

void restart_config(struct world *world, struct coord_config *config)
{
    const struct checkpoint *kept = &world->checkpoint;

    config->keeps = world->plan->restart.step > 0;
    config->keep_every = world->plan->restart.keep_every;
    if (world->restarts_coordinator == 0)
        return;
    config->run_id += world->restarts_coordinator;
    config->nodes = world->plan->min_nodes;
    config->step = kept->step;
    config->evaluated = kept->evaluated;
    config->start_weights = kept->weights;
    config->start_optimizer = kept->optimizer;
    config->start_best = kept->best;
    config->start_best_weights = kept->best_weights;
    world->steps = kept->step;
    world->evals = evals_at(world, kept);
    world->tally->coordinators_resumed += kept->step > 0;
}
