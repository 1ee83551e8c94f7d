/* SPDX-License-Identifier: MIT */
/* The loops of `struct losses`.  Each is a few passes over the columns of the outputs. */
#include "losses.h"

#include "../../base/elementary.h"
#include "columns.h"
#include "kernels.h"

#include "../../formulas/approx.h"
#include "../../formulas/loss_terms.h"

enum { CHUNK_FLOATS = 2048 }; /* stay in the first-level cache from pass to pass */

/* A number for each sample. */
struct samples {
    float largest[LOSS_SAMPLES_MAX], floats[LOSS_SAMPLES_MAX];
    int32_t largest_at[LOSS_SAMPLES_MAX], labels[LOSS_SAMPLES_MAX];
    double sums[LOSS_SAMPLES_MAX], weights[LOSS_SAMPLES_MAX];
    double matches[LOSS_SAMPLES_MAX]; /* the sum of target times output */
};

struct job {
    struct outputs o;
    struct samples *samples;
    struct nn_loss loss;
    const float *dy;
};

HOT void each_class(const struct job *job, struct range classes, strip_fn *fn)
{
    const struct job copy = *job; /* which no store can change */

    each_strip((struct columns){classes, copy.o.count, copy.o.stride}, fn, &copy);
}

static struct range all_classes(const struct job *job)
{
    return (struct range){0, job->o.classes};
}

/* `before` writes exponents into the result, and `after` finds their powers there. */
HOT void around_exp(const struct job *job, strip_fn *before, strip_fn *after)
{
    const struct outputs *o = &job->o;

    assert(o->count > 0);
    const size_t chunk = whole_lines(CHUNK_FLOATS / o->count);

    for (size_t first = 0; first < o->classes; first += chunk) {
        const struct range classes = {first, size_min(first + chunk, o->classes)};
        const size_t adjacent = o->count == o->stride ? classes.end - first : 1;

        each_class(job, classes, before);
        for (size_t row = first; row < classes.end; row += adjacent)
            FOR_ISA(kernels).exponential(o->result + row * o->stride, adjacent * o->count);
        each_class(job, classes, after);
    }
}

/* With many classes, a matrix is not in the cache. */
INLINE void prefetch_next_chunk(struct strip s, const float *matrix, size_t row)
{
    prefetch((uintptr_t)matrix + (row * s.stride + s.sample + CHUNK_FLOATS) * sizeof(float));
}

/* ---------- classes ---------- */

INLINE vec_mask classes_at(struct strip s, size_t row)
{
    return (s.is_lone ? vec_places() : (vec_mask){0}) + (int32_t)row;
}

INLINE vec_mask classes_of_samples(struct strip s, const int32_t *array)
{
    vec_mask classes;

    memcpy(&classes, array + s.sample, sizeof classes);
    return s.is_lone ? (vec_mask){0} + array[0] : classes;
}

/* 1 for the label, 0 for the others. */
INLINE vec one_hot(struct strip s, vec_mask labels, size_t row)
{
    return vec_select(classes_at(s, row) == labels, vec_all(1.0f), vec_all(0.0f));
}

HOT void take_largest(const void *arg, struct strip s)
{
    const struct job *job = arg;
    float *largest = job->samples->largest;
    int32_t *largest_at = job->samples->largest_at;
    vec best = strip_of_samples(s, largest);
    vec_mask at = classes_of_samples(s, largest_at);

    EACH_ROW (s) {
        const vec value = strip_load(s, job->o.output, row);

        prefetch_next_chunk(s, job->o.output, row);
        at = (vec_mask)vec_select(value > best, (vec)classes_at(s, row), (vec)at);
        best = vec_max(value, best);
    }
    if (!s.is_lone) {
        vec_store(largest + s.sample, best);
        memcpy(largest_at + s.sample, &at, sizeof at);
    }
    for (size_t k = 0; s.is_lone && k < s.len; k++) {
        if (best[k] > *largest || (best[k] == *largest && at[k] < *largest_at)) {
            *largest = best[k];
            *largest_at = at[k];
        }
    }
}

/* The first of the largest outputs of each sample, and where it is. */
static void find_largest(const struct job *job)
{
    memcpy(job->samples->largest, job->o.output, job->o.count * sizeof(float));
    each_class(job, all_classes(job), take_largest);
}

static size_t count_labels_found(const struct job *job)
{
    size_t correct = 0;

    find_largest(job);
    for (size_t i = 0; i < job->o.count; i++)
        correct += job->samples->largest_at[i] == job->samples->labels[i];
    return correct;
}

