/* SPDX-License-Identifier: MIT */
/* The rows fill several tiles and chunks, the last of each only in part. */
#include "lane.h"
#include "nn/internal/screening.h"

#include <math.h>
#include <string.h>

enum { ROWS = 131, COLUMNS = 150, WIDTH = 250, GROUPS = 16 };

static void fill(const struct nn_screen *screen)
{
    uint32_t state = 1;

    for (size_t side = 0; side < 2; side++) {
        for (size_t row = 0; row < screen->shape.counts[side]; row++) {
            int8_t *bytes = screen->rows[side] + row * screen->row_len;
            const float term = 1 / (float)(3 + row + side);

            memset(bytes, 0, screen->row_len);
            for (size_t i = 0; i < WIDTH; i++) {
                state = state * 1664525 + 1013904223;
                bytes[i] = (int8_t)((int)(state >> 16) % 255 - 127);
            }
            screen->terms[side][row] = (struct nn_screen_terms){term, term, -INFINITY, term};
        }
    }
}

/* Without the bias of the row of A.  Here the low biases equal the others. */
static float partial_key(const struct nn_screen *screen, size_t in_a, size_t in_b)
{
    const int8_t *a = screen->rows[0] + in_a * screen->row_len;
    const int8_t *b = screen->rows[1] + in_b * screen->row_len;
    const struct nn_screen_terms terms = screen->terms[1][in_b];
    int32_t product = 0;

    for (size_t i = 0; i < WIDTH; i++)
        product += a[i] * b[i];
    return fmaf((float)product * terms.step, screen->terms[0][in_a].step, terms.bias);
}

static bool differ(float a, float b)
{
    return !(a <= b && a >= b);
}

/* It also finds each row's highest partial_key. */
static bool are_hits_right(const struct nn_screen *screen, const struct nn_screen_hits *hits,
                           float highest[ROWS])
{
    bool was_found[ROWS][COLUMNS] = {{false}};

    for (size_t row = 0; row < ROWS; row++)
        highest[row] = -INFINITY;
    for (const struct nn_screen_hit *hit = hits->all; hit < hits->all + hits->count; hit++) {
        const size_t row = hit->rows[0], column = hit->rows[1];
        const float key = partial_key(screen, row, column);

        if (was_found[row][column] || differ(hit->key, key + screen->terms[0][row].bias))
            return false;
        was_found[row][column] = true;
        highest[row] = fmaxf(highest[row], key);
    }
    return hits->count == (size_t)ROWS * COLUMNS && !hits->has_failed_check;
}

static bool are_maxima_right(struct nn_screen_maxima maxima, const float highest[ROWS])
{
    for (size_t row = 0; row < ROWS; row++) {
        float found = -INFINITY;

        for (size_t group = 0; group < maxima.groups; group++)
            found = fmaxf(found, maxima.all[row * maxima.groups + group]);
        if (differ(found, highest[row]))
            return false;
    }
    return !maxima.has_failed_check;
}

static int prove(struct nn_lane *lane)
{
    const struct nn_screen_band bands[] = {{.count = ROWS, .has_limits = true}, {.count = COLUMNS}};
    struct nn_screen screen;
    struct nn_screen_hits hits;
    struct nn_screen_maxima maxima;
    float highest[ROWS];
    int err =
        nn_screen_open(&screen, lane, (struct nn_screen_shape){WIDTH, {ROWS, COLUMNS}, false});

    if (err)
        return err;
    fill(&screen);
    err = nn_screen_send_rows(&screen);
    if (err == 0)
        err = nn_screen_hits(&screen, bands, true, &hits);
    if (err)
        return err;
    if (are_hits_right(&screen, &hits, highest)) {
        err = nn_screen_maxima(&screen, bands, 0, GROUPS, true, &maxima);
        if (err || are_maxima_right(maxima, highest))
            return err;
    }
    return lane_fail(lane, "does not give the CPU's results in a search");
}

int nn_screen_prove(struct nn_lane *lane, struct nn_error *error)
{
    const int err = prove(lane);

    if (err)
        *error = *nn_lane_error(lane);
    return err;
}
