/* SPDX-License-Identifier: MIT */
/*
 * One case of time_map.py: a stream, requests or all-reduces on a mesh in virtual time.  Every
 * message is checked.  Prints one line of JSON.
 */
#include "mesh.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    MESSAGE_BYTES = 65536, /* of a stream or a request */
    REPLY_BYTES = 64,
    CHUNK_BYTES = 61440, /* of an all-reduce */
    CHUNKS_MAX = 1024,   /* that one rank sums */
    QUEUE_MAX = 4 * CHUNKS_MAX,
    PATTERN_SHIFTS = 251, /* a message's tag selects where in the pattern its body starts */
    PAUSE_NS = 10000000,  /* between exchanges */
    EXCHANGES_MAX = 10000,
    WARMUP_MIN = 5,
    STREAM_SEEDS = 2,
    STREAM_FIFTHS = 5, /* the first is warm-up */
    STREAM_MS_MAX = 600000,
    /* A tag of an all-reduce has these bits, and the chunk's number above them. */
    TAG_ODD_STEP = 1,
    TAG_SUM = 2,
    TAG_CHUNK_SHIFT = 2,
};

static const uint64_t exchanges_limit_ns = 600000000000;
static const char usage[] = "map-case stream LINK MILLISECONDS | request LINK BYTES COUNT | "
                            "all-reduce LINK BYTES COUNT RANKS";

enum workload { STREAM, REQUEST, ALL_REDUCE };

/* Messages for one peer that librdt has not accepted yet. */
struct queue {
    struct {
        uint64_t tag;
        uint32_t len;
    } items[QUEUE_MAX];
    uint32_t head, tail;
};

/* A peer can be one step ahead, so the counts are kept for even and for odd steps. */
struct rank {
    struct queue queues[MESH_NODES_MAX];
    uint64_t start_ns; /* of its next exchange; RDT_FOREVER during one */
    uint64_t step;
    uint8_t term_counts[2][CHUNKS_MAX];
    uint64_t sum_counts[2];
};

struct run {
    struct mesh mesh;
    struct rank ranks[MESH_NODES_MAX];
    enum workload workload;
    int rank_count;
    uint64_t size; /* of a request or a vector; UINT64_MAX for a stream */
    uint64_t unsent_bytes, received_bytes;
    uint64_t begin_ns; /* of the current exchange */
    uint64_t times_ns[2 * EXCHANGES_MAX];
    size_t done_count;
};

static uint8_t pattern[MESSAGE_BYTES + PATTERN_SHIFTS];

static bool send_message(struct run *run, int from, int to, uint64_t tag, uint32_t len)
{
    const struct rdt_message message = {.body = pattern + tag % PATTERN_SHIFTS,
                                        .body_len = len,
                                        .tag = tag,
                                        .channel = 1,
                                        .ordered = run->workload != ALL_REDUCE};

    return mesh_send(&run->mesh, from, to, &message);
}

static void enqueue(struct queue *queue, uint64_t tag, uint32_t len)
{
    assert(queue->tail - queue->head < QUEUE_MAX);
    queue->items[queue->tail % QUEUE_MAX].tag = tag;
    queue->items[queue->tail % QUEUE_MAX].len = len;
    queue->tail++;
}

static void finish_exchange(struct run *run)
{
    assert(run->done_count < sizeof run->times_ns / sizeof *run->times_ns);
    run->times_ns[run->done_count++] = run->mesh.now_ns - run->begin_ns;
    run->begin_ns = run->mesh.now_ns + PAUSE_NS;
}

/* ---------- all-reduce: each rank sums its share, and sends the sums to all ---------- */

static uint64_t share_bytes(const struct run *run)
{
    return run->size / (uint64_t)run->rank_count;
}

static uint64_t chunk_count(const struct run *run)
{
    return (share_bytes(run) + CHUNK_BYTES - 1) / CHUNK_BYTES;
}

