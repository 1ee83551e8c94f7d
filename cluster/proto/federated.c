/* SPDX-License-Identifier: MIT */
#include <cluster/proto/federated.h>

#include <cluster/secagg/secret.h>
#include <cluster/util/text.h>

#include <float.h>
#include <math.h>

static_assert((int)FEDERATED_DIGEST_LEN == SECRET_LEN, "a digest is the key of the next");

enum {
    LOSS_DIGITS = SECAGG_COUNTERS - COUNTER_LOSS,
    LOSS_DIGIT_BITS = 48,
    LOSS_EXPONENT = -64,    /* of the lowest digit */
    DIGITS_EXPONENT = -120, /* likewise; the highest holds a sum of 2^56 squared floats */
    UNITS_DIGIT = -DIGITS_EXPONENT / FEDERATED_DIGIT_BITS,
    COUNT_DIGITS = 3 /* hold FEDERATED_SAMPLES_MAX */
};

static void wire_settings(struct wire_cursor *c, struct federated_settings *settings)
{
    wire_u32(c, &settings->local_epochs);
    wire_u32(c, &settings->threshold);
    wire_f64(c, &settings->proximal);
    wire_f64(c, &settings->validation);
    wire_bool(c, &settings->has_targets);
    wire_bool(c, &settings->impute);
    wire_bool(c, &settings->has_old_rules);
    wire_bytes(c, settings->dataset, sizeof settings->dataset);
    wire_u32(c, &settings->start_round);
    wire_bytes(c, settings->weights_digest, sizeof settings->weights_digest);
    wire_bytes(c, settings->optimizer_digest, sizeof settings->optimizer_digest);
    wire_bytes(c, settings->constants_digest, sizeof settings->constants_digest);
}

static void write_settings(struct wire_cursor *w, const struct federated_settings *settings)
{
    struct federated_settings copy = *settings;

    assert(body_name_ok(settings->dataset));
    strncpy(copy.dataset, settings->dataset, sizeof copy.dataset); /* pads with zeros */
    wire_settings(w, &copy);
}

static bool settings_are_valid(const struct federated_settings *settings)
{
    return settings->dataset[BODY_NAME_MAX - 1] == '\0' && body_name_ok(settings->dataset) &&
           settings->local_epochs >= 1 && settings->local_epochs <= FEDERATED_EPOCHS_MAX &&
           settings->proximal >= 0 && settings->proximal <= 1000 && settings->validation >= 0 &&
           settings->validation <= 0.5;
}

size_t federated_setup_len(const struct federated_setup *setup)
{
    return FEDERATED_SETTINGS_LEN + sizeof(uint32_t) + setup->config_len + setup->schema_len;
}

void federated_setup_encode(const struct federated_setup *setup, uint8_t *out)
{
    struct wire_cursor w = wire_writer(out, federated_setup_len(setup));
    uint32_t config_len = (uint32_t)setup->config_len;

    assert(setup->config_len <= FEDERATED_CONFIG_MAX);
    write_settings(&w, &setup->settings);
    wire_u32(&w, &config_len);
    write_bytes(&w, setup->config, setup->config_len);
    write_bytes(&w, setup->schema, setup->schema_len);
    assert(w.len == federated_setup_len(setup));
}

bool federated_setup_decode(struct federated_setup *out, const uint8_t *body, size_t len)
{
    struct wire_cursor r = wire_reader(body, len);
    uint32_t config_len = 0;

    wire_settings(&r, &out->settings);
    wire_u32(&r, &config_len);
    out->config_len = config_len;
    out->config = (const char *)read_bytes(&r, config_len);
    out->schema_len = r.left;
    out->schema = (const char *)read_bytes(&r, r.left);
    return !r.failed && config_len <= FEDERATED_CONFIG_MAX && settings_are_valid(&out->settings);
}

void federated_digest(const void *bytes, size_t len, uint8_t out[FEDERATED_DIGEST_LEN])
{
    secret_init();
    secret_derive(NULL, "gradwire digest", bytes, len, out);
}

void federated_run_hash(const uint8_t *welcome, size_t welcome_len,
                        const struct federated_setup *setup, uint8_t out[FEDERATED_DIGEST_LEN])
{
    uint8_t settings[FEDERATED_SETTINGS_LEN];
    struct wire_cursor w = wire_writer(settings, sizeof settings);

    write_settings(&w, &setup->settings);
    federated_digest(welcome, welcome_len, out);
    secret_derive(out, "settings", settings, sizeof settings, out);
    secret_derive(out, "config", setup->config, setup->config_len, out);
    secret_derive(out, "schema", setup->schema, setup->schema_len, out);
}

void federated_hex(const uint8_t digest[FEDERATED_DIGEST_LEN], char out[FEDERATED_HEX_MAX])
{
    for (size_t i = 0; i < FEDERATED_DIGEST_LEN; i++)
        text_format(out + 2 * i, FEDERATED_HEX_MAX - 2 * i, "%02x", digest[i]);
}

bool federated_group_next(struct federated_group *rest, char name[BODY_NAME_MAX])
{
    if (rest->len == 0)
        return false;
    const char *space = memchr(rest->names, ' ', rest->len);
    const size_t len = space ? (size_t)(space - rest->names) : rest->len;
    const size_t kept = len < BODY_NAME_MAX && !memchr(rest->names, '\0', len) ? len : 0;
    const size_t taken = space ? len + 1 : len;

    memcpy(name, rest->names, kept);
    name[kept] = '\0';
    rest->names += taken;
    rest->len -= taken;
    return true;
}

