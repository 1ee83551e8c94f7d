/* SPDX-License-Identifier: MIT */
#include <train/replica.h>

#include <cluster/threads/thread_system.h>
#include <cluster/util/numbers.h>
#include <cluster/util/text.h>
#include <train/backends/backends.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

struct replica {
    struct replica_config config;
    size_t parameters;
    struct backends backends;
    struct rounds *rounds; /* NULL: the strategy is sync */
    struct vector_range buckets[BUCKETS_MAX];
    uint32_t buckets_count;
    uint32_t next_bucket; /* of the step at hand; 0: there is none */
    bool overlaps;        /* the step has work left after bucket 0 */
    size_t parts_count;
    struct leaves_sum sums[TREE_PARTS_MAX];
    uint64_t hash; /* written by hash_weights */
    float *state;
    size_t state_floats;
    struct copy_tag tag; /* of the state */
    float *gradients[TREE_PARTS_MAX];
};

static struct step_threads *threads_of(const struct replica *replica)
{
    return leaves_threads(replica->backends.cpu.leaves);
}

static struct leaves_work rehearsal(const struct replica *replica, uint32_t leaves)
{
    const struct schedule *schedule = &replica->config.leaves.schedule;
    const uint64_t wanted = (uint64_t)leaves * schedule->leaf;
    const struct slice batch = {0, (uint32_t)min(wanted, schedule_gradient_max(schedule))};

    return (struct leaves_work){.weights = replica->state,
                                .batch = batch,
                                .span = {0, schedule_pieces(schedule, batch)},
                                .synthetic = true};
}

struct demand replica_demand(const struct leaves_config *config, uint64_t test_samples)
{
    return leaves_demand(config, test_samples);
}

static int open_state(struct replica *replica)
{
    const struct replica_config *config = &replica->config;
    const size_t vectors = 1 + (size_t)nn_optim_vectors(&config->update) + config->keeps_best;
    const struct leaves_work work = rehearsal(replica, config->leaves.threads);

    replica->state_floats = vectors * replica->parameters;
    replica->state = nn_floats(replica->state_floats);
    replica->gradients[0] = nn_floats(replica->parameters);
    if (!replica->state || !replica->gradients[0])
        return NN_ENOMEM;
    return leaves_reserve(replica->backends.cpu.leaves, &work);
}

int replica_open(struct replica **out, const struct replica_config *config, struct nn_error *error)
{
    const size_t parameters = nn_model_parameters(config->leaves.model);
    const struct device_backend_config device = {
        .leaves = config->leaves, .trains = config->purpose != REPLICA_ONLY_EVALUATES};
    struct replica *replica = calloc(1, sizeof *replica);

    if (!replica)
        goto out;
    replica->config = *config;
    replica->parameters = parameters;
    if (backends_open(&replica->backends, &device, config->device, error) < 0)
        goto out;
    if (config->purpose == REPLICA_HAS_STATE && open_state(replica) < 0)
        goto out;
    if (device.trains && rounds_open(&replica->rounds, &replica->backends) < 0)
        goto out;
    replica->buckets_count = buckets_cut(config->leaves.model, !replica->rounds, replica->buckets);
    *out = replica;
    return 0;
out:
    memset(error, 0, sizeof *error);
    text_format(error->text, sizeof error->text,
                "not enough memory to train %zu parameters with leaves of %u samples in %u threads",
                parameters, config->leaves.schedule.leaf, config->leaves.threads);
    replica_free(replica);
    return NN_ENOMEM;
}

void replica_free(struct replica *replica)
{
    if (!replica)
        return;
    backends_close(&replica->backends);
    rounds_free(replica->rounds);
    for (size_t part = 0; part < TREE_PARTS_MAX; part++)
        nn_floats_free(replica->gradients[part]);
    nn_floats_free(replica->state);
    free(replica);
}

const struct leaves_config *replica_settings(const struct replica *replica)
{
    return &replica->config.leaves;
}

struct replica_pace replica_pace(const struct replica *replica)
{
    const struct thread_tuner *tuner = &threads_of(replica)->tuner;
    const bool is_cpu_alone = !replica->backends.use.device;

    return (struct replica_pace){.threads = tuner->chosen,
                                 .is_trial = is_cpu_alone && tuner->current != tuner->chosen};
}

/* ---------- the device ---------- */

int replica_open_device(struct replica *replica, struct nn_error *error)
{
    nn_thread_init();
    return device_use_open(&replica->backends.use, replica->config.was_device_proved,
                           replica->config.is_stopping, error);
}

void replica_consider_device(struct replica *replica)
{
    device_use_consider(&replica->backends.use);
}

void replica_close_device(struct replica *replica)
{
    replica->next_bucket = 0;
    device_use_close(&replica->backends.use);
}

struct device_report replica_report(const struct replica *replica)
{
    return device_use_report(&replica->backends.use);
}

