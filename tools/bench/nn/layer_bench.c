/* SPDX-License-Identifier: MIT */
/*
 * nn-layer-bench MODE MODEL_JSON SAMPLES: the measurements of layers.py and layer_peers.py.
 *
 * `layer` times the model's first step, forward and backward, and `optimizer` a step of Adam.  Both
 * print a line for each round: seconds, and the core's peak FLOP/s measured just before.  `leaf`
 * computes one gradient, for a cache simulator.
 *
 * `train` and `infer` time the last step but one, with and without the backward pass, and `loss`
 * times the loss with its gradient.  `window` times a pool behind a convolution as inference runs
 * it.  They print the seconds of a call in the fastest round.
 */
#define _POSIX_C_SOURCE 200809L

#include "nn/parallel.h"
#include "nn/src/cpu/arena.h"
#include "nn/src/cpu/inference/pass.h"
#include "nn/src/cpu/ops/loss.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

enum { ROUNDS = 15, PEAK_LOOPS = 500000, SAMPLES_MAX = 256 };

static const double round_seconds = 0.001;

static double cpu_seconds(void)
{
    struct timespec now;

    clock_gettime(CLOCK_THREAD_CPUTIME_ID, &now);
    return (double)now.tv_sec + 1e-9 * (double)now.tv_nsec;
}

/* Twelve independent multiply-adds on zeros, `loops` times. */
#define FMA_LOOP(reg, loops)                                                                       \
    __asm__ volatile(                                                                              \
        "vzeroall\n.p2align 6\n1:\n.irp n,0,1,2,3,4,5,6,7,8,9,10,11\n"                             \
        "vfmadd231ps %%" reg "15,%%" reg "15,%%" reg "\\n\n.endr\ndec %0\njnz 1b\nvzeroupper"      \
        : "+r"(loops)                                                                              \
        :                                                                                          \
        : "cc", "memory", "xmm0", "xmm1", "xmm2", "xmm3", "xmm4", "xmm5", "xmm6", "xmm7", "xmm8",  \
          "xmm9", "xmm10", "xmm11", "xmm12", "xmm13", "xmm14", "xmm15")

/* 0 without AVX2. */
static double peak_flops(void)
{
    const double start = cpu_seconds();
    int width = 0;

#if defined(__x86_64__)
    int loops = PEAK_LOOPS;

    if (strcmp(nn_isa(), "avx512") == 0) {
        FMA_LOOP("zmm", loops);
        width = 16;
    } else if (strcmp(nn_isa(), "avx2") == 0) {
        FMA_LOOP("ymm", loops);
        width = 8;
    }
#endif
    return 24.0 * width * PEAK_LOOPS / (cpu_seconds() - start);
}

/* Lives until the process ends. */
static float *filled(size_t count)
{
    float *x = nn_floats(count);

    if (x == NULL)
        abort();
    for (size_t i = 0; i < count; i++)
        x[i] = (float)(i * 7919 % 1024) / 65536.0f;
    return x;
}

static struct op_pass pass_of(const struct nn_model *model, size_t idx, size_t samples)
{
    static struct nn_batch batch;
    const struct plan_step *step = &model->plan.steps[idx];
    const struct op *op = op_of(step->node);
    const size_t in = shape_size(step->node->in) * samples, out = shape_size(step->out) * samples;
    const bool joins = step->input[1] != NODE_NONE;
    struct op_pass pass = {
        .node = step->node,
        .tail = step->tail,
        .count = samples,
        .batch = &batch,
        .training = true,
        .weights = filled(model->parameters),
        .x = {filled(in), joins ? filled(in) : NULL},
        .y = filled(out),
        .keep = filled(op->keep ? op->keep(step->node, &step->tail, samples) : 0),
        .scratch = filled(op->scratch ? op->scratch(step->node, &step->tail, samples) : 0),
        .workspace = filled(arena_workspace(&model->plan, samples)),
        .grad = filled(model->parameters),
        .dy = filled(out),
        .dx = {filled(in), joins ? filled(in) : NULL}};
    struct shortcuts shortcuts[GRAPH_NODES_MAX];

    shortcuts_find(shortcuts, &model->plan);
    for (int k = 0; k < 2; k++) {
        if (shortcuts[idx].hands_on_dy[k])
            pass.dx[k] = pass.dy + shortcuts_dy_part(step, k) * samples;
    }
    return pass;
}

