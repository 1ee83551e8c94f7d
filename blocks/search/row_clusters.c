/* SPDX-License-Identifier: MIT */
#include <blocks/search/row_clusters.h>

#include <blocks/search/candidates.h>
#include <cluster/collective/vectorised.h>
#include <cluster/util/numbers.h>

#include <math.h>
#include <string.h>

enum {
    ROWS_MIN = 32,    /* of each side; fewer do not repay the sketches of the other side */
    MEMBERS_MIN = 32, /* fewer do not repay every row's score with their centre */
    K_MIN = 8,        /* with fewer values, ordinary rows are often close */
    SKETCH = 16,      /* values */
    FIRST_SAMPLE_MIN = 16,
    FIRST_SAMPLE_MAX = 64,
    ROWS_PER_FIRST_SAMPLE = 40,
    SAMPLE_MAX = 256,
    PAIRS_PER_CLOSE_PAIR_MAX = 200, /* fewer close pairs are cheap enough to score */
    SCORES_PER_LABEL = 3, /* exact scores that take as long as putting a row into a cluster */
    CLOSE_MARGINS = 256,  /* the filter ranks rows whose squared distances are larger */
    WIDE_MARGIN_RANK = 8, /* one sampled row in this many has a wide margin */
    JOINING_FACTOR = 4    /* on the squared distance, so that a cluster does not fall into parts */
};

/* A distant row cannot rank rows whose squared distance is below this share of its margin. */
static const double distant_share = 0x1p-5;

/* It is in the units of the rows, whatever the filter's scale of their side. */
struct sketch {
    double values[SKETCH];
    double margin;
};

struct cluster_leader {
    struct sketch sketch;
    struct scored_row row;
    double close_square; /* the squared distance of sketches up to which a row is close */
    size_t close_count;  /* of the sampled rows, including itself */
};

/* A row scores at least `top` members, and gains little unless it skips as many. */
static size_t members_min(const struct block *block)
{
    const size_t twice_top = 2 * (size_t)block->search.top;

    return twice_top > MEMBERS_MIN ? twice_top : MEMBERS_MIN;
}

static bool may_cluster_a(const struct block *block)
{
    return block->mirrored && block->search.top > 0;
}

bool row_clusters_may_exist(const struct block *block)
{
    return min(block->m, block->n) >= ROWS_MIN && block->n >= members_min(block) &&
           block->k >= K_MIN;
}

static void lay_out_side(struct clustered_side *side, size_t count, struct scratch_layout *layout)
{
    side->rows = scratch_take(layout, count, sizeof *side->rows);
    side->labels = scratch_take(layout, count, sizeof *side->labels);
    side->members = scratch_take(layout, count, sizeof *side->members);
}

void row_clusters_lay_out(struct row_clusters *clusters, const struct block *block,
                          struct scratch_layout *layout)
{
    clusters->count = 0;
    lay_out_side(&clusters->sides[BLOCK_B], block->n, layout);
    if (!block->symmetric)
        lay_out_side(&clusters->sides[BLOCK_A], block->m, layout);
    centre_lay_out(&clusters->centre, block, layout);
    clusters->leaders = scratch_take(layout, SAMPLE_MAX, sizeof *clusters->leaders);
    clusters->weights = scratch_take(layout, block->k, sizeof *clusters->weights);
}

/* ---------- sketches ---------- */

/* They are spread evenly around 0, with a mean square of 1. */
static void draw_weights(float *weights, size_t count)
{
    const float scale = sqrtf(3) * 0x1p-31F;
    uint32_t state = 1;

    for (size_t i = 0; i < count; i++) {
        state = state * 1664525 + 1013904223;
        weights[i] = scale * ((float)state - 0x1p31F);
    }
}

