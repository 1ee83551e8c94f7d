/* SPDX-License-Identifier: MIT */
#include <blocks/search/device_screen.h>

#include <blocks/matrix_device.h>
#include <blocks/search/candidates.h>
#include <cluster/util/numbers.h>

#include <math.h>

/* With fewer groups, a row's best pairs share them more often, which lowers its limit. */
enum { GROUPS_PER_MATCH = 4, GROUPS_PER_MATCH_MIN = 2, GROUPS_MIN = 32 };

struct screening {
    const struct device_search *search;
    struct nn_screen screen;
    int error; /* of the lane */
    bool is_seeded[2];
    bool has_wrong_seeds; /* their products have failed the check, so the limits may be too high */
};

bool device_screen_suits(const struct block *block)
{
    const size_t rows = block->mirrored ? min(block->m, block->n) : block->n;
    const size_t groups = min(rows / NN_SCREEN_GROUP_ROWS_MIN, NN_SCREEN_GROUPS_MAX);

    return screen_kernel_at(0) && filter_may_screen(block) &&
           (size_t)GROUPS_PER_MATCH_MIN * block->search.top <= groups;
}

static struct nn_screen_shape shape_of(const struct block *block)
{
    return (struct nn_screen_shape){block->k, {block->m, block->n}, block->symmetric};
}

size_t device_screen_len(const struct block *block)
{
    return device_screen_suits(block) ? nn_screen_len(shape_of(block)) : 0;
}

static size_t side_count(const struct screening *screening)
{
    return screening->screen.shape.is_symmetric ? 1 : 2;
}

/* ---------- first limits ---------- */

static void raise_limits(const struct screening *screening, enum block_side side,
                         struct nn_screen_band band, struct nn_screen_maxima maxima)
{
    const struct block *block = screening->search->filter->block;
    const size_t top = (size_t)block->search.top + block->symmetric; /* one pair is with itself */
    float *limits = screening->search->limits[side] + band.first;

    for (size_t i = 0; i < band.count && top <= maxima.groups; i++) {
        const float own_bias = screening->screen.terms[side][band.first + i].low_bias;
        const float key =
            candidates_key_of_rank(maxima.all + i * maxima.groups, maxima.groups, top - 1);

        if (key + own_bias > limits[i]) /* an infinite margin gives a NaN */
            limits[i] = key + own_bias;
    }
}

static void seed(struct screening *screening, enum block_side side)
{
    const struct search_filter *filter = screening->search->filter;
    const size_t rows = filter->sides[side].count, top = filter->block->search.top;
    const size_t groups = min(max(GROUPS_PER_MATCH * top, GROUPS_MIN), NN_SCREEN_GROUPS_MAX);
    struct nn_screen_band bands[2];

    screening->is_seeded[side] = true;
    bands[!side] = (struct nn_screen_band){.count = filter->sides[!side].loose_count};
    if (bands[!side].count == 0)
        return;
    for (size_t first = 0; first < rows && screening->error == 0; first += NN_SCREEN_BAND_MAX) {
        struct nn_screen_maxima maxima;

        bands[side] =
            (struct nn_screen_band){.first = first, .count = min(rows - first, NN_SCREEN_BAND_MAX)};
        screening->error = nn_screen_maxima(&screening->screen, bands, side, groups,
                                            filter->block->search.is_checked, &maxima);
        if (screening->error < 0)
            return;
        screening->has_wrong_seeds |= maxima.has_failed_check;
        raise_limits(screening, side, bands[side], maxima);
    }
}

static bool lacks_limits(const struct device_search *search, enum block_side side)
{
    for (size_t i = 0; i < search->filter->sides[side].count; i++)
        if (isinf(search->limits[side][i]))
            return true;
    return false;
}

/* Bounds from other tiles save the pass, unless they have turned out to be too low. */
static void seed_sides(struct screening *screening, bool are_bounds_low)
{
    const struct device_search *search = screening->search;

    for (enum block_side side = BLOCK_A; side < side_count(screening); side++) {
        const bool may_seed = search->filter->block->search.top > 0 && search->limits[side] &&
                              !screening->is_seeded[side];

        if (may_seed && (are_bounds_low || lacks_limits(search, side)))
            seed(screening, side);
    }
}

/* ---------- hits ---------- */

static void copy_limits(const struct screening *screening, const struct nn_screen_band bands[2])
{
    for (enum block_side side = BLOCK_A; side <= BLOCK_B; side++) {
        const size_t end = bands[side].first + bands[side].count;

        for (size_t i = bands[side].first; bands[side].has_limits && i < end; i++)
            screening->screen.terms[side][i].limit = screening->search->limits[side][i];
    }
}

