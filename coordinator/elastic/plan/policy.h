/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_PLAN_POLICY_H
#define COORDINATOR_ELASTIC_PLAN_POLICY_H

/*
 * The thresholds of an elastic group, which `explain --set` can change by name.
 * docs/design/scheduling.md explains the ideas.
 *
 * A change must gain `switch_gain`.  One that only moves shares must also gain `share_gain` over
 * the square root of the steps that were measured.  A member replaces a working one, or returns
 * from standby, if it gains `member_gain`, since that costs a transfer of the state.  The home
 * member works if it costs at most `main_gain`.  Mode local enlarges the batch for `scale_gain`.
 * The score counts `inexact_gain` for each step away from exact results.  Shares and periods are
 * adjusted once they are off by `drift_tolerance`.
 *
 * All members of a trial stay if measuring them takes at most `trial_part` of the run.  Otherwise
 * each is judged as if its link were `probe_error` faster than its probe.  A view counts as
 * measured after `measured_exchanges`, and is reviewed every `review_s`.  A stall must not look
 * like a slow link, so a gain by a change of mode must last for `lasting_s` and `lasting_steps`.
 *
 * Overlap and compression are considered if a link is below `fast_link_gbit` and needs over
 * `short_transfer_ms` for a float32 gradient.  Beyond `long_transfer_ms` it is slow, and the trial
 * is evidence enough.
 *
 * A run may use 6 bits for `six_bit_steps`, and with Adam 4 bits for `four_bit_samples`.  Mode
 * auto takes rounds with up to `round_members_max` members, if the run has `rounds_min` of them.
 * They last from `round_min_steps` to `round_max_steps`, and with batch norm a share has
 * `norm_share_min` samples.  If the rounds of N members are H steps longer, they need
 * 1 + log2(N) H / `doubling_round_steps` times the samples.  Mode local uses each member whose link
 * carries a delta in `long_round_s`.  A newcomer's link should carry the updates at
 * `catch_up_speed`.
 *
 * A late member holds up the others for `pause_s` or `pause_steps`, and in its first steps for
 * `long_pause_s`.  It gets `late_factor` times a delay that is expected, `round_late_factor` times
 * that in rounds, and `doubt_factor` times a mere guess.  A step that takes `stall_factor` times as
 * long is a stall, and `stalls_min` of them count once they take `lost_time_part` of the time.
 *
 * A member on standby is measured again after `retry_s` or the time of `retry_snapshots`, and then
 * at intervals that grow to `wait_max_s`.  The home member gets the state at most every
 * `refresh_min_s`.
 */

#include <stddef.h>

/* X(name, default, unit, scenario that fails at a quarter, scenario that fails at four times).
 * The scenarios are in tests/elastic/scenarios. */
