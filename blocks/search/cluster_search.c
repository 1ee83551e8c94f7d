/* SPDX-License-Identifier: MIT */
#include <blocks/search/cluster_search.h>

#include <assert.h>
#include <math.h>
#include <string.h>

static_assert(CLUSTERS_MAX <= 64, "a word has a bit for each cluster");

/* The matches of all rows must fit one result. */
bool cluster_search_suits(const struct block *block)
{
    return row_clusters_may_exist(block) && block->search.top <= BEST_MATCHES_TOP_MAX &&
           matches_rows(block) * block->search.top <= MATCHES_MAX;
}

size_t cluster_search_lay_out(struct cluster_search *search, struct search_filter *filter,
                              struct scratch_layout *layout)
{
    const struct block *block = filter->block;
    const size_t rows = matches_rows(block), longer = block->m > block->n ? block->m : block->n;

    search->filter = filter;
    search->clusters.count = 0;
    if (!cluster_search_suits(block))
        return layout->len;
    search->best = scratch_take(layout, rows, sizeof *search->best);
    search->ranked = scratch_take(layout, block->search.top, sizeof *search->ranked);
    search->bounds = scratch_take(layout, rows, sizeof *search->bounds);

    struct scratch_layout rest = *layout;
    row_clusters_lay_out(&search->clusters, block, &rest);
    cluster_pairs_lay_out(&search->pairs, filter, &search->clusters, &rest);
    search->needed = scratch_take(&rest, longer, sizeof *search->needed);
    search->needing = scratch_take(&rest, longer, sizeof *search->needing);
    return rest.len;
}

bool cluster_search_find(struct cluster_search *search)
{
    if (cluster_search_suits(search->filter->block))
        row_clusters_find(&search->clusters, search->filter);
    return search->clusters.count > 0;
}

/* Whether the rows of B have matches of their own, besides those of A. */
static bool has_two_sides(const struct block *block)
{
    return matches_rows(block) > block->m;
}

static void start_rows(struct cluster_search *search, const float *bounds, struct match *matches)
{
    const struct block *block = search->filter->block;
    const uint32_t top = block->search.top;
    const double lowest = top > 0 ? -(double)INFINITY : block->search.threshold;

    for (size_t row = 0; row < matches_rows(block); row++)
        search->best[row] = (struct best_matches){
            .floor = bounds ? (double)bounds[row] : lowest, .top = top, .all = matches + row * top};
    search->pairs.best[BLOCK_A] = search->best;
    search->pairs.best[BLOCK_B] = has_two_sides(block) ? search->best + block->m : search->best;
}

static enum cluster_status search_own_cluster(struct cluster_search *search, size_t cluster)
{
    const struct block *block = search->filter->block;
    const struct cluster_task task = {
        .cluster = cluster,
        .rows = row_clusters_members(&search->clusters, BLOCK_A, cluster),
        .members = row_clusters_members(&search->clusters, BLOCK_B, cluster),
        .is_mutual = block->search.top > 0,
        .is_same = block->symmetric};

    if (task.rows.count == 0 || task.members.count == 0)
        return CLUSTER_OK;
    return cluster_pairs_search(&search->pairs, task);
}

/* Whether the row and the members of this cluster are still to be paired. */
static bool is_open(const struct cluster_search *search, enum block_side side, size_t idx,
                    size_t cluster)
{
    const struct block *block = search->filter->block;
    const size_t label = search->clusters.sides[side].labels[idx];

    if (label == cluster || row_clusters_members(&search->clusters, !side, cluster).count == 0)
        return false;
    /* A threshold lists each pair once, so of two clusters only the later searches the earlier. */
    return !block->symmetric || block->search.top > 0 || label > cluster;
}

/* A cluster has over `top` members, so the row's floor rises to the lowest score of any one. */
static uint64_t needed_clusters(const struct cluster_search *search, enum block_side side,
                                size_t idx)
{
    const struct block *block = search->filter->block;
    const struct row_clusters *clusters = &search->clusters;
    const struct scored_row *row = &clusters->sides[side].rows[idx];
    const double weight = centre_row_weight(block, *row);
    struct best_matches *best = &search->pairs.best[side][idx];
    struct scored_pair pairs[CLUSTERS_MAX];
    double scores[CLUSTERS_MAX], highest[CLUSTERS_MAX];
    size_t open[CLUSTERS_MAX], count = 0;
    uint64_t needed = 0;

    for (size_t cluster = 0; cluster < clusters->count; cluster++) {
        open[count] = cluster;
        pairs[count] = (struct scored_pair){row, &clusters->centres[cluster], &scores[count]};
        count += is_open(search, side, idx, cluster);
    }
    exact_score_pairs(block, pairs, count);
    for (size_t i = 0; i < count; i++) {
        const double reach =
            centre_reach(block, clusters->sides[!side].balls[open[i]], weight, scores[i]);

        highest[i] = scores[i] + reach;
        if (best->top > 0 && scores[i] - reach > best->floor)
            best->floor = scores[i] - reach;
    }
    for (size_t i = 0; i < count; i++)
        needed |= (uint64_t)(highest[i] >= best->floor) << open[i];
    return needed;
}

static enum cluster_status search_other_clusters(struct cluster_search *search,
                                                 enum block_side side)
{
    const size_t row_count = search->filter->sides[side].count;
    enum cluster_status status = CLUSTER_OK;

    for (size_t idx = 0; idx < row_count; idx++)
        search->needed[idx] = needed_clusters(search, side, idx);
    for (size_t cluster = 0; cluster < search->clusters.count && status == CLUSTER_OK; cluster++) {
        struct cluster_task task = {.cluster = cluster,
                                    .rows = {side, search->needing, 0},
                                    .members =
                                        row_clusters_members(&search->clusters, !side, cluster)};

        for (size_t idx = 0; idx < row_count; idx++)
            if (search->needed[idx] >> cluster & 1)
                search->needing[task.rows.count++] = (uint32_t)idx;
        if (task.rows.count > 0)
            status = cluster_pairs_search(&search->pairs, task);
    }
    return status;
}

enum cluster_status cluster_search_run(struct cluster_search *search, const float *bounds,
                                       struct match *matches, struct cluster_output output)
{
    const struct block *block = search->filter->block;
    enum cluster_status status = CLUSTER_OK;

    search->pairs.output = output;
    start_rows(search, bounds, matches);
    for (size_t cluster = 0; cluster < search->clusters.count && status == CLUSTER_OK; cluster++)
        status = search_own_cluster(search, cluster);
    if (status == CLUSTER_OK)
        status = search_other_clusters(search, BLOCK_A);
    if (status == CLUSTER_OK && has_two_sides(block))
        status = search_other_clusters(search, BLOCK_B);
    return status;
}

/* A floor starts at its bound, which is a float, so rounding it down never goes below that. */
const float *cluster_search_bounds(const struct cluster_search *search, const float *bounds)
{
    if (search->clusters.count == 0)
        return bounds;
    for (size_t row = 0; row < matches_rows(search->filter->block); row++)
        search->bounds[row] = match_bound_of(search->best[row].floor);
    return search->bounds;
}

size_t cluster_search_rank(const struct cluster_search *search, size_t row)
{
    if (search->clusters.count == 0)
        return 0;
    const struct best_matches *best = &search->best[row];
    memcpy(search->ranked, best->all, best->count * sizeof *best->all);
    return best->count;
}
