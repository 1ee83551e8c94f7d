/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_ELASTIC_TALLY_ALONE_H
#define COORDINATOR_ELASTIC_TALLY_ALONE_H

/*
 * How long one member of a group would have taken alone.  Pure arithmetic.
 *
 * DESIGN: alone, it would have spent all the time that it did spend, except where the group held it
 * up, and would also have done the run's further steps, micro-batches and samples.  Fixed costs and
 * the script's own work, such as evaluating, are thus never counted as savings.  Whatever was not
 * measured is tried at both of its extremes, which gives a range.
 */

#include <cluster/proto/elastic.h>

struct tally_baseline {
    struct elastic_work work;
    struct elastic_times times;
    double busy_ns;       /* in which the group did not hold it up */
    double neighbours_ns; /* for which other members have computed on its machine */
};

struct tally_run {
    double steps, leaves, samples; /* that one member would have computed */
    double prefix_samples;         /* a micro-batch's fixed cost is at least that of so many */
    double taken_ns;               /* by the group */
    bool has_own_data;
};

/* Why there is no single figure. */
enum tally_doubt {
    DOUBT_NONE,
    DOUBT_FIXED_COST,     /* it was not measured, or not precisely enough */
    DOUBT_SHARED_MACHINE, /* other members may have slowed the baseline down */
    DOUBT_LITTLE_WORK,    /* with this and the next, there is no range either */
    DOUBT_OWN_DATA,
    TALLY_DOUBTS
};

/* A time that is not known is NAN. */
struct tally_alone {
    double likely_ns, least_ns, most_ns;
    enum tally_doubt doubt;
};

struct tally_alone tally_alone_estimate(const struct tally_baseline *own,
                                        const struct tally_run *run);

/* Returns the least difference from the group's time that is not within the estimate's error. */
double tally_alone_noticeable_ns(double taken_ns);

#endif
