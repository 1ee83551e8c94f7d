/* SPDX-License-Identifier: MIT */
#define _XOPEN_SOURCE 700
#include "script.h"

#include <lib/src/elastic/forecast.h>
#include <lib/src/elastic/sync_steps.h>

#include <math.h>
#include <unistd.h>

enum {
    MOVED_PER_SAMPLE = 16,
    MICRO_BATCH_MAX = 33,
    STAGES = 6, /* of a task that may hand in; the backward pass begins after the second */
    ALONE_RUN = 0xa10e,
    BLANK_LAYERS = 16, /* each is a matrix, and a stage of the backward pass */
    BLANK_COLUMNS = 128
};

static double charged_ns;

static bool is_blank(const struct script *script)
{
    return script->plan->blank.loops > 0;
}

static uint32_t finishing_phase(const struct script *script)
{
    return 1 + (is_blank(script) ? script->plan->blank.loops : SCRIPT_PASSES);
}

/* Returns the index of the current loop's settings and costs in the plan. */
static uint32_t pass_of(const struct script *script)
{
    return is_blank(script) ? 0 : script->phase - 1;
}

static size_t floats_of(const struct script *script)
{
    return script->plan->model.count;
}

static uint64_t weights_hash(const struct script *script)
{
    uint64_t hash = 0;

    for (size_t i = 0; !is_blank(script) && i < floats_of(script); i++) {
        uint32_t bits;

        memcpy(&bits, &script->state.weights[i], sizeof bits);
        hash = hash_mix(hash, bits);
    }
    return hash;
}

/* Returns the number of tensors: equal layers, and a vector with the remaining floats. */
static size_t list_layers(const struct script_plan *plan,
                          struct gradwire_tensor layers[BLANK_LAYERS + 1])
{
    const size_t floats = plan->model.count;
    const size_t columns = plan->blank.has_no_matrices ? 1 : BLANK_COLUMNS;
    const size_t rows = floats / BLANK_LAYERS / columns;
    size_t count = 0, first = 0;

    for (; rows > 0 && count < BLANK_LAYERS; first += rows * columns)
        layers[count++] =
            (struct gradwire_tensor){.first = first, .rows = rows, .columns = columns};
    if (first < floats)
        layers[count++] =
            (struct gradwire_tensor){.first = first, .rows = floats - first, .columns = 1};
    return count;
}

static void open_trainer(struct script *script, const struct script_plan *plan, uint64_t instance,
                         struct wire_cursor *resumed)
{
    const size_t others = plan->lists_tensors ? plan->model.count - SCRIPT_MARKS_MAX : 0;
    const struct gradwire_tensor tensors[] = {
        {.first = 0, .rows = SCRIPT_MARKS_MAX - SCRIPT_COLUMNS, .columns = 1},
        {.first = SCRIPT_MARKS_MAX - SCRIPT_COLUMNS, .rows = 1, .columns = SCRIPT_COLUMNS},
        {.first = SCRIPT_MARKS_MAX, .rows = others / SCRIPT_COLUMNS, .columns = SCRIPT_COLUMNS},
        {.first = plan->model.count - others % SCRIPT_COLUMNS,
         .rows = others % SCRIPT_COLUMNS,
         .columns = 1}};
    struct trainer_config config = {
        .model = plan->model,
        .tensors = tensors,
        .tensors_count = plan->lists_tensors ? sizeof tensors / sizeof *tensors : 0,
        .bucket_floats = plan->bucket_floats > 0 ? plan->bucket_floats : BUCKET_FLOATS,
        .is_alone = instance == 0,
        .uses_files = plan->uses_files,
        .can_recover = plan->can_recover,
        .instance = instance | 1,
        .run = instance == 0 ? ALONE_RUN : 0,
        .planned_steps = plan->planned_steps,
        .resumed = resumed};
    struct gradwire_tensor layers[BLANK_LAYERS + 1];

    script->plan = plan;
    if (is_blank(script)) {
        config.tensors = layers;
        config.tensors_count = list_layers(plan, layers);
    }
    script->task.size = sizeof script->task;
    config.state_hash = weights_hash(script);
    const int err = trainer_init(&script->trainer, &script->participant, &config);