const struct device_notice *replica_next_notice(struct replica *replica)
{
    return device_use_next_notice(&replica->backends.use);
}

/* ---------- the state ---------- */

void replica_init_weights(struct replica *replica)
{
    nn_model_init(replica->config.leaves.model, replica->config.leaves.seed, replica->state);
    replica->tag.id = 0;
}

void replica_fetch(const struct replica *replica, struct vector_range range, void *to)
{
    assert(range.first + range.count <= replica->state_floats);
    memcpy(to, replica->state + range.first, range.count * sizeof(float));
}

void replica_store(struct replica *replica, struct vector_range range, const void *from)
{
    assert(range.first + range.count <= replica->state_floats);
    memcpy(replica->state + range.first, from, range.count * sizeof(float));
    replica->tag.id = 0;
}

void replica_keep_best(struct replica *replica)
{
    assert(replica->config.keeps_best);
    memcpy(replica->state + replica->state_floats - replica->parameters, replica->state,
           replica->parameters * sizeof *replica->state);
}

uint64_t replica_hash(const struct replica *replica)
{
    return nn_hash64(replica->state, replica->parameters * sizeof *replica->state);
}

/* ---------- steps on the state ---------- */

uint32_t replica_buckets(const struct replica *replica, struct vector_range out[BUCKETS_MAX])
{
    memcpy(out, replica->buckets, replica->buckets_count * sizeof *out);
    return replica->buckets_count;
}

float *replica_gradient(const struct replica *replica, size_t part)
{
    assert(part < TREE_PARTS_MAX);
    return replica->gradients[part];
}

/* Also finishes the step, unless it overlaps. */
static int begin_step(struct replica *replica, const struct replica_work *work)
{
    const struct schedule_step at = schedule_step(&replica->config.leaves.schedule, work->step);
    const struct leaves_work batch = {.weights = replica->state,
                                      .tag = &replica->tag,
                                      .step = work->step,
                                      .epoch = at.epoch,
                                      .batch = at.slice,
                                      .span = work->share,
                                      .overlap = work->overlap && replica->buckets_count > 1};
    struct span parts[TREE_PARTS_MAX];

    replica->next_bucket = 0;
    replica->overlaps = false;
    replica->parts_count = tree_parts(at.leaves, work->share, parts);
    for (size_t i = 0; i < replica->parts_count; i++) {
        const struct rounds_work round = {
            .weights = replica->state, .round = work->step, .span = parts[i]};

        if (!replica->gradients[i])
            replica->gradients[i] = nn_floats(replica->parameters);
        if (!replica->gradients[i])
            return NN_ENOMEM;
        if (replica->rounds)
            rounds_sum(replica->rounds, &round, replica->gradients[i], &replica->sums[i]);
    }
    if (replica->parts_count == 0) /* its update must not count as time of an earlier step */
        step_threads_begin_step(threads_of(replica), 0);
    if (replica->rounds || replica->parts_count == 0)
        return 0;
    if (backends_begin(&replica->backends, &batch, replica->gradients) < 0)
        return NN_ENOMEM;
    replica->overlaps = batch.overlap;
    if (!replica->overlaps)
        backends_advance(&replica->backends, 0, replica->sums);
    return 0;
}

static int compute_bucket(struct replica *replica, const struct replica_work *work, uint32_t bucket)
{
    if (bucket == 0 && begin_step(replica, work) < 0)
        return NN_ENOMEM;
    assert(bucket == replica->next_bucket);
    if (replica->overlaps)
        backends_advance(&replica->backends, replica->buckets[bucket].first, replica->sums);
    return 0;
}

static void hash_weights(void *arg, uint32_t part, uint32_t thread)
{
    struct replica *replica = arg;

    (void)part;
    (void)thread;
    replica->hash = replica_hash(replica);
}

/* XXH3 cannot be split, but computing a gradient leaves the weights as they are. */
static int compute_and_hash(struct replica *replica, const struct replica_work *work)
{
    struct step_threads *threads = threads_of(replica);

    thread_pool_start_task(threads->pool, hash_weights, replica);
    const int err = compute_bucket(replica, work, 0);
    const uint64_t computed_ns = thread_clock_ns();

    thread_pool_finish_task(threads->pool);
    step_threads_charge(threads, computed_ns);
    *work->hash = replica->hash;
    return err;
}

int replica_compute(struct replica *replica, const struct replica_work *work, uint32_t bucket,
                    struct leaves_sum sums[TREE_PARTS_MAX])
{
    nn_thread_init();
    const int err = bucket == 0 && work->hash ? compute_and_hash(replica, work)
                                              : compute_bucket(replica, work, bucket);

    if (err < 0)
        return err;
    replica->next_bucket = (bucket + 1) % replica->buckets_count;
    if (replica->next_bucket == 0)
        memcpy(sums, replica->sums, replica->parts_count * sizeof *sums);
    return 0;
}

