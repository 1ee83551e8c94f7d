/* SPDX-License-Identifier: MIT */
/*
 * Convolutions and dense layers of random shapes against plain loops, on small whole numbers: every
 * sum is exact, so results must be equal whatever the order, and pools meet equal values.
 */
#include "nn/src/cpu/ops/op.h"

#include "suite.h"

#include <math.h>
#include <string.h>

enum { ROUNDS = 60, BF16_ROUNDS = 12, SLACK = 16 };

/* One layer, perhaps with a pool behind it, and what a pass needs. */
struct rig {
    uint64_t round, random;
    struct graph graph;
    const struct op *op;
    struct op_pass pass;
    size_t inputs, outputs, before_pool, parameters;
    float *memory[9];
    size_t taken;
};

static uint32_t draw(uint64_t round, uint64_t what, uint32_t below)
{
    uint32_t words[4];

    nn_philox(round, what, 2, words);
    return words[0] % below;
}

static float *filled(struct rig *rig, size_t count)
{
    float *out = nn_floats(count + SLACK);

    ck_assert_ptr_nonnull(out);
    for (size_t i = 0; i < count; i++) {
        rig->random = rig->random * 6364136223846793005u + 1442695040888963407u;
        out[i] = floorf((float)(rig->random >> 40) * 0x9p-24f) - 4.0f;
    }
    for (size_t i = count; i < count + SLACK; i++)
        out[i] = 77.0f;
    rig->memory[rig->taken++] = out;
    return out;
}

static void open_rig(struct rig *rig, uint64_t round, const struct nn_description *description)
{
    struct nn_error error = {.text = ""};

    *rig = (struct rig){.round = round, .random = round};
    if (graph_build(&rig->graph, description, NULL, &error) < 0)
        ck_abort_msg("%s: %s", error.key, error.text);
    const struct node *node = &rig->graph.nodes[0], *last = &rig->graph.nodes[rig->graph.count - 1];
    struct op_pass *pass = &rig->pass;

    rig->op = node->layer.kind == NN_CONV ? &op_conv : &op_dense;
    pass->node = node;
    pass->tail.pool = last == node ? NULL : last;
    pass->count = round % 3 == 0 ? 1 : 1 + draw(round, 1, 18);
    if (round % 7 == 2) /* the padding is skipped */
        pass->count = 32;
    rig->inputs = shape_size(node->in);
    rig->before_pool = shape_size(node->out);
    rig->outputs = shape_size(last->out);
    rig->parameters = node->layer.units * (node_fan_in(node) + !node->layer.no_bias);
    pass->x[0] = filled(rig, rig->inputs * pass->count);
    pass->weights = filled(rig, rig->parameters);
    pass->y = filled(rig, rig->outputs * pass->count);
    pass->dy = filled(rig, rig->outputs * pass->count);
    pass->dx[0] = filled(rig, rig->inputs * pass->count);
    pass->grad = filled(rig, rig->parameters);
    pass->keep = filled(rig, rig->op->keep ? rig->op->keep(node, &pass->tail, pass->count) : 0);
    pass->scratch = filled(rig, rig->op->scratch(node, &pass->tail, pass->count));
    pass->workspace =
        filled(rig, rig->op->workspace ? rig->op->workspace(node, &pass->tail, pass->count) : 0);
}

static void close_rig(struct rig *rig)
{
    for (size_t i = 0; i < rig->taken; i++)
        nn_floats_free(rig->memory[i]);
}

/* Calls visit for each product: of which input, weight and output value. */
static void each_product(const struct node *node,
                         void (*visit)(void *arg, size_t x, size_t w, size_t y), void *arg)
{
    const struct nn_layer *l = &node->layer;
    const uint32_t groups = l->groups > 0 ? l->groups : 1; /* a dense layer has none */
    const uint32_t in = node->in.channels / groups;

    for (size_t y = 0; y < shape_size(node->out); y++) {
        const size_t fan_in = node_fan_in(node);
        const size_t unit = y / node->out.width / node->out.height;

        for (size_t k = 0; k < fan_in; k++) {
            if (l->kind == NN_DENSE) {
                visit(arg, k, unit * fan_in + k, y);
                continue;
            }
            const size_t row = y / node->out.width % node->out.height * l->stride[0] +
                               k / l->kernel[1] % l->kernel[0] - l->pad[0];
            const size_t column = y % node->out.width * l->stride[1] + k % l->kernel[1] - l->pad[1];
            const size_t channel =
                unit / (l->units / groups) * in + k / l->kernel[1] / l->kernel[0];

            if (row < node->in.height && column < node->in.width) /* outside they wrap */
                visit(arg, (channel * node->in.height + row) * node->in.width + column,
                      unit * fan_in + k, y);
        }
    }
}