HOT void add_wrong_sides(const void *arg, struct strip s)
{
    const struct job *job = arg;
    struct total wrong = total_load(s, job->samples->floats);

    EACH_ROW (s) {
        const vec_mask differs = (strip_load(s, job->o.output, row) > 0.0f) ^
                                 (strip_load(s, job->o.targets, row) > 0.5f);

        total_add(s, &wrong, vec_select(differs, vec_all(1.0f), vec_all(0.0f)));
    }
    total_store(s, job->samples->floats, wrong);
}

/* Samples all of whose outputs, sigmoids to be, are on their target's side of a half. */
static size_t count_sides(const struct job *job)
{
    size_t correct = 0;

    each_class(job, all_classes(job), add_wrong_sides);
    for (size_t i = 0; i < job->o.count; i++)
        correct += job->samples->floats[i] == 0.0f;
    return correct;
}

/* ---------- doubles ---------- */

enum { HALF = VEC / 2 };

/* The elements of a vec, as doubles. */
union wide {
    double all __attribute__((vector_size(2 * sizeof(vec))));
    doubles half[2];
};

INLINE doubles half_of(vec value, size_t half)
{
    const union wide wide = {__builtin_convertvector(value, __typeof__(wide.all))};

    return wide.half[half];
}

/* As struct total. */
struct wide_total {
    doubles half[2];
    double lone;
};

INLINE struct wide_total wide_load(struct strip s, const double *sums)
{
    struct wide_total total = {.lone = sums[0]};

    memcpy(&total.half[0], sums + s.sample, sizeof(doubles));
    memcpy(&total.half[1], sums + s.sample + HALF, sizeof(doubles));
    return total;
}

INLINE void wide_add_half(struct strip s, struct wide_total *total, doubles term, size_t half)
{
    total->half[half] += term;
    UNROLL
    for (size_t k = 0; k < HALF; k++) {
        if (s.is_lone && half * HALF + k < s.len)
            total->lone += term[k];
    }
}

INLINE void wide_add(struct strip s, struct wide_total *total, vec term)
{
    wide_add_half(s, total, half_of(term, 0), 0);
    wide_add_half(s, total, half_of(term, 1), 1);
}

INLINE void wide_store(struct strip s, double *sums, struct wide_total total)
{
    if (s.is_lone) {
        sums[0] = total.lone;
        return;
    }
    memcpy(sums + s.sample, &total.half[0], sizeof(doubles));
    memcpy(sums + s.sample + HALF, &total.half[1], sizeof(doubles));
}

/* ---------- cross-entropy ---------- */

/* Those of the label, a part `value` of them spread over all classes, each times its class's
 * weight. */
struct targets {
    vec_mask labels;
    float spread, rest;
    const float *weights;
};

INLINE struct targets targets_of(const struct job *job, struct strip s)
{
    return (struct targets){classes_of_samples(s, job->samples->labels),
                            (float)(job->loss.value / (double)job->o.classes),
                            (float)(1.0 - job->loss.value), job->o.class_weights};
}

INLINE vec target_at(const struct targets *t, struct strip s, size_t row)
{
    const vec target = t->rest * one_hot(s, t->labels, row) + t->spread;

    return t->weights == NULL ? target : strip_of_rows(s, t->weights, row) * target;
}

HOT void shift_and_match(const void *arg, struct strip s)
{
    const struct job *job = arg;
    const struct targets targets = targets_of(job, s);
    const vec largest = strip_of_samples(s, job->samples->largest);
    struct wide_total matches = wide_load(s, job->samples->matches);
    struct wide_total weights = wide_load(s, job->samples->weights);

    EACH_ROW (s) {
        const vec shifted = strip_load(s, job->o.output, row) - largest;
        const vec target = target_at(&targets, s, row);

        prefetch_next_chunk(s, job->o.output, row);
        prefetch_next_chunk(s, job->o.result, row);
        strip_store(s, job->o.result, row, shifted);
        wide_add(s, &matches, target * shifted);
        if (targets.weights != NULL)
            wide_add(s, &weights, target);
    }
    wide_store(s, job->samples->matches, matches);
    wide_store(s, job->samples->weights, weights);
}

HOT void add_wide_powers(const void *arg, struct strip s)
{
    const struct job *job = arg;
    struct wide_total sums = wide_load(s, job->samples->sums);

    EACH_ROW (s)
        wide_add(s, &sums, strip_load(s, job->o.result, row));
    wide_store(s, job->samples->sums, sums);
}

