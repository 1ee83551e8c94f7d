/* SPDX-License-Identifier: MIT */
#ifndef BLOCKS_DEVICE_PANELS_H
#define BLOCKS_DEVICE_PANELS_H

/*
 * The panels and the unfinished results that lie on a device.  Any thread may call it.
 *
 * DESIGN: allocating on a card is slow, and freeing waits for all of its work.  So memory that is
 * no longer needed stays here for the next panel of its size, and sizes are powers of two.  Only
 * when the device is full does a panel replace the one that has been unused for longest.  While
 * none is lent, they are an idle user of the card, and all are given up when another needs memory.
 */

#include <cluster/proto/tiling.h>
#include <nn/internal/device_product.h>

/* Equal names mean equal contents. */
struct device_panel_name {
    uint64_t owner;       /* 0: the panel is used only once */
    uint32_t stored, f64; /* its enum block_type, and the type to which it is widened */
    struct panel panel;
    uint64_t version; /* a panel replaces the one whose name differs only in this */
};

enum { DEVICE_PANELS_FRAME_OWNER = 1 }; /* of device_rows.h.  No operand has the key 0 */

struct device_panels;
struct device_panel;

/* It takes over the lane, through which it allocates.  NN_ENOMEM. */
int device_panels_open(struct device_panels **out, struct nn_lane *lane);
void device_panels_free(struct device_panels *panels); /* once all have been returned, or NULL */

/* Owners for a matrix of one operation or a panel of a node, and for a kept operand's key. */
uint64_t device_panels_new_owner(void);
uint64_t device_panels_owner_of_key(uint64_t key);

/* Lends the panel of that name, and waits if a different thread is filling it.  If there is none,
 * it lends `len` bytes instead and sets *is_new, and the caller must call device_panels_end_filling
 * before it takes a further one.  Returns 0, NN_ENOMEM, or NN_EDEVICE with its cause in `error`. */
int device_panels_take(struct device_panels *panels, const struct device_panel_name *name,
                       size_t len, struct device_panel **out, bool *is_new, struct nn_error *error);
void device_panels_end_filling(struct device_panels *panels, struct device_panel *panel,
                               bool is_filled);

/* The device must have finished its work on the panel.  Accepts NULL for that. */
void device_panels_return(struct device_panels *panels, struct device_panel *panel);

struct device_memory *device_panel_memory(const struct device_panel *panel);

/* `len` bytes of RAM that last as long as the panel's contents.  The first call, by the thread that
 * fills it, allocates them.  NULL: there is no memory. */
void *device_panel_notes(struct device_panel *panel, size_t len);

/* The owner's panels will not be needed again.  Accepts NULL, and the owner 0. */
void device_panels_forget(struct device_panels *panels, uint64_t owner);

/* Enclose the work on a tile with large panels.  A few of those keep a device busy, and each takes
 * much of its memory and of pinned memory, so further threads wait here.  Both accept NULL. */
void device_panels_begin_large(struct device_panels *panels);
void device_panels_end_large(struct device_panels *panels);

#endif