    assert(err == 0);
}

void script_plan_state_parameters(struct script_plan *plan)
{
    enum { LAST_TENSOR = (SCRIPT_FLOATS_MAX - SCRIPT_MARKS_MAX) % SCRIPT_COLUMNS };

    plan->model.count = SCRIPT_FLOATS_MAX;
    plan->model.parameters = SCRIPT_FLOATS_MAX - LAST_TENSOR;
    plan->model.hands_in_early = plan->lists_tensors;
}

void script_open(struct script *script, const struct script_plan *plan, uint64_t instance,
                 uint32_t variant)
{
    memset(script, 0, sizeof *script);
    script->state.weights[SCRIPT_MARKS_MAX] = (float)variant;
    open_trainer(script, plan, instance, NULL);
}

void script_resume(struct script *script, const struct script *from, uint64_t instance)
{
    static uint8_t progress[GRADWIRE_ELASTIC_PROGRESS_MAX];
    struct wire_cursor w = wire_writer(progress, sizeof progress);
    const bool is_written = trainer_write_progress(&from->trainer, &w);
    struct wire_cursor r = wire_reader(progress, w.len);

    assert(is_written);
    memset(script, 0, sizeof *script);
    script->state = from->state;
    open_trainer(script, from->plan, instance, &r);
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

    assert(pass_micro_batch(&script->trainer.settings) < MICRO_BATCH_MAX);
    assert(samples_hash(samples, forecast_leaf(&script->trainer, 0, samples)) == own);
    script->foreseen += script->forecast == own;
    script->unforeseen += script->forecast != own && script->forecast != 0;
    script->forecast = samples_hash(samples, forecast_leaf(&script->trainer, 1, samples));
}

static float scale_of(const struct script *script)
{
    return script->loss_scale > 0 && script->phase == 2 ? script->loss_scale : 1;
}

static size_t parameters_of(const struct script *script)
{
    return script->plan->model.parameters;
}

static void add_dense_gradient(const struct script *script, size_t mark, float share,
                               float *gradient)
{
    const uint32_t factor = (uint32_t)hash_mix(mark, 0) | 1, end = (uint32_t)parameters_of(script);

    for (uint32_t i = SCRIPT_MARKS_MAX; i < end; i++)
        gradient[i] +=
            share * (script->state.weights[i] - 0x1p-31f * (float)(int32_t)(i * i * factor));
    gradient[floats_of(script) - 1] += 1;
}

/* The marks show which samples the total is of.  Two roundings to four bits have a squared error of
 * about 2.3 %, and a bucket that is wrong or missing would add at least 4 %. */
static void check_total(struct script *script, const float *total)
{
    static float sum[SCRIPT_FLOATS_MAX];
    const float samples = total[floats_of(script) - 1];
    float error = 0, squares = 0;

    memset(sum, 0, sizeof sum);
    for (size_t mark = 0; mark < SCRIPT_MARKS_MAX; mark++)
        if (total[mark] != 0)
            add_dense_gradient(script, mark, 1 / samples, sum);
    for (size_t i = SCRIPT_MARKS_MAX; i < parameters_of(script); i++) {
        error += (total[i] - sum[i]) * (total[i] - sum[i]);
        squares += sum[i] * sum[i];
    }
    assert(sum[floats_of(script) - 1] == samples);
    assert(error < 0.04f * squares);
    script->compressed_steps += error > 1e-6f * squares;
}

static double loss_of(const struct script *script, uint64_t step)
{
    const float damage = script->state.weights[SCRIPT_DAMAGED];

    if (!script->plan->can_recover)
        return 1 + 1 / (double)(step + 1);
    return isnan(damage) ? HUGE_VAL : damage > 0.01f ? 2 : 1;
}

