/* SPDX-License-Identifier: MIT */
/*
 * "collectives RANKS [KEY_FILE]" runs each rank in a thread.  For every call it prints a hash of
 * the results of all ranks.  It uses only what release 0.2.0 declares.
 */
#include <gradwire/gradwire.h>
#include <inttypes.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum {
    RANKS_MAX = 8,
    COUNT_MAX = 150001,
    BLOCK = 1001,
    CALLS_MAX = 128,
    NAME_LEN = 48,
    ROUNDS = 3
};

struct rank {
    struct gradwire_group *group;
    int index;
    uint32_t random;
    float in[COUNT_MAX], out[COUNT_MAX], residual[COUNT_MAX];
    size_t calls;
    char names[CALLS_MAX][NAME_LEN];
    uint64_t hashes[CALLS_MAX];
};

static struct rank ranks[RANKS_MAX];
static const char *addresses[RANKS_MAX];
static int world_size;

static void check(int status)
{
    if (status != GRADWIRE_OK) {
        fprintf(stderr, "status %d: %s\n", status, gradwire_last_error());
        _Exit(1);
    }
}

/* FNV-1a. */
static void mix(uint64_t *hash, const void *data, size_t len)
{
    const unsigned char *bytes = data;

    for (size_t i = 0; i < len; i++)
        *hash = (*hash ^ bytes[i]) * UINT64_C(0x100000001b3);
}

static uint64_t *new_hash(struct rank *rank, const char *name, size_t number)
{
    if (rank->calls == CALLS_MAX)
        abort();
    snprintf(rank->names[rank->calls], NAME_LEN, "%s %zu", name, number);
    return &rank->hashes[rank->calls++];
}

/* The magnitudes differ, so the order of a sum shows in its bits. */
static void fill(struct rank *rank, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        rank->random = rank->random * 1664525u + 1013904223u;
        const int32_t mantissa = (int32_t)(rank->random >> 8) - (1 << 23);

        rank->in[i] = (float)mantissa / (float)(1u << (20 + rank->random % 7));
    }
    memset(rank->out, 0, count * sizeof *rank->out);
}

/* A library that reads fields beyond the released size finds 0xff, not their default. */
static int call(struct rank *rank, gradwire_operation *operation, const struct gradwire_args *args)
{
    struct {
        struct gradwire_args args;
        unsigned char beyond[128];
    } padded = {.args = *args};

    memset(padded.beyond, 0xff, sizeof padded.beyond);
    return operation(rank->group, &padded.args, NULL);
}

static void all_reduce(struct rank *rank, const char *codec, size_t count)
{
    const char *name = codec ? codec : "plain";
    uint64_t *hash = new_hash(rank, name, count);
    char averages[NAME_LEN / 2];
    struct gradwire_args args = {
        .size = sizeof args, .in = rank->in, .out = rank->out, .count = count, .codec = codec};

    fill(rank, count);
    check(call(rank, gradwire_all_reduce, &args));
    mix(hash, rank->out, count * sizeof(float));

    /* Averages in place, with the residual carried from round to round. */
    snprintf(averages, sizeof averages, "%s averages", name);
    hash = new_hash(rank, averages, count);
    memset(rank->residual, 0, count * sizeof(float));
    args.out = rank->in;
    args.reduction = GRADWIRE_AVG;
    args.residual = codec ? rank->residual : NULL;
    for (int round = 0; round < ROUNDS; round++) {
        fill(rank, count);
        check(call(rank, gradwire_all_reduce, &args));
        mix(hash, rank->in, count * sizeof(float));
        mix(hash, rank->residual, count * sizeof(float));
    }
}

/* Every reduction of one type, with the status of those that it does not allow. */
static void reductions(struct rank *rank, enum gradwire_dtype dtype)
{
    uint64_t *hash = new_hash(rank, "dtype", dtype);
    unsigned char *bytes = (unsigned char *)rank->in;

    for (int reduction = GRADWIRE_SUM; reduction <= GRADWIRE_BXOR; reduction++) {
        fill(rank, BLOCK);
        /* These bytes make finite numbers near 1 in every floating-point type. */
        for (size_t i = 0; i < BLOCK * sizeof(float); i++) {
            if (dtype == GRADWIRE_BOOL)
                bytes[i] &= 1;
            else if (dtype <= GRADWIRE_BF16 && i % 2)
                bytes[i] = (bytes[i] & 0x80) | 0x3f;
        }
        const int status =
            call(rank, gradwire_all_reduce,
                 GRADWIRE_ARGS(.in = rank->in, .out = rank->out, .count = BLOCK / 2, .dtype = dtype,
                               .reduction = (enum gradwire_reduction)reduction));

        check(status == GRADWIRE_EINVAL ? GRADWIRE_OK : status);
        mix(hash, &status, sizeof status);
        mix(hash, rank->out, BLOCK * sizeof(float));
    }
}

