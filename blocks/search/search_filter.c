/* SPDX-License-Identifier: MIT */
#include <blocks/search/search_filter.h>

#include <blocks/elements.h>
#include <blocks/search/key_vector.h>
#include <cluster/collective/vectorised.h>
#include <cluster/proto/matches.h>
#include <cluster/util/numbers.h>
#include <nn/blas.h>

#include <assert.h>
#include <float.h>
#include <math.h>
#include <string.h>

enum {
    DIRECT_ROWS_MAX = 2,
    PREFETCH_ROWS = 3,
    SAMPLES = 9,
    ROWS_PER_CENTRE = 1000, /* one sample of SAMPLES rows leaves the margins a fifth too wide */
    SPARE_TIE_WINNERS = 4,
    SCREENED_K_MIN = 8,
    PACKED_LEN_WANTED = 200 << 10, /* a kernel reads a band for each strip, from the L2 cache */
    ROUNDED_TOGETHER = 32,         /* rows, whose float32 vectors are still in the cache */
    LANES = 16
};

static_assert((int)IN_PLACE_QUERIES_MAX < (int)FILTER_SCREENED_MIN, "no method needs a sample");

static bool is_direct(const struct block *block)
{
    return block->m <= DIRECT_ROWS_MAX && !block->symmetric && !block->mirrored &&
           !block->search.is_checked;
}

bool filter_may_screen(const struct block *block)
{
    return min(block->m, block->n) >= FILTER_SCREENED_MIN && block->k >= SCREENED_K_MIN &&
           block->k <= SCREEN_WIDTH_MAX;
}

bool filter_may_shorten(const struct block *block)
{
    return filter_may_screen(block) && min(block->m, block->n) >= FILTER_BAND &&
           block->k >= AXES_K_MIN && block->k <= AXES_K_MAX && !block->search.is_checked;
}

float *filter_take_floats(struct scratch_layout *layout, size_t count)
{
    float *values = scratch_take(layout, count + SCREEN_COLUMNS, sizeof *values);

    if (values)
        memset(values + count, 0, SCREEN_COLUMNS * sizeof *values);
    return values;
}

static size_t packed_rows(size_t width)
{
    const size_t fitting = PACKED_LEN_WANTED / screen_packed_len(width) / SCREEN_COLUMNS;

    return min(FILTER_BAND, (fitting > 0 ? fitting : 1) * SCREEN_COLUMNS);
}

static void lay_out_side(struct filter_side *side, const struct block *block, size_t count,
                         size_t vectors, struct scratch_layout *layout)
{
    side->count = side->loose_count = count;
    side->vectors = scratch_take(layout, vectors * block->k, sizeof *side->vectors);
    side->indices = scratch_take(layout, count, sizeof *side->indices);
    side->rows = scratch_take(layout, count, sizeof *side->rows);
    side->biases = filter_take_floats(layout, count);
    side->margins = filter_take_floats(layout, count);
    if (!filter_may_screen(block))
        return;
    side->squares = filter_take_floats(layout, count);
    side->steps = filter_take_floats(layout, count);
    side->supports =
        scratch_take(layout, count * exact_score_support_count(block), sizeof *side->supports);
}

void filter_lay_out(struct search_filter *filter, const struct block *block,
                    struct scratch_layout *layout)
{
    const size_t band = min(block->n, FILTER_BAND), products = min(block->m, FILTER_BAND) * band;

    *filter = (struct search_filter){.block = block};
    filter->products = scratch_take(layout, products, sizeof(float));
    filter->partial =
        scratch_take(layout, block->k > KEY_VECTOR_SLICE ? products : 0, sizeof(float));
    lay_out_side(&filter->sides[BLOCK_B], block, block->n, band, layout);
    lay_out_side(&filter->sides[BLOCK_A], block, block->m, block->m, layout);
    filter->centre = scratch_take(layout, block->k, sizeof(double));
    filter->sums = scratch_take(layout, block->search.is_checked ? block->k : 0, sizeof(double));
    filter->band_vectors = filter->sides[BLOCK_B].vectors;
    in_place_lay_out(&filter->in_place, block, band, layout);
    if (filter_may_screen(block)) {
        filter->packed = scratch_take(layout, packed_rows(block->k), screen_packed_len(block->k));
        filter->marks = scratch_take(layout, SCREEN_ROWS * FILTER_MARK_WORDS, sizeof(uint64_t));
    }
    if (filter_may_shorten(block))
        axes_lay_out(&filter->axes, block->k, layout);
}

