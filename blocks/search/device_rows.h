/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_SEARCH_DEVICE_ROWS_H
#define BLOCKS_SEARCH_DEVICE_ROWS_H

/*
 * The rounded rows of a search, which stay on a device for its other tiles.
 *
 * DESIGN: rounding a row takes the CPU longer than a card needs for all of its pairs in a tile.  So
 * the bytes of a side are a panel of device_panels.h, whose notes have what the CPU needs of each
 * row.  The two sides of a tile must have the same *frame*: the centre and the scales of
 * search_filter.h.  Any frame gives the exact result, and a poor one only widens the margins.  A
 * device therefore has one frame, which a tile adopts if it is about as good as its own, and
 * otherwise replaces.  Rows from an earlier frame are rounded again.
 */

#include <blocks/device_panels.h>
#include <blocks/search/search_filter.h>
#include <blocks/search/search_tile.h>
#include <nn/internal/screening.h>

/* One tile's use of them.  It starts zeroed, except for the task. */
struct device_rows {
    const struct search_task *task;
    uint64_t frame; /* names it; 0: the tile keeps no rows */
    struct device_panel *panels[2];
};

/* Follows filter_start, and may change the filter's frame. */
void device_rows_share_frame(struct device_rows *rows, struct search_filter *filter);

/* Once the filter has its method.  Gives the screen a side's rows and terms, and the filter their
 * margins.  Fails as a lane does. */
int device_rows_provide(struct device_rows *rows, const struct search_filter *filter,
                        enum block_side side, struct nn_screen *screen);

/* Once the device has finished with them. */
void device_rows_return(struct device_rows *rows);

#endif
