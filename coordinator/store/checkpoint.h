/* SPDX-License-Identifier: MIT */
#ifndef COORDINATOR_CHECKPOINT_H
#define COORDINATOR_CHECKPOINT_H

/*
 * Checkpoints of a run: directories ckpt-NNNNNN in its run directory, NNNNNN the number of steps,
 * with weights.safetensors, optimizer.safetensors (unless the optimiser has no state),
 * best.safetensors (of a run that keeps its best weights, once it has any), workers.npy (residuals
 * and optimizer state of virtual workers, if any), state.json and MANIFEST.  Each is filled under a
 * temporary name, MANIFEST last, made durable and renamed: whoever is killed at any moment, or
 * loses power, leaves the checkpoints there were, or one more.
 */

#include <coordinator/store/checkpoint_state.h>
#include <coordinator/train/save.h>

enum { CHECKPOINT_WHY_MAX = 1280, CHECKPOINT_NAME_MAX = 32 };

/* Whose checkpoints, and of what shape. */
struct checkpoint_place {
    const char *dir; /* of the run */
    const struct nn_model *model;
    const struct nn_optim *optim;
    const struct strategy_settings *strategy; /* both only for checkpoint_load_workers */
    uint32_t inner_vectors;
    float *constants; /* of a tuned model: checkpoint_load fills in the frozen tensors */
};

/* "ckpt-000120". */
void checkpoint_name(uint64_t step, char out[CHECKPOINT_NAME_MAX]);

/* Writes what `save` holds; the hashes of `state` are filled in here.  Another checkpoint of the
 * same step is replaced; what bears its name and cannot be removed becomes NAME.bad-PID.  Unless
 * SAVE_DONE, `why` is one line and the disk holds what it held before. */
enum save_outcome checkpoint_write(const struct checkpoint_place *place,
                                   struct checkpoint_state *state, const struct save *save,
                                   char why[CHECKPOINT_WHY_MAX]);

/* Removes all but `newest`, which has just been written, and the keep - 1 before it: later ones
 * were damaged when the run went back behind them.  Also what killed processes have left behind. */
void checkpoint_prune(const char *dir, uint64_t newest, uint32_t keep);

/* Removes the unfinished ones of killed processes. */
void checkpoint_clean(const char *dir);

/* The steps of those that are there, whole or not, the newest first; free() them.  Their number, or
 * -1 with errno. */
long checkpoint_list(const char *dir, uint64_t **steps);

/* Is this one whole?  Fills `out`; else -1 and one line that names the file. */
int checkpoint_open(const char *dir, uint64_t step, struct checkpoint_state *out,
                    char why[CHECKPOINT_WHY_MAX]);

/* Its weights and optimiser state, checked against `state` once more.  `best` is filled if the
 * state knows of a best one. */
int checkpoint_load(const struct checkpoint_place *place, const struct checkpoint_state *state,
                    float *weights, float *optimizer, float *best, char why[CHECKPOINT_WHY_MAX]);

/* A checkpoint of an adaptive run may have any number, or none.  The caller frees `out`, also after
 * a failure. */
int checkpoint_load_workers(const struct checkpoint_place *place, uint64_t step,
                            struct nn_matrix *out, char why[CHECKPOINT_WHY_MAX]);

#endif
