/* SPDX-License-Identifier: MIT */
#ifndef NN_SPLIT_NAMES_H
#define NN_SPLIT_NAMES_H

/* Recognizes the names of split folders: train, Testing, training_set, seg_test, ValData. */

#include <stdbool.h>

enum split_role { SPLIT_NONE, SPLIT_TRAIN, SPLIT_VALIDATION, SPLIT_TEST };

struct split_name {
    enum split_role role;
    char stem[256]; /* the other words, such as "seg"; but not "set" or "images" */
};

struct split_name nn_split_name(const char *name);

/* Are they different splits of one data set, unlike bullet_train and test_tube? */
bool nn_split_names_pair(const struct split_name *a, const struct split_name *b);

#endif