#define POLICY_THRESHOLDS(X)                                                                       \
    /* The gain that a change must promise. */                                                     \
    X(switch_gain, 0.03, "part of a step", "speeds-wander", "gpu-and-three-laptops")               \
    X(inexact_gain, 0.025, "part of a step", "exact-is-nearly-as-fast", "two-cities")              \
    X(share_gain, 0.15, "part of a step", "noisy-chats", "short-and-unequal")                      \
    X(member_gain, 0.1, "part of a step", "equal-spares", "fourth-machine-returns")                \
    X(main_gain, 0.2, "part of a step", "host-is-a-bit-slower", "host-is-much-slower")             \
    X(scale_gain, 0.05, "part of a step", "larger-batch-gains-nothing", "larger-batch-pays")       \
    X(drift_tolerance, 0.3, "part of the value", "noisy-rounds", "download-ends")                  \
    /* The evidence that a change needs. */                                                        \
    X(trial_part, 0.01, "part of the run", "link-is-busy-at-first", "probe-is-right")              \
    X(probe_error, 0.5, "part of the rate", "probe-is-low", "probe-is-right")                      \
    X(measured_exchanges, 4, "exchanges", "slow-warm-up", "friend-is-too-slow")                    \
    X(lasting_s, 2, "seconds", "brief-slowdown", "quick-experiment")                               \
    X(lasting_steps, 8, "steps", "few-slow-steps", "few-long-steps")                               \
    X(review_s, 1, "seconds", "background-bursts", "laptop-heats-up")                              \
    /* Which links count as fast or slow. */                                                       \
    X(fast_link_gbit, 2, "Gbit/s", "gigabit-is-the-limit", "fast-link-stays-exact")                \
    X(short_transfer_ms, 3, "milliseconds", "small-model-stays-exact", "gigabit-is-the-limit")     \
    X(long_transfer_ms, 40, "milliseconds", "few-slow-steps", "short-run-on-broadband")            \
    /* The limits that protect the loss. */                                                        \
    X(four_bit_samples, 2000, "samples", "four-bits-suffice", "too-long-for-four-bits")            \
    X(six_bit_steps, 2000, "steps", "six-bits-suffice", "eight-bits-needed")                       \
    X(round_max_steps, 8, "steps", "quick-steps-overseas", "quick-steps-overseas")                 \
    X(norm_share_min, 8, "samples", "small-batch-norm", "batch-norm")                              \
    X(round_members_max, 8, "members", "nine-regions", "nine-regions")                             \
    X(rounds_min, 32, "rounds", "too-short-for-rounds", "few-long-steps")                          \
    X(doubling_round_steps, 48, "steps", "long-rounds-pay", "long-rounds-do-not-pay")              \
    /* The length of rounds, and catching up. */                                                   \
    X(round_min_steps, 4, "steps", "too-short-for-rounds", "few-long-steps")                       \
    X(long_round_s, 2, "seconds", "local-slow-link", "alone-in-rounds")                            \
    X(catch_up_speed, 4, "times the group's pace", "joins-rounds-by-phone", "joiner-keeps-exact")  \
    /* When a member is late. */                                                                   \
    X(pause_s, 3, "seconds", "loader-hiccups", "script-hangs")                                     \
    X(pause_steps, 3, "steps", "long-step-hiccups", "long-step-hangs")                             \
    X(long_pause_s, 10, "seconds", "slow-first-pass", "first-pass-hangs")                          \
    X(late_factor, 2, "times the usual", "shared-storage-stalls", "hang-after-stalls")             \
    X(round_late_factor, 3, "times the usual", "slow-rounds", "link-fails-in-rounds")              \
    X(doubt_factor, 10, "times the guess", "one-huge-sample", "sample-swaps-small-cards")          \
    X(stall_factor, 1.2, "times a step", "uneven-shares", "stalls-often")                          \
    X(stalls_min, 4, "stalls", "brief-backup", "stalls-often")                                     \
    X(lost_time_part, 0.1, "part of the time", "hangs-twice", "keeps-hanging")                     \
    /* When a member on standby is tried again or refreshed. */                                    \
    X(retry_s, 60, "seconds", "laptop-stays-slow", "laptop-is-plugged-in")                         \
    X(retry_snapshots, 200, "snapshots", "large-model-waits", "large-model-retries")               \
    X(wait_max_s, 960, "seconds", "busy-for-long", "busy-for-long")                                \
    X(refresh_min_s, 1, "seconds", "eager-checkpoints", "eager-checkpoints")

#define POLICY_FIELD(name, ...) double name;
struct policy {
    POLICY_THRESHOLDS(POLICY_FIELD)
};

enum { POLICY_COUNT = sizeof(struct policy) / sizeof(double) };

struct policy_threshold {
    const char *name, *unit;
    const char *quarter_scenario, *quadruple_scenario;
    size_t offset; /* in struct policy */
};

/* The planner accepts any values in this range. */
static const double policy_value_min = 1e-6, policy_value_max = 1e9;

extern const struct policy policy_default;
extern const struct policy_threshold policy_thresholds[POLICY_COUNT];

/* Returns the threshold with this name, or NULL. */
double *policy_find(struct policy *policy, const char *name);

#endif
