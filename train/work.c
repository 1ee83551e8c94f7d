/* SPDX-License-Identifier: MIT */
#include <train/work.h>

struct slice leaves_slice(const struct schedule *schedule, struct slice batch, struct span span)
{
    const struct slice first = schedule_piece(schedule, batch, span.first);
    const struct slice last = schedule_piece(schedule, batch, span.first + span.count - 1);

    return (struct slice){first.position, (uint32_t)(last.position + last.count - first.position)};
}

void leaves_sum_add(struct leaves_sum *left, const struct leaves_sum *right)
{
    left->loss += right->loss;
    left->samples += right->samples;
    left->correct += right->correct;
    if (left->finite)
        left->bad = right->bad;
    left->finite = left->finite && right->finite;
}

void leaves_sum_add_batch(struct leaves_sum *worker, struct leaves_sum batch)
{
    batch.bad = worker->bad | batch.bad >> 32 << 32;
    leaves_sum_add(worker, &batch);
}

struct leaves_sum leaves_sum_results(const struct nn_result *results, struct span span)
{
    if (span.count == 1) {
        const struct nn_result *result = &results[span.first];

        return (struct leaves_sum){.loss = result->loss,
                                   .samples = result->count,
                                   .correct = result->correct,
                                   .finite = result->finite,
                                   .bad = span.first | (uint64_t)(result->bad_layer + 1) << 32};
    }
    const uint32_t split = tree_split(span.count);
    struct leaves_sum left = leaves_sum_results(results, (struct span){span.first, split});
    const struct leaves_sum right =
        leaves_sum_results(results, (struct span){span.first + split, span.count - split});

    leaves_sum_add(&left, &right);
    return left;
}

struct slice test_work_slice(const struct leaves_config *config, const struct test_work *work)
{
    const uint64_t first = (uint64_t)work->span.first * SCHEDULE_EVAL_LEAF;
    const struct slice last =
        schedule_eval_leaf(nn_dataset_count(config->test), work->span.first + work->span.count - 1);

    return (struct slice){first, (uint32_t)(last.position + last.count - first)};
}