/* Bands with too many hits are halved, which ends at the latest when all their pairs fit. */
static enum device_screen_status scan_bands(struct screening *screening, struct nn_screen_band a,
                                            struct nn_screen_band b)
{
    const struct device_search *search = screening->search;
    struct nn_screen_band bands[] = {a, b};
    struct nn_screen_hits hits = {.count = 0};

    copy_limits(screening, bands);
    if (screening->error == 0)
        screening->error = nn_screen_hits(&screening->screen, bands,
                                          search->filter->block->search.is_checked, &hits);
    if (screening->error < 0 || (hits.has_overflowed && a.count * b.count == 1))
        return DEVICE_SCREEN_FAILED;
    if (hits.has_failed_check || screening->has_wrong_seeds)
        return DEVICE_SCREEN_FAILED_CHECK;
    if (!hits.has_overflowed) {
        const bool goes_on = search->take_hits(search->context, hits.all, hits.count);

        return goes_on ? DEVICE_SCREEN_OK : DEVICE_SCREEN_STOPPED;
    }
    seed_sides(screening, true);
    struct nn_screen_band *halved = &bands[a.count >= b.count ? BLOCK_A : BLOCK_B];
    const size_t count = halved->count;

    halved->count = count / 2;
    const enum device_screen_status status = scan_bands(screening, bands[BLOCK_A], bands[BLOCK_B]);
    halved->first += count / 2;
    halved->count = count - count / 2;
    return status == DEVICE_SCREEN_OK ? scan_bands(screening, bands[BLOCK_A], bands[BLOCK_B])
                                      : status;
}

static enum device_screen_status scan_part(struct screening *screening, struct nn_screen_band a,
                                           struct nn_screen_band b)
{
    const bool has_pairs = b.count > 0 && (a.has_limits || b.has_limits);
    enum device_screen_status status = DEVICE_SCREEN_OK;

    for (size_t done = 0; has_pairs && done < a.count && status == DEVICE_SCREEN_OK;
         done += NN_SCREEN_BAND_MAX) {
        const struct nn_screen_band band = {a.first + done, min(a.count - done, NN_SCREEN_BAND_MAX),
                                            a.has_limits, false};

        status = scan_bands(screening, band, b);
        b.is_sent = !b.has_limits;
    }
    return status;
}

/* The search of the clusters has already given each row its matches among their members.  In a
 * symmetric tile with a threshold, that includes all pairs that have a member. */
static enum device_screen_status scan(struct screening *screening)
{
    const struct device_search *search = screening->search;
    const struct block *block = search->filter->block;
    const size_t loose_a = search->filter->sides[BLOCK_A].loose_count;
    const size_t loose_b = search->filter->sides[BLOCK_B].loose_count;
    const size_t a_end = block->symmetric && block->search.top == 0 ? loose_a : block->m;
    const bool b_collects = search->limits[BLOCK_B] != NULL;
    const struct nn_screen_band parts[][2] = {
        {{0, loose_a, true, false}, {0, loose_b, b_collects, false}},
        {{loose_a, a_end - loose_a, true, false}, {0, loose_b, false, false}},
        {{0, loose_a, false, false},
         {loose_b, block->n - loose_b, b_collects && block->mirrored, false}}};
    enum device_screen_status status = DEVICE_SCREEN_OK;

    for (size_t i = 0; i < sizeof parts / sizeof *parts && status == DEVICE_SCREEN_OK; i++)
        status = scan_part(screening, parts[i][BLOCK_A], parts[i][BLOCK_B]);
    return status;
}

enum device_screen_status device_screen_run(const struct device_search *search)
{
    struct nn_lane *lane = matrix_device_take_search_lane(search->device);
    struct screening screening = {.search = search};
    enum device_screen_status status = DEVICE_SCREEN_FAILED;

    if (!lane)
        return status;
    screening.error = nn_screen_open(&screening.screen, lane, shape_of(search->filter->block));
    search->filter->method = search->method;
    for (enum block_side side = BLOCK_A; screening.error == 0 && side < side_count(&screening);
         side++)
        screening.error =
            device_rows_provide(search->rows, search->filter, side, &screening.screen);
    if (screening.error == 0) {
        screening.error = nn_screen_send_rows(&screening.screen);
        seed_sides(&screening, false);
        status = scan(&screening);
    }
    matrix_device_return_lane(search->device, lane, screening.error);
    device_rows_return(search->rows);
    return screening.error < 0 ? DEVICE_SCREEN_FAILED : status;
}
