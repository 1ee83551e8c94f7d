/* SPDX-License-Identifier: MIT */
#include <coordinator/elastic/tally_alone.h>

#include <math.h>

/* The first micro-batches may compile the model, or be rehearsals. */
enum { LEAVES_MIN = 4 };

static const double noticeable_part = 0.05, noticeable_min_ns = 5e8;
static const double error_min = 0.1;    /* of a fixed cost, as a part of a micro-batch's time */
static const double narrow_ratio = 1.1; /* of the ends of a range whose middle is a fair figure */

static double mean_samples(const struct tally_baseline *own)
{
    return (double)own->work.cost / ELASTIC_MEAN_COST;
}

static double fixed_ns(const struct tally_baseline *own)
{
    return (double)own->work.leaves * (double)own->times.leaf_ns;
}

/* Of all its micro-batches, at their latest speed. */
static double fitted_ns(const struct tally_baseline *own)
{
    return fixed_ns(own) + mean_samples(own) * (double)own->times.sample_ns;
}

/* Returns the time alone if this part of its micro-batches' time was their fixed cost. */
static double alone_ns(const struct tally_baseline *own, const struct tally_run *run,
                       double fixed_part)
{
    /* Compiling inflates the total, and a late pause the fit. */
    const double compute_ns = fmin(fitted_ns(own), (double)own->work.compute_ns);
    const double growth = fixed_part * run->leaves / (double)own->work.leaves +
                          (1 - fixed_part) * run->samples / mean_samples(own);
    const double further_steps = run->steps - (double)own->work.steps;

    return fmax(
        own->busy_ns + (growth - 1) * compute_ns + further_steps * (double)own->times.apply_ns, 0);
}

static bool is_narrow(struct tally_alone alone)
{
    return alone.most_ns <= narrow_ratio * alone.least_ns;
}

static struct tally_alone vary_fixed_part(const struct tally_baseline *own,
                                          const struct tally_run *run)
{
    const bool is_measured = own->times.is_leaf_measured;
    const double prefixes = (double)own->work.leaves * run->prefix_samples;
    const double prefix_part = prefixes / (prefixes + mean_samples(own));
    /* The member reports the low end of its range. */
    const double stated_error = own->times.leaf_doubt_percent / 100.0 / 2;
    const double part = fmin(fmax(fixed_ns(own) / fitted_ns(own) + stated_error, prefix_part), 1);
    const double error = fmax(stated_error, error_min);
    const double smallest_part = is_measured ? fmax(part - error, prefix_part) : prefix_part;
    const double largest_part = is_measured ? fmin(part + error, 1) : 1;
    const double a_ns = alone_ns(own, run, smallest_part), b_ns = alone_ns(own, run, largest_part);

    return (struct tally_alone){.likely_ns =
                                    is_measured ? alone_ns(own, run, part) : (a_ns + b_ns) / 2,
                                .least_ns = fmin(a_ns, b_ns),
                                .most_ns = fmax(a_ns, b_ns)};
}

struct tally_alone tally_alone_estimate(const struct tally_baseline *own,
                                        const struct tally_run *run)
{
    const double unknown = (double)NAN;
    const bool is_timed =
        own->times.sample_ns > 0 && own->work.compute_ns > 0 && own->work.cost > 0;

    if (run->has_own_data)
        return (struct tally_alone){unknown, unknown, unknown, DOUBT_OWN_DATA};
    if (!is_timed || own->work.leaves < LEAVES_MIN)
        return (struct tally_alone){unknown, unknown, unknown, DOUBT_LITTLE_WORK};
    struct tally_alone alone = vary_fixed_part(own, run);
    /* At worst, the members of its machine took turns on one processor. */
    const double slowdown = 1 + own->neighbours_ns / (double)own->work.compute_ns;

    alone.least_ns /= slowdown;
    const bool claims_saving =
        alone.likely_ns - run->taken_ns >= tally_alone_noticeable_ns(run->taken_ns);
    const bool is_precise =
        own->times.is_leaf_measured && own->times.leaf_doubt_percent / 100.0 <= 2 * error_min;
    const bool is_claim_unsafe = claims_saving && alone.least_ns <= run->taken_ns;

    if (slowdown > narrow_ratio)
        alone.doubt = DOUBT_SHARED_MACHINE;
    else if (is_claim_unsafe || (!is_precise && !is_narrow(alone)))
        alone.doubt = DOUBT_FIXED_COST;
    if (alone.doubt != DOUBT_NONE)
        alone.likely_ns = unknown;
    return alone;
}

double tally_alone_noticeable_ns(double taken_ns)
{
    return fmax(noticeable_part * taken_ns, noticeable_min_ns);
}
