/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/prediction_device.h>

#include <blocks/inference.h>
#include <cluster/util/numbers.h>
#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>

/* The samples for which a model has memory at first.  Larger calls get more. */
enum { SAMPLES_MIN = 64 };

/* The estimates of `auto`. */
static const double thread_cost_per_s = 0x1p36; /* of block_cost, on one thread of the CPU */
static const double copied_floats_per_s = 1e9;  /* to and from a card, by one thread */
static const double opening_s = 1.5;            /* the driver, the kernels and the proof */
static const double call_s = 1e-3;              /* on a card that is open */

/* A different thread may fork meanwhile, and its child must not find a half-freed executor. */
static void free_executor(struct prediction_device *device)
{
    struct nn_executor *executor = device->executor;

    device->executor = NULL;
    nn_executor_free(executor);
}

static void close_device(void *argument)
{
    struct prediction_device *device = argument;

    free_executor(device);
    chosen_device_close(&device->chosen);
}

void prediction_device_init(struct prediction_device *device, struct device_choice choice,
                            const struct nn_model *model, const float *weights)
{
    *device = (struct prediction_device){.model = model,
                                         .weights = weights,
                                         .is_wanted = choice.kind != DEVICE_CPU,
                                         .choice = choice,
                                         .idle = {.give_up = close_device, .argument = device},
                                         .samples_max = SAMPLES_MIN};
    pthread_mutex_init(&device->lock, NULL);
}

void prediction_device_fini(struct prediction_device *device)
{
    nn_idle_end(&device->idle);
    close_device(device);
    pthread_mutex_destroy(&device->lock);
}

static void enter(struct prediction_device *device)
{
    pthread_mutex_lock(&device->lock);
    nn_idle_end(&device->idle);
}

static void leave(struct prediction_device *device)
{
    device->idle.device = device->chosen.device;
    if (device->executor)
        nn_idle_begin(&device->idle);
    pthread_mutex_unlock(&device->lock);
}

static int load_model(void *user, const struct chosen_device *chosen, struct nn_error *error)
{
    struct prediction_device *device = user;
    const struct nn_executor_config config = {
        .model = device->model, .leaf = 1, .test_leaf = 1, .infer_max = device->samples_max};
    int err = nn_executor_open(&device->executor, chosen->device, &config, error);

    if (err < 0)
        return err;
    err = nn_executor_prove(device->executor, NULL);
    if (err == 0)
        err = nn_executor_store(device->executor, NN_WEIGHTS, device->weights);
    if (err < 0) {
        *error = *nn_executor_error(device->executor);
        free_executor(device);
    }
    return err;
}

/* Returns false if the prediction is refused, with the cause in `error`. */
static bool open_device(struct prediction_device *device, struct nn_error *error)
{
    const bool has_warned = device->has_served && !device->is_serving;
    const bool is_forked = device_choice_is_forked(device->choice);
    int err =
        device->chosen.device ? 0 : chosen_device_open(&device->chosen, device->choice, error);

    if (err == 0)
        err = chosen_device_prove(&device->chosen, load_model, device, NULL, error);
    device->is_serving = err == 0;
    if (err == 0) {
        device->has_served = true;
        return true;
    }
    const enum device_verdict verdict =
        device_verdict(device->choice, err, device->has_served || is_forked);
    const bool may_recover = verdict == DEVICE_REFUSED || (err == NN_ENOMEM && !is_forked);

    if (verdict == DEVICE_REPLACED && !has_warned)
        device_warning(device->warning, "predicting", NULL, error->text);
    device->is_wanted = device_choice_is_named(device->choice) && may_recover;
    return verdict != DEVICE_REFUSED;
}

bool prediction_device_is_ready(const struct prediction_device *device)
{
    return !device_choice_is_named(device->choice) || !device->is_wanted || device->is_serving;
}

int prediction_device_require(struct prediction_device *device, struct nn_error *error)
{
    if (!device_choice_is_named(device->choice))
        return EXIT_DONE;
    enter(device);
    const bool may_start = !device->is_wanted || device->executor || open_device(device, error);

    leave(device);
    if (may_start)
        return EXIT_DONE;
    device_refusal(error);
    return EXIT_NOT_STARTED;
}

/* A card's own arithmetic is left out, since it is many times as fast. */
static bool is_faster(const struct block *block, uint32_t threads, double fixed_s)
{
    const double cpu_s = block_cost(block) / thread_cost_per_s / inference_speedup(block, threads);
    const double copies_s = (double)block->m * (double)(block->k + block->n) / copied_floats_per_s;

    return fixed_s + copies_s < cpu_s;
}

bool prediction_device_may_take(const struct prediction_device *device, const struct block *block,
                                uint32_t threads)
{
    return device->is_wanted &&
           (device->choice.kind != DEVICE_AUTO || is_faster(block, threads, call_s));
}

bool prediction_device_takes(struct prediction_device *device, const struct block *block,
                             uint32_t threads)
{
    const bool is_automatic = device->choice.kind == DEVICE_AUTO;
    struct nn_error why;

    if (!prediction_device_may_take(device, block, threads))
        return false;
    enter(device);
    if (is_automatic && device->is_wanted && !device->executor &&
        is_faster(block, threads, opening_s))
        open_device(device, &why);
    const bool takes = is_automatic ? device->executor != NULL : device->is_serving;

    leave(device);
    return takes;
}

/* Since the last call, the model may have given up its memory. */
static void provide(struct prediction_device *device, size_t count)
{
    struct nn_error why;

    while (device->samples_max < min(count, NN_FORWARD_SAMPLES_MAX)) {
        device->samples_max *= 2;
        free_executor(device);
    }
    if (!device->executor)
        open_device(device, &why);
}

bool prediction_device_run(struct prediction_device *device, const float *samples, size_t count,
                           float *outputs)
{
    enter(device);
    if (device->is_serving)
        provide(device, count);
    if (device->is_serving && nn_executor_infer(device->executor, samples, count, outputs) < 0) {
        device_warning(device->warning, "predicting", device->chosen.name,
                       nn_executor_error(device->executor)->text);
        free_executor(device);
        chosen_device_give_up(&device->chosen);
        device->is_serving = false;
        device->is_wanted = device_choice_is_named(device->choice);
    }
    const bool has_computed = device->is_serving;

    leave(device);
    return has_computed;
}

bool prediction_device_take_warning(struct prediction_device *device,
                                    char out[PREDICTION_WARNING_MAX])
{
    out[0] = '\0';
    if (pthread_mutex_trylock(&device->lock) != 0)
        return false;
    text_format(out, PREDICTION_WARNING_MAX, "%s", device->warning);
    device->warning[0] = '\0';
    pthread_mutex_unlock(&device->lock);
    return out[0] != '\0';
}
