/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INIT_CONFIG_H
#define COORDINATOR_INIT_CONFIG_H

/* Chooses a model and training settings for a task, and writes them as a commented configuration.
 */

#include <cluster/config/config.h>
#include <coordinator/cmd/init_pretrained.h>
#include <nn/data.h>

#include <stdio.h>

struct init_task {
    struct nn_shape input;
    uint32_t outputs;
    uint64_t samples; /* for training */
    bool is_table;
    bool is_multi_label; /* its targets are yes or no */

    const struct init_pretrained *pretrained; /* borrowed; NULL: a new network */
};

/* Uses config->data, whose paths are absolute, and the seed. */
int init_config_write(const char *path, const struct config *config, const struct init_task *task,
                      struct nn_error *error);

/* Is the file exactly as init_config_write left it, so that replacing it loses no work? */
bool init_config_is_unedited(const char *path);

/* "[4]" or "[3, 32, 32]". */
void init_config_print_input(FILE *out, struct nn_shape input);

#endif
