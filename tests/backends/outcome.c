/* SPDX-License-Identifier: MIT */
#include "outcome.h"

#include "must.h"
#include "nn/src/formulas/scalar.h"

#include <inttypes.h>
#include <math.h>
#include <string.h>

static size_t leaves_max(const struct workload *w)
{
    return leaves_in(w->config.batch_max, w->config.leaf);
}

static bool are_finite(const struct nn_result *results, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        if (!results[i].finite)
            return false;
    }
    return true;
}

/* ---------- running ---------- */

/* A float that a back end fails to write then differs from every result. */
static float *poisoned_floats(size_t count)
{
    float *floats = must_floats(count);

    memset(floats, 0x7b, count * sizeof *floats);
    return floats;
}

static float *copy_of(const float *from, size_t count)
{
    return memcpy(must_floats(count), from, count * sizeof *from);
}

static void trained_open(struct trained *out, const struct workload *w, struct nn_step *steps)
{
    const size_t parameters = nn_model_parameters(w->model);

    *out = (struct trained){.weights = copy_of(w->weights, parameters),
                            .state = copy_of(w->state, w->config.vectors * parameters),
                            .results =
                                must_calloc(w->step_count * leaves_max(w), sizeof *out->results)};
    for (size_t i = 0; i < w->step_count; i++) {
        steps[i] = w->steps[i];
        steps[i].results = out->results + i * leaves_max(w);
        steps[i].hash = w->hashes ? &out->hashes[i] : NULL;
    }
}

static void trained_close(struct trained *trained)
{
    nn_floats_free(trained->weights);
    nn_floats_free(trained->state);
    free(trained->results);
}

static bool train(const struct backend *backend, struct runner *runner, const struct nn_step *steps,
                  size_t count, struct trained *trained)
{
    const size_t first_call = runner->workload->first_call_steps;
    struct training training = {.weights = trained->weights,
                                .state = trained->state,
                                .steps = steps,
                                .count = count,
                                .first_call = first_call < count ? first_call : count};
    const bool ok = backend->train(runner, &training);

    trained->finite = training.finite;
    return ok;
}

static void spoil_weights(const struct nn_model *model, enum fault fault, float *weights)
{
    uint32_t last = nn_model_tensors(model) - 1;

    while (nn_model_tensor(model, last).moving)
        last--;
    const struct nn_tensor tensor = nn_model_tensor(model, last);

    for (size_t i = tensor.offset; i < tensor.offset + tensor.count; i++)
        weights[i] = fault == FAULT_HUGE_BIAS && tensor.rank == 1 ? 3e38f : NAN;
}

/* Runs before the training, which thereby shows that a back end recovers. */
static bool diverge(struct outcome *out, const struct backend *backend, struct runner *runner)
{
    enum { STEPS_MAX = 3 };
    const struct workload *w = runner->workload;
    size_t count = w->step_count < STEPS_MAX ? w->step_count : STEPS_MAX;
    struct nn_step steps[WORKLOAD_STEPS_MAX];
    struct trained trained;
    bool ok = true;

    trained_open(&trained, w, steps);
    if (w->fault == FAULT_HUGE_RATE) {
        steps[count / 2].optim.lr = 1e300;
    } else {
        float *grad = must_floats(nn_model_parameters(w->model));

        spoil_weights(w->model, w->fault, trained.weights);
        ok = backend->gradient(runner, trained.weights, grad, trained.results);
        out->is_faulty_gradient_finite = are_finite(trained.results, leaves_max(w));
        count = 1;
        nn_floats_free(grad);
    }
    ok = ok && train(backend, runner, steps, count, &trained);
    out->faulty_finite_steps = trained.finite;
    trained_close(&trained);
    return ok;
}

static bool has(const struct outcome *outcome, enum check check)
{
    return (outcome->checks >> check & 1) != 0;
}

void outcome_open(struct outcome *out, const struct backend *backend, struct nn_device *device,
                  const struct workload *workload, unsigned checks)
{
    const struct workload *w = workload;
    const size_t outputs = nn_model_outputs(w->model);
    struct runner runner = {.backend = backend, .workload = w, .device = device};
    struct nn_step steps[WORKLOAD_STEPS_MAX];

    *out = (struct outcome){.checks = checks,
                            .gradient = poisoned_floats(nn_model_parameters(w->model)),
                            .results = must_calloc(leaves_max(w), sizeof *out->results),
                            .test_results = must_calloc(w->test_count, sizeof *out->results),
                            .test_outputs = poisoned_floats(w->test_count * outputs),
                            .predictions = poisoned_floats(w->sample_count * outputs)};
    trained_open(&out->trained, w, steps);
    const bool is_open = backend->open == NULL || backend->open(&runner);
    bool ok = is_open;

    if (ok && has(out, CHECK_GRADIENT))
        ok = backend->gradient(&runner, w->weights, out->gradient, out->results);
    if (ok && has(out, CHECK_EVALUATE))
        ok = backend->evaluate(&runner, out->test_results, out->test_outputs);
    if (ok && has(out, CHECK_INFER))
        ok = backend->infer(&runner, out->predictions);
    if (ok && has(out, CHECK_DIVERGE))
        ok = diverge(out, backend, &runner);
    if (ok && has(out, CHECK_TRAIN))
        ok = train(backend, &runner, steps, w->step_count, &out->trained);
    if (is_open && backend->close != NULL)
        backend->close(&runner);
    if (!ok)
        snprintf(out->error.text, sizeof out->error.text, "failed: %.400s", runner.error.text);
}

void outcome_close(struct outcome *outcome)
{
    nn_floats_free(outcome->gradient);
    free(outcome->results);
    free(outcome->test_results);
    nn_floats_free(outcome->test_outputs);
    nn_floats_free(outcome->predictions);
    trained_close(&outcome->trained);
}

