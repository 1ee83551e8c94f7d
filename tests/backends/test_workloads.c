/* SPDX-License-Identifier: MIT */
/* The seeds that the gate compares reach every case, and the comparison notices another order. */
#include "graphs.h"
#include "host.h"
#include "must.h"
#include "nn/src/model/model.h"
#include "nn/src/model/orders.h"
#include "outcome.h"
#include "tests/nn/suite.h"

#include <string.h>

static void open_seed(struct workload *out, uint64_t seed, uint32_t kinds)
{
    workload_open(out, &(struct workload_options){LIST_SMALL, seed, kinds, .may_round = true});
}

/* ---------- coverage ---------- */

enum { CASES_MAX = 256 };

/* A case is named by the text of its condition, and by a number if it stands for several. */
static struct coverage {
    struct {
        const char *name;
        unsigned number;
        bool is_reached;
    } cases[CASES_MAX];
    size_t count;
} coverage;

static void note(const char *name, unsigned number, bool is_reached)
{
    size_t i = 0;

    while (i < coverage.count &&
           (coverage.cases[i].number != number || strcmp(coverage.cases[i].name, name) != 0))
        i++;
    assert(i < CASES_MAX);
    coverage.count += i == coverage.count;
    coverage.cases[i].name = name;
    coverage.cases[i].number = number;
    coverage.cases[i].is_reached |= is_reached;
}

#define WANT(condition) note(#condition, 0, condition)

