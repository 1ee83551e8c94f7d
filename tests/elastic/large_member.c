/* SPDX-License-Identifier: MIT */
/* large_member HOST:PORT NAME FLOATS STEPS: a member in mode sync whose gradients are large, but
 * take no time to speak of.  It prints a checksum of its weights.  With "" it trains alone. */
#include <gradwire/elastic.h>

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

enum { BATCH = 8 };

struct model {
    float *weights;
    size_t count;
};

static uint64_t checksum(const struct model *model)
{
    const uint8_t *bytes = (const uint8_t *)model->weights;
    uint64_t sum = 0;

    for (size_t i = 0; i < model->count * sizeof(float); i++)
        sum = 31 * sum + bytes[i];
    return sum;
}

/* The values differ in size, so that the order of the additions shows in their bits. */
static void compute(const struct model *model, struct gradwire_task *task)
{
    const float scale = 1.0f / (float)(1 + task->samples[0]);

    for (size_t i = 0; i < model->count; i++)
        task->vector[i] = scale * (float)(i & 1023) + 0.01f * model->weights[i];
    task->loss = 1;
}

static void carry_out(struct model *model, struct gradwire_task *task)
{
    const size_t len = model->count * sizeof(float);

    if (task->kind == GRADWIRE_TASK_COMPUTE) {
        compute(model, task);
    } else if (task->kind == GRADWIRE_TASK_STEP) {
        for (size_t i = 0; i < model->count; i++)
            model->weights[i] -= task->vector[i];
    } else if (task->kind == GRADWIRE_TASK_HASH) {
        task->hash = checksum(model);
    } else if (task->kind == GRADWIRE_TASK_SAVE) {
        task->state = model->weights;
        task->state_len = len;
    } else if (task->kind == GRADWIRE_TASK_LOAD && task->state_len == len) {
        memcpy(model->weights, task->state, len);
    }
}

static int work(struct gradwire_elastic *member, struct model *model)
{
    struct gradwire_task task = {.size = sizeof task};
    int err = 0;

    while (err == 0 && task.kind != GRADWIRE_TASK_DONE) {
        carry_out(model, &task);
        err = gradwire_elastic_next(member, &task, GRADWIRE_FOREVER);
    }
    return err;
}

int main(int argc, char **argv)
{
    if (argc != 5)
        return 2;
    const struct gradwire_elastic_options options = {.size = sizeof options,
                                                     .coordinator = argv[1][0] ? argv[1] : NULL,
                                                     .name = argv[2],
                                                     .mode = GRADWIRE_MODE_SYNC,
                                                     .count = strtoul(argv[3], NULL, 10)};
    const struct gradwire_pass pass = {.size = sizeof pass,
                                       .samples = BATCH * strtoull(argv[4], NULL, 10),
                                       .batch = BATCH,
                                       .micro_batch = 1};
    struct model model = {calloc(options.count, sizeof(float)), options.count};
    struct gradwire_elastic *member = NULL;

    if (!model.weights)
        return 2;
    const int failed = gradwire_elastic_join(&member, &options) || work(member, &model) ||
                       gradwire_elastic_begin(member, &pass) || work(member, &model) ||
                       gradwire_elastic_finish(member) || work(member, &model);

    if (failed)
        fprintf(stderr, "%s\n", gradwire_last_error());
    else
        printf("weights %016" PRIx64 "\n", checksum(&model));
    gradwire_elastic_close(member);
    free(model.weights);
    return failed;
}
