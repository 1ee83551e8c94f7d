/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_INFERENCE_MODELS_H
#define COORDINATOR_INFERENCE_MODELS_H

/* The models being served.  A request keeps the version that it began with, so a reload drops none.
 */

#include <coordinator/inference/batcher.h>
#include <coordinator/inference/loaded_model.h>
#include <coordinator/listen/http.h>

#include <semaphore.h>

enum { MODELS_MAX = 64 };

struct model_version {
    struct loaded_model loaded;
    char hash[17]; /* weights_xxh3 */
    struct batcher batcher;
    size_t output_len; /* model_outputs_sample_len */
    struct model_memory *memory;
    size_t reserved_len; /* there */
    _Atomic uint32_t users;
};

struct served_model {
    char name[BODY_NAME_MAX];
    const char *dir;
    struct model_version *current;
    _Atomic uint32_t queued; /* requests */
};

/* The owner zeroes it and fills in the first group. */
struct models {
    struct dispatch_loop *loop;
    enum operation_where where;
    uint32_t threads;
    uint32_t queue_max; /* requests per model */
    size_t memory_len;  /* for weights, activations and requests */
    size_t node_len;    /* the same of each node that shares the machine */

    struct served_model all[MODELS_MAX];
    size_t count;
    struct model_memory memory;
    _Atomic bool is_ready;       /* the nodes have joined */
    _Atomic size_t requests_len; /* what those in progress have reserved */
    sem_t decoders;              /* a small file can take much memory, so few are read at once */
    pthread_mutex_t mutex, loading;
};

/* Makes the heap give back what is freed, so that the process takes about what is reserved.  Call
 * it before any thread starts. */
void models_prepare_heap(const struct budget *budget);

/* Loads each NAME=DIR.  Like models_load, returns 0 or an exit code with one line in `why`. */
int models_open(struct models *models, const char *const *specs, size_t count, bool json,
                char why[SETUP_WHY_MAX]);
void models_close(struct models *models);

/* Reads the run directory again.  After a failure the old version stays. */
int models_load(struct models *models, struct served_model *model, char why[SETUP_WHY_MAX]);

/* Requests share the memory of the models. */
struct http_budget models_http_budget(struct models *models);

struct served_model *models_find(struct models *models, const char *name); /* NULL: none */
struct model_version *models_acquire(struct models *models, const struct served_model *model);
void models_release(struct model_version *version);

#endif
