/* SPDX-License-Identifier: MIT */
/*
 * One rank of interfaces.py: RANK SIZE RENDEZVOUS INTERFACES IO_THREADS.  SIZE is 2 or 4.  It
 * answers each letter on its standard input with a line, after these calls:
 *
 *   s  a sum, whose bits it checks      b  a burst of such sums, all in flight together
 *   c  a sum with a codec               g  none, but it moves to a subgroup of all ranks
 *
 * The line is a hash of the first vector.
 */
#include <gradwire/gradwire.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { COUNT = (1 << 18) + 3, BURST = 4, RANKS_MAX = 4, TIMEOUT_MS = 60000 };

static float vectors[BURST][COUNT], own[COUNT], expected[COUNT];

static void check(int status)
{
    if (status < 0) {
        fprintf(stderr, "%s\n", gradwire_last_error());
        exit(1);
    }
}

/* Of many magnitudes, so that a different order of additions gives different bits. */
static float term(int rank, uint32_t idx)
{
    const uint32_t mixed = (idx * RANKS_MAX + (uint32_t)rank) * 2654435761u;

    return (float)(mixed >> 8) / (float)(1 + mixed % 1000);
}

static void prepare(int rank, int size)
{
    for (uint32_t i = 0; i < COUNT; i++) {
        own[i] = term(rank, i);
        expected[i] = term(0, i) + term(1, i);
        if (size == RANKS_MAX)
            expected[i] += term(2, i) + term(3, i);
    }
}

static void sum(struct gradwire_group *group, int calls_count, const char *codec)
{
    struct gradwire_request *requests[BURST];

    memset(vectors, 0, sizeof *vectors * (size_t)calls_count);
    for (int i = 0; i < calls_count; i++)
        check(gradwire_all_reduce(
            group, GRADWIRE_ARGS(.in = own, .out = vectors[i], .count = COUNT, .codec = codec),
            &requests[i]));
    for (int i = 0; i < calls_count; i++) {
        check(gradwire_wait(requests[i], GRADWIRE_FOREVER));
        gradwire_request_free(requests[i]);
        if (!codec && memcmp((void *)vectors[i], (void *)expected, sizeof expected) != 0) {
            fprintf(stderr, "wrong sum\n");
            exit(1);
        }
    }
}

static uint32_t hash_of(const float *values)
{
    uint32_t hash = 0, bits;

    for (uint32_t i = 0; i < COUNT; i++) {
        memcpy(&bits, &values[i], sizeof bits);
        hash = hash * 31 + bits;
    }
    return hash;
}

int main(int argc, char **argv)
{
    if (argc != 6)
        return 2;
    const struct gradwire_options options = {.size = sizeof options,
                                             .rank = (int32_t)strtol(argv[1], NULL, 10),
                                             .world_size = (int32_t)strtol(argv[2], NULL, 10),
                                             .rendezvous = argv[3],
                                             .interfaces = argv[4],
                                             .io_threads = strtol(argv[5], NULL, 10),
                                             .timeout_ms = TIMEOUT_MS};
    struct gradwire_group *world, *group;

    prepare(options.rank, options.world_size);
    check(gradwire_open(&world, &options));
    check(gradwire_connect(world, NULL, NULL));
    group = world;
    for (int letter; (letter = getchar()) != EOF;) {
        if (letter == 'g')
            check(gradwire_subgroup(world, (int32_t[]){0, 1, 2, 3}, options.world_size, &group));
        else
            sum(group, letter == 'b' ? BURST : 1, letter == 'c' ? "int8" : NULL);
        printf("%08" PRIx32 "\n", hash_of(vectors[0]));
        fflush(stdout);
    }
    if (group != world)
        gradwire_close(group);
    gradwire_close(world);
    return 0;
}
