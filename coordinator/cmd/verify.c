/* SPDX-License-Identifier: MIT */
#include <coordinator/cmd/verify.h>

#include <cluster/util/text.h>
#include <nn/nn.h>

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { PATH_MAX_HERE = 1200, HASH_TEXT = 17 };

struct run {
    const char *dir;
    struct nn_safetensors file;
    char hash[HASH_TEXT]; /* recomputed from the file */
};

static int open_run(struct run *run, const char *dir)
{
    char path[PATH_MAX_HERE];
    struct nn_error error;

    run->dir = dir;
    text_format(path, sizeof path, "%s/model.safetensors", dir);
    if (nn_safetensors_open(&run->file, path, &error) < 0) {
        fprintf(stderr, "gradwire-coordinator: %s\n", error.text);
        return -1;
    }
    nn_weights_hash(run->file.vector, run->file.count, run->hash);
    return 0;
}

/* The value of a key in a line of our own run.jsonl: digits, or hex digits in quotes. */
static bool value_of(const char *line, const char *key, char out[32])
{
    const char *at = strstr(line, key);
    size_t len = 0;

    if (!at)
        return false;
    at += strlen(key);
    while (*at == ' ' || *at == '"')
        at++;
    while (at[len] && !strchr(",}\" \n", at[len]) && len < 31)
        len++;
    memcpy(out, at, len);
    out[len] = '\0';
    return len > 0;
}

/* run.jsonl of a run, while it is read. */
struct steps {
    FILE *file;
    char path[PATH_MAX_HERE];
    char step[32], hash[32]; /* of the line at hand */
    bool strange;            /* it is not a step record */
};

static bool open_steps(struct steps *steps, const char *dir)
{
    text_format(steps->path, sizeof steps->path, "%s/run.jsonl", dir);
    steps->file = fopen(steps->path, "re");
    return steps->file != NULL;
}

/* false: there is none. */
static bool next_step(struct steps *steps)
{
    char line[1024];

    if (!fgets(line, sizeof line, steps->file))
        return false;
    steps->strange = !value_of(line, "\"step\":", steps->step) ||
                     !value_of(line, "\"weights_xxh3\":", steps->hash) || !strchr(line, '\n');
    return true;
}

enum verdict { SAME = 0, DIFFERENT = 1, UNREADABLE = 2 };

/* Line by line; says where they part. */
static enum verdict compare(struct steps *a, struct steps *b, unsigned long long *steps)
{
    for (*steps = 0;; ++*steps) {
        bool have_a = next_step(a), have_b = next_step(b);

        if (!have_a && !have_b)
            return SAME;
        if (have_a != have_b) {
            printf("the first %llu steps match; only %s has more steps\n", *steps,
                   have_a ? a->path : b->path);
            return DIFFERENT;
        }
        if (a->strange || b->strange) {
            printf("%s:%llu: invalid step record\n", a->strange ? a->path : b->path, *steps + 1);
            return DIFFERENT;
        }
        if (strcmp(a->step, b->step) != 0) {
            printf("line %llu: step %s vs step %s\n", *steps + 1, a->step, b->step);
            return DIFFERENT;
        }
        if (strcmp(a->hash, b->hash) != 0) {
            printf("first step that differs: %s (%s vs %s)\n", a->step, a->hash, b->hash);
            return DIFFERENT;
        }
    }
}

/* All steps of two runs: their weights may part and meet again. */
static enum verdict compare_steps(const struct run *run_a, const struct run *run_b,
                                  unsigned long long *steps)
{
    struct steps a = {.file = NULL}, b = {.file = NULL};
    enum verdict verdict = UNREADABLE;

    if (!open_steps(&a, run_a->dir) || !open_steps(&b, run_b->dir))
        fprintf(stderr, "gradwire-coordinator: %s: %s: cannot compare the steps\n",
                a.file ? b.path : a.path, strerror(errno));
    else
        verdict = compare(&a, &b, steps);
    if (a.file)
        fclose(a.file);
    if (b.file)
        fclose(b.file);
    return verdict;
}

