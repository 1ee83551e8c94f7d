/* SPDX-License-Identifier: MIT */
/*
 * Runs the blocks of a launch, their warps, and the branches within a warp.
 *
 * DESIGN: a warp runs alone up to the next barrier, and the warps take turns in an order that is
 * drawn anew after each.  When the lanes of a warp part at a branch, those that are furthest back
 * run first, so they meet again where their paths join.
 */
#include "../base.h"
#include "../order.h"
#include "ptx.h"
#include "warp.h"

#include <stdlib.h>
#include <string.h>

enum { WARPS_MAX = THREADS_MAX / LANES, PARAMETERS_LEN_MAX = 2 * JOB_LEN_MAX };

const struct opcode control_opcodes[] = {{"bra", "l", NULL, FLOW_BRANCH},
                                         {"bra.uni", "l", NULL, FLOW_BRANCH},
                                         {"bar.sync", "v", NULL, FLOW_BARRIER},
                                         {"ret", "", NULL, FLOW_EXIT},
                                         {0}};

/* Where the lanes of a warp are.  Each set has a bit for each lane. */
struct progress {
    uint32_t lanes;    /* that have a thread */
    uint32_t runnable; /* that have not ended, and wait for nothing */
    uint32_t waiting;  /* for the other lanes, at an instruction that needs them all */
    uint32_t next[LANES];
    const struct instruction *barrier; /* that the warp has reached, or NULL */
};

static struct warp warps[WARPS_MAX];

/* ---------- a warp ---------- */

static void set_next(struct progress *progress, uint32_t lanes, uint32_t next)
{
    for (; lanes; lanes &= lanes - 1)
        progress->next[lowest_lane(lanes)] = next;
}

/* Those of `lanes` that are furthest back, and in `*at` where, or UINT32_MAX if there are none. */
static uint32_t hindmost(const struct progress *progress, uint32_t lanes, uint32_t *at)
{
    uint32_t found = 0;

    for (*at = UINT32_MAX; lanes; lanes &= lanes - 1) {
        const uint32_t lane = lowest_lane(lanes);

        if (progress->next[lane] < *at) {
            *at = progress->next[lane];
            found = 0;
        }
        found |= (uint32_t)(progress->next[lane] == *at) << lane;
    }
    return found;
}

static uint32_t guarded_lanes(const struct warp *warp, const struct instruction *in)
{
    const uint64_t *predicate = warp_read(warp, &in->guard);
    uint32_t lanes = 0;

    EACH_LANE (lane)
        lanes |= (uint32_t)(predicate[lane] & 1) << lane;
    return in->is_guard_negated ? ~lanes : lanes;
}

/* The last lanes to arrive release all of them. */
static void wait_for_others(struct progress *progress, uint32_t lanes, uint32_t at)
{
    set_next(progress, lanes, at);
    progress->runnable &= ~lanes;
    progress->waiting |= lanes;
    if (hindmost(progress, progress->waiting, &at) == progress->lanes) {
        progress->runnable = progress->lanes;
        progress->waiting = 0;
    }
}

/* Runs lanes that are at the same place, until they part, wait, end, or catch up with `others`. */
static void run_lanes(struct warp *warp, struct progress *progress, uint32_t lanes, uint32_t at,
                      uint32_t others)
{
    const struct ptx_program *program = warp->block->program;

    while (at < others) {
        if (at == program->count)
            warp_fail(warp, &program->code[at - 1], lowest_lane(lanes), "no return");
        struct instruction *in = &program->code[at];
        const enum flow flow = in->opcode->flow;

        if ((flow == FLOW_TOGETHER || flow == FLOW_BARRIER) && lanes != progress->lanes) {
            wait_for_others(progress, lanes, at);
            return;
        }
        warp->active = in->has_guard ? lanes & guarded_lanes(warp, in) : lanes;
        in->executions++;
        at++;
        if (warp->active == 0)
            continue;
        switch (flow) {
        case FLOW_NEXT:
        case FLOW_TOGETHER:
            in->opcode->execute(warp, in);
            break;
        case FLOW_BRANCH:
            if (warp->active != lanes) {
                set_next(progress, warp->active, in->target);
                set_next(progress, lanes & ~warp->active, at);
                return;
            }
            at = in->target;
            break;
        case FLOW_BARRIER:
            if (warp->active != lanes || *warp_read(warp, &in->operands[0]) != 0)
                warp_fail(warp, in, lowest_lane(warp->active), "an unknown kind of barrier");
            progress->barrier = in;
            others = at;
            break;
        case FLOW_EXIT:
            progress->runnable &= ~warp->active;
            others = at;
            break;
        }
    }
    set_next(progress, lanes, at);
}

