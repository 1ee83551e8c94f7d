/* SPDX-License-Identifier: MIT */

/*
 * usage: reseal JOURNAL A B        (with -DRELEASE_0_5_0)
 *        reseal JOURNAL DIGESTS    (release 0.6.0)
 *        reseal JOURNAL DIGESTS PLAN    (releases 0.7.0 to 0.9.0)
 *
 * Rewrites a journal of `matmul` as the release would have written it on this machine, for these
 * copies of its inputs.  It knows those releases' formats only, so it does not change when the
 * product does.
 */

#include <nn/blas.h>
#include <nn/nn.h>

#include <stddef.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <xxhash.h>

enum { RECORDS_MAX = 1024 };

struct head {
    uint64_t magic, inputs[2], options, tiling, blas, tiles, checksum;
};

struct record {
    uint64_t idx, flags, checksum;
};

static void require(bool holds, const char *action)
{
    if (!holds) {
        fprintf(stderr, "reseal: cannot %s\n", action);
        exit(1);
    }
}

#ifdef RELEASE_0_5_0

static uint64_t identity(const char *path)
{
    struct stat info;

    require(stat(path, &info) == 0, "find an input");
    const int64_t facts[] = {(int64_t)info.st_ino, info.st_size,        info.st_mtim.tv_sec,
                             info.st_mtim.tv_nsec, info.st_ctim.tv_sec, info.st_ctim.tv_nsec};
    return XXH3_64bits(facts, sizeof facts);
}

static void adapt(struct head *head, int argc, char **argv)
{
    require(argc == 4, "run without A and B");
    head->inputs[0] = identity(argv[2]);
    head->inputs[1] = identity(argv[3]);
    head->checksum = XXH3_64bits(head, offsetof(struct head, checksum));
}

#else

#ifdef RELEASE_0_9_0
enum { PLAN_WORDS = 11 };
#else
enum { PLAN_WORDS = 9 };
#endif

/* A plan begins with a copy of the head, and ends with a checksum. */
static void adapt_plan(const struct head *head, const char *path)
{
    struct plan {
        struct head head;
        uint64_t rest[PLAN_WORDS], checksum;
    } plan;

    FILE *file = fopen(path, "r+b");
    require(file && fread(&plan, sizeof plan, 1, file) == 1, "read the plan");
    plan.head = *head;
    plan.checksum = XXH3_64bits(&plan, offsetof(struct plan, checksum));
    require(fseek(file, 0, SEEK_SET) == 0, "rewind the plan");
    require(fwrite(&plan, sizeof plan, 1, file) == 1, "write the plan");
    require(fclose(file) == 0, "close the plan");
}

#ifndef RELEASE_0_9_0 /* Its digests do not depend on the fingerprint. */
static void adapt_digests(const struct head *head, const char *path)
{
    uint64_t digests[10];

    FILE *file = fopen(path, "r+b");
    require(file && fread(digests, sizeof digests, 1, file) == 1, "read the digests");
    const uint64_t covered[] = {head->checksum, XXH3_64bits(digests, sizeof digests)};
    const uint64_t checksum = XXH3_64bits(covered, sizeof covered);
    require(fseek(file, sizeof digests, SEEK_SET) == 0, "find the digests' checksum");
    require(fwrite(&checksum, sizeof checksum, 1, file) == 1, "write the digests' checksum");
#ifdef RELEASE_0_8_0
    uint64_t with_access[15]; /* A second checksum covers all of that, and four further numbers. */

    rewind(file);
    require(fread(with_access, sizeof with_access, 1, file) == 1, "read the inputs' access");
    const uint64_t second = XXH3_64bits(with_access, sizeof with_access);
    require(fseek(file, sizeof with_access, SEEK_SET) == 0, "find the second checksum");
    require(fwrite(&second, sizeof second, 1, file) == 1, "write the second checksum");
#endif
    require(fclose(file) == 0, "close the digests");
}
#endif

/* The inputs keep their old identities, so the product must recognize them by their digests. */
static void adapt(struct head *head, int argc, char **argv)
{
    uint64_t fingerprints[2] = {head->blas};

    require(argc >= 3, "run without DIGESTS");
    if (head->blas != 0) {
        require(nn_multiply_fingerprint(&fingerprints[1]) == 0, "take the second fingerprint");
        head->blas = XXH3_64bits(fingerprints, sizeof fingerprints);
    }
    head->checksum = XXH3_64bits(head, offsetof(struct head, checksum));
#ifndef RELEASE_0_9_0
    adapt_digests(head, argv[2]);
#endif
    if (argc > 3)
        adapt_plan(head, argv[3]);
}

#endif

int main(int argc, char **argv)
{
    struct head head;
    struct record records[RECORDS_MAX];
    struct nn_error error;

    require(argc > 1, "run without JOURNAL");
    FILE *journal = fopen(argv[1], "r+b");
    require(journal && fread(&head, sizeof head, 1, journal) == 1, "read the journal's head");
    const size_t count = fread(records, sizeof *records, RECORDS_MAX, journal);
    require(feof(journal), "read all records");

    if (head.blas != 0) { /* Element-wise operations have no fingerprint. */
        require(nn_blas_open(NULL, &error) == 0, "load OpenBLAS");
        require(nn_product_fingerprint(&head.blas) == 0, "take the fingerprint");
    }
    adapt(&head, argc, argv);
    for (size_t i = 0; i < count; i++) {
        const uint64_t covered[] = {head.checksum, records[i].idx, records[i].flags};

        records[i].checksum = XXH3_64bits(covered, sizeof covered);
    }

    require(fseek(journal, 0, SEEK_SET) == 0, "rewind the journal");
    require(fwrite(&head, sizeof head, 1, journal) == 1, "write the head");
    require(fwrite(records, sizeof *records, count, journal) == count, "write the records");
    require(fclose(journal) == 0, "close the journal");
    return 0;
}