/* Names and trailing sizes of 1 depend on the version that saved the model. */
static bool same_shape(const struct nn_tensor *a, const struct nn_tensor *b)
{
    const uint32_t rank = a->rank < b->rank ? a->rank : b->rank;

    return a->count == b->count && memcmp(a->shape, b->shape, rank * sizeof a->shape[0]) == 0;
}

/* Bits, not numbers: 0 and -0 differ, a NaN equals itself. */
static uint32_t bits_of(float value)
{
    uint32_t bits;

    memcpy(&bits, &value, sizeof bits);
    return bits;
}

static void name_element(const struct run *a, const struct run *b)
{
    size_t differ = 0;

    if (a->file.tensors != b->file.tensors) {
        printf("%s has %u tensors, but %s has %u\n", a->dir, a->file.tensors, b->dir,
               b->file.tensors);
        return;
    }
    for (uint32_t i = 0; i < a->file.tensors; i++) {
        const struct nn_tensor *ta = &a->file.table[i], *tb = &b->file.table[i];

        if (!same_shape(ta, tb)) {
            printf("tensor %s vs %s: shape mismatch\n", ta->name, tb->name);
            return;
        }
        for (size_t at = 0; at < ta->count; at++) {
            float fa = a->file.vector[ta->offset + at], fb = b->file.vector[tb->offset + at];

            if (bits_of(fa) == bits_of(fb))
                continue;
            if (differ++ == 0)
                printf("first element that differs: tensor %s, element %zu: %.9g vs %.9g\n",
                       ta->name, at, (double)fa, (double)fb);
        }
    }
    printf("%zu of %zu elements differ\n", differ, a->file.count);
}

/* A run whose own summary names another hash than its model has is worth a word. */
static void check_summary(const struct run *run)
{
    char path[PATH_MAX_HERE], line[1024], hash[32];
    FILE *file;

    text_format(path, sizeof path, "%s/summary.json", run->dir);
    file = fopen(path, "re");
    if (!file)
        return;
    while (fgets(line, sizeof line, file))
        if (value_of(line, "\"weights_xxh3\":", hash) && strcmp(hash, run->hash) != 0)
            printf("%s: weights_xxh3 is %s, but model.safetensors has %s\n", path, hash, run->hash);
    fclose(file);
}

int verify(const char *dir_a, const char *dir_b)
{
    struct run a = {.dir = NULL}, b = {.dir = NULL};
    unsigned long long steps = 0;
    enum verdict verdict;
    bool same;

    if (open_run(&a, dir_a) < 0)
        return 2;
    if (open_run(&b, dir_b) < 0) {
        nn_safetensors_close(&a.file);
        return 2;
    }
    same = strcmp(a.hash, b.hash) == 0 && a.file.count == b.file.count;
    check_summary(&a);
    check_summary(&b);
    if (!same)
        printf("weights differ: %s vs %s\n", a.hash, b.hash);
    verdict = compare_steps(&a, &b, &steps);
    if (!same) {
        name_element(&a, &b);
        verdict = DIFFERENT;
    } else if (verdict == SAME) {
        printf("same weights: %s; all %llu steps match\n", a.hash, steps);
    } else if (verdict == DIFFERENT) {
        printf("the step logs differ, but the final weights match: %s\n", a.hash);
    }
    nn_safetensors_close(&a.file);
    nn_safetensors_close(&b.file);
    return (int)verdict;
}

int verify_hash(const char *path)
{
    struct nn_safetensors file;
    struct nn_error error;
    char hash[HASH_TEXT];

    if (nn_safetensors_open(&file, path, &error) < 0) {
        fprintf(stderr, "gradwire-coordinator: %s\n", error.text);
        return 2;
    }
    nn_weights_hash(file.vector, file.count, hash);
    printf("%s\n", hash);
    nn_safetensors_close(&file);
    return 0;
}