uint32_t federated_group_size(struct federated_group group)
{
    char name[BODY_NAME_MAX], previous[BODY_NAME_MAX] = "";
    uint32_t size = 0;

    if (group.len > 0 && group.names[group.len - 1] == ' ')
        return 0;
    while (federated_group_next(&group, name)) {
        if (!body_name_ok(name) || strcmp(previous, name) >= 0 || ++size > SECAGG_CLIENTS_MAX)
            return 0;
        memcpy(previous, name, strlen(name) + 1);
    }
    return size;
}

bool federated_group_has(struct federated_group group, const char *name)
{
    char other[BODY_NAME_MAX];

    while (federated_group_next(&group, other)) {
        if (strcmp(other, name) == 0)
            return true;
    }
    return false;
}

static void wire_plan(struct wire_cursor *c, struct federated_plan *plan)
{
    wire_u32(c, &plan->samples_max);
    wire_f64(c, &plan->clip);
    wire_bool(c, &plan->keeps_correction);
    wire_bool(c, &plan->only_measures);
    wire_u32(c, &plan->part);
    wire_u32(c, &plan->parts);
}

void federated_plan_encode(const struct federated_plan *plan, uint8_t out[FEDERATED_PLAN_LEN])
{
    struct wire_cursor w = wire_writer(out, FEDERATED_PLAN_LEN);
    struct federated_plan copy = *plan;

    wire_plan(&w, &copy);
    assert(w.len == FEDERATED_PLAN_LEN);
}

bool federated_plan_decode(struct federated_plan *out, const uint8_t *body, size_t len)
{
    struct wire_cursor r = wire_reader(body, len);

    wire_plan(&r, out);
    return !r.failed && out->samples_max <= FEDERATED_SAMPLES_MAX && out->clip > 0 &&
           out->clip <= (double)FLT_MAX && out->part < out->parts &&
           out->parts <= FEDERATED_PARTS_MAX;
}

size_t federated_cohort_len(const struct federated_cohort *cohort)
{
    return 1 + cohort->count + cohort->own.len;
}

void federated_cohort_encode(const struct federated_cohort *cohort, uint8_t *out)
{
    struct wire_cursor w = wire_writer(out, federated_cohort_len(cohort));
    uint8_t count = (uint8_t)cohort->count;

    assert(cohort->count <= SECAGG_CLIENTS_MAX);
    wire_u8(&w, &count);
    write_bytes(&w, cohort->labels, count);
    write_bytes(&w, cohort->own.names, cohort->own.len);
}

bool federated_cohort_decode(struct federated_cohort *out, const uint8_t *body, size_t len)
{
    struct wire_cursor r = wire_reader(body, len);
    uint8_t count = 0;

    wire_u8(&r, &count);
    out->count = count;
    out->labels = read_bytes(&r, count);
    out->own.len = r.left;
    out->own.names = (const char *)read_bytes(&r, r.left);
    return !r.failed && federated_group_size(out->own) > 0;
}

size_t federated_result_len(size_t value_count)
{
    return sizeof(struct federated_result) + value_count * sizeof(float);
}

/* It has the sign of the value. */
static double digit_of(double value, int exponent, int bits)
{
    return fmod(trunc(ldexp(value, -exponent)), ldexp(1, bits));
}

void federated_put_loss(struct federated_result *result, double loss)
{
    const bool fits = loss < ldexp(1, LOSS_EXPONENT + LOSS_DIGITS * LOSS_DIGIT_BITS);

    result->counters[COUNTER_DIVERGED] = !fits;
    for (int i = 0; i < LOSS_DIGITS; i++)
        result->counters[COUNTER_LOSS + i] = (uint64_t)digit_of(
            fits ? fmax(loss, 0) : 0, LOSS_EXPONENT + i * LOSS_DIGIT_BITS, LOSS_DIGIT_BITS);
}

double federated_loss(const struct federated_result *result)
{
    double loss = 0;

    for (int i = 0; i < LOSS_DIGITS; i++)
        loss +=
            ldexp((double)result->counters[COUNTER_LOSS + i], LOSS_EXPONENT + i * LOSS_DIGIT_BITS);
    return result->counters[COUNTER_DIVERGED] > 0 ? (double)NAN : loss;
}

void federated_to_digits(double value, float digits[FEDERATED_DIGITS])
{
    for (int i = 0; i < FEDERATED_DIGITS; i++)
        digits[i] = (float)digit_of(value, DIGITS_EXPONENT + i * FEDERATED_DIGIT_BITS,
                                    FEDERATED_DIGIT_BITS);
}

double federated_from_digits(const float digits[FEDERATED_DIGITS])
{
    double value = 0;

    for (int i = 0; i < FEDERATED_DIGITS; i++)
        value += ldexp(round((double)digits[i]), DIGITS_EXPONENT + i * FEDERATED_DIGIT_BITS);
    return value;
}

size_t federated_digits_each(enum federated_task task)
{
    return task == TASK_HISTOGRAMS ? COUNT_DIGITS : FEDERATED_DIGITS;
}

void federated_put_sums(enum federated_task task, const double *sums, size_t count, float *values)
{
    const size_t each = federated_digits_each(task);
    const size_t first = task == TASK_HISTOGRAMS ? UNITS_DIGIT : 0;
    float digits[FEDERATED_DIGITS];

    for (size_t i = 0; i < count; i++) {
        federated_to_digits(sums[i], digits);
        memcpy(values + i * each, digits + first, each * sizeof *digits);
    }
}

void federated_get_sums(enum federated_task task, const float *values, size_t count, double *sums)
{
    const size_t each = federated_digits_each(task);
    const size_t first = task == TASK_HISTOGRAMS ? UNITS_DIGIT : 0;
    float digits[FEDERATED_DIGITS] = {0};

    for (size_t i = 0; i < count; i++) {
        memcpy(digits + first, values + i * each, each * sizeof *digits);
        sums[i] = federated_from_digits(digits);
    }
}