static void time_rounds(const struct nn_model *model, size_t samples, bool optimizes)
{
    const struct op *op = op_of(model->plan.steps[0].node);
    const struct op_pass pass = pass_of(model, 0, samples);
    float *weights = filled(model->parameters), *state = filled(2 * model->parameters);

    for (uint64_t round = 1; round <= ROUNDS; round++) {
        const double peak = peak_flops(), start = cpu_seconds();

        if (optimizes) {
            nn_optim_apply(&(struct nn_optim){.kind = NN_ADAM, .lr = 0.001}, model, round, samples,
                           weights, pass.grad, state);
        } else {
            op->forward(&pass);
            op->backward(&pass);
        }
        printf("%g %g\n", cpu_seconds() - start, peak);
    }
}

struct call {
    const struct nn_model *model;
    const struct op *op;
    struct infer_pass pass;
    struct loss_input loss;
};

static void call_op(const struct call *call)
{
    call->op->forward(&call->pass.op);
    if (call->pass.op.training)
        call->op->backward(&call->pass.op);
}

static void call_loss(const struct call *call)
{
    struct nn_result result;

    loss_gradient(&call->model->graph.loss, &call->loss, &result);
}

static void call_window(const struct call *call)
{
    infer_window(&call->pass);
}

static void time_calls(const struct call *call, void (*fn)(const struct call *))
{
    double least = 1e9;

    for (size_t round = 0, calls = 1; round < ROUNDS; round++) {
        const double start = cpu_seconds();

        for (size_t i = 0; i < calls; i++)
            fn(call);
        const double seconds = (cpu_seconds() - start) / (double)calls;

        least = seconds < least ? seconds : least;
        calls = 1 + (size_t)(round_seconds / least);
    }
    printf("%g\n", least);
}

static void time_op(const struct nn_model *model, size_t samples, bool trains)
{
    const size_t idx = model->plan.count - 2;
    struct call call = {.op = op_of(model->plan.steps[idx].node),
                        .pass.op = pass_of(model, idx, samples)};

    call.pass.op.training = trains;
    time_calls(&call, call_op);
}

static void time_loss(const struct nn_model *model, size_t samples)
{
    static const uint32_t labels[SAMPLES_MAX];
    const size_t floats = model->outputs * samples;
    const struct loss_input loss = {
        .output = filled(floats),
        .labels = labels,
        .targets = model->graph.loss.kind == NN_CROSS_ENTROPY ? NULL : filled(floats),
        .count = samples,
        .classes = model->outputs,
        .delta = filled(floats)};

    time_calls(&(struct call){.model = model, .loss = loss}, call_loss);
}

static void time_window(const struct nn_model *model, size_t samples)
{
    struct infer_plan plan;

    if (infer_plan_open(&plan, model) < 0)
        abort();
    const struct infer_step *step = &plan.steps[plan.step_count - 2];
    const struct value *x = &plan.values[step->x[0]].layout, *y = &plan.values[step->y].layout;
    const struct op_pass op = {
        .count = samples, .x = {filled(x->sample * samples)}, .y = filled(y->sample * samples)};

    assert(step->method == INFER_WINDOW);
    time_calls(&(struct call){.pass = {.op = op, .step = step, .x = {x}, .y = y}}, call_window);
    infer_plan_close(&plan);
}

static int run_leaf(const struct nn_model *model, size_t samples)
{
    static const uint32_t labels[SAMPLES_MAX];
    const struct nn_batch batch = {
        .x = filled(model->inputs * samples), .labels = labels, .count = samples};
    struct nn_scratch *scratch;
    struct nn_result result;

    return nn_scratch_open(&scratch, model, samples) < 0 ||
           nn_gradient(scratch, filled(model->parameters), &batch, filled(model->parameters),
                       &result) < 0 ||
           !result.finite;
}

int main(int argc, char **argv)
{
    struct nn_error error = {.text = "usage: MODE MODEL_JSON SAMPLES (1 to 256)"};
    const size_t samples = argc == 4 ? strtoul(argv[3], NULL, 10) : 0;
    struct nn_model *model;

    if (samples < 1 || samples > SAMPLES_MAX ||
        nn_model_open(&model, argv[2], strlen(argv[2]), &error) < 0) {
        fprintf(stderr, "nn-layer-bench: %s %s\n", error.key, error.text);
        return 2;
    }
    nn_thread_init();
    if (strcmp(argv[1], "leaf") == 0)
        return run_leaf(model, samples);
    if (strcmp(argv[1], "layer") == 0 || strcmp(argv[1], "optimizer") == 0)
        time_rounds(model, samples, strcmp(argv[1], "optimizer") == 0);
    else if (strcmp(argv[1], "loss") == 0)
        time_loss(model, samples);
    else if (strcmp(argv[1], "window") == 0)
        time_window(model, samples);
    else
        time_op(model, samples, strcmp(argv[1], "train") == 0);
    return 0;
}
