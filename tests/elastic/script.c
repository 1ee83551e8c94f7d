/* SPDX-License-Identifier: MIT */
#include "script.h"

#include <lib/src/elastic/forecast.h>

#include <math.h>

enum { MOVED_PER_SAMPLE = 16, MICRO_BATCH_MAX = 32 };

static size_t floats_of(const struct script *script)
{
    return script->plan->model.count;
}

static uint64_t weights_hash(const struct script *script)
{
    uint64_t hash = 0;

    for (size_t i = 0; i < floats_of(script); i++) {
        uint32_t bits;

        memcpy(&bits, &script->state.weights[i], sizeof bits);
        hash = hash_mix(hash, bits);
    }
    return hash;
}

void script_open(struct script *script, const struct script_plan *plan, uint64_t instance,
                 uint32_t variant)
{
    memset(script, 0, sizeof *script);
    script->plan = plan;
    script->task.size = sizeof script->task;
    script->state.weights[SCRIPT_MARKS_MAX] = (float)variant;
    script->trainer.is_alone = instance == 0;
    trainer_init(&script->trainer, &script->participant, &plan->model, instance | 1,
                 weights_hash(script), NULL);
}

static size_t first_mark(const struct script *script, uint32_t pass)
{
    const struct pass_settings *first = &script->plan->passes[0];

    return pass == 0 ? 0 : pass_settings_len(first);
}

static uint64_t samples_hash(const uint64_t *samples, size_t count)
{
    uint64_t hash = 0;

    for (size_t i = 0; i < count; i++)
        hash = hash_mix(hash, samples[i]);
    return hash;
}

static void look_ahead(struct script *script, const struct gradwire_task *task)
{
    const uint64_t own = samples_hash(task->samples, task->samples_count);
    uint64_t samples[MICRO_BATCH_MAX];

    assert(script->trainer.settings.micro_batch < MICRO_BATCH_MAX);
    assert(samples_hash(samples, forecast_leaf(&script->trainer, 0, samples)) == own);
    script->foreseen += script->forecast == own;
    script->unforeseen += script->forecast != own && script->forecast != 0;
    script->forecast = samples_hash(samples, forecast_leaf(&script->trainer, 1, samples));
}

static void compute(struct script *script, struct gradwire_task *task)
{
    const size_t others = floats_of(script) - SCRIPT_MARKS_MAX;
    const float share = (float)task->weight / (float)task->samples_count;
    float *gradient = task->vector ? task->vector : script->sum;

    look_ahead(script, task);
    if (task->vector || task->leaf == 0)
        memset(gradient, 0, floats_of(script) * sizeof *gradient);
    for (size_t i = 0; i < task->samples_count; i++) {
        gradient[first_mark(script, script->phase - 1) + task->samples[i]] += share;
        for (uint64_t j = 0; j < MOVED_PER_SAMPLE; j++) {
            const uint64_t random = hash_mix(hash_mix(task->seed, task->samples[i]), j);
            const size_t at = SCRIPT_MARKS_MAX + random % (j % 2 ? others : MOVED_PER_SAMPLE);

            gradient[at] += share * (script->state.weights[at] - (float)(random >> 40) / 1e7f);
        }
    }
    if (script->makes_nan)
        gradient[SCRIPT_MARKS_MAX] = NAN;
    task->loss = 1 + 1 / (double)(task->step + 1);
    script->computed += task->samples_count;
    script->single_samples += task->samples_count == 1 && task->weight < 1;
}

static void step(struct script *script, const struct gradwire_task *task)
{
    const float *gradient = task->vector ? task->vector : script->sum;
    const float rate = 0.1f + 1 / (float)(task->step + 10);
    struct script_state *state = &script->state;

    for (size_t i = 0; i < floats_of(script); i++) {
        state->momentum[i] = (i < SCRIPT_MARKS_MAX ? 0 : 0.5f) * state->momentum[i] + gradient[i];
        state->weights[i] -= rate * state->momentum[i];
    }
    if (script->rounds_differently && task->vector)
        state->weights[SCRIPT_MARKS_MAX] += 1e-3f;
}

