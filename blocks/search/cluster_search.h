/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_SEARCH_CLUSTER_SEARCH_H
#define BLOCKS_SEARCH_CLUSTER_SEARCH_H

/*
 * Finds the matches that the rows of a tile have in its tight clusters, which the filter cannot
 * rank.  The filter is then left with the matches among the loose rows.  In a symmetric tile with a
 * threshold, it is left with the pairs of two loose rows.
 *
 * DESIGN: the members of a cluster first search each other, with one product for both directions.
 * Every row is then scored with the other centres.  That bounds its scores with all their members
 * (centre_reach), which nearly always rules out all clusters but the nearest.
 */

#include <blocks/search/cluster_pairs.h>

struct cluster_search {
    struct search_filter *filter;
    struct best_matches *best; /* (matches_rows) */
    struct match *ranked;      /* (top) */
    float *bounds;             /* (matches_rows) */

    /* The arrays from here on are free for other uses after cluster_search_run. */
    struct row_clusters clusters;
    struct cluster_pairs pairs;
    uint64_t *needed;  /* (max(m, n)): a bit for each cluster that a row must search */
    uint32_t *needing; /* (max(m, n)): the rows that must search one cluster */
};

/* false: cluster_search_find does not look for clusters in this block. */
bool cluster_search_suits(const struct block *block);

/* The layout goes past the lasting arrays.  The others follow them, up to the length returned. */
size_t cluster_search_lay_out(struct cluster_search *search, struct search_filter *filter,
                              struct scratch_layout *layout);

/* After filter_start, and before anything else depends on the filter's positions.  false: the tile
 * has no clusters, and needs no cluster_search_run. */
bool cluster_search_find(struct cluster_search *search);

/* `bounds` are those of the tile, or NULL.  `matches` has `top` places for each row as a match
 * numbers it, which are borrowed until that row's cluster_search_rank. */
enum cluster_status cluster_search_run(struct cluster_search *search, const float *bounds,
                                       struct match *matches, struct cluster_output output);

/* With `top`: the same bounds, raised by any matches in clusters. */
const float *cluster_search_bounds(const struct cluster_search *search, const float *bounds);

/* With `top`.  Puts any matches that the row has in clusters into `ranked`, best first, and returns
 * their number. */
size_t cluster_search_rank(const struct cluster_search *search, size_t row);

#endif
