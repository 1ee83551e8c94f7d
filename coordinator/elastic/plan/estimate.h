/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_PLAN_ESTIMATE_H
#define COORDINATOR_ELASTIC_PLAN_ESTIMATE_H

/* The figures that plans are built from: the members' reports, with their gaps filled in. */

#include <coordinator/elastic/plan/input.h>
#include <coordinator/elastic/plan/policy.h>

/* It borrows the policy and the input. */
struct estimates {
    const struct policy *policy;
    const struct plan_input *input;
    const struct plan_job *job;
    uint64_t present, active, measured; /* sets of members */
    /* A member that has not been measured is taken to be like the others. */
    struct elastic_times times[ELASTIC_MEMBERS_MAX];

    /* The present members' layout is not flat.  Only then are their `link_bytes_per_s` filled in.
     */
    bool has_shared_links;
    double medium_bytes_per_s; /* that all members can send together; 0: there is no such limit */

    /* The running plan's exchanges show these, and cost_calibrate sets them. */
    double correction;    /* the measured over the estimated time of an exchange */
    double overhead_ns;   /* of a step, if the exchange overlaps with computing */
    double straggling_ns; /* as in struct plan */
};

void estimates_init(struct estimates *estimates, const struct policy *policy,
                    const struct plan_input *input);

/* Returns a copy in which exchanges take no time. */
struct estimates estimates_without_links(const struct estimates *estimates);

/* Whether there is a running plan, with shares for the present pass. */
bool estimate_running_fits(const struct plan_input *input);

/* Returns the number of exchanges that all running members have reported for their view. */
uint32_t estimate_running_exchanges(const struct plan_input *input);

/* Whether those are enough to judge the running plan by. */
bool estimate_is_running_measured(const struct estimates *estimates);

/* Returns the bytes of one gradient or delta.  Of a gradient, only parameters are compressed. */
double estimate_update_len(const struct plan_job *job, enum codec_kind codec);

/* Returns the time in which the member's link carries so many bytes. */
double estimate_transfer_ns(const struct estimates *estimates, uint32_t member, double len);

/* Returns the bytes a second of the slowest link between the member and any of these. */
double estimate_rate_among(const struct estimates *estimates, uint32_t member, uint64_t members);

/* Multiplies the member's rates. */
void estimate_scale_rates(struct elastic_times *times, double factor);

/* Returns the longest time that a float32 gradient takes on the measured links of these members.
 * It rests on rates alone, which a stalled machine hardly changes. */
double estimate_exact_transfer_ns(const struct estimates *estimates, uint64_t members);

/* The same, for their links to each other and to the `peers`. */
double estimate_exact_transfer_among_ns(const struct estimates *estimates, uint64_t members,
                                        uint64_t peers);

/* Returns the time in which the member would compute a whole batch. */
double estimate_batch_ns(const struct estimates *estimates, uint32_t member);

/* Returns how many steps the run is expected to take from now on.  It may be infinite. */
double estimate_steps_left(const struct plan_job *job);

#endif
