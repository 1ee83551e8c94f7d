/* SPDX-License-Identifier: MIT */
#ifndef NODE_MATMUL_MATRIX_ENGINE_H
#define NODE_MATMUL_MATRIX_ENGINE_H

/* The threads and memory limit with which a node computes blocks. */

#include <blocks/device_tile.h>
#include <blocks/search/rounded_corpus.h>
#include <blocks/tile_compute.h>
#include <cluster/threads/thread_pool.h>
#include <cluster/util/budget.h>
#include <node/config.h>

struct matrix_task {
    struct block block;
    struct block_data data;
    bool adds;                        /* to what C holds */
    bool continues;                   /* a further slice will */
    const _Atomic bool *is_cancelled; /* once true, C is not needed; NULL: never */
    struct rounded_corpus *corpus;    /* SEARCH: of B; NULL: none */
    /* A slice of a band computes into a C of its own.  Then it is added to `sums`, and the last one
     * rounds those into `result`.  Such slices of one tile may run together, in their order. */
    double *sums; /* NULL: it is no such slice */
    void *result;
    /* An ordered product's sum so far may be there instead of in C.  NULL: it uses no device. */
    struct device_tile *on_device;
    uint64_t device_owners[2];
};

struct matrix_engine {
    struct budget budget;
    uint32_t threads;
    uint64_t fingerprint;
    uint32_t slowdown; /* nn_blas_slowdown of a kernel that the coordinator has chosen, or 0 */
    struct thread_pool *pool;
    struct matrix_device *device;  /* NULL: none */
    bool is_for_service;           /* so it starts the device itself, once the work is long */
    struct layer_threads helpers;  /* the same pool, for the layers of a model */
    struct tile_context *contexts; /* (threads) */
    struct matrix_task probe;
    _Atomic bool has_lost_sums; /* with its device, whose tiles therefore cannot be finished */
};

/* For the body of a WELCOME.  Negative nn_err; the engine must be closed either way. */
int matrix_engine_open(struct matrix_engine *engine, const struct node_config *config,
                       const uint8_t *body, size_t len, struct nn_error *error);
void matrix_engine_close(struct matrix_engine *engine);

/* Aligned memory for a result; free() it.  NULL: there is none. */
void *matrix_engine_alloc(size_t len);

/* The same for a panel, which will replace others of its length.  Free `allocation` instead. */
uint8_t *matrix_engine_alloc_panel(size_t len, void **allocation);

/* The number of threads to which the time of these tasks is charged. */
double matrix_engine_busy_threads(const struct matrix_engine *engine,
                                  const struct matrix_task *tasks, uint32_t count);

/* Computes tile_probe on one thread of the CPU. */
void matrix_engine_probe(struct matrix_engine *engine);

/* false: as for tile_compute, or it has lost sums. */
bool matrix_engine_run(struct matrix_engine *engine, const struct matrix_task *tasks,
                       uint32_t count);

#endif