VECTORISED static struct sketch sketch_of(const struct row_clusters *clusters,
                                          const struct search_filter *filter, enum block_side side,
                                          size_t position)
{
    const size_t k = filter->block->k, in_lanes = k - k % SKETCH;
    const double unit = 1 / filter->sides[side].scale;
    const float *vector = filter->band_vectors, *weights = clusters->weights;
    float sums[SKETCH] = {0};
    struct sketch sketch;

    filter_convert(filter, side, (struct filter_band){position, 1}, filter->band_vectors);
    for (size_t first = 0; first < in_lanes; first += SKETCH) {
#pragma GCC unroll 4
        for (size_t lane = 0; lane < SKETCH; lane++)
            sums[lane] += weights[first + lane] * vector[first + lane];
    }
    for (size_t i = in_lanes; i < k; i++)
        sums[i - in_lanes] += weights[i] * vector[i];
    for (size_t lane = 0; lane < SKETCH; lane++)
        sketch.values[lane] = unit * (double)sums[lane];
    sketch.margin = unit * unit * (double)filter->sides[side].margins[position];
    return sketch;
}

static inline double squared_distance(const struct sketch *a, const struct sketch *b)
{
    enum { PARTS = 4 };
    double parts[PARTS] = {0};

    for (size_t first = 0; first < SKETCH; first += PARTS) {
#pragma GCC unroll 1
        for (size_t i = 0; i < PARTS; i++) {
            const double difference = a->values[first + i] - b->values[first + i];

            parts[i] += difference * difference;
        }
    }
    return (parts[0] + parts[2]) + (parts[1] + parts[3]);
}

/* Returns the nearest of the leaders that the row may join, or `count`. */
VECTORISED static size_t leader_of(const struct cluster_leader *leaders, size_t count,
                                   const struct sketch *sketch)
{
    double least = (double)INFINITY;
    size_t nearest = count;

    for (size_t i = 0; i < count; i++) {
        const double square = squared_distance(&leaders[i].sketch, sketch);

        if (square <= JOINING_FACTOR * leaders[i].close_square && square < least) {
            least = square;
            nearest = i;
        }
    }
    return nearest;
}

/* The sketches of the other rows mean nothing. */
static bool may_join(const struct block *block, struct scored_row row, const struct sketch *sketch)
{
    return isfinite(sketch->margin) && (block->search.metric != SEARCH_COSINE || row.square > 0);
}

/* ---------- centres ---------- */

/* The sides take turns, and the first positions of each are spread evenly over it. */
static struct cluster_leader sampled_row(const struct row_clusters *clusters,
                                         const struct search_filter *filter, size_t idx)
{
    const bool has_both = may_cluster_a(filter->block);
    const enum block_side side = has_both && idx % 2 ? BLOCK_A : BLOCK_B;
    const size_t position = has_both ? idx / 2 : idx;
    const struct sketch sketch = sketch_of(clusters, filter, side, position);

    return (struct cluster_leader){sketch, filter->sides[side].rows[position], 0, 1};
}

/* The leaders from `first` to `end` hold sampled rows that have not been compared yet. */
static double wide_margin(const struct cluster_leader *leaders, size_t first, size_t end)
{
    float exponents[SAMPLE_MAX];

    for (size_t i = first; i < end; i++) {
        const double margin = leaders[i].sketch.margin;

        exponents[i - first] = isfinite(margin) ? (float)logb(margin) : -INFINITY;
    }
    const size_t count = end - first;
    return exp2((double)candidates_key_of_rank(exponents, count, count / WIDE_MARGIN_RANK));
}

/* Adds the rows from `first` to `end` to the sample, and returns the new number of leaders. */
static size_t extend_sample(const struct row_clusters *clusters, const struct search_filter *filter,
                            size_t leader_count, size_t first, size_t end)
{
    struct cluster_leader *leaders = clusters->leaders;

    for (size_t i = first; i < end; i++)
        leaders[i] = sampled_row(clusters, filter, i);
    const double least_square = distant_share * wide_margin(leaders, first, end);
    for (size_t i = first; i < end; i++) {
        struct cluster_leader next = leaders[i];

        if (!may_join(filter->block, next.row, &next.sketch))
            continue;
        const size_t nearest = leader_of(leaders, leader_count, &next.sketch);
        struct cluster_leader *leader = &leaders[nearest];
        if (nearest == leader_count) {
            next.close_square = fmax(CLOSE_MARGINS * next.sketch.margin, least_square);
            leaders[leader_count++] = next;
        } else if (squared_distance(&leader->sketch, &next.sketch) <= leader->close_square) {
            leader->close_count++;
        }
    }
    return leader_count;
}