/* ---------- the order, the centre and the scales, which affect only the speed ---------- */

static size_t common_divisor(size_t a, size_t b)
{
    while (b > 0) {
        const size_t rest = a % b;

        a = b;
        b = rest;
    }
    return a;
}

/* The first `ordered` rows keep their places.  Steps of the golden ratio spread any number of the
 * next ones evenly over the rest. */
static void scatter(struct filter_side *side, size_t ordered)
{
    const size_t count = side->count - ordered;
    size_t step = (size_t)(0.618034 * (double)count), idx = 0;

    side->ordered_count = ordered;
    while (common_divisor(count, step) > 1)
        step++;
    for (size_t position = 0; position < ordered; position++)
        side->indices[position] = (uint32_t)position;
    for (size_t position = ordered; position < side->count; position++) {
        side->indices[position] = (uint32_t)(ordered + idx);
        idx = idx + step < count ? idx + step : idx + step - count;
    }
}

static struct scored_row sample_row(const struct block *block, const struct filter_side *side,
                                    size_t idx)
{
    return exact_score_row(block, side->operand, idx * side->count / SAMPLES);
}

static double median_of_three(const double *values)
{
    const double low = values[0] < values[1] ? values[0] : values[1];
    const double high = values[0] > values[1] ? values[0] : values[1];
    const double capped = values[2] < high ? values[2] : high;

    return capped > low ? capped : low;
}

/* Tukey's ninther.  Unlike a mean, it ignores an outlier. */
static double typical_of(const double values[SAMPLES])
{
    const double medians[] = {median_of_three(values), median_of_three(values + 3),
                              median_of_three(values + 6)};

    return median_of_three(medians);
}

/* Adds a share of the typical values of one of several interleaved samples. */
static void add_to_centre(const struct search_filter *filter, size_t sample, size_t sample_count)
{
    const struct block *block = filter->block;
    struct scored_row rows[SAMPLES];
    double factors[SAMPLES], values[SAMPLES];

    for (size_t i = 0; i < SAMPLES; i++) {
        const size_t idx = (i * sample_count + sample) * block->m / (SAMPLES * sample_count);

        rows[i] = exact_score_row(block, filter->sides[BLOCK_A].operand, idx);
        factors[i] = key_vector_factor(block, rows[i]) / (double)sample_count;
    }
    for (size_t column = 0; column < block->k; column++) {
        for (size_t i = 0; i < SAMPLES; i++)
            values[i] = factors[i] * element_at(rows[i].values, block->f64, column);
        filter->centre[column] += typical_of(values);
    }
}

/* Only then is it worth looking at every row's zeros. */
static bool is_mostly_sparse(const struct block *block, const struct filter_side *side)
{
    size_t sparse_count = 0;

    for (size_t i = 0; side->supports && i < SAMPLES; i++)
        sparse_count +=
            exact_score_support(block, sample_row(block, side, i).values, side->supports) != NULL;
    return sparse_count > SAMPLES / 2;
}

/* The power of two that gives a typical centred row a length of about 1. */
static double find_scale(const struct search_filter *filter, const struct filter_side *side)
{
    const struct block *block = filter->block;
    double squares[SAMPLES] = {0};

    for (size_t i = 0; i < SAMPLES; i++) {
        const void *values = sample_row(block, side, i).values;

        for (size_t column = 0; column < block->k; column++) {
            const double centred = element_at(values, block->f64, column) - filter->centre[column];

            squares[i] += centred * centred;
        }
    }
    const double square = typical_of(squares);
    const int exponent = isnormal(square) ? -ilogb(square) / 2 : 0;
    return ldexp(1, (int)fmax(-KEY_VECTOR_EXPONENT_MAX, fmin(exponent, KEY_VECTOR_EXPONENT_MAX)));
}

/* ---------- vectors ---------- */

static inline struct scored_row supported_row(const struct block *block,
                                              const struct filter_side *side, size_t position)
{
    struct scored_row row = exact_score_row(block, side->operand, side->indices[position]);

    if (side->supports)
        row.support = exact_score_support(
            block, row.values, side->supports + position * exact_score_support_count(block));
    return row;
}

