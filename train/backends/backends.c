/* SPDX-License-Identifier: MIT */
#include <train/backends/backends.h>

#include <cluster/util/numbers.h>

#include <stdlib.h>

enum { TEST_LEAVES_PER_THREAD = 8 }; /* between two chances for `auto` to change the back end */

int backends_open(struct backends *backends, const struct device_backend_config *config,
                  struct device_choice choice, struct nn_error *error)
{
    const size_t steps = choice.kind == DEVICE_CPU ? 1 : DEVICE_SERIES_MAX;

    device_use_init(&backends->use, config, choice, &backends->cpu.speed);
    backends->steps = malloc(steps * sizeof *backends->steps);
    if (backends->steps)
        return cpu_backend_open(&backends->cpu, &config->leaves, error);
    *error = (struct nn_error){.text = "not enough memory"};
    return NN_ENOMEM;
}

void backends_close(struct backends *backends)
{
    struct backend *cpu = &backends->cpu.backend;

    device_use_close(&backends->use);
    if (cpu->type)
        cpu->type->close(cpu);
    free(backends->steps);
}

const struct leaves_config *backends_config(const struct backends *backends)
{
    return leaves_config(backends->cpu.leaves);
}

/* What the CPU's threads do around a device's work says nothing about their best number. */
static bool has_device_finished(struct backends *backends, int status)
{
    step_threads_begin_step(leaves_threads(backends->cpu.leaves), 0);
    return device_use_finish(&backends->use, status);
}

int backends_begin(struct backends *backends, const struct leaves_work *work, float *const *grads)
{
    struct backend *device = device_use_for_gradient(&backends->use, work);

    if (device && has_device_finished(backends, device->type->begin(device, work, grads))) {
        backends->begun = device;
        return 0;
    }
    backends->begun = &backends->cpu.backend;
    return backends->begun->type->begin(backends->begun, work, grads);
}

void backends_advance(struct backends *backends, size_t first, struct leaves_sum *sums)
{
    backends->begun->type->advance(backends->begun, first, sums);
}

static void evaluate_part(struct backends *backends, const struct test_work *work)
{
    struct backend *device = device_use_for_test(&backends->use, work);
    struct backend *cpu = &backends->cpu.backend;

    if (!device || !has_device_finished(backends, device->type->evaluate(device, work)))
        cpu->type->evaluate(cpu, work);
}

/* Without training, one call is the whole job, so `auto` has to decide within it. */
void backends_evaluate(struct backends *backends, const struct test_work *work)
{
    const uint32_t part_max = TEST_LEAVES_PER_THREAD * backends_config(backends)->threads;
    struct copy_tag own_tag = {0};
    struct test_work part = *work;

    if (!part.tag)
        part.tag = &own_tag;
    for (uint32_t left = work->span.count; left > 0; left -= part.span.count) {
        const bool may_change =
            !backends->use.config.trains && device_use_is_automatic(&backends->use);

        part.span.count = may_change ? min32(left, part_max) : left;
        evaluate_part(backends, &part);
        part.span.first += part.span.count;
        part.results += part.span.count;
    }
}

uint32_t backends_series_max(const struct backends *backends)
{
    return backends->use.device ? device_backend_series_max(backends->use.device) : 0;
}

uint32_t backends_train_on_device(struct backends *backends, const struct series *series)
{
    struct backend *device = device_use_for_series(&backends->use, series);
    uint32_t taken = 0;

    if (device && has_device_finished(backends, device->type->train(device, series, &taken)))
        return taken;
    return 0;
}

int backends_train(struct backends *backends, const struct series *series, uint32_t *taken)
{
    struct backend *cpu = &backends->cpu.backend;

    *taken = backends_train_on_device(backends, series);
    return *taken > 0 ? 0 : cpu->type->train(cpu, series, taken);
}