/* Few queries must have so many close rows that scoring those costs more than labelling all. */
static bool has_many_close_pairs(const struct block *block, const struct cluster_leader *leaders,
                                 size_t count, size_t sampled)
{
    const size_t pairs_per_close_pair =
        in_place_suits(block) ? block->m / SCORES_PER_LABEL : PAIRS_PER_CLOSE_PAIR_MAX;
    size_t pairs = 0;

    for (size_t i = 0; i < count; i++)
        pairs += leaders[i].close_count * (leaders[i].close_count - 1) / 2;
    return pairs_per_close_pair * pairs >= sampled * (sampled - 1) / 2;
}

/* Moves the leaders with the most close rows to the front, and returns how many are worth keeping.
 */
static size_t keep_largest(struct cluster_leader *leaders, size_t count, size_t close_count_min)
{
    size_t kept = 0;

    for (; kept < min(count, CLUSTERS_MAX); kept++) {
        size_t largest = kept;

        for (size_t i = kept + 1; i < count; i++)
            largest = leaders[i].close_count > leaders[largest].close_count ? i : largest;
        const struct cluster_leader leader = leaders[largest];
        if (leader.close_count < close_count_min)
            break;
        leaders[largest] = leaders[kept];
        leaders[kept] = leader;
    }
    return kept;
}

/* Returns the number of centres, which are the first leaders. */
static size_t find_centres(const struct row_clusters *clusters, const struct search_filter *filter)
{
    const struct block *block = filter->block;
    const size_t shorter = min(block->m, block->n), proportional = shorter / ROWS_PER_FIRST_SAMPLE;
    const size_t most = min(SAMPLE_MAX, may_cluster_a(block) ? shorter : block->n);
    size_t end = proportional < FIRST_SAMPLE_MIN ? FIRST_SAMPLE_MIN : proportional;
    size_t sampled = 0, leader_count = 0;

    for (end = min(end, FIRST_SAMPLE_MAX); sampled < most; end = min(2 * end, most)) {
        leader_count = extend_sample(clusters, filter, leader_count, sampled, end);
        sampled = end;
        if (!has_many_close_pairs(block, clusters->leaders, leader_count, sampled))
            return 0;
    }
    /* The smallest cluster that is worth a centre has about this many sampled rows. */
    const double expected = (double)(members_min(block) * sampled) / (double)block->n;
    const size_t kept = keep_largest(clusters->leaders, leader_count, (size_t)fmax(2, expected));
    return has_many_close_pairs(block, clusters->leaders, kept, sampled) ? kept : 0;
}

/* ---------- members ---------- */

static void label_rows(const struct row_clusters *clusters, const struct search_filter *filter,
                       enum block_side side)
{
    const struct filter_side *filtered = &filter->sides[side];
    const struct clustered_side *own = &clusters->sides[side];

    for (size_t position = 0; position < filtered->count; position++) {
        const struct sketch sketch = sketch_of(clusters, filter, side, position);
        const struct scored_row row = filtered->rows[position];
        const size_t nearest = leader_of(clusters->leaders, clusters->count, &sketch);
        const bool joins = nearest < clusters->count && may_join(filter->block, row, &sketch);

        own->rows[filtered->indices[position]] = row;
        own->labels[filtered->indices[position]] = (uint8_t)(joins ? nearest : CLUSTER_NONE);
    }
}

