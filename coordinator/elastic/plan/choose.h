/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_PLAN_CHOOSE_H
#define COORDINATOR_ELASTIC_PLAN_CHOOSE_H

/* The planner of an elastic group: a pure function from measurements to a plan and its reason. */

#include <coordinator/elastic/plan/input.h>
#include <coordinator/elastic/plan/policy.h>

/* X(constant, name in the log, whether the group needs a new view, meaning). */
#define PLAN_REASONS(X)                                                                            \
    X(REASON_NO_PLAN, "no-plan", true, "no plan was running, or one of its members had gone")      \
    X(REASON_NEW_PASS, "new-pass", true,                                                           \
      "the script began its first loop, or one with a different batch")                            \
    X(REASON_MEMBERS, "members", true,                                                             \
      "a member has to start or stop working, whatever its speed")                                 \
    X(REASON_QUALITY, "quality", true,                                                             \
      "the running plan risks more loss than the rules allow or its link justifies")               \
    X(REASON_FASTER, "faster", true, "it is estimated to be faster than the running plan")         \
    X(REASON_FOLLOWER, "follower", true,                                                           \
      "a member without a share starts or stops receiving updates")                                \
    X(REASON_REBALANCE, "rebalance", true,                                                         \
      "the shares or the period of rounds no longer suit the members' speeds")                     \
    X(REASON_ROUNDS_END, "rounds-end", true,                                                       \
      "synchronous steps now suit the run better than rounds")                                     \
    X(REASON_COMPARING, "comparing", true,                                                         \
      "the members share gradients for a few steps, to compare the loss with that of rounds")      \
    X(REASON_COMPARED, "compared", true, "the comparison of rounds with shared gradients is over") \
    X(REASON_LAYOUT, "layout", true, "the routes have to follow the members' hosts and zones")     \
    X(REASON_BEST, "best", false, "no other plan is faster")                                       \
    X(REASON_UNMEASURED, "unmeasured", false, "the running plan has not been measured yet")        \
    X(REASON_SMALL_GAIN, "small-gain", false,                                                      \
      "a different plan gains less than measurements vary")                                        \
    X(REASON_NOT_REPAID, "not-repaid", false,                                                      \
      "the rest of the run is too short to repay a change")                                        \
    X(REASON_MAY_BE_STALL, "may-be-stall", false, "a different mode has been faster only briefly")

#define PLAN_REASON_CONSTANT(constant, ...) constant,
enum plan_reason { PLAN_REASONS(PLAN_REASON_CONSTANT) REASONS };

struct plan_decision {
    enum plan_reason reason;
    struct plan winner;    /* the running plan, unless the reason calls for a different one */
    struct plan runner_up; /* the best with other members, mode or codec; size 0: there is none */
    enum role roles[ELASTIC_MEMBERS_MAX]; /* of the present members */
    bool calls_main;        /* the main member has a share only because it `is_needed` */
    bool drops_trial;       /* computing the trial's step again is faster than exchanging it */
    double waiting_gain_ns; /* in each step, of a change of mode that has yet to last; or 0 */
};

const char *plan_reason_name(enum plan_reason reason);
const char *plan_reason_text(enum plan_reason reason);
bool plan_reason_needs_view(enum plan_reason reason);

void plan_choose(const struct policy *policy, const struct plan_input *input,
                 struct plan_decision *out);

#endif