struct sums {
    const struct rig *rig;
    float *y, *dy; /* before the pool */
    float *dx, *grad;
    size_t sample;
};

static void add_output(void *arg, size_t x, size_t w, size_t y)
{
    const struct sums *sums = arg;
    const struct op_pass *pass = &sums->rig->pass;

    sums->y[y] += pass->weights[w] * pass->x[0][x * pass->count + sums->sample];
}

static void add_gradients(void *arg, size_t x, size_t w, size_t y)
{
    const struct sums *sums = arg;
    const struct op_pass *pass = &sums->rig->pass;

    sums->dx[x] += pass->weights[w] * sums->dy[y];
    sums->grad[w] += pass->x[0][x * pass->count + sums->sample] * sums->dy[y];
}

/* Where output i comes from: the first of the largest in its window. */
static size_t source(const struct rig *rig, const float *y, size_t i)
{
    const struct node *pool = rig->pass.tail.pool;
    size_t best = SIZE_MAX;

    if (pool == NULL)
        return i;
    const uint32_t *kernel = pool->layer.kernel;
    const size_t channel = i / pool->out.width / pool->out.height;
    const size_t row = i / pool->out.width % pool->out.height, column = i % pool->out.width;
    for (size_t k = 0; k < (size_t)kernel[0] * kernel[1]; k++) {
        const size_t at =
            (channel * pool->in.height + row * kernel[0] + k / kernel[1]) * pool->in.width +
            column * kernel[1] + k % kernel[1];
        if (best == SIZE_MAX || y[at] > y[best])
            best = at;
    }
    return best;
}

/* Forward and backward of one sample, compared; the gradient grows. */
static void check_sample(const struct rig *rig, size_t sample, float *grad)
{
    const struct op_pass *pass = &rig->pass;
    const struct node *node = pass->node;
    const size_t plane = (size_t)node->out.width * node->out.height;
    const size_t weights = node->layer.units * node_fan_in(node), count = pass->count;
    struct sums sums = {.rig = rig,
                        .y = nn_floats(rig->before_pool),
                        .dy = nn_floats(rig->before_pool),
                        .dx = nn_floats(rig->inputs),
                        .grad = grad,
                        .sample = sample};

    for (size_t i = 0; i < rig->before_pool && !node->layer.no_bias; i++)
        sums.y[i] = pass->weights[weights + i / plane];
    each_product(node, add_output, &sums);
    for (size_t i = 0; i < rig->outputs; i++) {
        const size_t from = source(rig, sums.y, i);

        ck_assert_msg(pass->y[i * count + sample] == sums.y[from], "round %u: y[%zu]",
                      (unsigned)rig->round, i);
        sums.dy[from] += pass->dy[i * count + sample];
    }
    each_product(node, add_gradients, &sums);
    for (size_t i = 0; i < rig->before_pool && !node->layer.no_bias; i++)
        grad[weights + i / plane] += sums.dy[i];
    for (size_t i = 0; i < rig->inputs; i++)
        ck_assert_msg(pass->dx[0][i * count + sample] == sums.dx[i], "round %u: dx[%zu]",
                      (unsigned)rig->round, i);
    nn_floats_free(sums.y);
    nn_floats_free(sums.dy);
    nn_floats_free(sums.dx);
}

static void check_rig(struct rig *rig)
{
    const size_t outputs = rig->outputs * rig->pass.count;
    float *grad = nn_floats(rig->parameters), *y = nn_floats(outputs);

    rig->op->forward(&rig->pass);
    memcpy(y, rig->pass.y, outputs * sizeof *y);
    rig->pass.training = true;
    rig->op->forward(&rig->pass);
    ck_assert_mem_eq(y, rig->pass.y, outputs * sizeof *y);
    ck_assert(rig->op->backward(&rig->pass));
    for (size_t sample = 0; sample < rig->pass.count; sample++)
        check_sample(rig, sample, grad);
    for (size_t i = 0; i < rig->parameters; i++)
        ck_assert_msg(rig->pass.grad[i] == grad[i], "round %u: grad[%zu] %g %g",
                      (unsigned)rig->round, i, (double)rig->pass.grad[i], (double)grad[i]);
    for (size_t i = 0; i < rig->taken; i++) {
        const size_t sizes[] = {rig->inputs * rig->pass.count,  rig->parameters,
                                rig->outputs * rig->pass.count, rig->outputs * rig->pass.count,
                                rig->inputs * rig->pass.count,  rig->parameters};
        if (i < sizeof sizes / sizeof sizes[0])
            ck_assert_msg(rig->memory[i][sizes[i]] == 77.0f, "round %u: wrote behind vector %zu",
                          (unsigned)rig->round, i);
    }
    nn_floats_free(grad);
    nn_floats_free(y);
}

