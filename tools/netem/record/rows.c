/* SPDX-License-Identifier: MIT */
#include "rows.h"

#include <math.h>
#include <stdlib.h>

enum {
    POLICED_ROUNDS_MIN = 4,
    POLICED_REACH = 2, /* slots before and after the end of a load */
    LOSS_PROBES_MIN = 200,
    PROBE_WIRE_LEN = PACKET_HEADER_LEN + 28
};

static const double drift_max = 200e-6; /* between two quartz clocks */

static const double policed_tolerance = 0.15; /* between two measurements of a policer's rate */
static const double policed_share_min = 0.6;  /* of the rounds, which must agree on that rate */

struct series {
    const struct slot *slots;
    int count;
};

/* The sums over the slots around one, without pauses and outages. */
struct window {
    double busy_us, busy_bytes;
    double probes_sent, probes_received;
    double delay_count, delay_us;
};

static void add_slot(struct window *window, const struct series *series, int idx)
{
    if (idx < 0 || idx >= series->count || series->slots[idx].state != SLOT_OPEN)
        return;
    const struct slot *slot = &series->slots[idx];

    window->busy_us += slot->busy_us;
    window->busy_bytes += slot->busy_bytes;
    window->probes_sent += slot->probes_sent;
    window->probes_received += slot->probes_received;
    window->delay_count += slot->has_delay;
    window->delay_us += slot->has_delay ? slot->delay_us : 0;
}

/* Returns the narrowest window around a slot that has the wanted sums, or else the widest. */
static struct window widen(const struct series *series, int idx, struct window wanted)
{
    struct window window = {0};

    add_slot(&window, series, idx);
    for (int distance = 1; distance < series->count; distance++) {
        if (window.busy_us >= wanted.busy_us && window.probes_sent >= wanted.probes_sent &&
            window.delay_count >= wanted.delay_count)
            break;
        add_slot(&window, series, idx - distance);
        add_slot(&window, series, idx + distance);
    }
    return window;
}

/* How long a probe occupies the path, which a replay adds by itself. */
static double serialization_us(const struct series *series, int idx)
{
    const struct window usual = widen(series, idx, (struct window){.busy_us = 3 * US_PER_S});

    return usual.busy_bytes > 0 ? PROBE_WIRE_LEN * usual.busy_us / usual.busy_bytes : 0;
}

static bool estimate_row(struct row *out, const struct series *series, int idx)
{
    const struct slot *slot = &series->slots[idx];
    const struct window rate = widen(series, idx, (struct window){.busy_us = 2 * SLOT_US});
    const struct window loss = widen(series, idx, (struct window){.probes_sent = LOSS_PROBES_MIN});
    const struct window delay = widen(series, idx, (struct window){.delay_count = 1});

    if (rate.busy_us == 0 || delay.delay_count == 0)
        return false;
    const double unmeasured_bytes = (SLOT_US - slot->busy_us) * rate.busy_bytes / rate.busy_us;
    const double mbit = 8 * (slot->busy_bytes + unmeasured_bytes) / SLOT_US;
    const double lost = fmax(loss.probes_sent - loss.probes_received, 0);

    out->rate_mbit = slot->state == SLOT_HELD ? 0 : mbit;
    out->delay_ms = (delay.delay_us / delay.delay_count - serialization_us(series, idx)) / 1e3;
    out->loss_percent = slot->state == SLOT_DROPPED ? 100 : 100 * lost / fmax(loss.probes_sent, 1);
    return true;
}

static int compare_kbit(const void *a, const void *b)
{
    const uint32_t first = *(const uint32_t *)a, second = *(const uint32_t *)b;

    return (first > second) - (first < second);
}

/* The median of the admitted rates, or 0 if there are none. */
static double median_admitted_kbit(const struct series *series)
{
    uint32_t kbits[SLOTS_MAX];
    size_t count = 0;

    for (int idx = 0; idx < series->count; idx++) {
        if (series->slots[idx].admitted_kbit > 0)
            kbits[count++] = series->slots[idx].admitted_kbit;
    }
    qsort(kbits, count, sizeof *kbits, compare_kbit);
    return count > 0 ? kbits[count / 2] : 0;
}