static void prepare_row(const struct search_filter *filter, const struct filter_side *side,
                        size_t position, float *vector)
{
    const struct block *block = filter->block;
    const struct scored_row row =
        filter->are_rows_listed ? side->rows[position] : supported_row(block, side, position);
    const size_t later_idx = side->indices[min(position + PREFETCH_ROWS, side->count - 1)];
    const char *later = (const char *)side->operand + later_idx * block->k * block_item(block);
    const struct vector_source source = {
        row.values, later, side->scale * key_vector_factor(block, row), filter->centre};
    const double square = key_vector_convert(block, &source, vector);
    const struct key_terms terms = key_vector_finish(block, row, square, vector);

    side->rows[position] = row;
    if (side->squares)
        side->squares[position] = isinf(terms.margin) ? 0 : (float)square;
    side->margins[position] = (float)terms.margin;
    side->biases[position] = (float)(terms.own + terms.margin);
}

static void list_row(const struct block *block, const struct filter_side *side, size_t idx)
{
    side->indices[idx] = (uint32_t)idx;
    side->rows[idx] = exact_score_row(block, side->operand, idx);
}

static void list_without_margin(const struct block *block, const struct filter_side *side,
                                size_t idx)
{
    list_row(block, side, idx);
    side->biases[idx] = side->margins[idx] = 0;
}

static struct in_place_rows rows_in_place(const struct search_filter *filter, enum block_side side,
                                          struct filter_band band)
{
    const struct filter_side *own = &filter->sides[side];
    const float *values = (const float *)own->operand + band.first * filter->block->k;

    return (struct in_place_rows){values, band.count, own->biases + band.first,
                                  own->margins + band.first};
}

static bool converts_rows(const struct search_filter *filter)
{
    return !filter->is_in_place && !is_direct(filter->block);
}

bool filter_start_in_place(struct search_filter *filter, const void *const operands[2])
{
    struct filter_side *a = &filter->sides[BLOCK_A], *b = &filter->sides[BLOCK_B];

    a->operand = operands[BLOCK_A];
    b->operand = operands[BLOCK_B];
    filter->is_in_place = in_place_start(
        &filter->in_place, rows_in_place(filter, BLOCK_A, (struct filter_band){0, a->count}),
        b->operand);
    if (!filter->is_in_place)
        return false;
    a->scale = b->scale = 1;
    for (size_t idx = 0; idx < a->count; idx++)
        list_row(filter->block, a, idx);
    return true;
}

void filter_start(struct search_filter *filter, const void *const operands[2])
{
    const struct block *block = filter->block;
    const enum search_metric metric = block->search.metric;
    struct filter_side *a = &filter->sides[BLOCK_A], *b = &filter->sides[BLOCK_B];

    a->operand = operands[BLOCK_A];
    b->operand = operands[BLOCK_B];
    if (is_direct(block)) {
        a->scale = b->scale = 1;
        for (size_t idx = 0; idx < a->count; idx++)
            list_without_margin(block, a, idx);
        return;
    }
    const size_t sample_count =
        metric == SEARCH_DOT ? 0 : 1 + min(a->count, b->count) / ROWS_PER_CENTRE;
    memset(filter->centre, 0, block->k * sizeof *filter->centre);
    for (size_t sample = 0; sample < sample_count; sample++)
        add_to_centre(filter, sample, sample_count);
    b->scale = metric == SEARCH_COSINE ? 1 : find_scale(filter, b);
    a->scale = metric == SEARCH_DOT ? find_scale(filter, a) : b->scale;
    for (size_t column = 0; column < block->k; column++)
        filter->centre[column] *= b->scale;
    if (!is_mostly_sparse(block, a) || !is_mostly_sparse(block, b))
        a->supports = b->supports = NULL;
    /* Most pairs of sparse rows tie, and the lowest indices win a tie.  If those come first, no
     * later one has to replace them.  A few more stand in for those that do not tie. */
    const size_t top = block->search.top;
    const size_t tie_winners = a->supports ? top + top / 8 + SPARE_TIE_WINNERS : 0;
    scatter(a, min(tie_winners, a->count - 1));
    scatter(b, min(tie_winners, b->count - 1));
    if (block->symmetric)
        *b = *a;
}

void filter_convert(const struct search_filter *filter, enum block_side side,
                    struct filter_band band, float *vectors)
{
    for (size_t i = 0; i < band.count; i++)
        prepare_row(filter, &filter->sides[side], band.first + i, vectors + i * filter->block->k);
}