bool replica_apply(struct replica *replica, uint64_t step, char bad[NN_NAME_MAX])
{
    const struct leaves_config *config = &replica->config.leaves;
    const struct nn_update update = {.step = step + 1,
                                     .samples = schedule_step(&config->schedule, step).slice.count,
                                     .weights = replica->state,
                                     .grad_sum = replica->gradients[0],
                                     .state = replica->state + replica->parameters};

    nn_thread_init();
    replica->tag.id = 0;
    if (replica_update(replica, &replica->config.update, update))
        return true;
    for (uint32_t i = 0; i < nn_model_tensors(config->model); i++) {
        const struct nn_tensor tensor = nn_model_tensor(config->model, i);

        if (!nn_all_finite(update.weights + tensor.offset, tensor.count)) {
            memcpy(bad, tensor.name, NN_NAME_MAX);
            break;
        }
    }
    memcpy(update.weights, update.grad_sum, replica->parameters * sizeof *update.weights);
    return false;
}

/* A device has only the optimizer of `leaves`. */
uint32_t replica_steps_at_once(const struct replica *replica)
{
    const struct replica_config *config = &replica->config;

    if (replica->rounds || config->update.kind != config->leaves.optim.kind)
        return 0;
    return backends_series_max(&replica->backends);
}

uint32_t replica_train(struct replica *replica, uint64_t first, uint32_t count,
                       struct replica_step *results)
{
    const struct series series = {.weights = replica->state,
                                  .state = replica->state + replica->parameters,
                                  .tag = &replica->tag,
                                  .steps = replica->backends.steps,
                                  .count = count,
                                  .wants_hashes = true};

    assert(count > 0);
    assert(count <= replica_steps_at_once(replica));
    nn_thread_init();
    replica->next_bucket = 0;
    for (uint32_t i = 0; i < count; i++) {
        const struct schedule_step at = schedule_step(&replica->config.leaves.schedule, first + i);

        series.steps[i] = (struct series_step){.step = first + i,
                                               .epoch = at.epoch,
                                               .batch = at.slice,
                                               .optim = replica->config.update,
                                               .number = first + i + 1};
    }
    const uint32_t taken = backends_train_on_device(&replica->backends, &series);

    for (uint32_t i = 0; i < taken; i++)
        results[i] = (struct replica_step){series.steps[i].sum.loss, series.steps[i].hash};
    return taken;
}

void replica_evaluate(struct replica *replica, struct span span, struct nn_result *results)
{
    replica_test(replica, &(struct test_work){.weights = replica->state,
                                              .tag = &replica->tag,
                                              .span = span,
                                              .results = results});
}

uint32_t replica_rehearse(struct replica *replica)
{
    const uint32_t threads = threads_of(replica)->tuner.chosen;
    struct leaves_work work =
        rehearsal(replica, replica->backends.use.device ? UINT32_MAX : threads);

    nn_thread_init();
    replica->next_bucket = 0;
    /* Memory can be short only for the CPU in a device's place.  That for `threads` is reserved. */
    if (backends_begin(&replica->backends, &work, replica->gradients) < 0) {
        work = rehearsal(replica, threads);
        const int err = backends_begin(&replica->backends, &work, replica->gradients);

        assert(err == 0);
    }
    backends_advance(&replica->backends, 0, replica->sums);
    return (uint32_t)ceil_div(work.span.count, threads);
}

/* ---------- work on the caller's vectors ---------- */

int replica_batch_gradient(struct replica *replica, struct leaves_work work, float *grad,
                           struct leaves_sum *sum)
{
    struct leaves_sum batch = {.finite = true};

    replica->next_bucket = 0;
    work.span = (struct span){0, schedule_pieces(&replica->config.leaves.schedule, work.batch)};
    if (backends_begin(&replica->backends, &work, &grad) < 0)
        return NN_ENOMEM;
    backends_advance(&replica->backends, 0, &batch);
    leaves_sum_add_batch(sum, batch);
    return 0;
}

bool replica_update(struct replica *replica, const struct nn_optim *optim, struct nn_update update)
{
    return cpu_backend_update(&replica->backends.cpu, optim, update);
}

int replica_local_steps(struct replica *replica, struct local_steps *steps, uint64_t samples)
{
    replica->next_bucket = 0;
    return local_steps_run(steps, &replica->backends, samples);
}

void replica_sum_rounds(struct replica *replica, const struct rounds_work *work, float *ways,
                        struct leaves_sum *sum)
{
    replica->next_bucket = 0;
    rounds_sum(replica->rounds, work, ways, sum);
}

void replica_test(struct replica *replica, const struct test_work *work)
{
    nn_thread_init();
    replica->next_bucket = 0;
    backends_evaluate(&replica->backends, work);
}
