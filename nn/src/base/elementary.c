/* SPDX-License-Identifier: MIT */
/* Series on small intervals, largest term last.  Each term waits for the one before, so a batch
 * takes all its arguments through one term at a time. */
#include "elementary.h"

#include "../formulas/logarithm.h"

enum { CIRCLE_TERMS = 9 };

static const double quarter_turn = 0x1.921fb54442d18p+0; /* pi / 2 */

double elementary_log(double x)
{
    return logarithm(x);
}

/* The nearest quarter turn, and Taylor's series of what is left, at most pi / 4. */
static inline void sines(const double *turns, double *sine, double *cosine, size_t count)
{
    double angle[ELEMENTARY_BATCH], s[ELEMENTARY_BATCH], c[ELEMENTARY_BATCH];
    int nearest[ELEMENTARY_BATCH];

    for (size_t i = 0; i < count; i++) {
        const double quarters = turns[i] * 4.0;

        nearest[i] = (int)(quarters + 0.5);
        angle[i] = (quarters - nearest[i]) * quarter_turn;
        s[i] = c[i] = 1.0;
    }
    for (int term = CIRCLE_TERMS; term >= 1; term--) {
        for (size_t i = 0; i < count; i++) {
            const double squared = angle[i] * angle[i];

            s[i] = 1.0 - s[i] * squared / ((2 * term) * (2 * term + 1));
            c[i] = 1.0 - c[i] * squared / ((2 * term - 1) * (2 * term));
        }
    }
    for (size_t i = 0; i < count; i++) {
        const double by_quarter[] = {s[i] * angle[i], c[i], -(s[i] * angle[i]), -c[i]};

        sine[i] = by_quarter[nearest[i] & 3];
        cosine[i] = by_quarter[(nearest[i] + 1) & 3];
    }
}

void elementary_sincos(double turns, double *sine, double *cosine)
{
    sines(&turns, sine, cosine, 1);
}

void elementary_log_batch(const double *x, double *out)
{
    double s[ELEMENTARY_BATCH], squared[ELEMENTARY_BATCH], sum[ELEMENTARY_BATCH];

    for (size_t i = 0; i < ELEMENTARY_BATCH; i++) {
        const struct log_parts parts = log_parts_of(x[i]);

        out[i] = parts.whole;
        s[i] = parts.s;
        squared[i] = s[i] * s[i];
        sum[i] = 0.0;
    }
    for (int term = LOG_TERMS; term >= 1; term--) {
        for (size_t i = 0; i < ELEMENTARY_BATCH; i++)
            sum[i] = log_add_term(sum[i], squared[i], term);
    }
    for (size_t i = 0; i < ELEMENTARY_BATCH; i++)
        out[i] = log_from_sum((struct log_parts){out[i], s[i]}, sum[i]);
}

void elementary_sincos_batch(const double *turns, double *sine, double *cosine)
{
    sines(turns, sine, cosine, ELEMENTARY_BATCH);
}
