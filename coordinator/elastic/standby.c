/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/standby.h>

#include <cluster/util/text.h>
#include <coordinator/elastic/estimate.h>
#include <coordinator/elastic/local_shares.h>
#include <coordinator/elastic/shares.h>

#include <math.h>

/* Whether mode auto would give it a share of local rounds if the run had no end. */
static bool needs_longer_run(const struct shares_problem *problem, const struct group_member *who)
{
    struct shares_problem endless = *problem;
    struct shares now, longer;

    endless.totals.steps_total = 0;
    shares_choose(problem, &now);
    shares_choose(&endless, &longer);
    return !shares_find(&now, who) && shares_find(&longer, who);
}

void standby_explain(const struct shares_problem *problem, const struct shares *shares,
                     const struct group_member *who, struct member_plan *plan,
                     char why[BODY_TEXT_MAX])
{
    const struct elastic_times times = estimate_times(problem, who);
    const uint32_t leaf_len = shares->has_costs ? 1 : shares->micro_batch;
    const char *leaf = shares->has_costs ? "sample" : "micro-batch";
    const char *cure = shares->has_costs ? "raise batch" : "lower micro_batch or raise batch";
    const double leaf_ms =
        shares->batch > 0 ? elastic_compute_ns(&times, leaf_len, leaf_len) / 1e6 : 0;
    const double step_ms = shares->step_ns / 1e6;
    const double bytes = (double)problem->model->count * sizeof(float);

    if (!shares->is_local && shares->batch > 0 &&
        shares->size == elastic_leaves(shares->batch, leaf_len)) {
        plan->standby = STANDBY_SURPLUS;
        text_format(why, BODY_TEXT_MAX, "every %s of a step already has a member; to use it, %s",
                    leaf, cure);
    } else if (shares->is_local && shares->size == local_shares_members_max(problem)) {
        plan->standby = STANDBY_SURPLUS;
        text_format(why, BODY_TEXT_MAX,
                    "a step has too few samples for a further member; to use it, raise batch, or "
                    "accept some cost in loss with Elastic's mode local");
    } else if (shares->is_local ? !local_shares_is_too_far(problem, who) : leaf_ms >= step_ms) {
        plan->standby = STANDBY_SLOW;
        text_format(why, BODY_TEXT_MAX,
                    "it needs %.1f ms for one %s and the others finish a step in %.1f ms", leaf_ms,
                    leaf, step_ms);
        if (problem->model->mode == ELASTIC_SYNC)
            text_append(why, BODY_TEXT_MAX, "; to use it, %s or use mode auto",
                        shares->has_costs ? "raise batch" : "lower micro_batch");
    } else if (!shares->is_local &&
               estimate_transfer_ns(problem, who, bytes) < 0.02 * shares->step_ns) {
        plan->standby = STANDBY_SURPLUS;
        text_format(why, BODY_TEXT_MAX,
                    "a step has too few %s for it to be shorter with a further member; "
                    "to use it, %s",
                    shares->has_costs ? "samples" : "micro-batches", cure);
    } else {
        plan->standby = STANDBY_NETWORK;
        text_format(
            why, BODY_TEXT_MAX,
            "exchanging %.0f kB with it at %.2f Mbit/s costs more than it saves of a step of "
            "%.1f ms; raise batch%s or use a faster link",
            ceil(bytes / 1e3), 8e-6 * (double)times.rate_bps, step_ms,
            problem->model->mode == ELASTIC_SYNC ? ", use mode auto" : "");
    }
    if (needs_longer_run(problem, who))
        text_append(
            why, BODY_TEXT_MAX,
            "; a longer run would use it too, as would Elastic's mode local at some cost in loss");
}