float filter_added_margin(const struct search_filter *filter, struct filter_method method,
                          float square, struct screen_rounding rounding)
{
    const double for_axes =
        method.width < filter->block->k
            ? axes_margin(&filter->axes, (double)square, (double)rounding.square)
            : 0;

    return (float)(for_axes + screen_margin(rounding, method.ratio));
}

void filter_round(const struct search_filter *filter, enum block_side side, struct filter_band band,
                  uint8_t *bytes, size_t row_len)
{
    const struct filter_side *own = &filter->sides[side];
    const struct filter_method method = filter->method;
    const bool has_axes = method.width < filter->block->k;
    float *vectors = has_axes ? filter->products : filter->band_vectors;

    for (size_t done = 0; done < band.count; done += ROUNDED_TOGETHER) {
        const struct filter_band part = {band.first + done,
                                         min(band.count - done, ROUNDED_TOGETHER)};

        filter_convert(filter, side, part, filter->band_vectors);
        if (has_axes)
            axes_shorten(&filter->axes, filter->band_vectors, part.count, method.width, vectors);
        for (size_t i = 0; i < part.count; i++, bytes += row_len) {
            const size_t position = part.first + i;
            const struct screen_rounding rounding =
                filter_method_round(method, vectors + i * method.width, bytes);
            const float margin =
                filter_added_margin(filter, method, own->squares[position], rounding);

            own->steps[position] = rounding.scale;
            own->margins[position] += margin;
            own->biases[position] += margin;
        }
    }
}

/* A rounded vector takes at most half the space of one in float32.  So A's leave room for the last
 * strip's padding, and B's fit behind the vectors that filter_round overwrites. */
static_assert(SCREENED_K_MIN >= 8 && 2 * ROUNDED_TOGETHER <= FILTER_SCREENED_MIN, "the bytes fit");

static uint8_t *rounded_row(const struct search_filter *filter, size_t in_a)
{
    return (uint8_t *)filter->sides[BLOCK_A].vectors + in_a * screen_row_len(filter->method.width);
}

void filter_prepare(struct search_filter *filter, struct filter_method method)
{
    const struct filter_band all = {0, filter->block->m};

    filter->method = method;
    filter->bands[BLOCK_A] = method.kernel ? SCREEN_ROWS : FILTER_BAND;
    filter->bands[BLOCK_B] = method.kernel ? packed_rows(method.width) : FILTER_BAND;
    if (method.kernel)
        filter_round(filter, BLOCK_A, all, rounded_row(filter, 0), screen_row_len(method.width));
    else if (converts_rows(filter))
        filter_convert(filter, BLOCK_A, all, filter->sides[BLOCK_A].vectors);
}

void filter_list_rows(struct search_filter *filter)
{
    const size_t side_count = filter->block->symmetric ? 1 : 2;

    for (const struct filter_side *side = filter->sides; side < filter->sides + side_count;
         side++) {
        for (size_t position = 0; position < side->count; position++) {
            side->rows[position] = supported_row(filter->block, side, position);
            side->biases[position] = side->margins[position] = 0;
        }
    }
    filter->are_rows_listed = true;
    filter->bands[BLOCK_A] = filter->bands[BLOCK_B] = FILTER_BAND;
}

void filter_load(const struct search_filter *filter, struct filter_band b)
{
    const struct block *block = filter->block;
    const struct filter_method method = filter->method;

    if (method.kernel && block->symmetric) {
        method.kernel->pack(rounded_row(filter, b.first), b.count, method.width, filter->packed);
    } else if (method.kernel) {
        uint8_t *bytes = (uint8_t *)(filter->band_vectors + ROUNDED_TOGETHER * block->k);

        filter_round(filter, BLOCK_B, b, bytes, screen_row_len(method.width));
        method.kernel->pack(bytes, b.count, method.width, filter->packed);
    } else if (converts_rows(filter) && !block->symmetric) {
        filter_convert(filter, BLOCK_B, b, filter->band_vectors);
    }
}

/* ---------- products ---------- */

static struct filter_vectors vectors_of(const struct search_filter *filter, enum block_side side,
                                        struct filter_band band)
{
    const bool has_all = side == BLOCK_A || filter->block->symmetric;
    const struct filter_side *own = &filter->sides[side];
    const float *values = own->vectors + (has_all ? band.first * filter->block->k : 0);

    return (struct filter_vectors){values, own->margins + band.first, band.count};
}