static void leave_loose(const struct clustered_side *own, const struct search_filter *filter,
                        enum block_side side)
{
    for (size_t idx = 0; idx < filter->sides[side].count; idx++) {
        own->rows[idx] = exact_score_row(filter->block, filter->sides[side].operand, idx);
        own->labels[idx] = CLUSTER_NONE;
    }
}

/* The rows of a cluster that is too small become loose. */
static void list_members(struct clustered_side *own, size_t row_count, size_t size_min)
{
    size_t sizes[CLUSTERS_MAX + 1] = {0}, ends[CLUSTERS_MAX];

    for (size_t idx = 0; idx < row_count; idx++)
        sizes[own->labels[idx]]++;
    own->starts[0] = 0;
    for (size_t cluster = 0; cluster < CLUSTERS_MAX; cluster++) {
        ends[cluster] = own->starts[cluster];
        own->starts[cluster + 1] = ends[cluster] + (sizes[cluster] < size_min ? 0 : sizes[cluster]);
    }
    for (size_t idx = 0; idx < row_count; idx++) {
        if (sizes[own->labels[idx]] < size_min)
            own->labels[idx] = CLUSTER_NONE;
        if (own->labels[idx] != CLUSTER_NONE)
            own->members[ends[own->labels[idx]]++] = (uint32_t)idx;
    }
}

static void measure_ball(struct row_clusters *clusters, enum block_side side, size_t cluster)
{
    const struct row_group members = row_clusters_members(clusters, side, cluster);
    struct clustered_side *own = &clusters->sides[side];
    double radius = 0;

    centre_set(&clusters->centre, clusters->centres[cluster]);
    for (size_t i = 0; i < members.count; i++) {
        const struct residual residual =
            centre_residual(&clusters->centre, own->rows[members.indices[i]], NULL);

        radius = fmax(radius, isinf(residual.margin) ? residual.margin : residual.length);
    }
    own->balls[cluster] = (struct cluster_ball){clusters->centre.length, radius};
}

static void put_loose_first(const struct clustered_side *own, struct filter_side *filtered)
{
    size_t loose_count = 0;

    for (size_t position = 0; position < filtered->count; position++)
        if (own->labels[filtered->indices[position]] == CLUSTER_NONE)
            filtered->indices[loose_count++] = filtered->indices[position];
    memcpy(filtered->indices + loose_count, own->members,
           (filtered->count - loose_count) * sizeof *own->members);
    filtered->loose_count = loose_count;
    /* A kernel reads these as the padding of the last loose band. */
    if (filtered->steps)
        memset(filtered->steps, 0, filtered->count * sizeof *filtered->steps);
}

static void cluster_side(struct row_clusters *clusters, struct search_filter *filter,
                         enum block_side side)
{
    struct clustered_side *own = &clusters->sides[side];

    if (side == BLOCK_B || may_cluster_a(filter->block))
        label_rows(clusters, filter, side);
    else
        leave_loose(own, filter, side);
    list_members(own, filter->sides[side].count, members_min(filter->block));
    for (size_t cluster = 0; cluster < clusters->count; cluster++)
        measure_ball(clusters, side, cluster);
    put_loose_first(own, &filter->sides[side]);
}

void row_clusters_find(struct row_clusters *clusters, struct search_filter *filter)
{
    /* Sparse rows have cheap exact scores. */
    if (filter->sides[BLOCK_A].supports)
        return;
    draw_weights(clusters->weights, filter->block->k);
    clusters->count = find_centres(clusters, filter);
    if (clusters->count == 0)
        return;
    for (size_t cluster = 0; cluster < clusters->count; cluster++)
        clusters->centres[cluster] = clusters->leaders[cluster].row;
    cluster_side(clusters, filter, BLOCK_B);
    if (filter->block->symmetric) {
        clusters->sides[BLOCK_A] = clusters->sides[BLOCK_B];
        filter->sides[BLOCK_A].loose_count = filter->sides[BLOCK_B].loose_count;
    } else {
        cluster_side(clusters, filter, BLOCK_A);
    }
}