/* Up to the next barrier, or to the end. */
static void run_warp(struct warp *warp, struct progress *progress)
{
    progress->barrier = NULL;
    while (progress->runnable && !progress->barrier) {
        uint32_t at, others;
        const uint32_t lanes = hindmost(progress, progress->runnable, &at);

        hindmost(progress, progress->runnable & ~lanes, &others);
        run_lanes(warp, progress, lanes, at, others);
    }
    if (progress->waiting) {
        const uint32_t lane = lowest_lane(progress->waiting);

        warp_fail(warp, &warp->block->program->code[progress->next[lane]], lane,
                  "only a part of a warp");
    }
}

/* ---------- a block ---------- */

static struct progress start_warp(struct warp *warp, uint32_t thread_count)
{
    const uint32_t left = thread_count - warp->first_thread;
    const uint32_t lanes = left < LANES ? (1u << left) - 1 : ALL_LANES;

    memset(warp->local, POISON, (size_t)LANES * warp->block->program->local_len);
    EACH_LANE (lane) {
        warp->registers[REGISTER_TID][lane] = warp->first_thread + lane;
        for (size_t i = 0; i < 3; i++)
            warp->registers[REGISTER_CTAID + i][lane] = warp->block->idx[i];
        warp->copies[lane].count = warp->copies[lane].committed_groups = 0;
    }
    return (struct progress){.lanes = lanes, .runnable = lanes};
}

/* bar.sync is an aligned barrier: all threads of a block must execute the same instruction. */
static void run_block(const struct block *block, uint32_t thread_count)
{
    const uint32_t count = (thread_count + LANES - 1) / LANES;
    struct progress progress[WARPS_MAX] = {0};

    guarded_poison(block->shared);
    for (uint32_t i = 0; i < count; i++)
        progress[i] = start_warp(&warps[i], thread_count);
    do {
        struct order order = order_draw(count);

        for (uint32_t i = 0; i < count; i++) {
            const uint32_t idx = order_next(&order);

            run_warp(&warps[idx], &progress[idx]);
        }
        for (uint32_t i = 1; i < count; i++) {
            const uint32_t stopped = progress[i].barrier ? i : 0;

            if (progress[i].barrier != progress[0].barrier)
                warp_fail(&warps[stopped], progress[stopped].barrier, 0, "only a part of a block");
        }
    } while (progress[0].barrier);
}

/* ---------- a launch ---------- */

/* Registers begin with what earlier launches have left, as a card's do. */
static void prepare_warps(const struct block *block, uint32_t thread_count)
{
    static size_t capacities[WARPS_MAX];
    const struct ptx_program *program = block->program;
    const size_t registers_len = program->register_count * sizeof *warps->registers;
    const size_t len = registers_len + (size_t)LANES * program->local_len;

    for (uint32_t i = 0; i * LANES < thread_count; i++) {
        struct warp *warp = &warps[i];

        if (capacities[i] < len) {
            free(warp->registers);
            warp->registers = memset(allocate_or_die(len, 1), POISON, len);
            capacities[i] = len;
        }
        warp->block = block;
        warp->first_thread = i * LANES;
        warp->local = (char *)warp->registers + registers_len;
    }
}

/* The sizes of the arguments are those of the kernel's C source on the host. */
static void pass_arguments(const struct host_launch *launch, char *parameters)
{
    const struct ptx_program *program = launch->program;
    const void *values[PARAMETERS_MAX] = {&launch->memory.bytes, launch->job, &launch->inputs[0],
                                          &launch->inputs[1]};

    if (program->parameter_count != (launch->kernel->has_inputs ? 4 : 2))
        die("the PTX of %s has %u parameters", launch->kernel->name, program->parameter_count);
    for (uint32_t i = 0; i < program->parameter_count; i++) {
        const struct parameter parameter = program->parameters[i];

        if (parameter.len != (values[i] == launch->job ? launch->kernel->job_len : sizeof(void *)))
            die("parameter %u of %s has another size in its PTX", i, launch->kernel->name);
        memcpy(parameters + parameter.offset, values[i], parameter.len);
    }
}

void ptx_run(const struct host_launch *launch)
{
    static _Alignas(16) char shared[SHARED_LEN_MAX], parameters[PARAMETERS_LEN_MAX];
    static struct block block;
    struct ptx_program *program = launch->program;
    struct order order = order_of_grid(launch->grid);

    block = (struct block){.program = program,
                           .globals = {launch->memory,
                                       launch->input_memories[0],
                                       launch->input_memories[1],
                                       {program->globals, program->globals_len}},
                           .shared = {shared, launch->shared_len},
                           .parameters = {parameters, program->parameters_len}};
    pass_arguments(launch, parameters);
    prepare_warps(&block, launch->kernel->thread_count);
    for (uint32_t i = 0; i < order.count; i++) {
        order_next_block(&order, launch->grid, block.idx);
        run_block(&block, launch->kernel->thread_count);
    }
}
