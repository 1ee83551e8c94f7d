/* SPDX-License-Identifier: MIT */
#include <coordinator/store/decision_check.h>

#include <cluster/util/text.h>

#include <inttypes.h>

/* These are the limits on the wire. */
static const uint64_t count_limit = UINT64_C(1) << 40;
static const double time_limit_ns = 0x1p50;

static bool refuse(const char *place, const char *fault, char why[DECISION_WHY_MAX])
{
    text_format(why, DECISION_WHY_MAX, "%s: %s", place, fault);
    return false;
}

/* Returns false for NaN. */
static bool is_within(double value, double min, double max)
{
    return value >= min && value <= max;
}

static bool check_batch(uint32_t batch, uint32_t micro_batch, bool has_costs,
                        char why[DECISION_WHY_MAX])
{
    const bool is_divided = batch > 0 && micro_batch > 0 && micro_batch <= batch &&
                            elastic_leaves(batch, micro_batch) <= TREE_LEAVES_MAX;

    if (has_costs ? elastic_allows_costs(batch, micro_batch) : batch == 0 || is_divided)
        return true;
    text_format(why, DECISION_WHY_MAX, "batch is %" PRIu32 " and micro_batch is %" PRIu32, batch,
                micro_batch);
    if (has_costs) {
        text_append(why, DECISION_WHY_MAX,
                    "; samples with costs need the same value for both, from 1 to %d",
                    ELASTIC_COSTS_BATCH_MAX);
    } else {
        text_append(why, DECISION_WHY_MAX, "; a batch must have 1 to %d micro-batches",
                    TREE_LEAVES_MAX);
    }
    return false;
}

bool decision_check_job(const struct plan_job *job, char why[DECISION_WHY_MAX])
{
    if (job->count == 0 || job->count >= count_limit || job->parameters > job->count ||
        job->matrix_parameters > job->count)
        return refuse("parameters", "an update has 1 to 2^40 - 1 values, which include them", why);
    if (codec_is_rotated(job->codec) && job->mode != ELASTIC_AUTO)
        return refuse(codec_name((enum codec_kind)job->codec), "this codec needs mode=auto", why);
    return check_batch(job->batch, job->micro_batch, job->has_costs, why);
}

static bool check_policy(struct policy policy, char why[DECISION_WHY_MAX])
{
    for (size_t i = 0; i < POLICY_COUNT; i++) {
        const char *name = policy_thresholds[i].name;

        if (is_within(*policy_find(&policy, name), policy_value_min, policy_value_max))
            continue;
        text_format(why, DECISION_WHY_MAX, "policy.%s: expected %g to %g", name, policy_value_min,
                    policy_value_max);
        return false;
    }
    return true;
}

static bool check_members(const struct plan_input *input, char why[DECISION_WHY_MAX])
{
    uint32_t leaders = 0;

    for (uint32_t i = 0; i < ELASTIC_MEMBERS_MAX; i++) {
        const struct plan_member *member = &input->members[i];

        if (!member->is_present)
            continue;
        if (!body_name_ok(member->name))
            return refuse("input.members", "a name has only letters, digits, '.', '_' and '-'",
                          why);
        if (member->is_leader && !member->has_state)
            return refuse("input.members", "the leader must have the state", why);
        leaders += member->is_leader;
    }
    return leaders == 1 || refuse("input.members", "expected exactly one leader", why);
}

/* Returns what is wrong with the shares, or NULL. */
static const char *find_bad_share(const struct plan_input *input, const struct plan *plan)
{
    const bool counts_leaves = plan->batch > 0 && !plan->is_local && !plan->has_costs;
    const bool has_speeds = plan->has_costs && !plan->is_local;
    uint64_t sum = 0;

    if (member_set_count(plan_members(plan)) != plan->size)
        return "a member has several ranks";
    for (uint32_t rank = 0; rank < plan->size; rank++) {
        const struct share *share = &plan->ranks[rank];

        if (!input->members[share->member].is_present)
            return "a rank's member is not present";
        if (share->count > plan->batch || (share->count == 0 && plan->batch > 0))
            return "a share must be between 1 and the batch";
        if (has_speeds && share->speed.unit_time == 0)
            return "a share of samples with costs has no speed";
        sum += share->count;
    }
    if (counts_leaves && sum != elastic_leaves(plan->batch, plan->micro_batch))
        return "the shares do not add up to the batch";
    return NULL;
}

static bool check_plan(const struct plan_input *input, const struct plan *plan, const char *place,
                       char why[DECISION_WHY_MAX])
{
    const bool fits_mode = plan->is_local
                               ? codec_is_dense(plan->codec)
                               : plan->codec == CODEC_F32 || codec_is_rotated(plan->codec);

    if (!is_within(plan->straggling_ns, 0, time_limit_ns))
        return refuse(place, "straggling_ns is negative or too large", why);
    if (!is_within(plan->period_ns, 0, time_limit_ns) || !is_within(plan->scale, 0, UINT32_MAX))
        return refuse(place, "period_ns or scale is negative or too large", why);
    if (!fits_mode || (plan->is_local ? plan->overlaps : plan->ends_rounds))
        return refuse(place, "the codec or the exchange does not fit the mode", why);
    if (plan->size == 0)
        return true;
    if (!check_batch(plan->batch, plan->micro_batch, plan->has_costs, why))
        return false;
    const char *fault = find_bad_share(input, plan);

    return !fault || refuse(place, fault, why);
}

bool decision_check(const struct logged_decision *entry, char why[DECISION_WHY_MAX])
{
    const struct plan_input *input = &entry->input;
    const struct plan *winner = &entry->decision.winner;
    const bool fits_job = winner->batch == input->job.batch &&
                          winner->has_costs == input->job.has_costs &&
                          (winner->batch == 0 || winner->micro_batch == input->job.micro_batch);

    if (!is_within(entry->finetune.prefix_samples, 0, INT32_MAX) ||
        !is_within(entry->finetune.alpha, 0, INT32_MAX))
        return refuse("finetune", "prefix_samples or alpha is negative or too large", why);
    if (winner->size == 0 || !fits_job)
        return refuse("decision.winner", "expected at least one member, and the job's batch", why);
    if (input->is_trial && input->running.is_local)
        return refuse("input.is_trial", "a trial is a synchronous step", why);
    return check_policy(entry->policy, why) && decision_check_job(&input->job, why) &&
           check_members(input, why) && check_plan(input, &input->running, "input.running", why) &&
           check_plan(input, winner, "decision.winner", why) &&
           check_plan(input, &entry->decision.runner_up, "decision.runner_up", why);
}
