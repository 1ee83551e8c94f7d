/* SPDX-License-Identifier: MIT */
#include <coordinator/inference/prediction_device.h>

#include <blocks/inference.h>
#include <cluster/util/text.h>
#include <coordinator/job/lifecycle.h>
#include <nn/internal/device.h>

#include <unistd.h>

/* The estimates of `auto`. */
static const double thread_cost_per_s = 0x1p36; /* of block_cost, on one thread of the CPU */
static const double copied_floats_per_s = 1e9;  /* to and from a card, by one thread */
static const double opening_s = 1.5;            /* the driver, the kernels and the proof */
static const double call_s = 1e-3;              /* on a card that is open */

/* The process that has started each driver.  A fork copies it. */
static _Atomic pid_t cuda_starter, opencl_starter;

static _Atomic pid_t *starter_of(struct device_choice choice)
{
    return choice.kind == DEVICE_OPENCL ? &opencl_starter : &cuda_starter;
}

void prediction_device_init(struct prediction_device *device, struct device_choice choice,
                            const struct nn_model *model, const float *weights)
{
    *device = (struct prediction_device){.model = model,
                                         .weights = weights,
                                         .is_wanted = choice.kind != DEVICE_CPU,
                                         .choice = choice};
    pthread_mutex_init(&device->lock, NULL);
}

static void close_device(struct prediction_device *device)
{
    nn_executor_free(device->executor);
    device->executor = NULL;
    chosen_device_close(&device->chosen);
}

void prediction_device_fini(struct prediction_device *device)
{
    close_device(device);
    pthread_mutex_destroy(&device->lock);
}

static int load_model(struct prediction_device *device, struct nn_error *error)
{
    const struct nn_executor_config config = {.model = device->model, .leaf = 1, .test_leaf = 1};
    int err = nn_executor_open(&device->executor, device->chosen.device, &config, error);

    if (err < 0)
        return err;
    err = nn_executor_prove(device->executor, NULL);
    if (err == 0)
        err = nn_executor_store(device->executor, NN_WEIGHTS, device->weights);
    if (err < 0)
        *error = *nn_executor_error(device->executor);
    return err;
}

/* A message starts with the device's name. */
static int open_device(struct prediction_device *device, struct nn_error *error)
{
    struct nn_error cause;
    int err = chosen_device_open(&device->chosen, device->choice, error);

    if (err != NN_EMISSING)
        *starter_of(device->choice) = getpid();
    while (err == 0) {
        text_format(device->name, sizeof device->name, "%s (%s)", device->chosen.label,
                    nn_device_report(device->chosen.device).name);
        err = load_model(device, &cause);
        if (err == 0)
            break;
        text_format(error->text, sizeof error->text, "%s: %s", device->name, cause.text);
        nn_executor_free(device->executor);
        device->executor = NULL;
        err = chosen_device_replace(&device->chosen, err);
    }
    return err;
}

static void warn(struct prediction_device *device, const char *why)
{
    text_format(device->warning, sizeof device->warning, "predicting on the CPU instead of %s",
                why);
}

static bool gives_up_after_fork(struct prediction_device *device)
{
    const pid_t starter = *starter_of(device->choice);

    if (starter == 0 || starter == getpid())
        return false;
    warn(device, "the GPU: this process was forked after its parent started the driver");
    device->is_wanted = false;
    return true;
}

int prediction_device_require(struct prediction_device *device, struct nn_error *error)
{
    struct nn_error why;
    int err = 0;

    if (!device_choice_is_named(device->choice))
        return EXIT_DONE;
    pthread_mutex_lock(&device->lock);
    if (device->is_wanted && !device->executor && !gives_up_after_fork(device))
        err = open_device(device, &why);
    pthread_mutex_unlock(&device->lock);
    if (err == 0)
        return EXIT_DONE;
    text_format(error->text, sizeof error->text, "cannot use %s" DEVICE_REMEDY, why.text);
    return EXIT_NOT_STARTED;
}

/* A card's own arithmetic is left out, since it is many times as fast. */
static bool is_faster(const struct block *block, uint32_t threads, double fixed_s)
{
    const double cpu_s = block_cost(block) / thread_cost_per_s / inference_speedup(block, threads);
    const double copies_s = (double)block->m * (double)(block->k + block->n) / copied_floats_per_s;

    return fixed_s + copies_s < cpu_s;
}

static void open_automatically(struct prediction_device *device)
{
    struct nn_error why;

    if (!device->is_wanted || gives_up_after_fork(device))
        return;
    const int err = open_device(device, &why);

    if (err < 0 && err != NN_EMISSING)
        warn(device, why.text);
    device->is_wanted = err == 0;
}

bool prediction_device_takes(struct prediction_device *device, const struct block *block,
                             uint32_t threads)
{
    const bool is_automatic = device->choice.kind == DEVICE_AUTO;

    if (!device->is_wanted || (is_automatic && !is_faster(block, threads, call_s)))
        return false;
    pthread_mutex_lock(&device->lock);
    if (is_automatic && !device->executor && is_faster(block, threads, opening_s))
        open_automatically(device);
    const bool is_open = device->executor != NULL;

    pthread_mutex_unlock(&device->lock);
    return is_open;
}

bool prediction_device_run(struct prediction_device *device, const float *samples, size_t count,
                           float *outputs)
{
    pthread_mutex_lock(&device->lock);
    if (device->executor && nn_executor_infer(device->executor, samples, count, outputs) < 0) {
        char why[PREDICTION_WARNING_MAX];

        text_format(why, sizeof why, "%s: %s", device->name,
                    nn_executor_error(device->executor)->text);
        warn(device, why);
        close_device(device);
        device->is_wanted = device_choice_is_named(device->choice);
    }
    const bool has_computed = device->executor != NULL;

    pthread_mutex_unlock(&device->lock);
    return has_computed;
}

bool prediction_device_take_warning(struct prediction_device *device,
                                    char out[PREDICTION_WARNING_MAX])
{
    pthread_mutex_lock(&device->lock);
    text_format(out, PREDICTION_WARNING_MAX, "%s", device->warning);
    device->warning[0] = '\0';
    pthread_mutex_unlock(&device->lock);
    return out[0] != '\0';
}
