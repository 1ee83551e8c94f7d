/* SPDX-License-Identifier: MIT */
#ifndef NN_DATASET_H
#define NN_DATASET_H

/*
 * What the readers of file formats know of a dataset beyond nn.h.  Zeroed by calloc it is one that
 * nn_dataset_free takes, and so it is after every step of filling it.
 */

#include "../base/buffer.h"
#include "../base/file_bytes.h"
#include "checked_rows.h"
#include "view.h"

enum { DATASET_RANK_MAX = 8 };

struct layout; /* of the readers */

struct nn_dataset {
    uint64_t count;
    size_t inputs;   /* elements of a sample */
    size_t expanded; /* NN_PACKED: the values that they stand for */
    uint32_t rank;   /* of a sample in its file; 0: a line of a table, or from a stranger */
    size_t shape[DATASET_RANK_MAX];
    enum nn_element element;
    struct file_bytes contents;   /* what the values lie in */
    _Atomic unsigned *sharers;    /* of mapped contents, after a split; otherwise NULL */
    uint8_t *values;              /* (count, inputs) elements, but for the view; not aligned */
    struct view view;             /* of values that stay in a mapped file; otherwise zeroed */
    struct nn_digest sealed;      /* the hash of all such values, as the view gives them */
    struct checked_rows *checked; /* guards values that stay in a mapped file; otherwise NULL */
    struct layout
        *unencoded; /* NN_PACKED: of values that are still fields, in one block; or NULL */
    struct buffer file_names;  /* of an image folder: one per sample, each with its NUL */
    struct buffer file_starts; /* a size_t for each: where it begins in file_names */
    uint32_t targets;          /* numbers that a sample has instead of a label; 0: it has one */
    uint8_t *answers;          /* (count) labels, u32, or (count, targets) f32 */
    _Atomic uint64_t *present; /* a bit for each sample; NULL: all are here */
};

/* Bytes of one. */
size_t dataset_item(enum nn_element element);

/* An empty one; NULL: out of memory. */
struct nn_dataset *dataset_new(void);

/* Takes zeroed memory for values and answers, whose number and kind are set; or for these alone. */
int dataset_take_memory(struct nn_dataset *data);
int dataset_take_answers(struct nn_dataset *data);

/* Names the file of the next sample.  false: out of memory. */
bool dataset_add_file(struct nn_dataset *data, const char *name);
void dataset_forget_files(struct nn_dataset *data);

/* Labels or targets of a sample. */
uint32_t dataset_answers(const struct nn_dataset *data);

/* Makes the mapped values of `data` those of `other` too, with the same transposition.  Each can
 * then be freed by itself.  NN_ENOMEM. */
int dataset_share_mapping(struct nn_dataset *data, struct nn_dataset *other);

/* Ends the loading of the file at `path`.  From now on, mapped values are checked whenever they are
 * read.  Call it again after a change of the view.  NN_EFORMAT: standardizing gives the sample *bad
 * a value that is not finite; NN_EIO: a sample has changed since the first call; NN_ENOMEM. */
int dataset_seal(struct nn_dataset *data, const char *path, uint64_t *bad);

/* Copies a sample's values as floats.  false: it has changed in its file. */
bool dataset_read_floats(const struct nn_dataset *data, uint64_t id, float *out);

/* Moves the values to aligned memory of their own if necessary.  Bytes may be widened to floats. */
int dataset_make_writable(struct nn_dataset *data, enum nn_element element);

static inline bool dataset_is_aligned(const struct nn_dataset *data)
{
    return (uintptr_t)data->values % sizeof(float) == 0;
}

static inline bool dataset_is_identity(const struct nn_normalize *normalize)
{
    return normalize->scale == 1 && normalize->mean == 0 && normalize->deviation == 1;
}

static inline float dataset_normalized(const struct nn_normalize *normalize, double value)
{
    return (float)((value * normalize->scale - normalize->mean) / normalize->deviation);
}

/* The values must be aligned, and writable if they are to be changed. */
static inline float *dataset_floats(const struct nn_dataset *data)
{
    return (void *)data->values;
}

static inline uint32_t *dataset_labels(const struct nn_dataset *data)
{
    return (void *)data->answers;
}

static inline float *dataset_targets(const struct nn_dataset *data)
{
    return (void *)data->answers;
}

#endif