HOT void subtract_targets(const void *arg, struct strip s)
{
    const struct job *job = arg;
    const struct targets targets = targets_of(job, s);
    const vec scale = strip_of_samples(s, job->samples->floats);

    EACH_ROW (s) {
        prefetch_next_chunk(s, job->o.result, row);
        strip_store(s, job->o.result, row,
                    strip_load(s, job->o.result, row) * scale - target_at(&targets, s, row));
    }
}

/* (sum t) log sum exp(z) - sum t z with the largest taken out, so that nothing overflows. */
static void cross_entropy(const struct job *job, double *losses)
{
    struct samples *samples = job->samples;

    assert(job->o.targets == NULL);
    around_exp(job, shift_and_match, add_wide_powers);
    for (size_t i = 0; i < job->o.count; i++) {
        /* Without class weights, the sum would only have the rounding of the smoothed targets. */
        const double weight = job->o.class_weights == NULL ? 1.0 : samples->weights[i];

        samples->floats[i] = (float)(weight / samples->sums[i]);
        losses[i] = weight * elementary_log(samples->sums[i]) - samples->matches[i];
    }
    each_class(job, all_classes(job), subtract_targets);
}

/* ---------- means ---------- */

INLINE void add_terms(const struct job *job, struct strip s, enum nn_loss_kind kind)
{
    const vec_mask labels = classes_of_samples(s, job->samples->labels);
    const struct wide_total share = wide_load(s, job->samples->weights);
    struct wide_total sums = wide_load(s, job->samples->sums);

    EACH_ROW (s) {
        const vec output = strip_load(s, job->o.output, row);
        const vec target =
            job->o.targets != NULL ? strip_load(s, job->o.targets, row) : one_hot(s, labels, row);
        union wide slopes;

        UNROLL
        for (size_t k = 0; k < 2; k++) {
            const doubles z = half_of(output, k), t = half_of(target, k);
            struct loss_term term =
                kind == NN_MSE ? squared_term(z, t) : huber_term(z, t, job->loss.value);

            if (kind == NN_BCE)
                term = binary_term(z, t, half_of(strip_load(s, job->o.result, row), k));
            wide_add_half(s, &sums, term.loss, k);
            slopes.half[k] = term.slope * (s.is_lone ? doubles_all(share.lone) : share.half[k]);
        }
        strip_store(s, job->o.result, row, __builtin_convertvector(slopes.all, vec));
    }
    wide_store(s, job->samples->sums, sums);
}

HOT void add_squares(const void *job, struct strip s)
{
    add_terms(job, s, NN_MSE);
}

HOT void add_huber_terms(const void *job, struct strip s)
{
    add_terms(job, s, NN_HUBER);
}

HOT void add_binary_terms(const void *job, struct strip s)
{
    add_terms(job, s, NN_BCE);
}

HOT void negate_magnitudes(const void *arg, struct strip s)
{
    const struct job *job = arg;

    EACH_ROW (s) {
        const vec z = strip_load(s, job->o.output, row);

        strip_store(s, job->o.result, row, vec_select(z < 0.0f, z, -z));
    }
}

static double sample_weight(const struct outputs *o, size_t i)
{
    if (o->class_weights == NULL)
        return 1.0;
    return (double)o->class_weights[o->targets != NULL ? o->targets[i] > 0.5f : o->labels[i]];
}

static void mean(const struct job *job, double *losses)
{
    struct samples *samples = job->samples;

    for (size_t i = 0; i < job->o.count; i++)
        samples->weights[i] = sample_weight(&job->o, i) / (double)job->o.classes;
    if (job->loss.kind == NN_BCE)
        around_exp(job, negate_magnitudes, add_binary_terms);
    else if (job->loss.kind == NN_HUBER)
        each_class(job, all_classes(job), add_huber_terms);
    else
        each_class(job, all_classes(job), add_squares);
    for (size_t i = 0; i < job->o.count; i++)
        losses[i] = samples->sums[i] * samples->weights[i];
}

static size_t gradient(const struct nn_loss *loss, const struct outputs *outputs, double *losses)
{
    struct samples samples = {0};
    const struct job job = {.o = *outputs, .samples = &samples, .loss = *loss};
    size_t correct = 0;

    assert(outputs->count <= LOSS_SAMPLES_MAX);
    if (outputs->targets == NULL) {
        memcpy(samples.labels, outputs->labels, outputs->count * sizeof *outputs->labels);
        correct = count_labels_found(&job);
    } else if (loss->kind == NN_BCE) {
        correct = count_sides(&job);
    }
    (loss->kind == NN_CROSS_ENTROPY ? cross_entropy : mean)(&job, losses);
    return correct;
}

/* ---------- softmax ---------- */

