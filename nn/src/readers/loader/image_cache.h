/* SPDX-License-Identifier: MIT */
#ifndef NN_IMAGE_CACHE_H
#define NN_IMAGE_CACHE_H

/*
 * Keeps the resized images of a folder or table on disk, so that later commands need not decode
 * them.  Nothing here fails: a cache that is off, damaged or not writable only finds nothing.
 */

#include "../io/image.h"
#include "image_list.h"

struct image_cache {
    const struct load *load;
    char path[IMAGE_PATH_MAX];
    struct nn_digest settings; /* everything but a file's bytes that decides its pixels */
    size_t sample_len;
    struct file_bytes saved;
    size_t saved_count;
    struct cache_entry *entries; /* of this load; NULL: the cache is off */
    size_t count, hits;
};

/* For at most `capacity` images. */
void nn_image_cache_open(struct image_cache *cache, const struct load *load, struct nn_shape shape,
                         const struct nn_pixels *pixels, size_t capacity);
void nn_image_cache_close(struct image_cache *cache);

/* `file` is the hash of an image file's bytes.  Fills the sample and traits if it returns true. */
bool nn_image_cache_find(struct image_cache *cache, struct nn_digest file, uint8_t *sample,
                         struct image_traits *traits);

/* Call it for each sample in order, found or not. */
void nn_image_cache_add(struct image_cache *cache, struct nn_digest file, const uint8_t *sample,
                        const struct image_traits *traits);

/* Replaces what was saved with the added samples (count, sample_len), unless all were found. */
void nn_image_cache_save(struct image_cache *cache, const uint8_t *samples);

#endif
