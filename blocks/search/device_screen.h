/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_SEARCH_DEVICE_SCREEN_H
#define BLOCKS_SEARCH_DEVICE_SCREEN_H

/*
 * The filter's 8-bit products on a device.
 *
 * DESIGN: the device does only the work that grows with the number of pairs.  The CPU rounds the
 * rows and scores the survivors, with the code that it uses alone, so the margins of screen.h and
 * the result's bits hold on any device.  The bus also carries a quarter of the bytes.
 *
 * On a CPU, a row's limit rises with each band.  A device takes all of a row's pairs at once, so a
 * row without a limit gets one from an earlier pass, which finds the highest lower key in each of
 * many groups of its pairs.  `top` different pairs reach the top-th highest of those.
 */

#include <blocks/search/device_rows.h>

/* Whether a device can speed up tiles of this shape. */
bool device_screen_suits(const struct block *block);

/* The pinned bytes that a thread needs for the tile. */
size_t device_screen_len(const struct block *block);

enum device_screen_status {
    DEVICE_SCREEN_OK,
    DEVICE_SCREEN_STOPPED,     /* by `take_hits` */
    DEVICE_SCREEN_FAILED,      /* the CPU must search the tile again */
    DEVICE_SCREEN_FAILED_CHECK /* the products were wrong */
};

struct device_search {
    struct matrix_device *device;
    struct device_rows *rows;
    struct search_filter *filter;
    struct filter_method method;
    /* By side and position; NULL: that side collects no matches.  They are raised here too. */
    float *limits[2];
    /* Gets pairs by their positions, with their upper keys.  false ends the search. */
    bool (*take_hits)(void *context, const struct nn_screen_hit *hits, size_t count);
    void *context;
};

/* In place of filter_prepare and the scan.  It passes on the pairs with a loose row that may reach
 * the limit of the other row. */
enum device_screen_status device_screen_run(const struct device_search *search);

#endif
