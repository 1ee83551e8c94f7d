/* SPDX-License-Identifier: MIT */
#include <coordinator/train/card_speed.h>

#include <math.h>

static const double longest_ns = 1e18; /* keeps what a node reports within an integer */

bool card_speed_has_card(const struct card_speed *speed)
{
    return speed->opened.leaf_ns > 0;
}

bool card_speed_on_status(struct card_speed *speed, const struct status *status)
{
    const bool has_changed = card_speed_has_card(speed) != (status->card.leaf_ns > 0);
    const double step_ns = (double)status->card.step_ns;

    if (has_changed)
        *speed = (struct card_speed){
            .opened = status->card, .step_ns = step_ns, .last_step_ns = step_ns};
    speed->is_new = has_changed;
    return has_changed;
}

static bool shows_card(const struct card_speed *speed, const struct status *status)
{
    return card_speed_has_card(speed) && !speed->is_new && status->leaf_ns > 0;
}

static double taken_ns(const struct status *status, struct timed_share share)
{
    return ceil((double)share.leaves / share.lanes) * (double)status->leaf_ns;
}

static double factor_of(const struct card_speed *speed, const struct status *status,
                        struct timed_share share)
{
    const double expected_ns = share.subtrees * (double)speed->opened.fixed_ns +
                               share.leaves * (double)speed->opened.leaf_ns;

    return taken_ns(status, share) / expected_ns;
}

static void smooth(double *value, double sample)
{
    *value = *value > 0 ? (*value + sample) / 2 : sample;
}

/* It shows only whether other programs slow the card down.  A shorter time than at opening may be
 * that of the CPUs, to which `auto` gives the work that they finish sooner. */
void card_speed_on_rehearsal(struct card_speed *speed, const struct status *status,
                             struct timed_share whole)
{
    if (!shows_card(speed, status))
        return;
    speed->share_factor = fmax(factor_of(speed, status, whole), 1);
    speed->step_ns = speed->last_step_ns = speed->share_factor * (double)speed->opened.step_ns;
    speed->worker_step_ns = 0;
}

void card_speed_on_steps(struct card_speed *speed, const struct status *status,
                         struct timed_share share)
{
    if (card_speed_has_card(speed) && status->series_step_ns > 0) {
        /* The first series also sends the samples to the card, so the lesser of two counts. */
        speed->step_ns = fmin((double)status->series_step_ns, speed->last_step_ns);
        speed->last_step_ns = (double)status->series_step_ns;
    } else if (shows_card(speed, status)) {
        smooth(&speed->share_factor, factor_of(speed, status, share));
        smooth(&speed->apply_ns, (double)status->apply_ns);
    }
}

void card_speed_on_segment(struct card_speed *speed, const struct status *status,
                           struct timed_share whole)
{
    if (shows_card(speed, status))
        smooth(&speed->worker_step_ns, taken_ns(status, whole));
}

static uint64_t whole_ns(double ns)
{
    return (uint64_t)ceil(fmin(ns, longest_ns));
}

struct card_costs card_speed_costs(const struct card_speed *speed)
{
    const struct card_costs *opened = &speed->opened;
    const double factor = speed->share_factor > 0 ? speed->share_factor : 1;

    return (struct card_costs){.fixed_ns = whole_ns(factor * (double)opened->fixed_ns),
                               .leaf_ns = whole_ns(factor * (double)opened->leaf_ns),
                               .step_ns = whole_ns(speed->step_ns)};
}
