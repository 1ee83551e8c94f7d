/* SPDX-License-Identifier: MIT */
#ifndef NN_DATASET_H
#define NN_DATASET_H

/*
 * What the readers of file formats know of a dataset beyond nn.h.  Zeroed by calloc it is one that
 * nn_dataset_free takes, and so it is after every step of filling it.
 */

#include "../io/array.h"

struct nn_dataset {
    uint64_t count;
    size_t inputs; /* values of a sample */
    uint32_t rank; /* of a sample in its file; 0: a line of a table, or from a stranger */
    size_t shape[ARRAY_RANK_MAX];
    enum nn_element element;
    struct file_bytes contents; /* what the values lie in */
    uint8_t *values;            /* (count, inputs) elements; not aligned */
    uint32_t classes;           /* labels are below it, while they are read */
    uint32_t targets;           /* numbers that a sample has instead of a label; 0: it has one */
    uint8_t *answers;           /* (count) labels, u32, or (count, targets) f32 */
    _Atomic uint64_t *present;  /* a bit for each sample; NULL: all are here */
};

/* Bytes of one. */
size_t dataset_item(enum nn_element element);

/* One without samples, whose answers are labels below `classes` or so many targets; NULL: no
 * memory. */
struct nn_dataset *dataset_new(uint32_t classes, uint32_t targets);

/* Takes zeroed memory for values and answers, whose number and kind are set; or for these alone. */
int dataset_take_memory(struct nn_dataset *data);
int dataset_take_answers(struct nn_dataset *data);

/* Labels or targets of a sample. */
uint32_t dataset_answers(const struct nn_dataset *data);

/* Sets the idx-th answer of a sample.  NN_EFORMAT: no label below the classes, or a target that no
 * f32 holds; names path and sample. */
int dataset_answer(struct nn_dataset *data, uint64_t id, uint32_t idx, double answer,
                   const char *path, struct nn_error *error);

#endif
