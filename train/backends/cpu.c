/* SPDX-License-Identifier: MIT */
#include <train/backends/cpu.h>

#include <cluster/threads/thread_system.h>
#include <train/update.h>

static void keep_least(double *least, double value)
{
    if (*least <= 0 || value < *least)
        *least = value;
}

static int begin(struct backend *backend, const struct leaves_work *work, float *const *grads)
{
    struct cpu_backend *cpu = (struct cpu_backend *)backend;

    if (leaves_reserve(cpu->leaves, work) < 0)
        return NN_ENOMEM;
    const uint64_t started_ns = thread_clock_ns();

    leaves_begin(cpu->leaves, work, grads);
    cpu->samples =
        leaves_slice(&leaves_config(cpu->leaves)->schedule, work->batch, work->span).count;
    cpu->busy_ns = thread_clock_ns() - started_ns;
    return 0;
}

static void advance(struct backend *backend, size_t first, struct leaves_sum *sums)
{
    struct cpu_backend *cpu = (struct cpu_backend *)backend;
    const uint64_t started_ns = thread_clock_ns();

    leaves_advance(cpu->leaves, first, sums);
    cpu->busy_ns += thread_clock_ns() - started_ns;
    if (first > 0)
        return;
    keep_least(&cpu->speed.sample_ns, (double)cpu->busy_ns / cpu->samples);
    cpu->speed.measured_ns += cpu->busy_ns;
}

/* The CPU gains nothing from knowing later steps, so it takes one. */
static int train(struct backend *backend, const struct series *series, uint32_t *taken)
{
    const struct cpu_backend *cpu = (struct cpu_backend *)backend;
    const struct leaves_config *config = leaves_config(cpu->leaves);
    struct series_step *step = series->steps;
    const struct leaves_work work = {.weights = series->weights,
                                     .step = step->step,
                                     .epoch = step->epoch,
                                     .batch = step->batch,
                                     .span = {0, schedule_pieces(&config->schedule, step->batch)}};

    if (begin(backend, &work, &series->gradient) < 0)
        return NN_ENOMEM;
    advance(backend, 0, &step->sum);
    update_apply(cpu->leaves, &step->optim,
                 (struct nn_update){.step = step->number,
                                    .samples = step->batch.count,
                                    .weights = series->weights,
                                    .grad_sum = series->gradient,
                                    .state = series->state});
    series->tag->id = 0;
    if (series->wants_hashes)
        step->hash = nn_hash64(series->weights, nn_model_parameters(config->model) * sizeof(float));
    *taken = 1;
    return 0;
}

static int evaluate(struct backend *backend, const struct test_work *work)
{
    struct cpu_backend *cpu = (struct cpu_backend *)backend;
    const struct slice samples = test_work_slice(leaves_config(cpu->leaves), work);
    const uint64_t started_ns = thread_clock_ns();

    leaves_evaluate(cpu->leaves, work);
    const uint64_t busy_ns = thread_clock_ns() - started_ns;

    keep_least(&cpu->speed.test_sample_ns, (double)busy_ns / samples.count);
    cpu->speed.measured_ns += busy_ns;
    return 0;
}

static void close_cpu(struct backend *backend)
{
    leaves_free(((struct cpu_backend *)backend)->leaves);
}

int cpu_backend_open(struct cpu_backend *cpu, const struct leaves_config *config,
                     struct nn_error *error)
{
    static const struct backend_type type = {.begin = begin,
                                             .advance = advance,
                                             .train = train,
                                             .evaluate = evaluate,
                                             .close = close_cpu};

    *cpu = (struct cpu_backend){.backend.type = &type};
    return leaves_open(&cpu->leaves, config, error);
}

bool cpu_backend_update(struct cpu_backend *cpu, const struct nn_optim *optim,
                        struct nn_update update)
{
    const uint64_t started_ns = thread_clock_ns();
    const bool is_finite = update_try(cpu->leaves, optim, update);

    keep_least(&cpu->speed.update_ns, (double)(thread_clock_ns() - started_ns));
    return is_finite;
}