static void collective(struct rank *rank, const char *name, gradwire_operation *operation)
{
    const size_t count = (size_t)world_size * BLOCK;

    fill(rank, count);
    if (operation == gradwire_broadcast)
        memcpy(rank->out, rank->in, BLOCK * sizeof(float));
    check(call(
        rank, operation,
        GRADWIRE_ARGS(.in = rank->in, .out = rank->out, .count = BLOCK, .peer = world_size - 1)));
    mix(new_hash(rank, name, BLOCK), rank->out, count * sizeof(float));
}

static void ring_of_messages(struct rank *rank)
{
    struct gradwire_request *request = NULL;

    fill(rank, BLOCK);
    check(gradwire_receive(
        rank->group,
        GRADWIRE_ARGS(.out = rank->out, .count = BLOCK, .peer = GRADWIRE_ANY_SOURCE, .tag = 5),
        &request));
    check(call(rank, gradwire_send,
               GRADWIRE_ARGS(.in = rank->in, .count = BLOCK, .peer = (rank->index + 1) % world_size,
                             .tag = 5)));
    check(gradwire_wait(request, GRADWIRE_FOREVER));
    const int source = gradwire_source(request);
    uint64_t *hash = new_hash(rank, "receive", BLOCK);

    mix(hash, &source, sizeof source);
    mix(hash, rank->out, BLOCK * sizeof(float));
    gradwire_request_free(request);
}

/* The last and the first rank, in that order. */
static void subgroup(struct rank *rank)
{
    const int32_t members[] = {world_size - 1, 0};
    uint64_t *hash = new_hash(rank, "subgroup", 2);
    struct gradwire_group *pair = NULL;

    if (rank->index != members[0] && rank->index != members[1])
        return;
    fill(rank, 2);
    check(gradwire_subgroup(rank->group, members, 2, &pair));
    check(gradwire_all_gather(pair, GRADWIRE_ARGS(.in = rank->in, .out = rank->out, .count = 1),
                              NULL));
    mix(hash, rank->out, 2 * sizeof(float));
    gradwire_close(pair);
}

static void *run_rank(void *argument)
{
    static const char *const codecs[] = {NULL, "bf16", "f16", "int8", "topk", "topk:0.3"};
    static const size_t counts[] = {1, 5, 129, 8001, COUNT_MAX};
    struct rank *rank = argument;

    check(gradwire_connect(rank->group, addresses, NULL));
    for (size_t codec = 0; codec < sizeof codecs / sizeof codecs[0]; codec++) {
        for (size_t count = 0; count < sizeof counts / sizeof counts[0]; count++)
            all_reduce(rank, codecs[codec], counts[count]);
    }
    for (int dtype = GRADWIRE_F32; dtype <= GRADWIRE_BOOL; dtype++)
        reductions(rank, (enum gradwire_dtype)dtype);
    collective(rank, "reduce", gradwire_reduce);
    collective(rank, "reduce_scatter", gradwire_reduce_scatter);
    collective(rank, "all_gather", gradwire_all_gather);
    collective(rank, "broadcast", gradwire_broadcast);
    collective(rank, "gather", gradwire_gather);
    collective(rank, "scatter", gradwire_scatter);
    collective(rank, "all_to_all", gradwire_all_to_all);
    if (world_size > 1) {
        ring_of_messages(rank);
        subgroup(rank);
    }
    check(gradwire_barrier(rank->group, NULL, NULL));
    gradwire_close(rank->group);
    return NULL;
}

static void open_rank(int index, const char *key_file)
{
    struct {
        struct gradwire_options options;
        unsigned char beyond[128];
    } padded = {.options = {.size = sizeof padded.options,
                            .rank = index,
                            .world_size = world_size,
                            .bind = "127.0.0.1:0",
                            .timeout_ms = 60000,
                            .key_file = key_file}};
    struct rank *rank = &ranks[index];

    memset(padded.beyond, 0xff, sizeof padded.beyond);
    check(gradwire_open(&rank->group, &padded.options));
    rank->index = gradwire_rank(rank->group);
    rank->random = (uint32_t)(index + 1) * 2654435761u;
    addresses[index] = strdup(gradwire_address(rank->group));
}

int main(int argc, char **argv)
{
    pthread_t threads[RANKS_MAX];
    const int count = argc > 1 ? (int)strtol(argv[1], NULL, 10) : 0;

    if (count < 1 || count > RANKS_MAX)
        return 2;
    world_size = count;
    for (int i = 0; i < count; i++)
        open_rank(i, argc > 2 ? argv[2] : NULL);
    for (int i = 0; i < count; i++) {
        if (pthread_create(&threads[i], NULL, run_rank, &ranks[i]))
            return 1;
    }
    for (int i = 0; i < count; i++)
        pthread_join(threads[i], NULL);
    for (size_t i = 0; i < ranks[0].calls; i++) {
        uint64_t hash = 0;

        for (int rank = 0; rank < count; rank++)
            mix(&hash, &ranks[rank].hashes[i], sizeof hash);
        printf("%s: %016" PRIx64 "\n", ranks[0].names[i], hash);
    }
    return 0;
}