static void send_chunk_to_all(struct run *run, int rank, uint64_t tag)
{
    const uint64_t left = share_bytes(run) - (tag >> TAG_CHUNK_SHIFT) * CHUNK_BYTES;

    for (int i = 1; i < run->rank_count; i++)
        enqueue(&run->ranks[rank].queues[(rank + i) % run->rank_count], tag,
                left < CHUNK_BYTES ? (uint32_t)left : CHUNK_BYTES);
}

/* An all-reduce ends when the last rank has all sums. */
static void on_sum(struct run *run, int rank, uint64_t tag)
{
    struct rank *self = &run->ranks[rank];
    uint64_t *count = &self->sum_counts[tag & TAG_ODD_STEP];

    if (++*count < chunk_count(run) * (uint64_t)run->rank_count)
        return;
    *count = 0;
    self->step++;
    self->start_ns = run->mesh.now_ns + PAUSE_NS;
    for (int i = 0; i < run->rank_count; i++) {
        if (run->ranks[i].step < self->step)
            return;
    }
    finish_exchange(run);
}

static void on_term(struct run *run, int rank, uint64_t tag)
{
    uint8_t *count = &run->ranks[rank].term_counts[tag & TAG_ODD_STEP][tag >> TAG_CHUNK_SHIFT];

    if (++*count < run->rank_count)
        return;
    *count = 0;
    send_chunk_to_all(run, rank, tag | TAG_SUM);
    on_sum(run, rank, tag);
}

static void start_all_reduce(struct run *run, int rank)
{
    const uint64_t parity = run->ranks[rank].step & TAG_ODD_STEP;

    for (uint64_t chunk = 0; chunk < chunk_count(run); chunk++)
        send_chunk_to_all(run, rank, chunk << TAG_CHUNK_SHIFT | parity);
    for (uint64_t chunk = 0; chunk < chunk_count(run); chunk++)
        on_term(run, rank, chunk << TAG_CHUNK_SHIFT | parity);
}

/* ---------- the program of every node ---------- */

static void on_message(void *ctx, int rank, const struct rdt_event *message)
{
    struct run *run = ctx;

    if (memcmp(message->bytes, pattern + message->tag % PATTERN_SHIFTS, message->len) != 0)
        mesh_fail("a message", "it has the wrong bytes");
    if (run->workload == ALL_REDUCE) {
        (message->tag & TAG_SUM ? on_sum : on_term)(run, rank, message->tag);
    } else if (rank == 0) {
        finish_exchange(run);
        run->ranks[0].start_ns = run->begin_ns;
    } else if ((run->received_bytes += message->len) == run->size) {
        run->received_bytes = 0;
        enqueue(&run->ranks[1].queues[0], 0, REPLY_BYTES);
    }
}

static uint64_t on_iteration(void *ctx, int rank)
{
    struct run *run = ctx;
    struct rank *self = &run->ranks[rank];

    if (self->start_ns <= run->mesh.now_ns) {
        self->start_ns = RDT_FOREVER;
        if (run->workload == ALL_REDUCE)
            start_all_reduce(run, rank);
        else if (rank == 0)
            run->unsent_bytes = run->size;
    }
    while (rank == 0 && run->unsent_bytes > 0) {
        const uint64_t len = run->unsent_bytes < MESSAGE_BYTES ? run->unsent_bytes : MESSAGE_BYTES;

        if (!send_message(run, 0, 1, run->unsent_bytes / MESSAGE_BYTES, (uint32_t)len))
            break;
        run->unsent_bytes -= len;
    }
    for (int peer = 0; peer < run->rank_count; peer++) {
        struct queue *queue = &self->queues[peer];

        for (; queue->head != queue->tail; queue->head++) {
            const uint32_t idx = queue->head % QUEUE_MAX;

            if (!send_message(run, rank, peer, queue->items[idx].tag, queue->items[idx].len))
                break;
        }
    }
    return self->start_ns;
}

/* ---------- measuring ---------- */

static struct run *open_run(enum workload workload, const char *link, int ranks, uint64_t seed)
{
    struct run *run = calloc(1, sizeof *run);
    const struct mesh_config config = {
        .node_count = ranks, .link = link, .seed = seed, .app = {on_message, on_iteration, run}};

