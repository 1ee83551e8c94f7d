/* SPDX-License-Identifier: MIT */
#ifndef TESTS_NODE_BENCH_H
#define TESTS_NODE_BENCH_H

#include "tests/cluster/actions.h"
#include "tests/coordinator/problem.h"

#include <node/node.h>
#include <train/replica.h>

/* A node on a bench: the test is host, compute thread and coordinator. */
struct bench {
    struct problem *problem;
    struct data_store store;
    struct worker *worker;
    struct actions actions;
    uint64_t now;
    struct rdt_conn conn;
    struct rdt_addr dialled;
    struct job *jobs[BUCKETS_MAX]; /* on the compute thread, oldest first */
    size_t jobs_count;
};

extern struct bench bench;
extern size_t bench_peers; /* addresses of the coordinator: 10.0.0.1, 10.0.0.2 ...; 0: one */
extern bool bench_stays;
extern struct problem_config bench_config; /* five leaves a step */

void open_bench(void);
void close_bench(void);

/* One call of the step function; its actions are in bench.actions. */
void feed(struct input input);
void tick(void);
void connect_bench(void);
void hear(struct message head, const void *body, size_t len, void *user);
const struct action *did(enum action_kind kind);
const struct action *sent(enum message_kind kind);
const struct action *must(const struct action *action); /* asserts that it is there */

/* Runs the oldest job and hands it back. */
void compute(void);

/* Up to READY. */
void prepare(void);

#endif