static inline double weighted_sum(const float *values, const double *weights, size_t count)
{
    const size_t in_lanes = count - count % LANES;
    double lanes[LANES] = {0}, sum = 0;

    for (size_t first = 0; first < in_lanes; first += LANES) {
#pragma GCC unroll 4
        for (size_t lane = 0; lane < LANES; lane++)
            lanes[lane] += (double)values[first + lane] * weights[first + lane];
    }
    for (size_t i = in_lanes; i < count; i++)
        sum += (double)values[i] * weights[i];
    for (size_t lane = 0; lane < LANES; lane++)
        sum += lanes[lane];
    return sum;
}

/* A row with an infinite margin has a vector of zeros, whose products have no error. */
static double finite_margin(float margin)
{
    return isinf(margin) ? 0 : (double)margin;
}

/* Freivalds' test: P r = A (B' r) for signs r.  Actual errors grow with the root of the number of
 * roundings, and a false alarm only costs one tile's time. */
VECTORISED static bool products_pass(const struct search_filter *filter, struct filter_vectors a,
                                     struct filter_vectors b)
{
    const size_t k = filter->block->k;
    const double share = 1 / sqrt(key_vector_roundings(filter->block));
    const size_t seed = nn_hash64(a.values, k * sizeof *a.values);
    double signs[FILTER_BAND], b_margins = 0;

    memset(filter->sums, 0, k * sizeof *filter->sums);
    for (size_t j = 0; j < b.count; j++) {
        const size_t place[] = {seed, j};

        signs[j] = nn_hash64(place, sizeof place) & 1 ? 1 : -1;
        b_margins += finite_margin(b.margins[j]);
        for (size_t column = 0; column < k; column++)
            filter->sums[column] += signs[j] * (double)b.values[j * k + column];
    }
    for (size_t i = 0; i < a.count; i++) {
        const double have = weighted_sum(filter->products + i * b.count, signs, b.count);
        const double want = weighted_sum(a.values + i * k, filter->sums, k);
        const double a_margins = (double)b.count * finite_margin(a.margins[i]);

        if (isnan(have) || fabs(have - want) > share * (a_margins + b_margins))
            return false;
    }
    return true;
}

static void score_directly(const struct search_filter *filter, struct filter_band b)
{
    const struct filter_side *sides = filter->sides;
    const size_t row_len = filter->block->k * block_item(filter->block);

    for (size_t j = 0; j < b.count; j++) {
        const size_t next = min(b.first + j + PREFETCH_ROWS, sides[BLOCK_B].count - 1);

        exact_score_prefetch((const uint8_t *)sides[BLOCK_B].operand + next * row_len, row_len);
        list_without_margin(filter->block, &sides[BLOCK_B], b.first + j);
        for (size_t i = 0; i < sides[BLOCK_A].count; i++) {
            const double score = exact_score(filter->block, sides[BLOCK_A].rows[i],
                                             sides[BLOCK_B].rows[b.first + j]);

            filter->products[i * b.count + j] = filter_key_of(filter, score);
        }
    }
}

bool filter_multiply(struct search_filter *filter, struct filter_band a, struct filter_band b)
{
    const bool is_same = filter->block->symmetric && a.first == b.first && a.count == b.count;

    if (filter->is_in_place) {
        memset(filter->sides[BLOCK_B].rows + b.first, 0, b.count * sizeof(struct scored_row));
        in_place_multiply(&filter->in_place, rows_in_place(filter, BLOCK_B, b), filter->products);
        return true;
    }
    if (is_direct(filter->block)) {
        score_directly(filter, b);
        return true;
    }
    return filter_multiply_vectors(filter, vectors_of(filter, BLOCK_A, a),
                                   vectors_of(filter, BLOCK_B, b), is_same);
}

void filter_list_marked(const struct search_filter *filter, struct filter_band b,
                        const uint64_t marks[FILTER_MARK_WORDS])
{
    const struct filter_side *side = &filter->sides[BLOCK_B];

    for (size_t word = 0; word < FILTER_MARK_WORDS; word++) {
        for (uint64_t bits = marks[word]; bits; bits &= bits - 1) {
            const size_t idx = b.first + 64 * word + (size_t)__builtin_ctzll(bits);

            if (!side->rows[idx].values)
                list_row(filter->block, side, idx);
        }
    }
}

double filter_product_error(const struct block *block)
{
    return key_vector_roundings(block) * (double)FLT_EPSILON / 2;
}

