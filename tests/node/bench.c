/* SPDX-License-Identifier: MIT */
#include "bench.h"

#include <check.h>
#include <stdlib.h>
#include <string.h>

struct bench bench;
size_t bench_peers;
bool bench_stays;

struct problem_config bench_config = {.samples = 90,
                                      .test_samples = 300,
                                      .batch = 40,
                                      .leaf = 8,
                                      .epochs = 2,
                                      .hidden = 16,
                                      .lr = 0.1};

void open_bench(void)
{
    struct node_config node = {
        .worker = {.instance = 77, .name = "bench", .threads = 1, .wait_ns = 30000000000},
        .store = &bench.store};

    memset(&bench, 0, sizeof bench);
    bench.problem = calloc(1, sizeof *bench.problem);
    problem_open(bench.problem, &bench_config);
    bench.store.sets[0].data = problem_set(bench_config.samples, 1);
    memset(bench.store.sets[0].digest.bytes, 1, sizeof bench.store.sets[0].digest.bytes);
    bench.store.sets[1].data = problem_set(bench_config.test_samples, 2);
    memset(bench.store.sets[1].digest.bytes, 2, sizeof bench.store.sets[1].digest.bytes);
    node.worker.stays = bench_stays;
    node.worker.peers_count = bench_peers ? bench_peers : 1;
    for (size_t i = 0; i < node.worker.peers_count; i++)
        node.worker.peers[i] = rdt_addr_v4(10, 0, 0, (uint8_t)(1 + i), 7);
    ck_assert_int_eq(node_open(&bench.worker, &node), 0);
    bench.now = 5000000000;
}

void close_bench(void)
{
    actions_discard(&bench.actions);
    worker_free(bench.worker);
    data_store_close(&bench.store);
    problem_close(bench.problem);
}

void feed(struct input input)
{
    actions_discard(&bench.actions);
    input.peer = bench.dialled;
    worker_step(bench.worker, &input, bench.now, &bench.actions);
    for (size_t i = 0; i < bench.actions.count; i++) {
        const struct action *action = &bench.actions.items[i];

        if (action->kind == ACT_CONNECT)
            bench.dialled = action->peer;
        if (action->kind == ACT_COMPUTE)
            bench.jobs[bench.jobs_count++] = action->job;
    }
}

const struct action *did(enum action_kind kind)
{
    return actions_find(&bench.actions, kind);
}

const struct action *sent(enum message_kind kind)
{
    return actions_sent(&bench.actions, kind);
}

/* The action that must be there. */
const struct action *must(const struct action *action)
{
    static const struct action nothing;

    ck_assert_ptr_nonnull(action);
    return action ? action : &nothing;
}

void hear(struct message head, const void *body, size_t len, void *user)
{
    head.body_len = (uint32_t)len;
    if (head.run_id == 0)
        head.run_id = 99;
    feed((struct input){.kind = IN_MESSAGE,
                        .conn = bench.conn,
                        .head = head,
                        .body = body,
                        .body_len = len,
                        .user = user});
}

void tick(void)
{
    feed((struct input){.kind = IN_TIME});
}

void connect_bench(void)
{
    bench.conn.slot = 3;
    bench.conn.generation++;
    feed((struct input){.kind = IN_CONNECTED, .conn = bench.conn});
}

void compute(void)
{
    void *job = bench.jobs[0];

    ck_assert_uint_gt(bench.jobs_count, 0);
    bench.jobs_count--;
    for (size_t i = 0; i < bench.jobs_count; i++)
        bench.jobs[i] = bench.jobs[i + 1];
    worker_run(bench.worker, job);
    feed((struct input){.kind = IN_COMPUTED, .job = job});
}

void prepare(void)
{
    tick();
    connect_bench();
    hear((struct message){.kind = MSG_WELCOME, .first = MESSAGE_PROTOCOL}, bench.problem->welcome,
         bench.problem->welcome_len, NULL);
    compute();
}