static void next_phase(struct script *script)
{
    const struct progress *progress = &script->trainer.progress;

    if (script->phase == 1 && progress->passes == 1 && !script->is_at_barrier &&
        !progress->is_open && !progress->is_stopped)
        script->state.weights[SCRIPT_EDITED] = SCRIPT_EDITED;
    script->is_at_barrier = script->uses_barrier && script->phase == 1 && !script->is_at_barrier;
    if (script->is_at_barrier)
        trainer_barrier(&script->trainer);
    else if (++script->phase <= SCRIPT_PASSES)
        trainer_begin(&script->trainer, &script->plan->passes[script->phase - 1]);
    else
        trainer_finish(&script->trainer);
}

static void carry_out(struct script *script, struct gradwire_task *task)
{
    const size_t len = floats_of(script) * sizeof(float);

    switch (task->kind) {
    case GRADWIRE_TASK_NONE:
        break;
    case GRADWIRE_TASK_DONE:
        next_phase(script);
        break;
    case GRADWIRE_TASK_COMPUTE:
        compute(script, task);
        break;
    case GRADWIRE_TASK_STEP:
        step(script, task);
        break;
    case GRADWIRE_TASK_GET_WEIGHTS:
        memcpy(task->vector, script->state.weights, len);
        break;
    case GRADWIRE_TASK_SET_WEIGHTS:
        memcpy(script->state.weights, task->vector, len);
        break;
    case GRADWIRE_TASK_HASH:
        task->hash = weights_hash(script);
        break;
    case GRADWIRE_TASK_SAVE:
        memcpy(script->saved, script->state.momentum, len);
        memcpy(script->saved + floats_of(script), script->state.weights, len);
        task->state = script->saved;
        task->state_len = task->vector ? len : 2 * len;
        break;
    case GRADWIRE_TASK_LOAD:
        memcpy(script->state.momentum, task->state, len);
        memcpy(script->state.weights, (const uint8_t *)task->state + len, task->state_len - len);
        break;
    }
}

void script_run(struct script *script, uint64_t now_ns)
{
    struct gradwire_task *task = &script->task;
    enum trainer_result result = TRAINER_TASK;

    while (result != TRAINER_WAIT && result != TRAINER_FAILED &&
           script->phase < SCRIPT_PASSES + 2) {
        if (result == TRAINER_WORK) {
            trainer_work(&script->trainer);
        } else {
            carry_out(script, task);
            trainer_take(&script->trainer, task, now_ns);
        }
        result = trainer_poll(&script->trainer, task, now_ns);
        if (task->kind == GRADWIRE_TASK_COMPUTE && script->may_stop &&
            task->step >= script->plan->stop_step) {
            trainer_stop(&script->trainer);
            task->kind = GRADWIRE_TASK_NONE;
        } else if (task->kind == GRADWIRE_TASK_COMPUTE) {
            script->is_waiting = false;
            script->ready_ns = now_ns + script->sample_ns * task->samples_count;
            return;
        }
    }
    script->has_failed = result == TRAINER_FAILED;
    script->is_waiting = result == TRAINER_WAIT;
    script->ready_ns = script->is_waiting ? script->trainer.deadline_ns : UINT64_MAX;
}

bool script_has_finished(const struct script *script)
{
    return script->phase > SCRIPT_PASSES && script->ready_ns == UINT64_MAX && !script->has_failed;
}

bool script_has_used_every_sample(const struct script *script)
{
    const struct pass_settings *last = &script->plan->passes[1];
    const size_t marks = first_mark(script, 1) + pass_settings_len(last);

    for (size_t i = 0; i < marks; i++)
        if (!(script->state.weights[i] < 0))
            return false;
    return last->has_own_data || script->trainer.progress.samples == marks;
}