bool filter_multiply_vectors(const struct search_filter *filter, struct filter_vectors a,
                             struct filter_vectors b, bool may_skip_lower)
{
    const struct block *block = filter->block;
    /* The check and the sum of slices need both triangles. */
    const bool is_triangle =
        may_skip_lower && !block->search.is_checked && block->k <= KEY_VECTOR_SLICE;

    for (size_t column = 0; column < block->k; column += KEY_VECTOR_SLICE) {
        const struct nn_gemm gemm = {.m = a.count,
                                     .n = b.count,
                                     .k = min(KEY_VECTOR_SLICE, block->k - column),
                                     .transpose_b = true,
                                     .a = a.values + column,
                                     .b = b.values + column,
                                     .c = column == 0 ? filter->products : filter->partial,
                                     .lda = block->k,
                                     .ldb = block->k,
                                     .ldc = b.count};

        nn_multiply(&(struct nn_products){.first = gemm, .count = 1, .is_symmetric = is_triangle});
        for (size_t i = 0; column > 0 && i < a.count * b.count; i++)
            filter->products[i] += filter->partial[i];
    }
    return !block->search.is_checked || products_pass(filter, a, b);
}

unsigned filter_screen(const struct search_filter *filter, size_t in_a, struct filter_band b,
                       const float *const limits[2])
{
    const struct filter_side *rows = &filter->sides[BLOCK_A], *columns = &filter->sides[BLOCK_B];

    return filter->method.kernel->multiply(
        &(struct screen_strip){.width = filter->method.width,
                               .count = screen_padded(b.count),
                               .rows = {rounded_row(filter, in_a), rows->steps + in_a,
                                        rows->biases + in_a, limits[BLOCK_A]},
                               .columns = {filter->packed, columns->steps + b.first,
                                           columns->biases + b.first, limits[BLOCK_B]},
                               .products = filter->products,
                               .marks = filter->marks});
}

float filter_key_of(const struct search_filter *filter, double score)
{
    const double scales = filter->sides[BLOCK_A].scale * filter->sides[BLOCK_B].scale;

    return match_bound_of(key_of_score(filter->block, score) * scales);
}

/* The product moves the lowest bits of eight bytes into the highest byte. */
static inline uint64_t bits_of(const uint8_t flags[64])
{
    uint64_t bits = 0;

    for (size_t first = 0; first < 64; first += 8) {
        uint64_t eight;

        memcpy(&eight, flags + first, sizeof eight);
        bits |= (eight * UINT64_C(0x0102040810204080)) >> 56 << first;
    }
    return bits;
}

VECTORISED bool filter_mark(const struct filter_line *line, uint64_t marks[FILTER_MARK_WORDS])
{
    const struct filter_line own = *line; /* which the flags cannot overlap */
    _Alignas(64) uint8_t flags[FILTER_BAND + 64];

    if (own.count == 0)
        return false;
    for (size_t i = 0; i < own.count; i++) {
        const float limit = own.limits[i] < own.limit ? own.limits[i] : own.limit;

        flags[i] = filter_upper_key(&own, i) >= limit;
    }
    const uint8_t *marked = memchr(flags, 1, own.count);
    if (!marked)
        return false;
    memset(flags + own.count, 0, 64);
    memset(marks, 0, FILTER_MARK_WORDS * sizeof *marks);
    while (marked) {
        const size_t word = (size_t)(marked - flags) / 64, end = 64 * (word + 1);

        marks[word] = bits_of(flags + 64 * word);
        marked = end < own.count ? memchr(flags + end, 1, own.count - end) : NULL;
    }
    return true;
}

/* An infinite margin gives a NaN, which the comparison ignores. */
VECTORISED void filter_lower_maxima(const struct filter_line *line, float margin,
                                    const float *margins, float *restrict maxima)
{
    const struct filter_line own = *line;

    for (size_t i = 0; i < FILTER_GROUPS; i++)
        maxima[i] = -INFINITY;
    for (size_t first = 0; first + FILTER_GROUPS <= own.count; first += FILTER_GROUPS) {
        for (size_t i = 0; i < FILTER_GROUPS; i++) {
            const float lower_key =
                filter_upper_key(&own, first + i) - 2 * (margin + margins[first + i]);

            maxima[i] = lower_key > maxima[i] ? lower_key : maxima[i];
        }
    }
}
