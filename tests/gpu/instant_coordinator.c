/* SPDX-License-Identifier: MIT */
/*
 * Makes a gradwire-coordinator for tools/bench/gpu, which trains on a stand-in that takes no time.
 *
 * It skips the proof, for which the stand-in would need many minutes with a large network.  At
 * exit, it prints the stand-in's counts from before the first step and from after the last.
 */
#include "nn/internal/device.h"

#include <assert.h>
#include <dlfcn.h>
#include <stdio.h>
#include <string.h>

enum { COUNTS_LEN_MAX = 256 };

int skip_proof(struct nn_executor *executor,
               const struct nn_optim *optim) __asm__("__wrap_nn_executor_prove");
int train_and_count(struct nn_executor *executor, const struct nn_step *steps, size_t count,
                    size_t *finite) __asm__("__wrap_nn_executor_train");
int really_train(struct nn_executor *executor, const struct nn_step *steps, size_t count,
                 size_t *finite) __asm__("__real_nn_executor_train");

static char before[COUNTS_LEN_MAX], after[COUNTS_LEN_MAX];
static size_t step_count;

static void read_counts(char text[COUNTS_LEN_MAX])
{
    static const char *(*counts)(void);

    if (!counts) {
        void *symbol = dlsym(dlopen("libcuda.so.1", RTLD_NOW), "stand_in_counts");

        assert(symbol);
        memcpy(&counts, &symbol, sizeof counts);
    }
    snprintf(text, COUNTS_LEN_MAX, "%s", counts());
}

int skip_proof(struct nn_executor *executor, const struct nn_optim *optim)
{
    (void)executor, (void)optim;
    return 0;
}

int train_and_count(struct nn_executor *executor, const struct nn_step *steps, size_t count,
                    size_t *finite)
{
    /* With those, the coordinator measures the card before the run. */
    if (steps->share.is_synthetic)
        return really_train(executor, steps, count, finite);
    if (step_count == 0)
        read_counts(before);
    const int err = really_train(executor, steps, count, finite);

    step_count += count;
    read_counts(after);
    return err;
}

__attribute__((destructor)) static void print_counts(void)
{
    fprintf(stderr, "\nbefore: steps=0 %s\nafter: steps=%zu %s\n", before, step_count, after);
}