static void compute(struct script *script, struct gradwire_task *task)
{
    const size_t others = floats_of(script) - SCRIPT_MARKS_MAX;
    const float share = scale_of(script) * (float)task->weight / (float)task->samples_count;
    const bool stacks = script->plan->lists_tensors;
    float *gradient = stacks         ? script->sums[task->depth]
                      : task->vector ? task->vector
                                     : script->sums[0];

    assert(task->depth < SCRIPT_SUMS_MAX);
    look_ahead(script, task);
    if (stacks || task->vector || task->leaf == 0)
        memset(gradient, 0, floats_of(script) * sizeof *gradient);
    for (size_t i = 0; i < task->samples_count; i++) {
        const size_t mark = first_mark(script, script->phase - 1) + task->samples[i];

        gradient[mark] += share;
        if (script->plan->checks_totals)
            add_dense_gradient(script, mark, share, gradient);
        for (uint64_t j = 0; !script->plan->checks_totals && j < MOVED_PER_SAMPLE; j++) {
            const uint64_t random = hash_mix(hash_mix(task->seed, task->samples[i]), j);
            const size_t at = SCRIPT_MARKS_MAX + random % (j % 2 ? others : MOVED_PER_SAMPLE);

            gradient[at] += share * (script->state.weights[at] - (float)(random >> 40) / 1e7f);
        }
    }
    if (script->garbage != 0)
        gradient[(parameters_of(script) > 0 ? parameters_of(script) : floats_of(script)) - 1] =
            script->garbage;
    script->garbage = 0;
    if (script->makes_nan)
        gradient[SCRIPT_MARKS_MAX] = NAN;
    if (script->makes_nan && task->is_synchronous && !task->vector) /* the library never sees it */
        failure_set(&script->trainer.failure, GRADWIRE_ENUMERIC, "not finite");
    for (uint32_t top = task->depth; stacks && top > task->depth - task->adds; top--)
        for (size_t i = 0; i < floats_of(script); i++)
            script->sums[top - 1][i] += script->sums[top][i];
    task->loss = loss_of(script, task->step) + script->added_loss;
    script->computed += script->trainer.is_rehearsing ? 0 : task->samples_count;
    script->single_samples += task->samples_count == 1 && task->weight < 1;
}

static void step(struct script *script, const struct gradwire_task *task)
{
    const float *gradient = task->vector ? task->vector : script->sums[0];
    const float rate = 0.1f + 1 / (float)(task->step + 10);
    const float scale = scale_of(script);
    struct script_state *state = &script->state;

    if (script->plan->checks_totals && task->vector)
        check_total(script, gradient);
    for (size_t i = 0; i < floats_of(script); i++) {
        state->momentum[i] =
            (i < SCRIPT_MARKS_MAX ? 0 : 0.5f) * state->momentum[i] + gradient[i] / scale;
        state->weights[i] -= rate * state->momentum[i];
    }
    if (script->rounds_differently && task->is_synchronous)
        state->weights[SCRIPT_MARKS_MAX] += 1e-3f;
}

static void begin_pass(struct script *script)
{
    const struct pass_settings *settings = &script->plan->passes[pass_of(script)];
    const float *costs = script->plan->costs[pass_of(script)];
    struct division division;

    trainer_begin(&script->trainer, settings);
    if (!costs)
        return;
    const bool is_open = division_open(&division, costs, settings->samples, settings->batch);

    assert(is_open);
    trainer_use_costs(&script->trainer, &division);
}

static void note_loop_end(struct script *script)
{
    const struct trainer *t = &script->trainer;
    const bool has_its_end = t->progress.passes == t->pass && !t->progress.is_open;
    const bool is_in_loop = script->phase > 0 && script->phase < finishing_phase(script);

    if (!is_in_loop || !script->is_in_open_pass || t->progress.is_stopped)
        return;
    script->is_in_open_pass = false;
    script->ends_seen += has_its_end;
    script->ends_missed += !has_its_end;
    script->end_hashes[pass_of(script)] = weights_hash(script);
}

static void next_phase(struct script *script)
{
    const struct progress *progress = &script->trainer.progress;

    note_loop_end(script);
    if (script->phase == 1 && progress->passes == 1 && !script->is_at_barrier &&
        !progress->is_open && !progress->is_stopped)
        script->state.weights[SCRIPT_EDITED] = SCRIPT_EDITED;
    script->is_at_barrier = script->uses_barrier && script->phase == 1 && !script->is_at_barrier;
    if (script->is_at_barrier)
        trainer_barrier(&script->trainer);
    else if (++script->phase < finishing_phase(script))
        begin_pass(script);
    else if (script->phase == finishing_phase(script))
        trainer_finish(&script->trainer, script->can_save);
}