    if (!run)
        mesh_fail("map-case", "out of memory");
    run->workload = workload;
    run->rank_count = ranks;
    mesh_open(&run->mesh, &config);
    run->begin_ns = run->mesh.now_ns;
    return run;
}

static void close_run(struct run *run)
{
    mesh_close(&run->mesh);
    free(run);
}

static void run_until(struct mesh *mesh, uint64_t end_ns)
{
    while (mesh->now_ns < end_ns)
        mesh_step(mesh);
}

/* Both include the warm-up.  Otherwise bytes that were sent in it could be delivered for free. */
static void print_bytes(uint64_t sent_bytes, uint64_t payload_bytes)
{
    printf("{\"sent_bytes\": %" PRIu64 ", \"payload_bytes\": %" PRIu64 ", ", sent_bytes,
           payload_bytes);
}

static void measure_stream(const char *link, uint64_t length_ns)
{
    const uint64_t warmup_ns = length_ns / STREAM_FIFTHS;
    uint64_t sent_bytes = 0, payload_bytes = 0, warmup_bytes = 0;

    for (uint64_t seed = 1; seed <= STREAM_SEEDS; seed++) {
        struct run *run = open_run(STREAM, link, 2, seed);
        struct mesh *mesh = &run->mesh;

        run->size = UINT64_MAX;
        run_until(mesh, run->begin_ns + warmup_ns);
        warmup_bytes += mesh->payload_bytes;
        run_until(mesh, run->begin_ns + length_ns);
        sent_bytes += mesh->sent_bytes;
        payload_bytes += mesh->payload_bytes;
        close_run(run);
    }
    print_bytes(sent_bytes, payload_bytes);
    printf("\"timed_ms\": %.6f, \"timed_bytes\": %" PRIu64 "}\n",
           STREAM_SEEDS * (double)(length_ns - warmup_ns) / 1e6, payload_bytes - warmup_bytes);
}

/* Takes the run, and closes it. */
static void measure_exchanges(struct run *run, size_t count)
{
    const size_t warmup = count / 4 > WARMUP_MIN ? count / 4 : WARMUP_MIN;
    const uint64_t end_ns = run->begin_ns + exchanges_limit_ns;
    struct mesh *mesh = &run->mesh;

    while (run->done_count < warmup + count) {
        if (mesh->now_ns >= end_ns)
            mesh_fail("the exchanges", "they have not finished in ten minutes of virtual time");
        mesh_step(mesh);
    }
    print_bytes(mesh->sent_bytes, mesh->payload_bytes);
    printf("\"times_ms\": [");
    for (size_t i = 0; i < count; i++)
        printf("%s%.6f", i > 0 ? ", " : "", (double)run->times_ns[warmup + i] / 1e6);
    printf("]}\n");
    close_run(run);
}

int main(int argc, char **argv)
{
    const bool is_request = argc == 5 && strcmp(argv[1], "request") == 0;

    for (uint32_t i = 0; i < sizeof pattern; i++)
        pattern[i] = (uint8_t)(i * 2654435761u >> 13);
    if (argc == 4 && strcmp(argv[1], "stream") == 0) {
        measure_stream(argv[2], mesh_number(argv[3], 1, STREAM_MS_MAX) * 1000000);
    } else if (is_request || (argc == 6 && strcmp(argv[1], "all-reduce") == 0)) {
        const uint64_t ranks = is_request ? 2 : mesh_number(argv[5], 2, MESH_NODES_MAX);
        const uint64_t size = mesh_number(argv[3], ranks, ranks * CHUNKS_MAX * CHUNK_BYTES);
        const uint64_t count = mesh_number(argv[4], 1, EXCHANGES_MAX);
        struct run *run = open_run(is_request ? REQUEST : ALL_REDUCE, argv[2], (int)ranks, 1);

        run->size = size;
        measure_exchanges(run, count);
    } else {
        mesh_fail("usage", usage);
    }
    return 0;
}
