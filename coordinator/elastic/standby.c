/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/standby.h>

#include <cluster/util/text.h>
#include <coordinator/elastic/estimate.h>
#include <coordinator/elastic/local_shares.h>
#include <coordinator/elastic/remedy.h>

static void name_cause(const struct shares_problem *problem, const struct shares *shares,
                       const struct group_member *who, char why[BODY_TEXT_MAX])
{
    const struct elastic_times times = estimate_times(problem, who);
    const uint32_t leaf_len = shares->has_costs ? 1 : shares->micro_batch;
    const char *leaf = shares->has_costs ? "sample" : "micro-batch";
    const double leaf_ms =
        shares->batch > 0 ? elastic_compute_ns(&times, leaf_len, leaf_len) / 1e6 : 0;
    const double step_ms = shares->step_ns / 1e6;
    const double bytes = estimate_gradient_len(problem->model, CODEC_F32);
    struct member_plan *plan = &who->member->plan;

    if (who->is_behind) {
        plan->standby = STANDBY_NETWORK;
        text_format(why, BODY_TEXT_MAX,
                    "it cannot receive the updates as fast as the group makes them");
    } else if (!shares->is_local && shares->batch > 0 &&
               shares->size == elastic_leaves(shares->batch, leaf_len)) {
        plan->standby = STANDBY_SURPLUS;
        text_format(why, BODY_TEXT_MAX, "every %s of a step already has a member", leaf);
    } else if (shares->is_local && shares->size == local_shares_members_max(problem)) {
        plan->standby = STANDBY_SURPLUS;
        text_format(why, BODY_TEXT_MAX, "a step has too few samples for a further member");
    } else if (shares->is_local ? !local_shares_is_too_far(problem, who) : leaf_ms >= step_ms) {
        plan->standby = STANDBY_SLOW;
        text_format(why, BODY_TEXT_MAX,
                    "it needs %.1f ms for one %s and the others finish a step in %.1f ms", leaf_ms,
                    leaf, step_ms);
    } else if (!shares->is_local &&
               estimate_transfer_ns(problem, who, bytes) < 0.02 * shares->step_ns) {
        plan->standby = STANDBY_SURPLUS;
        text_format(why, BODY_TEXT_MAX,
                    "a step has too few %s for it to be shorter with a further member",
                    shares->has_costs ? "samples" : "micro-batches");
    } else {
        plan->standby = STANDBY_NETWORK;
        text_format(why, BODY_TEXT_MAX,
                    "its link of %.2f Mbit/s costs more than it saves of a step of %.1f ms",
                    8e-6 * (double)times.rate_bps, step_ms);
    }
}

void standby_explain(struct group_table *table, const struct shares_problem *problem,
                     const struct shares *shares, const struct group_member *who,
                     char why[BODY_TEXT_MAX])
{
    char *kept = table->all[who - table->all].standby_reason;

    name_cause(problem, shares, who, why);
    if (shares->batch == 0)
        return;
    if (who->role == ROLE_STANDBY && kept[0]) {
        memcpy(why, kept, BODY_TEXT_MAX);
        return;
    }
    remedy_append(problem, shares, who, &table->finetune, why);
    memcpy(kept, why, BODY_TEXT_MAX);
}