static void save(struct script *script, struct gradwire_task *task)
{
    const size_t len = floats_of(script) * sizeof(float);

    memcpy(script->saved, script->state.momentum, len);
    memcpy(script->saved + floats_of(script), script->state.weights, len);
    task->state_len = task->vector || task->kind == GRADWIRE_TASK_KEEP ? len : 2 * len;
    if (!script->plan->uses_files)
        task->state = script->saved;
    else if (script->saves++ % 3 == 0 || /* as on a full disk */
             pwrite(task->file, script->saved, task->state_len, 0) != (ssize_t)task->state_len)
        task->file = -1;
}

static void load(struct script *script, const struct gradwire_task *task)
{
    const size_t len = floats_of(script) * sizeof(float);
    const uint8_t *state = script->plan->uses_files ? (const void *)script->saved : task->state;

    if (script->plan->uses_files) {
        const ssize_t got = pread(task->file, script->saved, task->state_len, 0);

        assert(got == (ssize_t)task->state_len);
    }
    memcpy(script->state.momentum, state, len);
    memcpy(script->state.weights, state + len, task->state_len - len);
}

static void carry_out(struct script *script, struct gradwire_task *task)
{
    const size_t len = task->floats * sizeof(float);

    if (task->kind == GRADWIRE_TASK_GET_GRADIENT)
        memcpy(task->vector, script->sums[task->part] + task->first, len);
    if (task->kind == GRADWIRE_TASK_SAVE_RESULT && !script->fails_to_save) {
        task->state_len = sizeof script->state;
        script->results_saved++;
    }
    if (task->kind == GRADWIRE_TASK_KEEP)
        save(script, task);
    if (task->kind == GRADWIRE_TASK_RESTORE)
        load(script, task);
    switch (task->kind) {
    case GRADWIRE_TASK_NONE:
        break;
    case GRADWIRE_TASK_DONE:
        next_phase(script);
        break;
    case GRADWIRE_TASK_COMPUTE:
        if (!task->may_hand_in)
            compute(script, task);
        break;
    case GRADWIRE_TASK_STEP:
        step(script, task);
        break;
    case GRADWIRE_TASK_GET_WEIGHTS:
        memcpy(task->vector, script->state.weights + task->first, len);
        break;
    case GRADWIRE_TASK_SET_WEIGHTS:
        memcpy(script->state.weights + task->first, task->vector, len);
        break;
    case GRADWIRE_TASK_HASH:
        task->hash = weights_hash(script);
        break;
    case GRADWIRE_TASK_SAVE:
        save(script, task);
        break;
    case GRADWIRE_TASK_LOAD:
        load(script, task);
        break;
    }
}

static void carry_out_blank(struct script *script, struct gradwire_task *task)
{
    const struct script_blank *blank = &script->plan->blank;

    if (task->kind == GRADWIRE_TASK_GET_GRADIENT || task->kind == GRADWIRE_TASK_GET_WEIGHTS) {
        memset(task->vector, 0, task->floats * sizeof(float));
    } else if (task->kind == GRADWIRE_TASK_COMPUTE) {
        task->loss = 1;
    } else if (task->kind == GRADWIRE_TASK_SAVE) {
        const size_t floats_in_library = task->vector ? floats_of(script) : 0;

        task->state = blank->state;
        task->state_len = (blank->state_floats - floats_in_library) * sizeof(float);
    } else if (task->kind == GRADWIRE_TASK_DONE) {
        next_phase(script);
    }
}

/* The checks of the simulator expect a step to take no time. */
static bool pauses(struct script *script, const struct gradwire_task *task)
{
    return script->pause_ns > 0 && task->kind > GRADWIRE_TASK_STEP &&
           (++script->tasks % 5 == 0 || task->kind == GRADWIRE_TASK_SAVE_RESULT);
}

static bool begins_epilogue(const struct script *script, const struct gradwire_task *task)
{
    return script->epilogue_ns > 0 && task->kind == GRADWIRE_TASK_DONE &&
           script->phase == SCRIPT_PASSES && script->participant.view.rank == 0;
}

