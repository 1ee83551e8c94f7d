/* SPDX-License-Identifier: MIT */
#ifndef CLUSTER_PROTO_PANEL_SET_H
#define CLUSTER_PROTO_PANEL_SET_H

/*
 * The parts of one operand that are in caches.  A panel without gaps is a *range* of the operand's
 * bytes.  Ranges that touch are joined, so they also serve a job that cuts the operand differently.
 * A panel with gaps serves only an equal one.
 */

#include <cluster/proto/tiling.h>

struct held_panel {
    struct panel panel; /* canonical */
    uint32_t holder;    /* only the ranges of one holder are joined */
};

/* It starts zeroed. */
struct panel_set {
    struct held_panel *items;
    size_t count, capacity;
};

/* Whether it has bytes, has no overlapping rows, and ends before 2^56. */
bool panel_is_valid(const struct panel *panel);
size_t panel_end(const struct panel *panel);

/* A range becomes one row with a stride of 0. */
struct panel panel_canonical(const struct panel *panel);

/* Leaves it empty. */
void panel_set_close(struct panel_set *set);

/* The panel must be valid.  false: there is no memory. */
bool panel_set_add(struct panel_set *set, const struct panel *panel, uint32_t holder);

/* Call it between adding and finding.  It drops the items that a different one covers. */
void panel_set_sort(struct panel_set *set);

/* An item that covers all of the panel, or NULL. */
const struct held_panel *panel_set_find(const struct panel_set *set, const struct panel *panel);

#endif
