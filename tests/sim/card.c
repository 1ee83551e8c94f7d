/* SPDX-License-Identifier: MIT */
#include "card.h"

#include <cluster/util/numbers.h>
#include <node/train/executor.h>

enum { SERIES_NS = 250 * NS_PER_MS, SERIES_PER_FIXED_COST = 3 /* the state has three vectors */ };

static struct sim_card *selected;
static uint64_t selected_ns;

static struct device_costs costs_of(const struct plan_card *plan)
{
    return (struct device_costs){.fixed_ns = plan->fixed_ns,
                                 .leaf_ns = plan->leaf_ns,
                                 .step_ns = plan->step_ns,
                                 .series_ns = SERIES_PER_FIXED_COST * plan->fixed_ns};
}

static double gradient_ns(const struct sim_card *card, const struct executor_job *job)
{
    const struct exchange_config *config = &job->exchange->config;
    const struct device_costs costs = costs_of(card->plan);
    const double steps = job->job.samples / schedule_gradient_max(card->schedule);
    const uint32_t *cuts = &config->cuts[config->group.rank];
    const struct span share = {cuts[0], cuts[1] - cuts[0]};
    struct span parts[TREE_PARTS_MAX];

    if (config->mode.workers > 0 ||
        (config->group.size == 1 && !config->keeps_totals && card->schedule->workers == 0))
        return (double)costs.series_ns + steps * (double)costs.step_ns;
    if (job->task.bucket > 0)
        return 0;
    if (card->schedule->workers > 0)
        return share.count * (double)(costs.series_ns +
                                      schedule_work(card->schedule, 0, 0).steps * costs.step_ns);
    const size_t subtrees = tree_parts(schedule_leaves_max(card->schedule), share, parts);

    return (double)(subtrees * costs.fixed_ns + share.count * costs.leaf_ns);
}

static bool begin_job(struct sim_card *card, const struct job *job, uint64_t now_ns,
                      double *work_ns)
{
    const struct plan_card *plan = card->plan;

    if (job->kind != JOB_GRADIENT && job->kind != JOB_MEASURE && job->kind != JOB_EVALUATE)
        return false;
    if (card->state == CARD_OPENING && now_ns >= card->open_ns)
        card->state = CARD_IN_USE;
    if (card->state != CARD_IN_USE)
        return false;
    if (job->kind == JOB_GRADIENT)
        *work_ns = gradient_ns(card, (const struct executor_job *)job);
    else if (job->kind == JOB_MEASURE)
        *work_ns = (double)(plan->fixed_ns + schedule_pieces_max(card->schedule) * plan->leaf_ns);
    else
        *work_ns = (double)plan->step_ns;
    return true;
}

void card_init(struct sim_card *card, const struct plan_card *plan, const struct schedule *schedule)
{
    *card = (struct sim_card){.plan = plan, .schedule = schedule, .begin_job = begin_job};
    if (plan->step_ns > 0)
        card->state = plan->opening_ns > 0 ? CARD_CLOSED : CARD_IN_USE;
}

void card_select(struct sim_card *card, uint64_t now_ns)
{
    selected = card;
    selected_ns = now_ns;
}

void card_on_idle(struct sim_card *card, uint64_t steps)
{
    if (card->plan->lost_step > 0 && steps >= card->plan->lost_step)
        card->state = CARD_NONE;
}

/* ---------- the replica ---------- */

/* NOLINTBEGIN(*-reserved-identifier,readability-identifier-naming): the linker's names. */
struct device_report __wrap_replica_report(const struct replica *replica);
void __wrap_replica_consider_device(struct replica *replica);
uint32_t __real_replica_rehearse(struct replica *replica);
uint32_t __wrap_replica_rehearse(struct replica *replica);
uint32_t __wrap_replica_steps_at_once(const struct replica *replica);
uint32_t __wrap_replica_train(struct replica *replica, uint64_t first, uint32_t count,
                              struct replica_step *results);

struct device_report __wrap_replica_report(const struct replica *replica)
{
    (void)replica;
    if (selected->state != CARD_IN_USE)
        return (struct device_report){.is_opening = selected->state == CARD_OPENING};
    return (struct device_report){.name = "model", .costs = costs_of(selected->plan)};
}

void __wrap_replica_consider_device(struct replica *replica)
{
    (void)replica;
    if (selected->state != CARD_CLOSED)
        return;
    selected->state = CARD_OPENING;
    selected->open_ns = selected_ns + selected->plan->opening_ns;
}

uint32_t __wrap_replica_rehearse(struct replica *replica)
{
    const uint32_t leaves = __real_replica_rehearse(replica);

    return selected->state == CARD_IN_USE ? schedule_pieces_max(selected->schedule) : leaves;
}

uint32_t __wrap_replica_steps_at_once(const struct replica *replica)
{
    (void)replica;
    if (selected->state != CARD_IN_USE || selected->schedule->workers > 0)
        return 0;
    return (uint32_t)ceil_div(SERIES_NS, selected->plan->step_ns);
}

uint32_t __wrap_replica_train(struct replica *replica, uint64_t first, uint32_t count,
                              struct replica_step *results)
{
    struct vector_range buckets[BUCKETS_MAX];
    struct leaves_sum sums[TREE_PARTS_MAX];
    const uint32_t buckets_count = replica_buckets(replica, buckets);
    char bad[NN_NAME_MAX];

    for (uint32_t i = 0; i < count; i++) {
        const uint32_t leaves = schedule_step(selected->schedule, first + i).leaves;
        const struct replica_work work = {.step = first + i, .share = {0, leaves}};

        for (uint32_t bucket = 0; bucket < buckets_count; bucket++)
            if (replica_compute(replica, &work, bucket, sums) < 0)
                return i;
        if (!replica_apply(replica, work.step, bad))
            return i;
        results[i] = (struct replica_step){sums[0].loss, replica_hash(replica)};
    }
    return count;
}
/* NOLINTEND(*-reserved-identifier,readability-identifier-naming) */