static bool has_admitted(const struct series *series, int idx, double kbit)
{
    return idx >= 0 && idx < series->count &&
           fabs(series->slots[idx].admitted_kbit - kbit) < policed_tolerance * kbit;
}

/* Returns the rate of the path's policer, or 0 if it shows none.  Emptying a large bucket takes the
 * first rounds, so up to half of the recording may pass before they count. */
static double policed_kbit(const struct series *series)
{
    const double median_kbit = median_admitted_kbit(series);
    int agreeing_count = 0, round_count = 0;
    double sum_kbit = 0;

    for (int idx = 0; idx < series->count; idx++) {
        const struct slot *slot = &series->slots[idx];

        if (has_admitted(series, idx, median_kbit)) {
            agreeing_count++;
            sum_kbit += slot->admitted_kbit;
        }
        if (agreeing_count > 0 || idx > series->count / 2)
            round_count += slot->has_delay; /* Each round measures one delay. */
    }
    if (agreeing_count < POLICED_ROUNDS_MIN || agreeing_count < policed_share_min * round_count)
        return 0;
    return sum_kbit / agreeing_count;
}

/* Slower rows get the policer's rate too if a load nearby has shown it.  Cutting off only the upper
 * half of their noise would make the mean too low. */
static void apply_policer(struct row *rows, const struct series *series)
{
    const double kbit = policed_kbit(series);

    for (int idx = 0; idx < series->count && kbit > 0; idx++) {
        bool is_shown = false;

        for (int near = idx - POLICED_REACH; near <= idx + POLICED_REACH; near++)
            is_shown = is_shown || has_admitted(series, near, kbit);
        if (rows[idx].rate_mbit > kbit / 1e3 || (is_shown && series->slots[idx].state == SLOT_OPEN))
            rows[idx].rate_mbit = kbit / 1e3;
    }
}

static double round_trip_ms(const struct rows *rows, int idx)
{
    return fmax(rows->up[idx].delay_ms + rows->down[idx].delay_ms, 0);
}

/* The offset between the clocks at which both directions of a row have the same delay. */
static double even_offset_ms(const struct rows *rows, int idx)
{
    return (rows->up[idx].delay_ms - rows->down[idx].delay_ms) / 2;
}

/* Walks from `first` to one end.  The offset follows the rows only as fast as clocks drift. */
static void remove_offset(struct rows *rows, int first, int step, double offset_ms)
{
    const double drift_ms = drift_max * SLOT_US / 1e3;

    for (int idx = first; idx >= 0 && idx < rows->count; idx += step) {
        const double total_ms = round_trip_ms(rows, idx);

        offset_ms += fmin(fmax(even_offset_ms(rows, idx) - offset_ms, -drift_ms), drift_ms);
        rows->up[idx].delay_ms = fmin(fmax(rows->up[idx].delay_ms - offset_ms, 0), total_ms);
        rows->down[idx].delay_ms = total_ms - rows->up[idx].delay_ms;
    }
}

bool rows_estimate(struct rows *out, const struct slot *up, const struct slot *down, int count)
{
    const struct series up_series = {up, count}, down_series = {down, count};
    int shortest = 0;

    if (count == 0)
        return false;
    out->count = count;
    for (int idx = 0; idx < count; idx++) {
        if (!estimate_row(&out->up[idx], &up_series, idx) ||
            !estimate_row(&out->down[idx], &down_series, idx))
            return false;
        if (round_trip_ms(out, idx) < round_trip_ms(out, shortest))
            shortest = idx;
    }
    apply_policer(out->up, &up_series);
    apply_policer(out->down, &down_series);
    const double offset_ms = even_offset_ms(out, shortest);

    remove_offset(out, shortest, 1, offset_ms);
    remove_offset(out, shortest - 1, -1, offset_ms);
    return true;
}