/* For each n below `count`. */
#define WANT_EACH(count, condition)                                                                \
    for (unsigned n = 0; n < (count); n++)                                                         \
    note(#condition, n, condition)

static void note_layer(const struct node *node)
{
    const enum nn_kind kind = node->layer.kind;

    WANT_EACH(NN_KINDS, kind == n);
    WANT_EACH(NN_SILU - NN_SIGMOID + 1, kind == NN_SIGMOID + n && node->fast_math);
    WANT_EACH(NN_SILU - NN_SIGMOID + 1, kind == NN_SIGMOID + n && !node->fast_math);
    WANT(kind == NN_ADD && node->input[0] == node->input[1]);
    WANT(kind == NN_DENSE && node->layer.no_bias);
    WANT(kind == NN_CONV && node->layer.no_bias);
    WANT(kind == NN_BATCH_NORM && node->layer.no_bias);
    WANT(kind == NN_LAYER_NORM && node->layer.no_bias);
    WANT(kind == NN_DENSE && node->frozen);
    WANT(kind == NN_CONV && node->frozen);
    WANT(kind == NN_BATCH_NORM && node->frozen);
    WANT(kind == NN_DENSE && rounded_applies(node));
}

static void note_conv(const struct plan_step *step)
{
    const struct node *node = step->node, *pool = step->tail.pool;
    const struct nn_layer *l = &node->layer;

    WANT(step->needs_dx[0] && node_has_stride(node) && l->pad[0] > 0);
    WANT(step->needs_dx[0] && l->kernel[0] != l->kernel[1]);
    WANT(step->needs_dx[0] && l->groups > 1 && l->groups == node->in.channels);
    WANT(l->groups > 1 && l->groups < node->in.channels);
    WANT(conv_sum_rows(node, pool) < node->out.height);
    WANT(rounded_applies(node));
    WANT(winograd_applies(node) && step->needs_dx[0]);
    WANT(winograd_applies(node) && step->adds_dx[0]);
    WANT(winograd_applies(node) && pool != NULL);
    WANT(winograd_applies(node) && l->pad[0] != 1);
    WANT_EACH(4, winograd_applies(node) && node->out.width % 4 == n);
    WANT(winograd_applies(node) && !winograd_predicts(node));
    WANT(winograd_applies(node) && !winograd_predicts(node) && !step->trains);
    WANT(winograd_predicts(node));
}

static void note_step(const struct plan_step *step)
{
    const enum nn_kind kind = step->node->layer.kind;
    const struct tail *tail = &step->tail;

    WANT(kind == NN_DENSE && tail->activation);
    WANT(kind == NN_ADD && tail->activation);
    WANT(kind == NN_LAYER_NORM && tail->activation);
    WANT(kind == NN_BATCH_NORM && tail->activation);
    WANT(kind == NN_BATCH_NORM && tail->add);
    WANT(kind == NN_BATCH_NORM && tail->last_pool);
    WANT(kind == NN_CONV && tail->activation && !tail->pool && !tail->norm);
    WANT(tail->pool && tail->activation && tail->pool->idx > tail->activation->idx);
    WANT(tail->pool && tail->norm);
    WANT(tail->norm && tail->activation);
    WANT(tail->norm && tail->last_pool);
    WANT(tail->norm && tail->add_activation);
    WANT(tail->activation && tail->add);
    WANT_EACH(2, step->adds_dx[n]);
    WANT(kind == NN_SOFTMAX && has_partial_sums(step->node));
    WANT(kind == NN_LAYER_NORM && has_partial_sums(step->node));
    WANT(step->node->frozen && step->trains);
    WANT(step->node->frozen && !step->trains);
    if (kind == NN_CONV)
        note_conv(step);
}

static void note_data(const struct workload *w)
{
    static const uint32_t leaves[] = {1, 2, 3, 5, 8, 32, 33};
    const struct nn_executor_config *config = &w->config;
    const enum nn_loss_kind loss = nn_model_loss(w->model);
    const bool has_targets = nn_dataset_targets(w->train) > 0;

    WANT_EACH(NN_LOSSES, loss == n && !has_targets);
    WANT_EACH(NN_LOSSES - NN_MSE, loss == NN_MSE + n && has_targets);
    WANT(loss == NN_CROSS_ENTROPY && w->model->graph.loss.value > 0.0);
    WANT(loss == NN_CROSS_ENTROPY && w->model->plan.fuses_last);
    WANT(loss == NN_BCE && w->model->plan.fuses_last);
    WANT(loss == NN_CROSS_ENTROPY && w->model->weighted_classes > 0);
    WANT(loss != NN_CROSS_ENTROPY && w->model->weighted_classes > 0 && !has_targets);
    WANT(w->model->weighted_classes > w->model->outputs && has_targets);
    WANT(w->model->unfused);
    WANT_EACH(NN_PACKED + 1, nn_dataset_element(w->train) == n);
    WANT(config->normalize.mean != 0.0 && config->augment.shift > 0 && config->augment.flip > 0.0);
    WANT_EACH(sizeof leaves / sizeof *leaves, config->leaf == leaves[n]);
    WANT(config->leaf > 1 && config->batch_max % config->leaf == 1);
    WANT(leaves_in(config->batch_max, config->leaf) > 16);
    WANT(w->test_count > config->test_leaf);
}

static void note_training(const struct workload *w)
{
    const struct nn_optim *optim = &w->steps[0].optim;

    WANT_EACH(NN_RMSPROP + 1, optim->kind == n && optim->weight_decay > 0.0);
    WANT_EACH(NN_RATE_STEP + 1, optim->rate == n && w->step_count > 2);
    WANT(optim->warmup > 0);
    WANT(optim->clip > 0.0 && optim->clip < 0.1);
    WANT(w->first_call_steps > 40);
    WANT(w->first_call_steps < w->step_count);
    WANT(w->steps[w->step_count - 1].share.epoch > w->steps[0].share.epoch);
    WANT_EACH(2, w->hashes == n);
    WANT_EACH(FAULTS, w->fault == n);
}

START_TEST(workloads__the_seeds_of_the_gate_reach_every_case)
{
    size_t missed = 0;

    for (uint64_t seed = 0; seed < GATE_SEEDS; seed++) {
        struct workload w;

        open_seed(&w, seed, ~0u);
        for (uint32_t i = 0; i < w.model->graph.count; i++)
            note_layer(&w.model->graph.nodes[i]);
        for (uint32_t i = 0; i < w.model->plan.count; i++)
            note_step(&w.model->plan.steps[i]);
        note_data(&w);
        note_training(&w);
        workload_close(&w);
    }
    for (size_t i = 0; i < coverage.count; i++) {
        if (coverage.cases[i].is_reached)
            continue;
        fprintf(stderr, "no seed has %s, n = %u\n", coverage.cases[i].name,
                coverage.cases[i].number);
        missed++;
    }
    ck_assert_uint_eq(missed, 0);
}
END_TEST

START_TEST(workloads__keep_to_the_kinds_that_are_asked_for)
{
    const uint32_t kinds = 1u << NN_CONV | 1u << NN_ADD;

    for (uint64_t seed = 0; seed < 20; seed++) {
        struct workload w;

        open_seed(&w, seed, kinds);
        for (uint32_t i = 0; i < w.model->graph.count; i++)
            ck_assert((kinds | 1u << NN_DENSE) >> w.model->graph.nodes[i].layer.kind & 1);
        workload_close(&w);
    }
}
END_TEST

/* ---------- the comparison ---------- */

/* Adds the reference's leaves one after the other, instead of as a tree. */
static void sum_in_turn(struct runner *runner, const float *weights, const struct leaves *leaves,
                        float *grad, struct nn_result *results)
{
    const size_t parameters = nn_model_parameters(runner->workload->model);
    float *term = must_floats(parameters);

    memset(grad, 0, parameters * sizeof *grad);
    for (size_t i = 0; i < leaves->count; i++) {
        const struct leaves one = {.batches = leaves->batches + i, .count = 1};

        backend_reference.engine->sum(runner, weights, &one, term, results + i);
        nn_add(grad, term, parameters);
    }
    nn_floats_free(term);
}

/* The two orders are the same for up to three leaves. */
START_TEST(outcome__another_order_of_the_leaves_differs)
{
    const struct host_engine engine = {.sum = sum_in_turn};
    const struct backend planted = {.engine = &engine, .gradient = host_gradient};
    FILE *report = tmpfile();
    unsigned differing = 0;

    ck_assert_ptr_nonnull(report);
    nn_thread_init();
    for (uint64_t seed = 0; differing < 3; seed += GRAPH_FAMILIES) {
        struct workload w;
        struct outcome expected, got;

        open_seed(&w, seed, 0);
        outcome_open(&expected, &backend_reference, NULL, &w, 1u << CHECK_GRADIENT);
        outcome_open(&got, &planted, NULL, &w, 1u << CHECK_GRADIENT);
        const bool is_other_order = leaves_in(w.share.count, w.config.leaf) > 3;

        ck_assert(outcome_matches(&got, &expected, &w, report) == !is_other_order);
        differing += is_other_order;
        outcome_close(&got);
        outcome_close(&expected);
        workload_close(&w);
    }
    fclose(report);
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {workloads__the_seeds_of_the_gate_reach_every_case,
                                  workloads__keep_to_the_kinds_that_are_asked_for,
                                  outcome__another_order_of_the_leaves_differs};

    return RUN_SUITE("workloads", tests);
}