static bool begins_evaluation(const struct script *script, const struct gradwire_task *task)
{
    const bool ends_pass = task->kind == GRADWIRE_TASK_DONE && script->phase >= 1 &&
                           script->phase <= SCRIPT_PASSES && !script->is_at_barrier;

    return script->evaluation_ns > 0 && ends_pass && participant_is_main(&script->participant);
}

/* Returns whether it has cancelled the COMPUTE task. */
static bool cancels_task(struct script *script, const struct gradwire_task *task)
{
    if (script->may_stop && task->step >= script->plan->stop_step) {
        trainer_stop(&script->trainer);
        return true;
    }
    const uint64_t whole_step = script->asks_for_whole ? script->plan->whole_step : 0;

    if (whole_step > 0 && task->step >= whole_step && !script->trainer.settings.is_whole) {
        trainer_keep_whole(&script->trainer);
        return true;
    }
    if (script->break_step == 0 || task->step < script->break_step)
        return false;
    script->phase = finishing_phase(script);
    trainer_finish(&script->trainer, script->can_save);
    return true;
}

static uint64_t compute_ns(const struct script *script, const struct gradwire_task *task)
{
    const uint32_t pass = pass_of(script);
    const float *costs = script->plan->costs[pass];
    double cost = 0;

    for (size_t i = 0; i < task->samples_count; i++)
        cost += costs ? (double)costs[task->samples[i] % script->plan->passes[pass].samples] : 1;
    return script->fixed_ns + (uint64_t)(cost * (double)script->sample_ns);
}

static void hand_in(struct script *script, size_t first, uint64_t now_ns)
{
    if (sync_take_early(&script->trainer, first, now_ns))
        sync_send_early(&script->trainer, script->task.count);
}

static void hand_in_wrong_values(struct script *script, uint64_t random, uint64_t now_ns)
{
    const float wrong_values[] = {5, 5, NAN, 1e30f};

    for (size_t i = 0; i < parameters_of(script); i++)
        script->task.vector[i] = wrong_values[random % 4];
    hand_in(script, random / 4 % 2 * parameters_of(script) / 2, now_ns);
}

/* A repeated pass takes the time of the forward one, and later stages each hand in a part. */
static void end_stage(struct script *script, uint64_t now_ns)
{
    struct gradwire_task *task = &script->task;
    const struct step *step = &script->trainer.step;
    const uint64_t random = hash_mix(script->participant.instance, now_ns);
    const size_t len = floats_of(script) * sizeof(float);

    script->stage++;
    for (uint32_t part = 0; script->stage == 1 && part < task->part; part++)
        memcpy(step->sent[part]->bytes, script->sums[part], len);
    if (script->stage <= 3)
        sync_retract(&script->trainer);
    if (script->stage < 3 && script->repeats_passes && random % 8 == 0)
        hand_in_wrong_values(script, random / 8, now_ns);
    if (script->stage == 3) {
        compute(script, task);
        memcpy(task->vector, script->sums[task->part], len);
    }
    if (script->stage >= 3)
        hand_in(script, parameters_of(script) * (STAGES - script->stage) / (STAGES - 2), now_ns);
    script->ready_ns = now_ns + script->stage_ns;
}

static void end_blank_stage(struct script *script, uint64_t now_ns)
{
    const struct gradwire_task *task = &script->task;
    const size_t len = floats_of(script) * sizeof(float);

    if (script->stage++ == 0) {
        for (uint32_t part = 0; part < task->part; part++)
            memset(script->trainer.step.sent[part]->bytes, 0, len);
        memset(task->vector, 0, len);
    }
    hand_in(script, parameters_of(script) * (BLANK_LAYERS - script->stage) / BLANK_LAYERS, now_ns);
    script->ready_ns += script->stage_ns;
}

/* The noise is uniform, so its range is sqrt(3) standard deviations to either side. */
static uint64_t add_noise(struct script *script, uint64_t time_ns)
{
    const uint64_t random = hash_mix(hash_mix(script->participant.instance, ++script->draws), 0);
    const double deviation = sqrt(3) * ((double)(random >> 11) * 0x1p-52 - 1);

    return (uint64_t)((double)time_ns * (1 + script->noise * deviation));
}