/* ---------- comparing ---------- */

struct comparison {
    const struct workload *workload;
    FILE *out;
    bool matches;
};

static bool is_same(double a, double b)
{
    return isnan(a) ? isnan(b) : a == b && !signbit(a) == !signbit(b);
}

/* A comparison of floats would take a denormal for 0. */
static bool is_same_float(float a, float b)
{
    return vec_bits(a) == vec_bits(b) || (isnan(a) && isnan(b));
}

/* The floats are a matrix of `cols` columns. */
static void compare_floats(struct comparison *c, const char *what, const float *got,
                           const float *expected, size_t count, size_t cols)
{
    size_t first = 0, differing = 0;

    for (size_t i = count; i-- > 0;) {
        if (!is_same_float(got[i], expected[i])) {
            first = i;
            differing++;
        }
    }
    if (differing == 0)
        return;
    c->matches = false;
    fprintf(c->out, "  %s: %zu of %zu differ; [%zu][%zu] is %a (%.9g), expected %a (%.9g)\n", what,
            differing, count, first / cols, first % cols, (double)got[first], (double)got[first],
            (double)expected[first], (double)expected[first]);
}

/* In the order of the backward pass, so that the first line is nearest to the cause. */
static void compare_tensors(struct comparison *c, const char *what, const float *got,
                            const float *expected)
{
    for (uint32_t t = nn_model_tensors(c->workload->model); t-- > 0;) {
        const struct nn_tensor tensor = nn_model_tensor(c->workload->model, t);
        char name[80];

        snprintf(name, sizeof name, "%s of %s", what, tensor.name);
        compare_floats(c, name, got + tensor.offset, expected + tensor.offset, tensor.count,
                       nn_tensor_cols(&tensor));
    }
}

static void compare_numbers(struct comparison *c, const char *what, uint64_t got, uint64_t expected)
{
    if (got == expected)
        return;
    c->matches = false;
    fprintf(c->out, "  %s: %" PRIu64 ", expected %" PRIu64 "\n", what, got, expected);
}

static void compare_results(struct comparison *c, const char *what, const struct nn_result *got,
                            const struct nn_result *expected, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct nn_result *a = &got[i], *b = &expected[i];

        if (is_same(a->loss, b->loss) && a->correct == b->correct && a->count == b->count &&
            a->finite == b->finite)
            continue;
        c->matches = false;
        fprintf(c->out,
                "  %s, leaf %zu: loss %a, %" PRIu64 " of %" PRIu64 " correct, finite %d; "
                "expected %a, %" PRIu64 " of %" PRIu64 ", %d\n",
                what, i, a->loss, a->correct, a->count, a->finite, b->loss, b->correct, b->count,
                b->finite);
        return;
    }
}

static void compare_gradients(struct comparison *c, const struct outcome *got,
                              const struct outcome *expected)
{
    const size_t leaves = leaves_max(c->workload);

    if (!are_finite(expected->results, leaves)) {
        compare_numbers(c, "the gradient is finite", are_finite(got->results, leaves), false);
        return;
    }
    compare_results(c, "gradient", got->results, expected->results, leaves);
    compare_tensors(c, "gradient", got->gradient, expected->gradient);
}

/* Stops at the first step that differs. */
static void compare_training(struct comparison *c, const struct trained *got,
                             const struct trained *expected)
{
    const struct workload *w = c->workload;
    const size_t parameters = nn_model_parameters(w->model);

    compare_numbers(c, "finite steps", got->finite, expected->finite);
    for (size_t i = 0; c->matches && i < expected->finite; i++) {
        char name[48];

        snprintf(name, sizeof name, "step %zu", i);
        compare_results(c, name, got->results + i * leaves_max(w),
                        expected->results + i * leaves_max(w),
                        leaves_in(w->steps[i].share.count, w->config.leaf));
        snprintf(name, sizeof name, "hash of step %zu", i);
        compare_numbers(c, name, got->hashes[i], expected->hashes[i]);
    }
    if (expected->finite < w->step_count)
        return;
    compare_tensors(c, "weights", got->weights, expected->weights);
    for (size_t i = 0; i < w->config.vectors; i++)
        compare_tensors(c, i == 0 ? "first state" : "second state", got->state + i * parameters,
                        expected->state + i * parameters);
}

bool outcome_matches(const struct outcome *got, const struct outcome *expected,
                     const struct workload *workload, FILE *out)
{
    const struct workload *w = workload;
    const size_t outputs = nn_model_outputs(w->model);
    struct comparison c = {.workload = w, .out = out, .matches = true};

    assert(expected->error.text[0] == '\0');
    if (got->error.text[0] != '\0') {
        fprintf(out, "  %s\n", got->error.text);
        return false;
    }
    if (has(got, CHECK_GRADIENT))
        compare_gradients(&c, got, expected);
    /* A wrong gradient makes every step wrong. */
    if (has(got, CHECK_TRAIN) && c.matches)
        compare_training(&c, &got->trained, &expected->trained);
    compare_results(&c, "evaluation", got->test_results, expected->test_results,
                    leaves_in(w->test_count, w->config.test_leaf));
    compare_floats(&c, "outputs of the evaluation", got->test_outputs, expected->test_outputs,
                   w->test_count * outputs, outputs);
    compare_floats(&c, "predictions", got->predictions, expected->predictions,
                   w->sample_count * outputs, outputs);
    compare_numbers(&c, "the gradient of spoiled weights is finite", got->is_faulty_gradient_finite,
                    expected->is_faulty_gradient_finite);
    compare_numbers(&c, "finite steps before a fault", got->faulty_finite_steps,
                    expected->faulty_finite_steps);
    return c.matches;
}
