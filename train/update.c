/* SPDX-License-Identifier: MIT */
#include <train/update.h>

#include <cluster/threads/thread_system.h>
#include <nn/internal/shared_update.h>

#include <stdatomic.h>

enum { PART_FLOATS_MIN = 8192 }; /* fewer are updated sooner than handed to another thread */

struct update_job {
    const struct nn_model *model;
    struct nn_optim optim;
    struct nn_update update;
    bool saves_weights;
    atomic_bool has_failed;
};

static void update_part(void *arg, uint32_t part, uint32_t thread)
{
    struct update_job *job = arg;
    struct nn_optim optim = job->optim;

    (void)thread;
    optim.part = part;
    if (!job->saves_weights)
        nn_optim_apply_clipped(&optim, job->model, &job->update);
    else if (!nn_optim_try(&optim, job->model, &job->update))
        job->has_failed = true;
}

static bool run_update(struct leaves *leaves, struct update_job *job)
{
    struct step_threads *threads = leaves_threads(leaves);
    const uint64_t started_ns = thread_clock_ns();

    job->model = leaves_config(leaves)->model;
    job->update.clip =
        nn_optim_clip_shared(&job->optim, job->model, &job->update, &threads->for_nn);
    job->optim.parts =
        step_threads_parts(threads, nn_model_parameters(job->model), PART_FLOATS_MIN);
    thread_pool_run(threads->pool, job->optim.parts, update_part, job);
    step_threads_charge(threads, started_ns);
    return !job->has_failed;
}

void update_apply(struct leaves *leaves, const struct nn_optim *optim, struct nn_update update)
{
    run_update(leaves, &(struct update_job){.optim = *optim, .update = update});
}

bool update_try(struct leaves *leaves, const struct nn_optim *optim, struct nn_update update)
{
    return run_update(
        leaves, &(struct update_job){.optim = *optim, .update = update, .saves_weights = true});
}
