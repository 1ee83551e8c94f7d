/* SPDX-License-Identifier: MIT */
/* The end of the forward and the start of the backward pass. */
#include "../kernels/loss_jobs.h"
#include "op.h"
#include "strip.h"

static_assert((int)NN_CROSS_ENTROPY == (int)LOSS_CROSS_ENTROPY, "one order");
static_assert((int)NN_MSE == (int)LOSS_MSE, "one order");
static_assert((int)NN_BCE == (int)LOSS_BCE, "one order");
static_assert((int)NN_HUBER == (int)LOSS_HUBER, "one order");
static_assert(sizeof(struct gpu_score) == sizeof(struct loss_score), "one layout");

void gpu_loss(const struct gpu_loss_pass *pass)
{
    struct recorder *recorder = pass->recorder;
    const bool is_entropy = pass->loss.kind == NN_CROSS_ENTROPY;
    struct loss_job job = {.value = pass->loss.value,
                           .kind = pass->loss.kind,
                           .classes = pass->classes,
                           .outputs = recorder_reads(recorder, pass->outputs),
                           .targets = recorder_reads(recorder, pass->targets),
                           .class_weights = recorder_reads(recorder, pass->class_weights),
                           .scores = recorder_writes(recorder, pass->scores),
                           .spread = (float)(pass->loss.value / (double)pass->classes),
                           .rest = (float)(1.0 - pass->loss.value),
                           .columns = pass->columns};

    assert(pass->targets.count > 0 ? !is_entropy : pass->labels.count > 0);
    if (pass->targets.count == 0)
        job.labels = recorder_reads(recorder, pass->labels);
    if (pass->delta.region.count > 0)
        job.delta = gpu_target(recorder, &pass->delta);
    recorder_launch(recorder, is_entropy ? "cross_entropy" : "mean_loss",
                    gpu_strip_grid(pass->columns, is_entropy ? ENTROPY_PLANES : MEAN_LOSS_PLANES),
                    &job, sizeof job);
}