/* Returns the time until the first stage of the COMPUTE task ends. */
static uint64_t begin_compute(struct script *script, const struct gradwire_task *task)
{
    const uint64_t task_ns = add_noise(script, compute_ns(script, task));
    const uint64_t delay_ns = script->delay_ns, pass_samples = script->plan->blank.pass_samples;
    uint64_t backward_ns = task_ns * 2 / 3;

    script->delay_ns = 0;
    script->stage_ns = task_ns / (task->may_hand_in ? STAGES : 1);
    if (!is_blank(script) || !task->may_hand_in)
        return delay_ns + script->stage_ns;
    if (pass_samples > 0 && pass_samples < task->samples_count)
        backward_ns = backward_ns / task->samples_count * pass_samples;
    script->stage_ns = backward_ns / BLANK_LAYERS;
    return delay_ns + task_ns - backward_ns + script->stage_ns;
}

void script_run(struct script *script, uint64_t now_ns)
{
    struct gradwire_task *task = &script->task;
    enum trainer_result result = TRAINER_TASK;

    if (script->must_leave && (task->kind == GRADWIRE_TASK_COMPUTE || script->is_waiting)) {
        trainer_leave(&script->trainer);
        task->kind = GRADWIRE_TASK_NONE;
    }
    if (task->kind == GRADWIRE_TASK_COMPUTE && task->may_hand_in) {
        (is_blank(script) ? end_blank_stage : end_stage)(script, now_ns);
        if (script->stage < (is_blank(script) ? BLANK_LAYERS : STAGES))
            return;
    }
    script->stage = 0;
    while (result != TRAINER_WAIT && result != TRAINER_FAILED &&
           script->phase <= finishing_phase(script)) {
        if (result == TRAINER_WORK) {
            trainer_work(&script->trainer);
        } else {
            (is_blank(script) ? carry_out_blank : carry_out)(script, task);
            trainer_take(&script->trainer, task, now_ns);
        }
        if (charged_ns > 0) {
            task->kind = GRADWIRE_TASK_NONE;
            script->is_waiting = false;
            script->ready_ns = now_ns + script_take_charge();
            return;
        }
        result = trainer_poll(&script->trainer, task, now_ns);
        script->is_in_open_pass |= script->trainer.goal == GOAL_PASS &&
                                   script->trainer.progress.is_open &&
                                   script->trainer.progress.passes == script->trainer.pass;
        if (task->kind == GRADWIRE_TASK_COMPUTE && cancels_task(script, task)) {
            task->kind = GRADWIRE_TASK_NONE;
        } else if (task->kind == GRADWIRE_TASK_COMPUTE) {
            script->is_waiting = false;
            script->ready_ns = now_ns + begin_compute(script, task);
            return;
        } else if (task->kind == GRADWIRE_TASK_STEP && script->apply_ns > 0) {
            script->is_waiting = false;
            script->ready_ns = now_ns + add_noise(script, script->apply_ns);
            return;
        } else if (begins_epilogue(script, task)) {
            script->is_waiting = false;
            script->ready_ns = now_ns + script->epilogue_ns;
            return;
        } else if (begins_evaluation(script, task)) {
            script->evaluated[script->phase - 1] = progress_steps(&script->trainer.progress, 0);
            script->is_waiting = false;
            script->ready_ns = now_ns + script->evaluation_ns;
            return;
        } else if (pauses(script, task)) {
            script->is_waiting = false;
            script->ready_ns = now_ns + script->pause_ns;
            return;
        }
    }
    script->has_failed = result == TRAINER_FAILED;
    script->is_waiting = result == TRAINER_WAIT;
    script->ready_ns = script->is_waiting ? script->trainer.deadline_ns : UINT64_MAX;
}

void script_charge(double cpu_ns)
{
    charged_ns += cpu_ns;
}

uint64_t script_take_charge(void)
{
    const uint64_t cpu_ns = (uint64_t)charged_ns;

    charged_ns = 0;
    return cpu_ns;
}

bool script_has_left_loops(const struct script *script)
{
    return script->plan && script->phase >= finishing_phase(script);
}

bool script_has_finished(const struct script *script)
{
    return script->plan && script->phase > finishing_phase(script);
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
