/* SPDX-License-Identifier: MIT */
/* Series on small intervals, largest term last.  Each term waits for the one before, so a batch
 * takes all its arguments through one term at a time. */
#include "elementary.h"

#include <math.h>
#include <stdint.h>
#include <string.h>

enum { MANTISSA_BITS = 52, EXPONENT_BIAS = 1023, CIRCLE_TERMS = 9 };

static const double quarter_turn = 0x1.921fb54442d18p+0; /* pi / 2 */

/* x = 2^e m with m near 1, and log m = 2 artanh s = 2 (s + s^3 / 3 + s^5 / 5 ...). */
static inline void logs(const double *x, double *out, size_t count)
{
    static const double halves[] = {1.0, 0.5}; /* a branch would be unpredictable */
    double s[ELEMENTARY_BATCH], squared[ELEMENTARY_BATCH], sum[ELEMENTARY_BATCH];

    for (size_t i = 0; i < count; i++) {
        uint64_t bits;
        double m;

        memcpy(&bits, &x[i], sizeof bits);
        const int exponent = (int)(bits >> MANTISSA_BITS) - EXPONENT_BIAS;

        bits &= ((uint64_t)1 << MANTISSA_BITS) - 1;
        bits |= (uint64_t)EXPONENT_BIAS << MANTISSA_BITS;
        memcpy(&m, &bits, sizeof m);
        out[i] = (double)(exponent + (m > elementary_root2)) * elementary_ln2;
        m *= halves[m > elementary_root2];
        s[i] = (m - 1.0) / (m + 1.0);
        squared[i] = s[i] * s[i];
        sum[i] = 0.0;
    }
    for (int term = ELEMENTARY_LOG_TERMS; term >= 1; term--) {
        for (size_t i = 0; i < count; i++)
            sum[i] = (sum[i] + 1.0 / (2 * term + 1)) * squared[i];
    }
    for (size_t i = 0; i < count; i++)
        out[i] += 2.0 * s[i] + 2.0 * s[i] * sum[i];
}

double elementary_log(double x)
{
    double result;

    if (!(x < (double)INFINITY))
        return x;
    if (x <= 0.0)
        return -(double)INFINITY;
    logs(&x, &result, 1);
    return result;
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
    logs(x, out, ELEMENTARY_BATCH);
}

void elementary_sincos_batch(const double *turns, double *sine, double *cosine)
{
    sines(turns, sine, cosine, ELEMENTARY_BATCH);
}
