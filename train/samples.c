/* SPDX-License-Identifier: MIT */
#include <train/samples.h>

#include <nn/internal/shared_gather.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

enum { PART_VALUES_MIN = 6000 }; /* fewer are gathered sooner than handed to another thread */

/* The samples whose ids are in the buffers. */
struct request {
    const struct sample_buffers *buffers;
    const struct leaves_config *config;
    const struct nn_dataset *data;
    uint32_t count;
    uint32_t epoch;
    uint32_t parts; /* of the loop at hand */
};

int samples_open(struct sample_buffers *buffers, const struct nn_model *model, size_t samples)
{
    buffers->x = nn_floats(samples * nn_model_inputs(model));
    buffers->labels = calloc(samples, sizeof *buffers->labels);
    buffers->targets = nn_floats(samples * nn_model_outputs(model));
    buffers->ids = calloc(samples, sizeof *buffers->ids);
    return buffers->x && buffers->labels && buffers->targets && buffers->ids ? 0 : NN_ENOMEM;
}

void samples_close(struct sample_buffers *buffers)
{
    nn_floats_free(buffers->x);
    free(buffers->labels);
    nn_floats_free(buffers->targets);
    free(buffers->ids);
}

static size_t groups_of(const struct request *request)
{
    return (request->count + NN_GATHER_GROUP - 1) / NN_GATHER_GROUP;
}

/* Runs `fn` in parts that each get at least one of `items`. */
static void run_parts(struct request *request, const struct step_threads *threads, size_t items,
                      thread_part_fn *fn)
{
    const uint64_t values = (uint64_t)request->count * nn_model_inputs(request->config->model);
    const uint32_t parts = step_threads_parts(threads, values, PART_VALUES_MIN);

    request->parts = parts < items ? parts : (uint32_t)items;
    thread_pool_run(threads->pool, request->parts, fn, request);
}

static void gather_part(void *arg, uint32_t part, uint32_t thread)
{
    const struct request *request = arg;
    const size_t first = groups_of(request) * part / request->parts * NN_GATHER_GROUP;
    const size_t end = groups_of(request) * (part + 1) / request->parts * NN_GATHER_GROUP;
    const struct nn_gather gather = {.ids = request->buffers->ids,
                                     .count = request->count,
                                     .x = request->buffers->x,
                                     .labels = request->buffers->labels,
                                     .first = first,
                                     .end = end < request->count ? end : request->count};
    const int err = nn_dataset_gather_part(request->data, &request->config->normalize, &gather);

    (void)thread;
    assert(err == 0); /* the caller has made sure that the samples are here */
}

static struct nn_batch gather(struct request *request, const struct step_threads *threads)
{
    const struct sample_buffers *buffers = request->buffers;
    const bool has_targets = nn_dataset_targets(request->data) > 0;

    run_parts(request, threads, groups_of(request), gather_part);
    if (has_targets)
        nn_dataset_gather_targets(request->data, buffers->ids, request->count, buffers->targets);
    return (struct nn_batch){.x = buffers->x,
                             .labels = buffers->labels,
                             .targets = has_targets ? buffers->targets : NULL,
                             .count = request->count,
                             .ids = buffers->ids,
                             .seed = request->config->seed};
}

/* All channels of a sample are changed alike, so a part can treat its own as the whole image. */
static void augment_part(void *arg, uint32_t part, uint32_t thread)
{
    const struct request *request = arg;
    const struct body_augment *settings = &request->config->augment;
    const uint64_t first = (uint64_t)settings->channels * part / request->parts;
    const uint64_t end = (uint64_t)settings->channels * (part + 1) / request->parts;
    const size_t channel_floats = (size_t)settings->height * settings->width * request->count;
    const struct nn_augment augment = {.seed = request->config->seed,
                                       .channels = (uint32_t)(end - first),
                                       .height = settings->height,
                                       .width = settings->width,
                                       .shift = settings->shift,
                                       .flip = settings->flip};

    (void)thread;
    nn_augment(&augment, &request->config->normalize, request->epoch, request->buffers->ids,
               request->count, request->buffers->x + first * channel_floats);
}

/* Values from -1 to 1.  Zeros would be skipped, and take less time than real samples. */
static void invent_values(float *x, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const uint32_t bits = (uint32_t)((i * i + i) * UINT64_C(0x9e3779b97f4a7c15) >> 48);

        x[i] = (float)bits / 32768.0f - 1.0f;
    }
}

struct nn_batch samples_for_training(const struct sample_buffers *buffers,
                                     const struct leaves_config *config, struct order *order,
                                     const struct leaves_work *work, struct slice slice,
                                     const struct step_threads *threads)
{
    struct request request = {.buffers = buffers,
                              .config = config,
                              .data = config->train,
                              .count = slice.count,
                              .epoch = work->epoch};

    if (work->synthetic) {
        invent_values(buffers->x, slice.count * nn_model_inputs(config->model));
        memset(buffers->labels, 0, slice.count * sizeof *buffers->labels);
        return (struct nn_batch){.x = buffers->x, .labels = buffers->labels, .count = slice.count};
    }
    order_samples(order, work->epoch, slice.position, slice.count, buffers->ids);
    struct nn_batch batch = gather(&request, threads);

    if (config->augment.channels > 0)
        run_parts(&request, threads, config->augment.channels, augment_part);
    batch.step = work->step;
    return batch;
}

struct nn_batch samples_for_test(const struct sample_buffers *buffers,
                                 const struct leaves_config *config, struct slice slice,
                                 const struct step_threads *threads)
{
    struct request request = {
        .buffers = buffers, .config = config, .data = config->test, .count = slice.count};

    for (uint32_t i = 0; i < slice.count; i++)
        buffers->ids[i] = slice.position + i;
    return gather(&request, threads);
}
