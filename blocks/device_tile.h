/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_DEVICE_TILE_H
#define BLOCKS_DEVICE_TILE_H

/*
 * Computes the slices of an ordered product's tile on a device.  Their sum stays there until it is
 * fetched.  A call queues its copies and its launch, and waits once at its end.  A panel that it
 * sends for other tiles costs a further wait.
 */

#include <blocks/device_panels.h>
#include <blocks/matrix_device.h>

/* It starts zeroed, and ends with device_tile_close. */
struct device_tile {
    struct matrix_device *device;
    struct device_panel *sum; /* of the slices so far; NULL: the device has none */
};

/* Where a slice's operands come from, and where the sum goes. */
struct device_operands {
    uint64_t owners[2];     /* as in struct device_panel_name */
    struct block_data data; /* has C, and unless there is a `load`, A and B as they are stored */
    uint64_t range_terms;   /* as in struct nn_device_product.  C then has no gaps */
    /* Optional.  As tile_io_load_stored, for an operand that the device lacks.  false: it failed.
     */
    bool (*load)(void *context, enum block_side side, struct tile *slice, struct block_data *data);
    void *context;
};

/* Starts the sum with the first slice, or adds a later one to it.  After the last one, it moves the
 * sum to the slice's panel of C, and closes the tile.  false: the slice is not added, for example
 * because the device is not open, is full or has failed. */
bool device_tile_add(struct device_tile *tile, struct matrix_device *device,
                     const struct tile *slice, const struct device_operands *operands);

/* Moves an unfinished sum to the slice's panel of `c`.  false: it is lost with the device. */
bool device_tile_fetch(struct device_tile *tile, const struct tile *slice, void *c);

void device_tile_close(struct device_tile *tile);

#endif