HOT void shift(const void *arg, struct strip s)
{
    const struct job *job = arg;
    const vec largest = strip_of_samples(s, job->samples->largest);

    EACH_ROW (s)
        strip_store(s, job->o.result, row, strip_load(s, job->o.output, row) - largest);
}

HOT void add_powers(const void *arg, struct strip s)
{
    const struct job *job = arg;
    struct total sums = total_load(s, job->samples->floats);

    EACH_ROW (s)
        total_add(s, &sums, strip_load(s, job->o.result, row));
    total_store(s, job->samples->floats, sums);
}

HOT void divide(const void *arg, struct strip s)
{
    const struct job *job = arg;
    const vec sums = strip_of_samples(s, job->samples->floats);

    EACH_ROW (s)
        strip_store(s, job->o.result, row, strip_load(s, job->o.result, row) / sums);
}

static void softmax(const struct outputs *outputs)
{
    struct samples samples = {0};
    const struct job job = {.o = *outputs, .samples = &samples};

    assert(outputs->count <= LOSS_SAMPLES_MAX);
    find_largest(&job);
    around_exp(&job, shift, add_powers);
    each_class(&job, all_classes(&job), divide);
}

HOT void add_products(const void *arg, struct strip s)
{
    const struct job *job = arg;
    struct total sums = total_load(s, job->samples->floats);

    EACH_ROW (s)
        total_add(s, &sums, strip_load(s, job->dy, row) * strip_load(s, job->o.output, row));
    total_store(s, job->samples->floats, sums);
}

HOT void write_dx(const void *arg, struct strip s)
{
    const struct job *job = arg;
    const vec sums = strip_of_samples(s, job->samples->floats);

    EACH_ROW (s) {
        strip_store(s, job->o.result, row,
                    strip_load(s, job->o.output, row) * (strip_load(s, job->dy, row) - sums));
    }
}

/* dx = y (dy - sum dy y). */
static void softmax_backward(const struct outputs *outputs, const float *dy)
{
    struct samples samples = {0};
    const struct job job = {.o = *outputs, .samples = &samples, .dy = dy};

    assert(outputs->count <= LOSS_SAMPLES_MAX);
    each_class(&job, all_classes(&job), add_products);
    each_class(&job, all_classes(&job), write_dx);
}

/* ---------- softmax with fast math ---------- */

struct wide_softmax {
    const float *x;
    float *y;
    float *largest, *sums; /* (LANES, count) */
};

HOT void raise_largest(const void *arg, struct strip s)
{
    const struct wide_softmax *job = arg;
    vec largest = strip_of_samples(s, job->largest);

    EACH_ROW (s)
        largest = vec_max(strip_load(s, job->x, row), largest);
    strip_store(s, job->largest, 0, largest);
}

HOT void write_powers(const void *arg, struct strip s)
{
    const struct wide_softmax *job = arg;
    const vec largest = strip_of_samples(s, job->largest);
    struct total sums = total_load(s, job->sums);

    EACH_ROW (s) {
        const vec power = fused_exp(strip_load(s, job->x, row) - largest);

        wide_prefetch(s, job->x, row);
        strip_store(s, job->y, row, power);
        total_add(s, &sums, power);
    }
    total_store(s, job->sums, sums);
}

/* The inverses are in the place of the sums. */
HOT void scale_powers(const void *arg, struct strip s)
{
    const struct wide_softmax *job = arg;
    const vec inverse = strip_of_samples(s, job->sums);

    EACH_ROW (s)
        strip_store(s, job->y, row, strip_load(s, job->y, row) * inverse);
}

static void fast_softmax(float *y, const float *x, size_t classes, size_t count, float *scratch)
{
    struct wide_softmax job = {.x = x};

    assert(classes >= LANES);
    job.y = y;
    job.largest = scratch;
    job.sums = scratch + LANES * count;
    memcpy(job.largest, x, LANES * count * sizeof *x);
    each_wide_strip(classes, count, raise_largest, &job);
    wide_max(job.largest, count);
    wide_repeat(job.largest, count);

    memset(job.sums, 0, LANES * count * sizeof *job.sums);
    each_wide_strip(classes, count, write_powers, &job);
    wide_sum(job.sums, count);
    for (size_t i = 0; i < count; i++)
        job.sums[i] = 1.0f / job.sums[i];
    wide_repeat(job.sums, count);
    each_wide_strip(classes, count, scale_powers, &job);
}

const struct losses FOR_ISA(losses) = {.gradient = gradient,
                                       .softmax = softmax,
                                       .fast_softmax = fast_softmax,
                                       .softmax_backward = softmax_backward};
