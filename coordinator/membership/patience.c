/* SPDX-License-Identifier: MIT */
#include <coordinator/membership/patience.h>

enum { TIMES_SLOWEST = 20, TIMES_UNKNOWN = 10, STRIKES_MAX = 10 };

/* Longer than any run; products of it by what follows fit. */
static const uint64_t year_ns = UINT64_C(31536000) * 1000000000;

static uint64_t times(uint64_t ns, uint64_t factor)
{
    return factor > 0 && ns > year_ns / factor ? year_ns : ns * factor;
}

void patience_took(struct patience *patience, enum patience_kind kind, uint64_t units,
                   uint64_t taken_ns)
{
    uint64_t each = taken_ns / (units > 0 ? units : 1) + 1;

    if (each > patience->slowest_ns[kind])
        patience->slowest_ns[kind] = each;
}

uint64_t patience_limit(const struct patience *patience, enum patience_kind kind, uint64_t units,
                        uint32_t strikes)
{
    uint64_t limit = patience->stuck_ns;
    uint64_t measured = times(times(patience->slowest_ns[kind], units), TIMES_SLOWEST);

    if (limit == 0)
        return UINT64_MAX;
    if (patience->slowest_ns[kind] == 0)
        limit = times(limit, TIMES_UNKNOWN);
    else if (measured > limit)
        limit = measured;
    return times(limit, UINT64_C(1) << (strikes < STRIKES_MAX ? strikes : STRIKES_MAX));
}

uint64_t patience_prepare(const struct patience *patience)
{
    return patience->stuck_ns == 0 ? UINT64_MAX : times(patience->stuck_ns, TIMES_UNKNOWN);
}