START_TEST(conv__equals_plain_loops_for_every_shape)
{
    for (uint64_t round = 0; round < ROUNDS + BF16_ROUNDS; round++) {
        const uint32_t groups = round % 4 == 0 ? 1 + draw(round, 2, 3) : 1;
        const bool rounds = round >= ROUNDS; /* which changes no small whole number */
        struct nn_layer layers[2] = {
            {.kind = NN_CONV,
             .units = groups * ((rounds ? 16 : 1) + draw(round, 3, 7)),
             .kernel = {1 + draw(round, 4, 5), 1 + draw(round, 5, 5)},
             .stride = {1 + draw(round, 6, 3) / 2, 1 + draw(round, 7, 3) / 2},
             .groups = groups,
             .no_bias = round % 5 == 0},
            {.kind = NN_MAX_POOL, .kernel = {1 + draw(round, 8, 3), 1 + draw(round, 9, 3)}}};
        for (int axis = 0; axis < 2; axis++)
            layers[0].pad[axis] = draw(round, 10 + (uint64_t)axis, layers[0].kernel[axis]);
        const struct nn_description description = {.input = {groups * (1 + draw(round, 12, 3)),
                                                             9 + draw(round, 13, 5),
                                                             9 + draw(round, 14, 5)},
                                                   .layers = layers,
                                                   .count = 1 + round % 2,
                                                   .bf16_math = rounds};
        struct rig rig;

        open_rig(&rig, round, &description);
        check_rig(&rig);
        close_rig(&rig);
    }
}
END_TEST

/* A leaf may be shorter than what its memory was laid out for, and fewer samples are packed. */
START_TEST(conv__scratch_is_enough_for_fewer_samples)
{
    const struct nn_layer layers[2] = {
        {.kind = NN_CONV, .units = 16, .kernel = {3, 3}, .pad = {1, 1}},
        {.kind = NN_MAX_POOL, .kernel = {2, 2}}};
    struct nn_error error = {.text = ""};

    for (uint32_t width = 6; width < 300; width += 7) {
        const struct nn_description description = {
            .input = {8, 28, width}, .layers = layers, .count = 1 + width % 2};
        static struct graph graph;
        size_t before = 0;

        ck_assert_int_eq(graph_build(&graph, &description, NULL, &error), 0);
        const struct tail tail = {.pool = width % 2 == 0 ? NULL : &graph.nodes[1]};
        for (size_t count = 1; count < 100; count++) {
            const size_t floats = op_conv.scratch(&graph.nodes[0], &tail, count);

            ck_assert_msg(floats >= before, "width %u: %zu samples take %zu floats, fewer %zu",
                          width, count, floats, before);
            before = floats;
        }
    }
}
END_TEST

START_TEST(dense__equals_plain_loops_for_every_shape)
{
    for (uint64_t round = 0; round < ROUNDS + BF16_ROUNDS; round++) {
        const struct nn_layer layer = {
            .kind = NN_DENSE, .units = 1 + draw(round, 2, 50), .no_bias = round % 4 == 0};
        struct rig rig;

        open_rig(&rig, round,
                 &(struct nn_description){
                     .input = {1 + draw(round, 3, 9), 1 + draw(round, 4, 9), 1 + draw(round, 5, 9)},
                     .layers = &layer,
                     .count = 1,
                     .bf16_math = round >= ROUNDS});
        check_rig(&rig);
        close_rig(&rig);
    }
}
END_TEST

/* The bound that saves a look at the gradient must not hide what is wrong with it. */
START_TEST(gradient__what_is_not_finite_is_seen)
{
    static const float wrong[] = {INFINITY, NAN, 3e38f};
    const struct nn_layer layers[] = {{.kind = NN_CONV, .units = 3, .kernel = {3, 3}},
                                      {.kind = NN_DENSE, .units = 3}};

    for (size_t i = 0; i < 12; i++) {
        struct rig rig;

        open_rig(
            &rig, i + 1,
            &(struct nn_description){.input = {2, 5, 5}, .layers = &layers[i / 6], .count = 1});
        float *x = rig.memory[0], *dy = rig.pass.dy;
        dy[0] = 4.0f;
        x[0] = 4.0f;
        *(i % 2 == 0 ? x : dy) = wrong[i / 2 % 3];
        rig.op->forward(&rig.pass);
        ck_assert_msg(!rig.op->backward(&rig.pass), "case %zu", i);
        close_rig(&rig);
    }
}
END_TEST

int main(void)
{
    const TTest *const tests[] = {
        conv__equals_plain_loops_for_every_shape,
        conv__scratch_is_enough_for_fewer_samples,
        dense__equals_plain_loops_for_every_shape,
        gradient__what_is_not_finite_is_seen,
    };

    return RUN_SUITE("conv", tests);
}
