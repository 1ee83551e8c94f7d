/* SPDX-License-Identifier: MIT */
#include <train/replica.h>

#include <cluster/threads/thread_system.h>
#include <cluster/util/text.h>
#include <train/rounds.h>
#include <train/update.h>

#include <assert.h>
#include <stdlib.h>
#include <string.h>

struct replica {
    struct replica_config config;
    size_t parameters;
    struct leaves *leaves;
    struct rounds *rounds; /* NULL: the strategy is sync */
    struct vector_range buckets[BUCKETS_MAX];
    uint32_t buckets_count;
    uint32_t next_bucket; /* of the step at hand; 0: there is none */
    bool overlaps;        /* the step has work left after bucket 0 */
    size_t parts_count;
    struct leaves_sum sums[TREE_PARTS_MAX];
    uint64_t hash; /* written by hash_weights */
    float *state;
    float *gradients[TREE_PARTS_MAX];
};

static struct leaves_work rehearsal(const struct replica *replica, uint32_t threads)
{
    const struct leaves_config *config = &replica->config.leaves;
    const uint32_t wanted = threads * config->schedule.leaf;
    const uint32_t most = schedule_gradient_max(&config->schedule);
    const struct slice batch = {0, wanted < most ? wanted : most};

    return (struct leaves_work){.weights = replica->state,
                                .batch = batch,
                                .span = {0, schedule_pieces(&config->schedule, batch)},
                                .synthetic = true};
}

int replica_open(struct replica **out, const struct replica_config *config, struct nn_error *error)
{
    const size_t parameters = nn_model_parameters(config->leaves.model);
    const size_t vectors = 1 + (size_t)nn_optim_vectors(&config->update) + config->keeps_best;
    struct replica *replica = calloc(1, sizeof *replica);
    struct leaves_work work;

    if (!replica)
        goto out;
    replica->config = *config;
    replica->parameters = parameters;
    replica->state = nn_floats(vectors * parameters);
    replica->gradients[0] = nn_floats(parameters);
    if (!replica->state || !replica->gradients[0])
        goto out;
    if (leaves_open(&replica->leaves, &config->leaves, error) < 0)
        goto out;
    work = rehearsal(replica, config->leaves.threads);
    if (leaves_reserve(replica->leaves, &work) < 0 ||
        rounds_open(&replica->rounds, replica->leaves) < 0)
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
    leaves_free(replica->leaves);
    rounds_free(replica->rounds);
    for (size_t part = 0; part < TREE_PARTS_MAX; part++)
        nn_floats_free(replica->gradients[part]);
    nn_floats_free(replica->state);
    free(replica);
}

float *replica_state(struct replica *replica)
{
    return replica->state;
}

struct leaves *replica_leaves(struct replica *replica)
{
    return replica->leaves;
}

const struct step_threads *replica_threads(const struct replica *replica)
{
    return leaves_threads(replica->leaves);
}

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
            rounds_sum(replica->rounds, replica->leaves, &round, replica->gradients[i],
                       &replica->sums[i]);
    }
    if (replica->parts_count == 0) /* its update must not count as time of an earlier step */
        step_threads_begin_step(leaves_threads(replica->leaves), 0);
    if (replica->rounds || replica->parts_count == 0)
        return 0;
    if (leaves_reserve(replica->leaves, &batch) < 0)
        return NN_ENOMEM;
    leaves_begin(replica->leaves, &batch, replica->gradients);
    replica->overlaps = batch.overlap;
    if (!replica->overlaps)
        leaves_advance(replica->leaves, 0, replica->sums);
    return 0;
}

static int compute_bucket(struct replica *replica, const struct replica_work *work, uint32_t bucket)
{
    if (bucket == 0 && begin_step(replica, work) < 0)
        return NN_ENOMEM;
    assert(bucket == replica->next_bucket);
    if (replica->overlaps)
        leaves_advance(replica->leaves, replica->buckets[bucket].first, replica->sums);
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
    struct step_threads *threads = leaves_threads(replica->leaves);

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
    if (update_try(replica->leaves, &replica->config.update, update))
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

uint64_t replica_hash(const struct replica *replica)
{
    return nn_hash64(replica->state, replica->parameters * sizeof *replica->state);
}

void replica_evaluate(struct replica *replica, struct span span, struct nn_result *results)
{
    nn_thread_init();
    replica->next_bucket = 0;
    leaves_evaluate(replica->leaves, replica->state, span, results);
}

void replica_rehearse(struct replica *replica)
{
    const struct leaves_work work = rehearsal(replica, replica_threads(replica)->tuner.chosen);

    nn_thread_init();
    replica->next_bucket = 0;
    leaves_begin(replica->leaves, &work, replica->gradients);
    leaves_advance(replica->leaves, 0, replica->sums);
}
