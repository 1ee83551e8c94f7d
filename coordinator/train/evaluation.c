/* SPDX-License-Identifier: MIT */
#include <coordinator/train/evaluation.h>

#include <cluster/schedule/schedule.h>

static const uint64_t overdue_ns =
    1000000000; /* plus the time of a task, or up to the last result */

enum { TASKS_PER_NODE = 4 };

/* Beyond this round trip, waiting for further tasks costs more than it gains in balance. */
static const uint64_t distant_ns = 10000000;

static uint32_t leaves_of(const struct evaluation *evaluation)
{
    return (uint32_t)schedule_eval_leaves(evaluation->samples);
}

static struct span span_of(const struct evaluation *evaluation, uint64_t task)
{
    const uint32_t first = (uint32_t)task * evaluation->task_leaves;
    const uint32_t left = leaves_of(evaluation) - first;

    return (struct span){first, left < evaluation->task_leaves ? left : evaluation->task_leaves};
}

bool evaluation_start(struct evaluation *evaluation, const struct position *position,
                      double sample_ns)
{
    struct roster *roster = evaluation->roster;
    const uint32_t leaves = leaves_of(evaluation);
    uint32_t threads = 1, tasks = TASKS_PER_NODE;

    for (const struct roster_node *node = NULL; (node = roster_next(roster, node));) {
        if (!roster_holds(node, position))
            continue;
        if (node->member->threads > threads)
            threads = node->member->threads;
        if (step_conn_stats(roster->members->ep, node->member->conn).rtt_min_ns > distant_ns)
            tasks = TRAINING_EVALS_MAX;
    }
    evaluation->position = *position;
    evaluation->task_leaves =
        threads * ((leaves - 1) / (threads * tasks * roster_holders(roster, position)) + 1);
    evaluation->task_ns =
        (uint64_t)(sample_ns * SCHEDULE_EVAL_LEAF * evaluation->task_leaves / threads);
    evaluation->correct = 0;
    evaluation->started_ns = evaluation->progress_ns = roster->members->now;
    if (!tasks_open(&evaluation->tasks, (leaves - 1) / evaluation->task_leaves + 1))
        return false;
    evaluation_assign(evaluation);
    return true;
}

static void assign_one(struct evaluation *evaluation, struct roster_node *node, bool may_copy)
{
    struct tasks *tasks = &evaluation->tasks;
    uint64_t task;

    if (!tasks_take(tasks, node->member->id, &task) &&
        !(may_copy && tasks_take_copy(tasks, node->member->id, &task)))
        return;
    if (node->evals++ == 0)
        member_moved(evaluation->roster->members, node->member);
    roster_send(evaluation->roster, node,
                (struct message){.kind = MSG_EVAL,
                                 .eval = {.step = evaluation->position.step,
                                          .first_leaf = span_of(evaluation, task).first,
                                          .leaf_count = span_of(evaluation, task).count}});
}

void evaluation_assign(struct evaluation *evaluation)
{
    const uint64_t idle_ns = evaluation->roster->members->now - evaluation->progress_ns;
    const uint64_t taken_ns = evaluation->progress_ns - evaluation->started_ns;
    /* A node that still computes a needless copy at the end would miss the next steps. */
    const bool overdue =
        idle_ns > overdue_ns + (taken_ns > evaluation->task_ns ? taken_ns : evaluation->task_ns);

    for (uint32_t depth = 0; depth < TRAINING_EVALS_MAX; depth++)
        for (struct roster_node *node = NULL; (node = roster_next(evaluation->roster, node));)
            if (node->evals == depth && roster_holds(node, &evaluation->position))
                assign_one(evaluation, node, overdue && depth == 0);
}

bool evaluation_on_result(struct evaluation *evaluation, struct roster_node *node,
                          const struct input *input)
{
    const struct message_eval *answer = &input->head.evaluated;
    enum task_result result;

    if (node->evals == 0 || answer->first_leaf >= leaves_of(evaluation) ||
        answer->first_leaf % evaluation->task_leaves != 0 ||
        answer->leaf_count !=
            span_of(evaluation, answer->first_leaf / evaluation->task_leaves).count ||
        !body_evaluated_ok(answer->leaf_count, input->body_len))
        return false;
    for (uint32_t i = 0; i < answer->leaf_count; i++)
        if (body_evaluated_get(input->body, i).correct >
            schedule_eval_leaf(evaluation->samples, answer->first_leaf + i).count)
            return false;
    result = tasks_finish(&evaluation->tasks, node->member->id,
                          answer->first_leaf / evaluation->task_leaves);
    if (result == TASK_NOT_HELD)
        return false;
    for (uint32_t i = 0; result == TASK_FIRST && i < answer->leaf_count; i++) {
        const struct body_result leaf = body_evaluated_get(input->body, i);

        evaluation->losses[answer->first_leaf + i] =
            (struct partial){.span = {answer->first_leaf + i, 1}, .loss = leaf.loss};
        evaluation->correct += leaf.correct;
    }
    evaluation->roster->rows[node->row].leaves += answer->leaf_count;
    evaluation->progress_ns = evaluation->roster->members->now;
    member_delivered(evaluation->roster->members, node->member, PATIENCE_EVAL, answer->leaf_count);
    node->evals--;
    assign_one(evaluation, node, false);
    return true;
}

struct test_score evaluation_finish(struct evaluation *evaluation)
{
    const uint32_t leaves = leaves_of(evaluation);

    for (struct roster_node *node = NULL; (node = roster_next(evaluation->roster, node));)
        if (node->evals > 0)
            roster_set_aside(evaluation->roster, node, evaluation->position.step);
    return (struct test_score){evaluation->position.step, evaluation->correct,
                               tree_sum_loss(leaves, evaluation->losses, leaves) /
                                   (double)evaluation->samples};
}
