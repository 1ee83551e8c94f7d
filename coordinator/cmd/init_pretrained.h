/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INIT_PRETRAINED_H
#define COORDINATOR_INIT_PRETRAINED_H

/* `init --from`: recognizes a ResNet from the tensors of a file, and writes the sections of a
 * configuration that fine-tunes it. */

#include <cluster/config/config.h>
#include <nn/nn.h>

#include <stdio.h>

enum { PRETRAINED_SIDE = 224, PRETRAINED_STAGES = 4 };

struct init_pretrained {
    char path[CONFIG_PATH_MAX]; /* absolute */
    uint32_t stem;              /* channels of the first convolution */
    bool has_bottlenecks;
    struct pretrained_stage {
        uint32_t blocks;
        uint32_t width, out, groups; /* channels inside a block and after it */
        bool projects;               /* the first block's shortcut is a convolution */
    } stages[PRETRAINED_STAGES];
};

/* Fails unless the file holds exactly such a network, apart from its last layer. */
int init_pretrained_open(struct init_pretrained *out, const char *path, struct nn_error *error);

/* 18, 34, 50 ... */
uint32_t init_pretrained_depth(const struct init_pretrained *net);

/* The value of `model`.  `normalizes`: the inputs are pixels from 0 to 1. */
void init_pretrained_print_model(FILE *out, const struct init_pretrained *net, uint32_t outputs,
                                 const char *loss, bool normalizes);

/* The member `train`, with `weights` as train.init. */
void init_pretrained_print_training(FILE *out, const char *weights, uint64_t samples,
                                    uint64_t seed);

#endif
